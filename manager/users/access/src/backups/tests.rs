//! A deployer gains nothing outside of its stack by backups, and a viewer sees only its own.

use skep_objects::labels::STACK;
use skep_proto::{
    skep::{
        Backup, BackupRun, BackupRuns, BackupStatus, Grant, ListBackupsRequest, RepositorySummary,
        RestoreBackupsRequest, Role, RunVolume, StackPolicy, StartBackupRunsRequest,
        backup_run::{Kind, Phase},
    },
    swarmkit::{
        Annotations, ContainerSpec, Mount, ReplicatedService, Service, ServiceSpec, TaskSpec,
        mount::Type, service_spec::Mode, task_spec::Runtime,
    },
};
use skep_store::{Store, View, solo::lead_alone};

use crate::{Principal, Refusal, Request as _, Scope, replies::Reply as _};

const NO_PERMISSION: &str = "lacks the permission 'deploy'";
const USED_OUTSIDE: &str = "outside of the stack";

/// The service `STACK_db`.
fn service(stack: &str, volumes: &[&str]) -> Service {
    let mount = |name: &&str| Mount {
        r#type: Type::Volume.into(),
        source: (*name).to_owned(),
        ..Default::default()
    };
    let container =
        ContainerSpec { mounts: volumes.iter().map(mount).collect(), ..Default::default() };
    let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
    let labels = [(STACK.to_owned(), stack.to_owned())].into();
    let spec = ServiceSpec {
        annotations: Some(Annotations {
            name: format!("{stack}_db"),
            labels,
            ..Default::default()
        }),
        task: Some(task.into()),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
        ..Default::default()
    };
    Service { id: stack.into(), spec: Some(spec), ..Default::default() }
}

/// The stack `bank` mounts three volumes with names of `shop`, which shares one of them.
async fn swarm() -> View {
    let store = Store::system();
    let _leader = lead_alone(&store);
    for (stack, exceptions) in [
        ("shop", vec!["volume=shop_media".to_owned(), "volume=bank_data".to_owned()]),
        ("shop_eu", Vec::new()),
        ("blog", vec!["placement".to_owned()]),
    ] {
        let policy = StackPolicy { stack: stack.into(), exceptions, ..Default::default() };
        store.update(|tx| skep_records::save(tx, &policy)).await.unwrap();
    }
    for service in [
        service("shop", &["shop_data", "shop_media", "bank_data"]),
        service("bank", &["bank_data", "shop_media", "shop_taken", "shop_part{{.Task.Slot}}"]),
    ] {
        store.update(|tx| tx.create(service)).await.unwrap();
    }
    store.view()
}

fn user(role: Role, stack: &str) -> Principal {
    let grants = vec![Grant::new(role, stack)];
    Principal { name: "ann".into(), grants, credential: String::new(), expires_at: None }
}

/// An empty `refusal` means that the check has passed.
#[track_caller]
fn assert_checked(result: Result<(), Refusal>, refusal: &str) {
    let text = result.err().map(|error| error.to_string()).unwrap_or_default();
    assert!(text.contains(refusal) && text.is_empty() == refusal.is_empty(), "{refusal}: {text}");
}

fn restore(name: &str) -> RestoreBackupsRequest {
    RestoreBackupsRequest { volumes: vec![name.into()], stop: true, ..Default::default() }
}

#[tokio::test]
async fn a_deployer_saves_and_restores_only_volumes_that_its_stack_has_alone() {
    let (view, principal) = (swarm().await, user(Role::Deployer, "shop"));
    let scope = Scope { tables: &view, principal: &principal };
    for (name, refusal) in [
        ("shop_data", ""),
        ("shop_unused", ""),
        ("bank_data", NO_PERMISSION),
        ("shop_eu_data", NO_PERMISSION),
        ("data", NO_PERMISSION),
        ("shop_media", USED_OUTSIDE),
        ("shop_taken", USED_OUTSIDE),
        ("shop_part1", USED_OUTSIDE),
    ] {
        let volumes = vec!["shop_data".to_owned(), name.to_owned()];
        let start = StartBackupRunsRequest { volumes, ..Default::default() };
        assert_checked(start.check(&scope), refusal);
        assert_checked(restore(name).check(&scope), refusal);
        let into = RestoreBackupsRequest { new_name: name.into(), ..restore("shop_data") };
        assert_checked(into.check(&scope), refusal);
    }
}

#[tokio::test]
async fn a_deployer_reads_only_the_backups_that_its_stack_has_made_of_its_own_volumes() {
    let (view, principal) = (swarm().await, user(Role::Deployer, "shop"));
    let scope = Scope { tables: &view, principal: &principal };
    for (name, refusal) in [
        ("shop_data", ""),
        ("shop_media", ""),
        ("bank_data", NO_PERMISSION),
        ("shop_eu_data", NO_PERMISSION),
        ("shop_taken", USED_OUTSIDE),
    ] {
        let list = ListBackupsRequest { volume: name.into(), all_swarms: true };
        assert_checked(list.check(&scope), refusal);
        let from = RestoreBackupsRequest { new_name: "shop_copy".into(), ..restore(name) };
        assert_checked(from.check(&scope), refusal);
        assert_eq!(scope.may_use_backup("shop", name), refusal.is_empty(), "{name}");
    }
    // The stack `shop_us` was removed, so its names are free.
    assert!(!scope.may_use_backup("shop_us", "shop_us_data"));
    assert!(!scope.may_use_backup("", "shop_data"));
}

#[tokio::test]
async fn work_on_the_whole_swarm_needs_an_administrator_and_a_node_needs_an_exception() {
    let (view, principal) = (swarm().await, user(Role::Deployer, ""));
    let scope = Scope { tables: &view, principal: &principal };
    for kind in [Kind::Swarm, Kind::Check, Kind::Cleanup, Kind::Restore] {
        let volumes = vec!["shop_data".to_owned()];
        let start = StartBackupRunsRequest { kind: kind.into(), volumes, read_all: false };
        assert_checked(start.check(&scope), "'administer'");
    }
    assert_checked(StartBackupRunsRequest::default().check(&scope), "name yours");
    assert_checked(RestoreBackupsRequest::default().check(&scope), "name yours");
    assert_checked(restore("data").check(&scope), "'administer'");
    for (name, refusal) in [("shop_data", "allow shop placement"), ("blog_data", "")] {
        let onto_node = RestoreBackupsRequest { node_id: "n1".into(), ..restore(name) };
        assert_checked(onto_node.check(&scope), refusal);
    }
}

#[tokio::test]
async fn an_operator_neither_saves_nor_restores() {
    let (view, principal) = (swarm().await, user(Role::Operator, "shop"));
    let scope = Scope { tables: &view, principal: &principal };
    assert_checked(scope.check_volume_change("shop_data"), NO_PERMISSION);
    assert!(!scope.may_use_backup("shop", "shop_data"));
}

#[tokio::test]
async fn a_viewer_sees_the_results_of_its_volumes_and_nothing_of_the_repository() {
    let (view, cause) = (swarm().await, "cannot reach s3:example.org");
    let status = |kind: Kind, stack: &str| BackupStatus {
        kind: kind.into(),
        volume: format!("{stack}_data"),
        service_name: format!("{stack}_db"),
        error: cause.into(),
        ..Default::default()
    };
    let run = |kind: Kind, phase: Phase, stack: &str| {
        let (volume, service_name) = ("bank_data".to_owned(), "bank_db".to_owned());
        let backup = Backup { volume, service_name, ..Default::default() };
        let backup = (kind == Kind::Restore).then_some(backup);
        BackupRun {
            kind: kind.into(),
            phase: phase.into(),
            volumes: vec![RunVolume { name: format!("{stack}_data"), slot: 1, backup }],
            service_name: format!("{stack}_db"),
            stopped_service_names: vec!["shop_db".into(), "bank_db".into()],
            command: "dump -ps3cret".into(),
            message: cause.into(),
            ..Default::default()
        }
    };

    for (stack, counts) in [("shop", (1, 3)), ("", (2, 4))] {
        let principal = user(Role::Viewer, stack);
        let scope = Scope { tables: &view, principal: &principal };
        let mut summary = RepositorySummary {
            url: "s3:example.org".into(),
            statuses: vec![
                status(Kind::Volumes, "shop"),
                status(Kind::Volumes, "bank"),
                status(Kind::Swarm, "shop"),
            ],
            ..Default::default()
        };
        let mut runs = BackupRuns {
            runs: vec![
                run(Kind::Volumes, Phase::Failed, "shop"),
                run(Kind::Volumes, Phase::Waiting, "shop"),
                run(Kind::Restore, Phase::Done, "shop"),
                run(Kind::Restore, Phase::Done, "bank"),
                run(Kind::Swarm, Phase::Done, "shop"),
                run(Kind::Cleanup, Phase::Done, "shop"),
            ],
            ..Default::default()
        };

        assert_eq!((summary.filter(&scope), runs.filter(&scope)), (Ok(true), Ok(true)));
        assert_eq!((summary.statuses.len(), runs.runs.len()), counts);
        let shown = format!("{summary:?} {runs:?}");
        assert!(!shown.contains("example.org") && !shown.contains("s3cret"), "{shown}");
        assert_eq!(shown.contains("bank"), stack.is_empty(), "{shown}");
    }
}

#[tokio::test]
async fn only_a_deployer_reads_an_error_and_only_if_it_is_marked_for_that() {
    let view = swarm().await;
    for (role, is_marked) in
        [(Role::Deployer, true), (Role::Deployer, false), (Role::Operator, true)]
    {
        let status = BackupStatus {
            volume: "shop_data".into(),
            service_name: "shop_db".into(),
            error: "exit code 3".into(),
            is_error_for_deployers: is_marked,
            ..Default::default()
        };
        let mut summary = RepositorySummary { statuses: vec![status], ..Default::default() };
        summary.filter(&Scope { tables: &view, principal: &user(role, "shop") }).unwrap();
        let is_shown = summary.statuses[0].error == "exit code 3";
        assert_eq!(is_shown, role == Role::Deployer && is_marked, "{role}, {is_marked}");
    }
}

#[tokio::test]
async fn a_viewer_learns_that_a_run_has_left_data_out_but_not_why() {
    let (view, cause) = (swarm().await, "cannot reach s3:example.org");
    let volume = |name: &str| RunVolume { name: name.into(), slot: 1, backup: None };
    let run = BackupRun {
        kind: Kind::Volumes.into(),
        phase: Phase::Done.into(),
        service_name: "shop_db".into(),
        volumes: vec![volume("shop_data")],
        left_out: vec![volume("shop_logs"), volume("bank_data")],
        left_out_errors: [("shop_logs".into(), cause.into())].into(),
        killed_service_names: vec!["shop_db".into(), "bank_db".into()],
        message: cause.into(),
        ..Default::default()
    };
    let mut runs = BackupRuns { runs: vec![run], ..Default::default() };
    runs.filter(&Scope { tables: &view, principal: &user(Role::Viewer, "shop") }).unwrap();

    let shown = format!("{runs:?}");
    assert!(shown.contains("has left out other data") && shown.contains("shop_logs"), "{shown}");
    assert!(!shown.contains("example.org") && !shown.contains("bank"), "{shown}");
}
