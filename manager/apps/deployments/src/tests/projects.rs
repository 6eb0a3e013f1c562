//! Tests the stored state of a project: its record, its variables, and the files of its volumes.

use skep_deployer::{references::container, revision::files};
use skep_proto::{
    skep::{
        DeploymentRequest, FileChange, GetProjectRequest, GetProjectResponse, ProjectRecord,
        SetVariablesRequest, VolumeFile, VolumeFiles, project_record,
    },
    swarmkit::{Mount, mount},
};

use super::world::*;
use crate::projects;

fn stored(world: &World, stack: &str) -> GetProjectResponse {
    let request = GetProjectRequest { stack: stack.into(), ..Default::default() };
    projects::get(&world.store.view(), &request).unwrap()
}

/// A request whose record has this many mounts of 1 KiB.
fn with_mounts(count: usize) -> DeploymentRequest {
    let mount = project_record::Mount { target: "a".repeat(1 << 10), ..Default::default() };
    let project = Some(ProjectRecord { mounts: vec![mount; count], ..Default::default() });
    DeploymentRequest { project, ..shop([service("a", "app:1")]) }
}

#[tokio::test(start_paused = true)]
async fn the_record_of_a_project_outlasts_its_history_only_if_it_has_left_data() {
    for (mounts, stays) in [(0, false), (1, true)] {
        let world = World::new().await;
        world.succeed(&with_mounts(mounts)).await;
        let writes = skep_deployer::clear(&world.store.view(), "shop").unwrap();
        assert!(world.deployer.apply(&writes, &Default::default()).await.is_ok());
        assert_eq!(stored(&world, "shop").record.is_some(), stays, "{mounts}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_unchanged_record_is_not_written_again() {
    let world = World::new().await;
    let record = || skep_records::stored::<ProjectRecord>(&world.store.view(), &["shop"]).cloned();
    world.succeed(&with_mounts(1)).await;
    let first = record().unwrap();
    world.succeed(&with_mounts(1)).await;
    assert_eq!(record().unwrap().meta, first.meta);
}

#[tokio::test(start_paused = true)]
async fn a_project_whose_record_is_too_large_is_refused() {
    let refusal = World::new().await.refusal(&with_mounts(768)).await;
    assert!(refusal.contains("too many services and mounts"), "{refusal}");
}

#[tokio::test(start_paused = true)]
async fn variables_are_refused_if_they_are_too_large_or_no_stack_can_have_their_name() {
    let world = World::new().await;
    for (stack, bytes, cause) in [
        ("", 1, "1 to 63 characters"),
        (&*"a".repeat(64), 1, "1 to 63 characters"),
        ("shop", 256 << 10, "may have 256 KiB"),
    ] {
        let values = [("A".to_owned(), "a".repeat(bytes))].into();
        let request = SetVariablesRequest { stack: stack.into(), values, ..Default::default() };
        let set = world.store.update(|tx| projects::set_variables(tx, &request)).await;
        let refusal = set.unwrap_err().to_string();
        assert!(refusal.contains(cause), "{refusal}");
    }
}

fn file(path: &str, digest: &'static str) -> VolumeFile {
    VolumeFile { path: path.into(), digest: digest.into(), ..Default::default() }
}

fn list(files: &[VolumeFile]) -> VolumeFiles {
    let (stack, volume) = ("shop".into(), "shop_code".into());
    VolumeFiles { stack, volume, files: files.to_vec(), ..Default::default() }
}

/// A request that gives the volume `shop_code` these files.
fn with_files(image: &str, files: &[VolumeFile]) -> DeploymentRequest {
    let (r#type, target) = (mount::Type::Volume.into(), "/app".into());
    let mount = Mount { r#type, source: "shop_code".into(), target, ..Default::default() };
    let web = service("web", image).with_task(|task| container(task).unwrap().mounts.push(mount));
    let change = FileChange { wanted: Some(list(files)), ..Default::default() };
    DeploymentRequest { file_changes: vec![change], ..shop([web]) }
}

fn files_of_last_deployment(world: &World) -> Vec<VolumeFile> {
    files::earlier(&world.store.view(), "shop", "shop_code").unwrap().remove(0)
}

#[tokio::test(start_paused = true)]
async fn a_failure_from_before_the_upgrade_restarts_no_service_that_shares_code() {
    use skep_deployer::revision::shared_code::reversals;
    use skep_objects::labels::FILES_DIGEST;
    use skep_proto::skep::Deployment;

    let revision = |image: &str, digest: &'static str| {
        let sharing = |name, image| {
            let returning = service(name, image).with(|spec| {
                let labels = &mut spec.annotations.get_or_insert_default().labels;
                labels.insert("skep.restore-last-good".into(), "true".into());
            });
            returning.with_task(|task| {
                let (r#type, source) = (mount::Type::Volume.into(), "shop_code".into());
                let mount = Mount {
                    r#type,
                    source,
                    target: "/app".into(),
                    readonly: true,
                    ..Default::default()
                };
                let container = container(task).unwrap();
                container.mounts.push(mount);
                container.labels.insert(FILES_DIGEST.into(), digest.into());
            })
        };
        let file_changes = with_files(image, &[file("main.py", digest)]).file_changes;
        DeploymentRequest {
            file_changes,
            ..shop([sharing("queue", "app:1"), sharing("web", image)])
        }
    };
    let world = World::new().await;
    world.store.update(|tx| skep_records::save(tx, &list(&[]))).await.unwrap();
    world.succeed(&revision("app:1", "old")).await;
    let failed = world.deploy(&revision(CRASHES, "new")).await;
    pass(300).await;
    let count = || reversals(&world.store.view(), "shop", files::Running::Continues).unwrap().len();
    assert_eq!(count(), 1);

    let as_stored_by_0_7 = Deployment { reverts_shared_code: false, ..failed };
    world.store.update(|tx| skep_records::save(tx, &as_stored_by_0_7)).await.unwrap();

    assert_eq!(count(), 0);
}

#[tokio::test(start_paused = true)]
async fn an_edit_keeps_the_files_that_a_volume_has_got_since_the_edit_began() {
    let world = World::without_controller().await;
    let present = [file("main.py", "new")];
    world.store.update(|tx| skep_records::save(tx, &list(&present))).await.unwrap();
    let mut edit = with_files("app:1", &[file("main.py", "old")]);
    edit.file_changes[0].keeps_all = true;
    world.submit(&edit).await;
    assert_eq!(files_of_last_deployment(&world), present);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_has_no_untracked_code_of_a_later_revision() {
    let world = World::new().await;
    let first = [file("main.py", "1")];
    let second = [VolumeFile { checkout: 7, ..file("local.py", "2") }, file("main.py", "2")];
    world.succeed(&with_files("app:1", &first)).await;
    world.succeed(&with_files("app:2", &second)).await;
    world.store.update(|tx| skep_records::save(tx, &list(&second))).await.unwrap();
    world.submit(&rollback()).await;
    assert_eq!(files_of_last_deployment(&world), first);
}
