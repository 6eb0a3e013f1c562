use skep_objects::https::PROXY_FOLDER;
use skep_proto::{
    skep::{DeploymentState, RunVolume, UpdatedService},
    swarmkit::{
        Annotations, ContainerSpec, Mount, Service, ServiceSpec, TaskSpec, mount::Type,
        task_spec::Runtime,
    },
};
use skep_store::{Store, Tx, solo::lead_alone};

use super::*;
use crate::{RecordError, save};

const NOW: i64 = 1_000;

/// Each row is work that would start, and each column work that has started: `x` if the first must
/// wait. With `X`, it must wait even while the other only waits too.
///
/// All work is about the volume `data` of the stack `shop` on node a, apart from that with a 2,
/// which is about another stack on node b. A move goes to node c. The machine that stops is a.
const TABLE: &str = "
                deploy backup backup2 restore state cleanup move move2 job snapshot update update2 proxy round stop
    backup      .      x      .       X       .     x       X    .     X   X        .      .       .     x     x
    backup2     .      .      x       .       .     x       .    X     .   .        .      .       .     x     .
    restore     .      x      .       x       .     .       x    .     x   X        .      .       .     x     x
    state       .      .      .       .       .     x       .    .     .   .        .      .       .     x     .
    cleanup     .      x      x       X       x     x       .    .     .   .        .      .       .     x     .
    move        .      x      .       X       .     .       x    x     x   X        .      .       .     x     x
    move2       .      .      x       .       .     .       x    x     .   .        .      .       .     x     .
    job         .      x      .       X       .     .       x    .     x   X        .      .       .     x     x
    snapshot    .      .      .       .       .     .       x    .     .   x        .      .       .     .     .
    update      X      .      .       X       .     .       .    .     .   .        x      .       x     x     x
    update2     .      .      .       .       .     .       .    .     .   .        .      x       x     x     x
    proxy       .      .      .       .       .     .       .    .     .   .        x      x       x     x     x
    round       X      X      X       X       X     X       X    X     X   X        X      X       X     x     x
    deploy      .      .      .       .       .     .       .    .     .   .        .      .       .     .     .
";

/// Stores a record of this kind, and returns its claims.
fn store_work(tx: &mut Tx, kind: &str, has_started: bool) -> Result<Work, RecordError> {
    use backup_run::Kind as Run;
    use volume_operation::Kind as Operation;
    let (node_id, stack, volume) =
        if kind.ends_with('2') { ("b", "blog", "posts") } else { ("a", "shop", "data") };
    let (node_id, stack, volume) = (node_id.to_owned(), stack.to_owned(), volume.to_owned());

    Ok(match kind.trim_end_matches('2') {
        "deploy" => {
            let state =
                if has_started { DeploymentState::Started } else { DeploymentState::Queued };
            let deployment = Deployment { stack, state: state.into(), ..Default::default() };
            save(tx, &deployment)?;
            Work::of_deployment(&deployment)
        }
        kind @ ("backup" | "restore" | "state" | "cleanup") => {
            let mut run = BackupRun { started_at: has_started.into(), ..Default::default() };
            run.set_kind(match kind {
                "backup" => Run::Volumes,
                "restore" => Run::Restore,
                "state" => Run::Swarm,
                _ => Run::Cleanup,
            });
            if matches!(run.kind(), Run::Volumes | Run::Restore) {
                (run.node_id, run.stack) = (node_id, stack);
                run.volumes.push(RunVolume { name: volume, ..Default::default() });
            }
            save(tx, &run)?;
            Work::of_backup(&run)
        }
        kind @ ("move" | "job" | "snapshot") => {
            let mut operation = VolumeOperation {
                volumes: vec![volume],
                to_node_id: if kind == "move" { "c".into() } else { node_id.clone() },
                node_id,
                is_for_backup: kind == "snapshot",
                ..Default::default()
            };
            operation.set_kind(match kind {
                "move" => Operation::Move,
                "job" => Operation::Job,
                _ => Operation::Snapshot,
            });
            if has_started {
                operation.set_phase(volume_operation::Phase::Stopping);
            }
            save(tx, &operation)?;
            Work::of_operation(&operation)
        }
        kind @ ("update" | "proxy") => {
            let name = format!("{stack}_{kind}");
            let services = vec![UpdatedService { id: kind.into(), name, ..Default::default() }];
            let mut update = ImageUpdate { stack, services, ..Default::default() };
            if kind == "proxy" {
                update.stack.clear();
            }
            if has_started {
                update.set_phase(image_update::Phase::Deploying);
            }
            save(tx, &update)?;
            Work::of_update(tx, &update)
        }
        "round" => {
            let mut round = RebootRound::default();
            if has_started {
                round.set_phase(reboot_round::Phase::Emptying);
            }
            save(tx, &round)?;
            Work::of_round(&round)
        }
        _ => {
            // A stop cannot wait. One that is over stands for that.
            let returned_at = if has_started { 0 } else { NOW };
            let stop = MachineStop {
                node_id,
                will_return: true,
                return_by: NOW,
                returned_at,
                ..Default::default()
            };
            save(tx, &stop)?;
            Work::of_restart(Resource::Machine(stop.node_id), true)
        }
    })
}

fn proxy() -> Service {
    let mounts = vec![Mount {
        r#type: Type::Bind.into(),
        source: PROXY_FOLDER.into(),
        ..Default::default()
    }];
    let runtime = Some(Runtime::Container(ContainerSpec { mounts, ..Default::default() }));
    let spec = ServiceSpec {
        annotations: Some(Annotations { name: "proxy".into(), ..Default::default() }),
        task: Some(TaskSpec { runtime, ..Default::default() }.into()),
        ..Default::default()
    };
    Service { id: "proxy".into(), spec: Some(spec), ..Default::default() }
}

/// Returns a store with a proxy and this work, and the claims of the work.
async fn with(kind: &str, has_started: bool) -> (Store, Work) {
    let store = Store::system();
    let _leader = lead_alone(&store);
    let write = |tx: &mut Tx| {
        tx.create(proxy())?;
        store_work(tx, kind, has_started)
    };
    let work = store.update(write).await.unwrap();
    (store, work)
}

#[tokio::test]
async fn each_kind_of_work_waits_for_exactly_the_kinds_in_the_table() {
    let mut rows = TABLE.trim().lines().map(|line| Vec::from_iter(line.split_whitespace()));
    let columns = rows.next().unwrap();
    for row in rows {
        let (_, new) = with(row[0], false).await;
        let mut found = vec![row[0]];
        for other in &columns {
            let blocks = async |has_started| {
                new.blocker(&with(other, has_started).await.0.view(), NOW).is_some()
            };
            found.push(match (blocks(true).await, blocks(false).await) {
                (true, true) => "X",
                (true, false) => "x",
                (false, false) => ".",
                (false, true) => "only while the other waits",
            });
        }
        assert_eq!(found, row);
    }
}

#[tokio::test]
async fn a_restore_does_not_wait_for_a_machine_that_is_late() {
    let ((store, _), (_, restore)) = (with("stop", true).await, with("restore", false).await);

    assert_eq!(restore.blocker(&store.view(), NOW).unwrap(), "a machine is restarting");
    assert_eq!(restore.blocker(&store.view(), NOW + 1), None);
}
