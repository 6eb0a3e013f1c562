//! The controller with the real store and scheduler, in virtual time. The test acts as the nodes.

use std::{sync::Arc, time::Duration};

use rand::{SeedableRng as _, rngs::StdRng};
use skep_objects::{
    task::is_wanted,
    volumes::{must_stop, volume_groups},
};
use skep_plugin_client::Plugins;
use skep_proto::{
    ids::Id,
    moves::DRAIN_LABEL,
    pairing::labels_mut,
    skep::{DetachVolumeRequest, UnpinVolumeRequest},
    swarmkit::{
        Annotations, Node, ReplicatedService, Resource, Secret, SecretSpec, Service, ServiceSpec,
        Task, TaskState, Volume, VolumeAttachment, VolumePublishStatus, VolumeSecret,
        service_spec::Mode,
        task_spec::Runtime,
        volume_access_mode::{Scope, Sharing},
        volume_publish_status::State::{self, *},
        volume_spec::VolumeAvailability,
    },
};
use skep_raft_group::testing::TestGroup;
use skep_scheduler::testing::*;
use skep_store::{
    Object, Store,
    solo::{Solo, lead_alone},
};
use skep_test_storage::Storage;
use skep_work::{Activity, failures};
use tokio::{task::JoinSet, time::sleep};
use tonic::Status;

use crate::{
    controller::CALLS_MAX,
    detach, listing, members,
    messages::{CREATE, DELETE, PUBLISH, UNPUBLISH},
    node_data,
};

/// Shorter than the timeout of a call.
const SETTLE: Duration = Duration::from_secs(5);
const HOUR: Duration = Duration::from_secs(3600);

struct Swarm {
    store: Store,
    storage: Storage,
    group: Arc<TestGroup>,
    loops: JoinSet<()>,
    _solo: Solo,
}

impl Drop for Swarm {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            assert_eq!(self.storage.state().violations, [""; 0]);
        }
    }
}

fn new_volume(name: &str) -> Volume {
    Volume { volume_info: None, ..volume(name, Scope::SingleNode, Sharing::None) }
}

fn drain(volume: &mut Volume) {
    volume.spec.as_mut().unwrap().set_availability(VolumeAvailability::Drain);
}

impl Swarm {
    async fn new() -> Swarm {
        let (store, group) = (Store::system(), Arc::new(TestGroup::of(&["manager"])));
        let mut swarm = Swarm {
            _solo: lead_alone(&store),
            store,
            group,
            storage: Storage::default(),
            loops: JoinSet::new(),
        };
        swarm.new_leader().await;
        swarm.create(with_csi(node("n1"))).await;
        swarm.create(with_csi(node("n2"))).await;
        swarm
    }

    /// With the volume `data`, and the task `old.1` that has it on `n1`.
    async fn with_user() -> Swarm {
        let swarm = Swarm::new().await;
        swarm.create(new_volume("data")).await;
        swarm.start("old.1", "n1").await;
        swarm
    }

    async fn new_leader(&mut self) {
        self.loops.shutdown().await;
        let plugins = Plugins::default();
        plugins.set(self.storage.clone());
        self.loops.spawn(crate::run(self.store.clone(), self.group.clone(), plugins));
        self.loops.spawn(skep_scheduler::run(self.store.clone(), skep_ca::Clock::system()));
        sleep(SETTLE).await;
    }

    async fn create(&self, object: impl Object) {
        self.store.update(|tx| tx.create(object)).await.unwrap();
        sleep(SETTLE).await;
    }

    async fn change<T: Object>(&self, id: &str, change: impl FnOnce(&mut T)) {
        let id = id.parse::<Id>().unwrap().into();
        self.store.update(|tx| tx.modify::<T>(&id, change)).await.unwrap();
        sleep(SETTLE).await;
    }

    async fn start(&self, name: &str, node: &str) {
        self.create(constrained(mounting(task(name), &["data"]), &[&format!("node.id=={node}")]))
            .await;
    }

    async fn end(&self, task: &str) {
        self.change::<Task>(task, |task| {
            task.status.get_or_insert_default().set_state(TaskState::Shutdown)
        })
        .await;
    }

    async fn unmount(&self) {
        assert_eq!(self.get::<Volume>("data").publish_status[0].state(), PendingNodeUnpublish);
        self.change::<Volume>("data", |volume| {
            volume.publish_status[0].set_state(PendingUnpublish)
        })
        .await;
    }

    fn get<T: Object>(&self, id: &str) -> Arc<T> {
        self.store.view().get_text::<T>(id).unwrap().clone()
    }

    fn problem(&self) -> String {
        listing::problem(&self.store.view(), &self.get("data")).unwrap_or_default()
    }

    #[track_caller]
    fn expect(&self, expected: &[(&str, State)]) {
        let volume = self.get::<Volume>("data");
        assert_eq!(
            Vec::from_iter(
                volume.publish_status.iter().map(|status| (&*status.node_id, status.state()))
            ),
            expected
        );
    }
}

#[tokio::test(start_paused = true)]
async fn the_second_node_waits_until_the_first_has_released_the_volume() {
    let swarm = Swarm::with_user().await;
    swarm.start("new.1", "n2").await;
    swarm.end("old.1").await;
    sleep(HOUR).await;
    swarm.expect(&[("n1", PendingNodeUnpublish)]);
    swarm.unmount().await;
    swarm.expect(&[("n2", Published)]);
    assert_eq!(swarm.get::<Task>("new.1").volumes[0].id, "data");
}

#[tokio::test(start_paused = true)]
async fn a_second_node_that_a_stock_leader_has_asked_for_waits_too() {
    let swarm = Swarm::with_user().await;
    let volumes = swarm.get::<Task>("old.1").volumes.clone();
    swarm.create(Task { volumes, ..on(task("new.1"), "n2", TaskState::Preparing) }).await;
    let second = VolumePublishStatus { node_id: "n2".into(), ..Default::default() };
    swarm.change::<Volume>("data", |volume| volume.publish_status.push(second)).await;
    swarm.expect(&[("n1", Published), ("n2", PendingPublish)]);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_repeats_the_open_call() {
    for call in [CREATE, PUBLISH, UNPUBLISH, DELETE] {
        let mut swarm = Swarm::new().await;
        swarm.storage.state().hangs_at = Some(call);
        swarm.create(new_volume("data")).await;
        swarm.start("old.1", "n1").await;
        swarm.new_leader().await;
        assert_eq!(swarm.get::<Volume>("data").publish_status[0].publish_context["node"], "csi-n1");
        swarm.end("old.1").await;
        swarm.unmount().await;
        swarm.change::<Volume>("data", |volume| volume.pending_delete = true).await;
        swarm.new_leader().await;
        let (view, state) = (swarm.store.view(), swarm.storage.state());
        assert_eq!((state.count(call), state.calls.len()), (2, 5), "{call}");
        assert_eq!([view.count::<Volume>(), view.count::<Resource>(), state.disks.len()], [0; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_quorum_makes_no_call() {
    let swarm = Swarm::new().await;
    swarm.group.set_leads(false);
    swarm.create(new_volume("data")).await;
    assert_eq!(swarm.storage.state().calls, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_failing_pass_is_recorded_until_the_first_success() {
    failures::record_in_thread();
    let swarm = Swarm::new().await;
    swarm.group.set_leads(false);
    swarm.create(new_volume("data")).await;
    sleep(HOUR).await;
    let failing = failures::current().remove(0);
    assert_eq!((failing.activity, &*failing.subject), (Activity::ClusterVolumes, "data"));
    swarm.group.set_leads(true);
    while swarm.get::<Volume>("data").volume_info.is_none() {
        assert_eq!(failures::current().len(), 1);
        sleep(SETTLE).await;
    }
    assert_eq!(failures::current(), []);
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_keeps_the_volume_until_the_operator_detaches_it() {
    let swarm = Swarm::with_user().await;
    let request = DetachVolumeRequest { name: "data".into(), node_id: "n1".into(), forget: false };
    let refusal = swarm.store.update(|tx| detach(tx, &request)).await.unwrap_err();
    assert!(format!("{refusal:?}").contains("InUse"));
    swarm.change::<Node>("n1", |node| *node = down(node.clone())).await;
    swarm.change::<Task>("old.1", |task| task.set_desired_state(TaskState::Shutdown)).await;
    swarm.start("new.1", "n2").await;
    sleep(HOUR).await;
    assert!(swarm.problem().contains("skep volume detach --node n1 data"));
    swarm.store.update(|tx| detach(tx, &request)).await.unwrap();
    sleep(SETTLE).await;
    swarm.expect(&[("n2", Published)]);
}

#[tokio::test(start_paused = true)]
async fn a_removed_node_is_detached_and_not_found_is_no_success() {
    let mut swarm = Swarm::with_user().await;
    swarm.storage.state().errors.insert(UNPUBLISH, Status::not_found("no such server"));
    swarm.store.update(|tx| tx.remove::<Node>(&"n1".parse().unwrap())).await.unwrap();
    swarm.start("new.1", "n2").await;
    swarm.expect(&[("n1", PendingUnpublish)]);
    swarm.storage.state().errors.clear();
    swarm.new_leader().await;
    swarm.expect(&[("n2", Published)]);
}

#[tokio::test(start_paused = true)]
async fn a_drained_volume_is_released_after_its_task_has_stopped() {
    let swarm = Swarm::with_user().await;

    swarm.change("data", drain).await;
    assert!(must_stop(&swarm.get("old.1")));
    swarm.expect(&[("n1", Published)]);
    swarm.start("new.1", "n1").await;
    swarm.end("old.1").await;
    swarm.unmount().await;
    swarm.expect(&[]);
}

#[tokio::test(start_paused = true)]
async fn errors_are_shown_without_secrets_and_retried_by_their_code() {
    let text = "token hunter2 has expired";
    for (error, calls) in
        [(Status::aborted(text), 120..130), (Status::invalid_argument(text), 1..2)]
    {
        let swarm = Swarm::new().await;
        let annotations = Some(Annotations { name: "token".into(), ..Default::default() });
        let spec = Some(SecretSpec { annotations, data: "hunter2\n".into(), ..Default::default() });
        swarm.create(Secret { id: "token".into(), spec, ..Default::default() }).await;
        let mut data = new_volume("data");
        data.spec
            .as_mut()
            .unwrap()
            .secrets
            .push(VolumeSecret { key: "key".into(), secret: "token".into() });
        swarm.storage.state().errors.insert(PUBLISH, error);
        swarm.create(data).await;
        swarm.start("old.1", "n1").await;
        let version = swarm.store.view().version();
        sleep(HOUR).await;
        assert!(calls.contains(&swarm.storage.state().count(PUBLISH)));
        assert_eq!(swarm.store.view().version(), version, "the same error is stored once");
        let shown = || swarm.get::<Task>("old.1").status.clone().unwrap().err;
        assert!(shown().contains("plugin csi cannot attach it: token *** has"), "{}", shown());

        swarm.storage.state().errors.clear();
        swarm.change::<Volume>("data", |volume| volume.publish_status[0].message.clear()).await;
        swarm.expect(&[("n1", Published)]);
        assert_eq!(shown(), "");
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_during_a_call_is_kept() {
    let swarm = Swarm::new().await;
    swarm
        .create(Volume { volume_info: None, ..volume("data", Scope::MultiNode, Sharing::All) })
        .await;
    swarm.storage.state().hangs_at = Some(PUBLISH);
    swarm.start("old.1", "n1").await;
    swarm.start("new.1", "n2").await;
    swarm.end("old.1").await;
    sleep(HOUR).await;
    swarm.expect(&[("n2", Published)]);
    assert_eq!(swarm.storage.state().disks["id-data"].attached, ["csi-n2".to_owned()].into());
}

#[tokio::test(start_paused = true)]
async fn a_slow_volume_blocks_no_other_and_is_not_leaked_if_removed_meanwhile() {
    let swarm = Swarm::new().await;
    swarm.storage.state().hangs_at = Some(CREATE);
    swarm.create(new_volume("slow")).await;
    swarm.create(new_volume("data")).await;
    assert!(swarm.get::<Volume>("data").volume_info.is_some());
    swarm.change::<Volume>("slow", |volume| volume.pending_delete = true).await;
    sleep(HOUR).await;
    assert!(swarm.storage.state().disks.keys().eq(["id-data"]));
}

#[tokio::test(start_paused = true)]
async fn a_plugin_without_a_controller_gets_no_calls() {
    let swarm = Swarm::new().await;
    swarm.storage.state().has_no_controller = true;
    swarm.create(new_volume("data")).await;
    swarm.start("old.1", "n1").await;
    swarm.expect(&[("n1", Published)]);
    assert_eq!(swarm.get::<Volume>("data").volume_info.as_ref().unwrap().volume_id, "data");
    assert_eq!(swarm.storage.state().calls, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_node_is_drained_only_if_another_one_can_have_the_volume() {
    for can_move in [true, false] {
        let mut swarm = Swarm::new().await;
        let (store, allocator) = (swarm.store.clone(), skep_allocator::AllocatorStatus::default());
        let (clock, rng) = (skep_ca::Clock::system(), StdRng::seed_from_u64(1));
        swarm.loops.spawn(skep_orchestrator::run(store.clone(), allocator.cache(), clock, rng));
        swarm.loops.spawn(skep_allocator::run(store, allocator));
        if !can_move {
            swarm
                .change::<Node>("n2", |node| node.description.as_mut().unwrap().csi_info.clear())
                .await;
        }

        swarm.create(new_volume("data")).await;
        let spec = ServiceSpec {
            annotations: Some(Annotations { name: "db".into(), ..Default::default() }),
            task: mounting(task("db.1"), &["data"]).spec,
            mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
            ..Default::default()
        };
        swarm.create(Service { id: "db".into(), spec: Some(spec), ..Default::default() }).await;
        let old = swarm.store.view().all::<Task>().next().unwrap().clone();
        swarm
            .change::<Task>(&old.id, |task| {
                task.status.as_mut().unwrap().set_state(TaskState::Running)
            })
            .await;

        let drain = |node: &mut Node| {
            *node = paused(node.clone());
            labels_mut(node).insert(DRAIN_LABEL.into(), String::new());
        };
        swarm.change(&old.node_id, drain).await;
        assert_eq!(is_wanted(&swarm.get(&old.id)), !can_move);
    }
}

#[tokio::test(start_paused = true)]
async fn many_hung_calls_block_no_other_volume() {
    let swarm = Swarm::new().await;
    for number in 0..CALLS_MAX {
        swarm.storage.state().hangs_at = Some(CREATE);
        swarm.store.update(|tx| tx.create(new_volume(&format!("slow{number}")))).await.unwrap();
        sleep(Duration::from_millis(10)).await;
    }
    assert!(swarm.store.view().all::<Volume>().all(|volume| volume.volume_info.is_none()));
    swarm.create(new_volume("data")).await;
    assert!(swarm.get::<Volume>("data").volume_info.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_drain_does_not_wait_for_a_hung_call() {
    let swarm = Swarm::new().await;
    swarm.create(new_volume("data")).await;
    swarm.storage.state().hangs_at = Some(PUBLISH);
    swarm.start("old.1", "n1").await;
    swarm.change("data", drain).await;
    swarm.expect(&[("n1", PendingPublish)]);
    assert!(must_stop(&swarm.get("old.1")));
}

fn member(name: &str) -> Volume {
    let mut volume = new_volume(name);
    volume.spec.as_mut().unwrap().group = "pool".into();
    volume
}

/// A task with this ID in a slot of the service `db`, which mounts the group.
fn of_slot(id: &str, slot: u64) -> Task {
    let service_annotations = Some(Annotations { name: "db".into(), ..Default::default() });
    let task = mounting(task(&format!("db.{slot}")), &["group:pool"]);
    Task { id: id.into(), service_annotations, ..task }
}

impl Swarm {
    /// With the member `data`, which the ended task of slot 1 has had, and the free member `any`.
    async fn with_idle_slot() -> Swarm {
        let mut swarm = Swarm::new().await;
        swarm.create(member("data")).await;
        swarm.create(of_slot("old", 1)).await;
        swarm.end("old").await;
        swarm.unmount().await;
        swarm.store.update(|tx| tx.remove::<Task>(&"old".parse().unwrap())).await.unwrap();
        swarm.create(member("any")).await;
        swarm.new_leader().await;
        swarm
    }

    /// Empty while the task waits.
    fn member_of(&self, task: &str) -> String {
        self.get::<Task>(task).volumes.iter().map(|attachment| attachment.id.as_str()).collect()
    }

    async fn release(&self, name: &str) -> bool {
        let request = UnpinVolumeRequest { name: name.into(), ..Default::default() };
        let released = self.store.update(|tx| members::release(tx, &request)).await;
        sleep(SETTLE).await;
        released.is_ok()
    }
}

#[tokio::test(start_paused = true)]
async fn a_slot_without_a_task_keeps_its_member_from_other_slots() {
    let swarm = Swarm::with_idle_slot().await;
    for (id, slot) in [("second", 2), ("third", 3), ("first", 1)] {
        swarm.create(of_slot(id, slot)).await;
    }
    assert_eq!(["first", "second", "third"].map(|id| swarm.member_of(id)), ["data", "any", ""]);
    assert!(!swarm.release("data").await, "its task runs");
}

#[tokio::test(start_paused = true)]
async fn a_slot_keeps_its_member_at_another_target() {
    let swarm = Swarm::with_idle_slot().await;
    let mut task = of_slot("new", 1);
    if let Some(Runtime::Container(container)) = &mut task.spec.as_mut().unwrap().runtime {
        container.mounts[0].target = "/elsewhere".into();
    }
    swarm.create(task).await;
    assert_eq!(swarm.member_of("new"), "data");
}

#[tokio::test(start_paused = true)]
async fn a_slot_waits_for_its_member_until_that_is_unpinned() {
    let swarm = Swarm::with_idle_slot().await;
    swarm.change("data", drain).await;
    swarm.create(of_slot("new", 1)).await;
    sleep(HOUR).await;
    assert_eq!(swarm.member_of("new"), "");
    assert!(swarm.release("data").await);
    assert_eq!(swarm.member_of("new"), "any");
}

#[tokio::test(start_paused = true)]
async fn the_transaction_refuses_a_member_that_the_slot_may_not_have() {
    let swarm = Swarm::with_idle_slot().await;
    for (slot, id, expected) in [(1, "data", true), (1, "any", false), (2, "data", false)] {
        let (source, target) = ("group:pool".into(), "/0".into());
        let chosen = [VolumeAttachment { id: id.into(), source, target }];
        let task = of_slot("new", slot);
        assert_eq!(volume_groups::is_allowed(&swarm.store.view(), &task, "n1", &chosen), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_of_an_older_leader_gets_its_member_recorded() {
    let swarm = Swarm::new().await;
    swarm.create(member("data")).await;
    swarm.create(of_slot("old", 1)).await;
    swarm.change("data", volume_groups::release).await;
    assert!(volume_groups::owners(&swarm.get("data")).eq(["db.1"]));
}

#[tokio::test(start_paused = true)]
async fn the_preview_of_a_drain_says_whether_a_task_can_move() {
    let swarm = Swarm::with_user().await;
    let (view, node) = (swarm.store.view(), swarm.get::<Node>("n1"));
    let [moving] = &node_data::of_drain(&view, &node, |_| true)[..] else { panic!("one task") };
    assert!(moving.warning.contains("stops first") && moving.blocking_volume.is_empty());
    assert_eq!(node_data::of_drain(&view, &node, |_| false)[0].blocking_volume, "data");
    assert!(node_data::of_removal(&view, &node)[0].warning.contains("data is detached from n1"));
}
