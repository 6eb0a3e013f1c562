//! The tasks that are to move, and what each waits for. A pure function of the stored objects.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::SystemTime,
};

use skep_objects::{
    names,
    task::{is_alive, is_on_worker},
    volumes::cluster_volumes::{self, status_on, users_on},
};
use skep_orchestrator::MoveReport;
use skep_proto::{
    ids::NodeId,
    moves::{AtDeadline, Drain, MoveReason},
    skep::{DeadlineAction, ListMovesRequest, ListMovesResponse, NodeDrain, TaskMove},
    swarmkit::{Node, Service, Task, Volume, volume_publish_status::State},
};
use skep_scheduler::{
    GroupKey, GroupSpec, SchedulerState, explain_placement, placement::node_accepts_tasks,
};
use skep_store::{By, Tables};

use super::service::MOVES_LISTED_MAX;

/// Lists the drains and the task moves that the request asks about.
pub fn listing(tables: &Tables, request: &ListMovesRequest, now: SystemTime) -> ListMovesResponse {
    let asked: BTreeSet<&str> = request.node_ids.iter().map(String::as_str).collect();
    let services: BTreeSet<&str> = request.service_ids.iter().map(String::as_str).collect();
    let shown = |node: &&Arc<Node>| {
        if asked.is_empty() {
            services.is_empty() && Drain::of(node).is_some()
        } else {
            asked.contains(node.id.as_str())
        }
    };
    let nodes = tables.all::<Node>().filter(shown).map(|node| drain(tables, node)).collect();

    let concerned = |task: &&Arc<Task>| {
        is_alive(task)
            && (asked.is_empty() || asked.contains(task.node_id.as_str()))
            && (services.is_empty() || services.contains(task.service_id.as_str()))
    };
    let mut report = MoveReport::new(tables, now.into());
    let mut moves: Vec<TaskMove> = tables
        .all::<Task>()
        .filter(concerned)
        .filter_map(|task| {
            let moving = report.of(task)?;
            Some(TaskMove {
                reason: moving.reason.to_string(),
                begun: moving.begun,
                waits_for: moving.waits.map(|waits| waits.to_string()).unwrap_or_default(),
                ..described(tables, task)
            })
        })
        .collect();
    for node in tables.all::<Node>().filter(shown).filter(|node| !node_accepts_tasks(node)) {
        moves.extend(
            unmounting(tables, node).filter_map(|volume| wait_for_unmount(tables, node, volume)),
        );
    }
    moves.sort_by(|a, b| {
        (&a.service_name, a.slot, &a.task_id).cmp(&(&b.service_name, b.slot, &b.task_id))
    });
    let moves_total = moves.len() as u64;
    moves.truncate(MOVES_LISTED_MAX);
    name_missing_nodes(tables, &mut moves, now);
    ListMovesResponse { nodes, moves, moves_total }
}

/// Builds a move with only the fields that identify the task.
fn described(tables: &Tables, task: &Task) -> TaskMove {
    let node = tables.get_text::<Node>(&task.node_id);
    let service = tables.get_text::<Service>(&task.service_id);
    TaskMove {
        service_id: task.service_id.clone(),
        service_name: service.map_or("", |service| names::service(service)).to_owned(),
        slot: task.slot,
        task_id: task.id.clone(),
        node_id: task.node_id.clone(),
        hostname: node.map_or("", |node| names::hostname(node)).to_owned(),
        ..Default::default()
    }
}

/// Returns the cluster volumes that the node still has after their tasks have ended. Each counts as
/// a task that has not left, because a machine that is switched off now would keep the volume.
fn unmounting<'t>(tables: &'t Tables, node: &'t Node) -> impl Iterator<Item = &'t Arc<Volume>> {
    tables.all::<Volume>().filter(|volume| {
        let state = status_on(volume, &node.id).map(|status| status.state());
        matches!(state, Some(State::Published | State::PendingNodeUnpublish))
            && users_on(tables, volume, &node.id).next().is_none()
    })
}

/// `None` if the history has no task that used the volume there.
fn wait_for_unmount(tables: &Tables, node: &Node, volume: &Volume) -> Option<TaskMove> {
    let mut tasks = tables.find::<Task>(By::VolumeAttachment(volume.id.parse().ok()?));
    let task = tasks.find(|task| task.node_id == node.id)?;
    Some(TaskMove {
        reason: MoveReason::Drain.to_string(),
        begun: true,
        waits_for: format!("cluster volume {}: not unmounted yet", cluster_volumes::name(volume)),
        ..described(tables, task)
    })
}

fn drain(tables: &Tables, node: &Node) -> NodeDrain {
    let drain = Drain::of(node);
    let tasks = node.id.parse::<NodeId>().map(|id| tables.find::<Task>(By::Node(id)));
    // Managers do not stop standalone containers.
    let leaves = |task: &&Arc<Task>| is_on_worker(task) && !task.service_id.is_empty();
    let left =
        tasks.into_iter().flatten().filter(leaves).count() + unmounting(tables, node).count();
    let details = drain.unwrap_or_default();
    NodeDrain {
        node_id: node.id.clone(),
        hostname: names::hostname(node).to_owned(),
        draining: drain.is_some(),
        tasks_left: left as u64,
        deadline: details.deadline,
        at_deadline: match details.at_deadline {
            AtDeadline::Drain => DeadlineAction::Drain.into(),
            AtDeadline::Activate => DeadlineAction::Activate.into(),
        },
        max_parallel: details.max_parallel.unwrap_or(0),
    }
}

/// Tasks that nothing else keeps may find no other node. Asked only when there are any: it reads
/// every task.
fn name_missing_nodes(tables: &Tables, moves: &mut [TaskMove], now: SystemTime) {
    let mut state = None;
    let mut known: BTreeMap<GroupKey, String> = BTreeMap::new();
    for moving in moves.iter_mut().filter(|moving| moving.waits_for.is_empty()) {
        let Some(task) = tables.get_text::<Task>(&moving.task_id) else { continue };
        let Ok(id) = task.id.parse() else { continue };
        let state = state.get_or_insert_with(|| SchedulerState::load(tables, now));
        let key = GroupKey::of(task, id);
        let text = known.entry(key).or_insert_with(|| {
            let placement = explain_placement(state, &GroupSpec::of(task, key), None);
            match placement.nodes_suitable {
                0 => format!("no other node is suitable: {}", placement.summary),
                _ => String::new(),
            }
        });
        moving.waits_for.clone_from(text);
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{
        TaskState, VolumeAttachment, VolumePublishStatus,
        volume_access_mode::{Scope, Sharing},
    };
    use skep_scheduler::testing::{node, on, paused, task, volume};
    use skep_store::{Store, solo::lead_alone};

    use super::*;

    #[tokio::test]
    async fn a_task_has_left_when_its_cluster_volume_is_unmounted() {
        for (state, left) in
            [(State::Published, 1), (State::PendingNodeUnpublish, 1), (State::PendingUnpublish, 0)]
        {
            let store = Store::system();
            let _leader = lead_alone(&store);
            let mut data = volume("data", Scope::SingleNode, Sharing::None);
            data.publish_status.push(VolumePublishStatus {
                node_id: "n1".into(),
                state: state.into(),
                ..Default::default()
            });
            let mut ended = on(task("db.1"), "n1", TaskState::Shutdown);
            ended.volumes.push(VolumeAttachment { id: "data".into(), ..Default::default() });
            let created = store.update(|tx| {
                tx.create(paused(node("n1")))?;
                tx.create(data)?;
                tx.create(ended)
            });
            created.await.unwrap();

            let request = ListMovesRequest { node_ids: vec!["n1".into()], ..Default::default() };
            let found = listing(&store.view(), &request, SystemTime::UNIX_EPOCH);
            assert_eq!((found.nodes[0].tasks_left, found.moves_total), (left, left), "{state:?}");
        }
    }
}
