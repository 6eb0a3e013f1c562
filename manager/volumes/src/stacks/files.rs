//! Gives a volume the files that have changed in its project, or those of an earlier deployment.
//!
//! 1. Compare the wanted list with the stored one. Without a change, only store it.
//! 2. Ask each node with the volume whether tasks have changed the same files. If so, stop.
//! 3. Store the changes as pending, so that the next merge completes or undoes an interrupted one.
//! 4. Let the nodes make the changes, and store the wanted list.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use prost::Message as _;
use skep_folder_copy::merge::{Change, Kind, Merge, Outcome};
use skep_objects::{node::is_ours, quote::bare, volumes::is_valid_name};
use skep_placement::existing;
use skep_proto::{
    skep::{
        DeploymentFiles, MergeFilesRequest, MergedFiles, ProjectRecord, RestoreFilesRequest,
        RestoreFilesResponse, VolumeCommand, VolumeFiles, volume_command::Action,
    },
    swarmkit::Node,
};
use skep_resources::{RecordError, deployment, volume_files};
use skep_store::{Tables, Tx};

use crate::{
    Volumes,
    error::{Result, VolumeError, refuse},
    pins::check_idle,
};

/// A list must fit into one entry of the log.
const LIST_BYTES_MAX: usize = 768 << 10;
/// Bounds the records that a user can create without any volume.
const LISTS_MAX: usize = 1_000;
const FRAME_BYTES: usize = 256 << 10;

impl Volumes {
    /// `contents` has the changed files, by their paths. With a conflict, nothing is changed.
    pub async fn merge_files(
        &self,
        request: &MergeFilesRequest,
        mut contents: BTreeMap<String, Vec<u8>>,
    ) -> Result<MergedFiles> {
        let wanted = request.wanted.clone().unwrap_or_default();
        let stored = volume_files::of_stack(&self.store.view(), &wanted.stack)?;
        if !is_valid_name(&wanted.volume) {
            return refuse(format!("{} is not a valid name of a volume", bare(&wanted.volume)));
        } else if wanted.encoded_len() > LIST_BYTES_MAX || stored.len() > LISTS_MAX {
            return refuse("the project has too many files in volumes; put some into images");
        }
        let current = match stored.into_iter().find(|list| list.volume == wanted.volume) {
            _ if request.is_present => wanted.clone(),
            Some(current) => current,
            None => VolumeFiles { files: Vec::new(), ..wanted.clone() },
        };
        let mut changes = volume_files::changes(&current.files, &wanted.files, &request.forced);
        for change in &mut changes {
            change.data = contents.remove(&change.path);
        }
        self.merge(current, wanted, Merge { changes, dry_run: request.dry_run, is_partial: false })
            .await
    }

    /// Leaves out what it cannot change, because that must not prevent a rollback.
    pub async fn restore_files(
        &self,
        request: &RestoreFilesRequest,
    ) -> Result<RestoreFilesResponse> {
        let (stored, earlier) = {
            let view = self.store.view();
            let key = deployment::key(&request.stack, request.deployment);
            let record = skep_resources::get_readable::<DeploymentFiles>(&view, &key);
            let files = record.and_then(|record| record.files).unwrap_or_default();
            (volume_files::of_stack(&view, &request.stack)?, files.volume_files)
        };
        let mut response = RestoreFilesResponse::default();
        for current in stored.into_iter().filter(|list| list.has_changed) {
            let name = current.volume.clone();
            let stays = |why: &str| format!("volume {name} keeps its newer files: {why}");
            let Some(earlier) = earlier.iter().find(|list| list.volume == name) else {
                response.warnings.push(stays("that deployment has no list of its files"));
                continue;
            };
            let changes = volume_files::changes(&current.files, &earlier.files, &[]);
            if changes.is_empty() {
                continue;
            }
            let wanted = VolumeFiles { files: earlier.files.clone(), ..current.clone() };
            let merge = Merge { changes, dry_run: request.dry_run, is_partial: true };
            match self.merge(current, wanted, merge).await {
                Ok(merged) => response.volumes.push(merged),
                Err(error) => response.warnings.push(stays(&error.to_string())),
            }
        }
        Ok(response)
    }

    async fn merge(
        &self,
        current: VolumeFiles,
        mut wanted: VolumeFiles,
        merge: Merge,
    ) -> Result<MergedFiles> {
        let name = wanted.volume.clone();
        wanted.has_changed = current.has_changed || !merge.changes.is_empty();
        if merge.changes.is_empty() {
            if !merge.dry_run {
                self.store.update(|tx| save(tx, &wanted)).await?;
            }
            return Ok(MergedFiles { volume: name, ..MergedFiles::default() });
        }
        check_idle(&self.store.view(), &name)?;
        let found = self.on_all_nodes(&name, &Merge { dry_run: true, ..merge.clone() }).await?;
        if merge.dry_run || !merge.is_partial && !found.conflicts.is_empty() {
            return Ok(found);
        }
        let files = volume_files::during(&current.files, &merge.changes);
        let pending = VolumeFiles { files, ..wanted.clone() };
        self.store.update(|tx| check_idle(tx, &name).and_then(|()| save(tx, &pending))).await?;

        let merged = self.on_all_nodes(&name, &merge).await?;
        let left = [&merged.conflicts[..], &merged.unavailable].concat();
        if merge.is_partial || left.is_empty() {
            wanted.files = volume_files::after(&current.files, &wanted.files, &left);
            // A move that has begun meanwhile may have copied the old files.
            self.store.update(|tx| check_idle(tx, &name).and_then(|()| save(tx, &wanted))).await?;
        }
        Ok(merged)
    }

    async fn on_all_nodes(&self, name: &str, merge: &Merge) -> Result<MergedFiles> {
        let hosts = existing::hosts(&self.store.view(), name, |_| true)?;
        if hosts.is_empty() {
            return Err(VolumeError::NotFound(name.to_owned()));
        }
        let encoded = Bytes::from(merge.encode_length_delimited_to_vec());
        let mut outcomes = Vec::new();
        for host in hosts {
            let node = self.store.view().get_text::<Node>(&host.id).cloned();
            if node.is_some_and(|node| is_ours(node.description.as_ref())) {
                outcomes.push(simulated(&merge.changes));
                continue;
            }
            let frames = encoded.chunks(FRAME_BYTES).map(|frame| Ok(encoded.slice_ref(frame)));
            let input = stream::iter(Vec::from_iter(frames)).boxed();
            let command = VolumeCommand::new(Action::Merge, name, 0);
            let answer = self.execute(&host.id, command, input).await?;
            outcomes.push(Outcome::decode(&*answer).or_else(|error| refuse(error.to_string()))?);
        }
        let union = |paths: fn(&Outcome) -> &Vec<String>| {
            Vec::from_iter(BTreeSet::from_iter(outcomes.iter().flat_map(paths).cloned()))
        };
        Ok(MergedFiles {
            volume: name.to_owned(),
            written: union(|outcome| &outcome.written),
            removed: union(|outcome| &outcome.removed),
            conflicts: union(|outcome| &outcome.conflicts),
            unavailable: union(|outcome| &outcome.unavailable),
        })
    }
}

/// A simulated node has no files, so each change succeeds.
fn simulated(changes: &[Change]) -> Outcome {
    let files = changes.iter().filter(|change| matches!(change.kind(), Kind::File | Kind::Link));
    Outcome { written: files.map(|change| change.path.clone()).collect(), ..Outcome::default() }
}

fn save(tx: &mut Tx, list: &VolumeFiles) -> Result<()> {
    Ok(skep_resources::repair(tx, list)?.apply(tx).map_err(RecordError::from)?)
}

/// Removes the lists of a stack's volumes that no node has, and with the last volume the record of
/// its project.
pub(super) fn forget_removed(
    tx: &mut Tx,
    stack: &str,
    owns: impl Fn(&Tables, &str) -> bool,
) -> Result<()> {
    let left = BTreeSet::from_iter(super::keys(tx, owns).into_iter().map(|[name, _]| name));
    let lists = skep_resources::keys::<VolumeFiles>(tx, &[stack]);
    let unused = lists.filter(|key| key.last().is_some_and(|name| !left.contains(name)));
    let mut removals =
        Vec::from_iter(unused.filter_map(|key| skep_resources::remove::<VolumeFiles>(tx, &key)));
    if left.is_empty() {
        removals.extend(skep_resources::remove::<ProjectRecord>(tx, &[stack]));
    }
    Ok(removals.iter().try_for_each(|write| write.apply(tx)).map_err(RecordError::from)?)
}
