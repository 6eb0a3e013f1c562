//! Merges of a project's files into a volume.

use std::{collections::BTreeMap, sync::Arc, vec};

use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use prost::Message as _;
use skep_folder_copy::merge::Outcome;
use skep_records::{save, volume_files};

use super::*;
use crate::{Data, MergeOptions, Nodes, Volumes};

/// A node that answers each merge with the next outcome.
struct Outcomes(Mutex<vec::IntoIter<Outcome>>);

#[async_trait::async_trait]
impl Nodes for Outcomes {
    async fn call(&self, _: &str, _: VolumeCommand, _: Data) -> std::result::Result<Data, Status> {
        let outcome = self.0.lock().next().unwrap();
        Ok(stream::iter([Ok(outcome.encode_to_vec().into())]).boxed())
    }
}

fn conflict() -> Outcome {
    Outcome { conflicts: vec!["index.php".into()], ..Default::default() }
}

/// The list of the volume `data`, whose only file has this digest.
fn list(digest: &'static str) -> VolumeFiles {
    let file = VolumeFile { path: "index.php".into(), digest: digest.into(), ..Default::default() };
    let (stack, volume) = ("shop".into(), "data".into());
    VolumeFiles { stack, volume, files: vec![file], ..Default::default() }
}

async fn merge(volumes: &Volumes, wanted: VolumeFiles) -> Result<MergedFiles> {
    let request = MergeFilesRequest { wanted: Some(wanted), ..Default::default() };
    volumes.merge_files(&request, BTreeMap::new()).await
}

impl Swarm {
    async fn with_list(list: &VolumeFiles) -> Swarm {
        let swarm = Swarm::with(database()).await;
        swarm.store.update(|tx| save(tx, list)).await.unwrap();
        swarm
    }

    fn answering(&self, outcomes: Vec<Outcome>) -> Volumes {
        let nodes = Arc::new(Outcomes(Mutex::new(outcomes.into_iter())));
        Volumes { nodes, ..self.volumes.clone() }
    }

    fn lists(&self) -> Vec<VolumeFiles> {
        volume_files::of_stack(&self.store.view(), "shop").unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_list_is_refused_and_not_stored() {
    let swarm = Swarm::with(database()).await;
    let file = |number: u32| {
        let digest = skep_folder_copy::merge::digest(
            skep_folder_copy::merge::Kind::File,
            &number.to_le_bytes(),
        );
        VolumeFile { path: number.to_string(), digest: digest.into(), ..Default::default() }
    };
    for (wanted, reason) in [
        (VolumeFiles { volume: "../data".into(), ..list("new") }, "not a valid name"),
        (VolumeFiles { volume: "missing".into(), ..list("new") }, "missing"),
        (VolumeFiles { files: (0..90_000).map(file).collect(), ..list("new") }, "too many files"),
    ] {
        assert_refused(merge(&swarm.volumes, wanted).await, reason);
        assert_eq!(swarm.lists(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dry_run_only_compares() {
    let swarm = Swarm::with_list(&list("old")).await;
    let outcome = Outcome { written: vec!["index.php".into()], ..Default::default() };
    let volumes = swarm.answering(vec![outcome; 2]);
    let options = MergeOptions { dry_run: true, ..Default::default() };
    let merged = volumes.merge_revision(list("new"), &[], options).await.unwrap();
    assert_eq!(merged.written, ["index.php"]);
    assert_eq!(swarm.lists(), [list("old")]);
}

#[tokio::test(start_paused = true)]
async fn a_client_learns_which_files_a_task_has_changed() {
    let swarm = Swarm::with_list(&list("old")).await;
    let merged = merge(&swarm.answering(vec![conflict()]), list("new")).await.unwrap();
    assert_eq!(merged.conflicts, ["index.php"]);
    assert_eq!(swarm.lists(), [list("old")]);
}

#[tokio::test(start_paused = true)]
async fn a_revision_fails_if_a_task_has_changed_its_files() {
    let swarm = Swarm::with_list(&list("old")).await;
    let volumes = swarm.answering(vec![conflict()]);
    let revision = VolumeFiles { revision: "2".into(), ..list("new") };
    let merged = volumes.merge_revision(revision, &[], MergeOptions::default()).await;
    assert_refused(merged, "a task has changed them");
}

#[tokio::test(start_paused = true)]
async fn a_merge_fails_if_a_task_changes_a_file_after_the_comparison() {
    let swarm = Swarm::with_list(&list("old")).await;
    let volumes = swarm.answering(vec![Outcome::default(), conflict()]);
    assert_refused(merge(&volumes, list("new")).await, "have changed during the merge");
}

#[tokio::test(start_paused = true)]
async fn a_rollback_leaves_out_a_volume_that_has_the_earlier_files() {
    let current = VolumeFiles { has_changed: true, revision: "2".into(), ..list("old") };
    let swarm = Swarm::with_list(&current).await;
    let files = Some(ProjectFiles { volume_files: vec![list("old")], ..Default::default() });
    let earlier = DeploymentFiles { stack: "shop".into(), number: 1, files, ..Default::default() };
    swarm.store.update(|tx| save(tx, &earlier)).await.unwrap();

    let request = RestoreFilesRequest { stack: "shop".into(), deployment: 1, dry_run: false };
    let response = swarm.volumes.restore_files(&request).await.unwrap();
    assert_eq!((response, swarm.lists()), (RestoreFilesResponse::default(), vec![current]));
}
