//! The refusals that protect data.

use futures::{StreamExt as _, stream};

use super::*;

impl Swarm {
    /// Imports an archive with this many writes into the pinned volume.
    pub async fn import(&self, writes: u64, replace: bool, stop: bool) -> Result<VolumeOperations> {
        let (name, node_id) = ("data".to_owned(), self.pins()[0].node_id.clone());
        let archive = stream::iter([Ok(writes.to_le_bytes().to_vec().into())]).boxed();
        let unpack = VolumeCommand::new(Action::Unpack, &name, 1);
        self.volumes.execute(&node_id, unpack, archive).await?;
        let request =
            ImportVolumeRequest { name, node_id, transfer_id: 1, replace, stop, dry_run: false };
        self.volumes.import(&request).await
    }
}

#[tokio::test(start_paused = true)]
async fn a_move_is_refused_if_a_task_could_not_follow() {
    let swarm = Swarm::with(unsticky("db").never_restarted()).await;
    let app = || unsticky("app").on("node1");
    for (app, reason) in [
        (app(), "app cannot run on node2"),
        (app().volume("other"), "name them all: data other"),
        (app().mode(Mode::Global(GlobalService {})), "app is global"),
        (app().mount(mount::Type::Bind, "/srv"), "also writes to /srv"),
    ] {
        swarm.create(app).await;
        assert_refused(swarm.start_move().await, reason);
        swarm.remove("app").await;
    }
    swarm.set_availability("node1", Availability::Pause).await;
    assert_refused(swarm.start_move().await, "which is paused or being drained");
    swarm.set_availability("node1", Availability::Active).await;
    swarm.lose("node2").await;
    assert_refused(swarm.start_move().await, "node node2 is not ready");
    swarm.create(unsticky("db").never_restarted().image(MISSING)).await;
    assert_refused(swarm.start_move().await, "an update of db has not ended");
    assert_eq!((swarm.starts("db"), swarm.pins()), (vec![0], vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_task_that_its_stack_may_not_start_again_is_not_stopped() {
    let swarm = Swarm::with(database().label("com.docker.stack.namespace=shop")).await;
    let digest = skep_records::blocked::digest(&swarm.tasks("db")[0]).into();
    let specs = vec![BlockedSpec { service_name: "db".into(), digest, ..Default::default() }];
    let blocked = BlockedSpecs { stack: "shop".into(), specs };
    swarm.store.update(|tx| skep_records::save(tx, &blocked)).await.unwrap();
    assert_refused(swarm.start_move().await, "db could not start again");
}

#[tokio::test(start_paused = true)]
async fn a_move_is_refused_for_what_the_nodes_say() {
    type Change = fn(&mut VolumeFacts);
    let cases: [(&str, Change, &str); 7] = [
        ("node1", |facts| facts.exists = false, "node node1 has no volume data"),
        ("node1", |facts| facts.other_containers.push("psql".into()), "psql on node1 uses"),
        ("node2", |facts| facts.other_containers.push("psql".into()), "psql on node2 uses"),
        ("node2", |facts| facts.files = 1, "on node2 has data; --replace"),
        ("node2", |facts| facts.id_mapping = "1.1".into(), "differ in userns-remap"),
        ("node1", |facts| facts.size_bytes = 100 << 20, "has room for 99 MiB"),
        ("node2", |facts| facts.free_files = 0, "has room for 0 files"),
    ];
    let swarm = Swarm::with(database()).await;
    for (node, change, reason) in cases {
        swarm.nodes.disk(node).inspection = Some(change);
        assert_refused(swarm.start_move().await, reason);
        swarm.nodes.disk(node).inspection = None;
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_copy_that_tasks_use_is_moved_and_none_is_replaced() {
    let move_from = async |swarm: &Swarm, from: &str, to: &str| {
        let from_node_ids = vec![from.into()];
        let request =
            MoveVolumesRequest { from_node_ids, replace: true, ..Swarm::move_request(to) };
        swarm.volumes.start_moves(&request).await
    };
    let swarm = Swarm::with(unsticky("db")).await;
    swarm.nodes.disk("node2").writes = Some(5);
    assert_refused(move_from(&swarm, "node2", "node3").await, "is not in use on node2");
    swarm.create(unsticky("app").on("node2")).await;
    assert_refused(move_from(&swarm, "node1", "node2").await, "already pinned or in use on node2");
    swarm.remove("app").await;
    swarm.pin("node1", false).await.unwrap();
    assert_refused(move_from(&swarm, "node2", "node3").await, "is not pinned on node2");
    let (name, node_id) = ("data".into(), "node2".into());
    swarm
        .pin_with(PinVolumeRequest { name, node_id, add: true, ..Default::default() })
        .await
        .unwrap();
    assert_refused(move_from(&swarm, "node1", "node2").await, "already pinned or in use on node2");
}

#[tokio::test(start_paused = true)]
async fn an_import_needs_options_to_stop_tasks_and_to_replace_data() {
    let swarm = Swarm::with(database()).await;
    assert_refused(swarm.import(7, true, false).await, "add --stop");
    assert_refused(swarm.import(7, false, true).await, "has data; --replace");
    swarm.import(7, true, true).await.unwrap();
    swarm.until(Phase::Stopped).await;
    let cancelled = swarm.store.update(|tx| crate::cancel(tx, "data")).await;
    assert_refused(cancelled.map_err(Into::into), "its data is being replaced");
    swarm.assert_end(Phase::Done, "", "node1").await;
    assert_eq!(swarm.starts("db"), [0, 7]);
}

#[tokio::test(start_paused = true)]
async fn a_pin_does_not_leave_its_data_or_its_tasks() {
    let swarm = Swarm::with(database()).await;
    assert_refused(swarm.pin("node2", false).await, "node2 has no known copy");
    assert_refused(swarm.pin("node2", true).await, "in use by db");
    assert_refused(swarm.pin("gone", true).await, "node gone was removed");
    assert_refused(swarm.unpin().await, "db is sticky");
    swarm.start_move().await.unwrap();
    assert_refused(swarm.pin("node3", true).await, "is busy");
    assert_refused(swarm.unpin().await, "is busy");
    assert_refused(swarm.remove_volume("node2").await, "is busy");
    swarm.until(Phase::Done).await;
    assert_refused(swarm.pin("node1", false).await, "node1 has only an old copy");

    let swarm = Swarm::with(database()).await;
    swarm.set_availability("node3", Availability::Pause).await;
    swarm.create(database().replicas(2)).await;
    swarm.create(database().replicas(0)).await;
    assert_refused(swarm.pin("node3", true).await, "is pinned on several nodes");
}

#[tokio::test(start_paused = true)]
async fn a_volume_that_is_used_or_pinned_is_not_removed() {
    let swarm = Swarm::with(service("db")).await;
    assert_refused(swarm.remove_volume("node1").await, "db uses volume data");
    swarm.remove("db").await;
    // The pin appears while the node is asked.
    let (removed, _) = tokio::join!(swarm.remove_volume("node1"), swarm.pin("node1", false));
    assert_refused(removed, "is pinned on node1");
    assert_eq!(swarm.nodes.disk("node1").writes, Some(1));
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_stays_old_if_its_removal_fails() {
    let swarm = Swarm::with(database()).await;
    swarm.complete_move().await;
    *swarm.nodes.fault.lock() = Some((Action::Remove, Some(Status::failed_precondition("busy"))));
    assert_refused(swarm.remove_volume("node1").await, "busy");
    assert_eq!(swarm.listed(), ["node1: old copy", "node2: "]);
    *swarm.nodes.fault.lock() = None;
    swarm.remove_volume("node1").await.unwrap();
    pass(1).await;
    assert_eq!(swarm.listed(), ["node2: "]);
}

#[tokio::test(start_paused = true)]
async fn an_export_of_a_volume_in_use_needs_a_consistent_copy_unless_it_is_live() {
    let swarm = Swarm::with(database()).await;
    let request = ExportVolumeRequest { name: "data".into(), ..Default::default() };
    let parts: Vec<_> = swarm.volumes.export(&request, 1).await.unwrap().collect().await;
    assert!(parts.into_iter().all(|part| part.unwrap().warning.is_empty()));

    swarm.nodes.disk("node1").inspection =
        Some(|facts| (facts.size_bytes, facts.free_bytes) = (1 << 30, 0));
    assert_refused(swarm.volumes.export(&request, 2).await.map(drop), "Use --stop, or --live");
    let live = ExportVolumeRequest { is_live: true, ..request };
    assert!(swarm.volumes.export(&live, 3).await.is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_prune_spares_a_volume_that_is_needed_again() {
    let request = RemoveLocalVolumeRequest {
        name: "data".into(),
        node_id: "node1".into(),
        ..Default::default()
    };
    // The service returns while the node is asked, or while it removes the volume.
    for (delay, writes) in [(500, Some(1)), (1_500, None)] {
        let swarm = Swarm::with(database()).await;
        swarm.remove("db").await;
        let create = async {
            tokio::time::sleep(Duration::from_millis(delay)).await;
            swarm.write(database().replicas(0)).await;
        };
        assert_refused(tokio::join!(swarm.volumes.prune(&request), create).0, "mounts volume data");
        assert_eq!((swarm.pins().len(), swarm.nodes.disk("node1").writes), (1, writes));
    }
    let swarm = Swarm::with(database()).await;
    swarm.remove("db").await;
    swarm.start_move().await.unwrap();
    assert_refused(swarm.volumes.prune(&request).await, "busy with an operation");
}

#[tokio::test(start_paused = true)]
async fn kept_data_is_restored_only_into_an_idle_pinned_volume() {
    let swarm = Swarm::with(database()).await;
    let restore = async |node: &str| {
        let (name, node_id) = ("data".into(), node.into());
        let request = RestoreVolumeRequest { name, node_id, stop: true, ..Default::default() };
        swarm.volumes.restore(&request, 1, None).await
    };
    assert_refused(restore("node2").await, "is pinned on another node than node2");
    swarm.nodes.disk("node1").inspection = Some(|facts| facts.kept = vec![Default::default()]);
    *swarm.nodes.fault.lock() = Some((Action::BeginRestore, Some(Status::internal("has begun"))));
    swarm.start_move().await.unwrap();
    assert_refused(restore("node1").await, "is busy");
}

#[tokio::test(start_paused = true)]
async fn a_request_needs_an_idle_volume_on_an_existing_node() {
    let swarm = Swarm::with(database()).await;
    let accept = async |name: &str| {
        swarm.volumes.accept(&AcceptVolumeRequest { name: name.into(), ..Default::default() }).await
    };
    assert_refused(accept("../data").await, "is not a valid name");
    assert_refused(swarm.remove_volume("node2").await, "no such volume");
    swarm.start_move().await.unwrap();
    assert_refused(accept("data").await, "is busy");
    swarm.until(Phase::Done).await;
    swarm.store.update(|tx| tx.remove::<Node>(&"node2".parse().unwrap())).await.unwrap();
    assert_refused(accept("data").await, "node node2 was removed");
}

#[tokio::test(start_paused = true)]
async fn the_checks_of_a_move_are_repeated_when_it_is_stored() {
    let swarm = Swarm::with(database()).await;
    let (first, second) = tokio::join!(swarm.start_move(), swarm.start_move());
    assert_refused(first.and(second), "is busy");

    let swarm = Swarm::with(unsticky("db")).await;
    let pin = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        swarm.pin("node3", true).await.unwrap();
    };
    assert_refused(tokio::join!(swarm.start_move(), pin).0, "is not pinned on node1");
}

#[tokio::test(start_paused = true)]
async fn the_checks_of_a_move_are_repeated_before_the_stop_and_before_the_start() {
    let swarm = Swarm::with(database()).await;
    swarm.start_move().await.unwrap();
    swarm.until(Phase::Copying).await;
    swarm.set_availability("node2", Availability::Pause).await;
    swarm.assert_end(Phase::Failed, "db cannot run on node2", "node1").await;
    assert_eq!(swarm.starts("db"), [0]);

    let swarm = Swarm::with(database()).await;
    swarm.start_move().await.unwrap();
    swarm.until(Phase::Stopped).await;
    swarm.store.update(|tx| crate::pins::add_own_pin(tx, "data", "node2")).await.unwrap();
    swarm.assert_end(Phase::Failed, "already pinned or in use on node2", "node1").await;
}

#[tokio::test(start_paused = true)]
async fn a_move_copies_nothing_that_its_source_has_not_identified() {
    let swarm = Swarm::with(database()).await;
    *swarm.nodes.fault.lock() = Some((Action::Identify, Some(Status::unavailable("away"))));
    swarm.start_move().await.unwrap();
    swarm.assert_end(Phase::Failed, "has not identified the data", "node1").await;
    assert_eq!(swarm.starts("db"), [0]);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_cannot_be_met_says_why() {
    let swarm = Swarm::with(database()).await;
    let no_downtime = MoveVolumesRequest {
        max_downtime: Some(Default::default()),
        ..Swarm::move_request("node2")
    };
    for node in ["node2", "node3"] {
        swarm.set_availability(node, Availability::Pause).await;
    }
    for (request, reason) in [
        (Swarm::move_request("node1"), "it is on node1 already"),
        (Swarm::move_request(""), "no other node is active"),
        (no_downtime, "at least 1s"),
    ] {
        assert_refused(swarm.volumes.start_moves(&request).await, reason);
    }
    let cancelled = swarm.store.update(|tx| crate::cancel(tx, "data")).await;
    assert_refused(cancelled.map_err(Into::into), "no operation in progress");
}

#[tokio::test(start_paused = true)]
async fn a_job_that_starts_just_before_the_stop_is_not_stopped() {
    let swarm = Swarm::with(database()).await;
    swarm.create(writing_job("migrate", "image")).await;
    let stop = |tx: &mut skep_store::Tx| {
        let kind = volume_operation::Kind::Snapshot;
        let mut operation = crate::plan::new(tx, kind, vec!["data".into()], "node1");
        crate::operation::transitions::stop(tx, &mut operation)
    };
    assert_refused(swarm.store.update(stop).await.map_err(Into::into), "job migrate has started");
}

#[tokio::test(start_paused = true)]
async fn a_node_takes_part_in_one_copy_at_a_time() {
    let swarm = Swarm::with(database()).await;
    *swarm.nodes.fault.lock() = Some((Action::Send, None));
    swarm.start_move().await.unwrap();
    let second = |tx: &mut skep_store::Tx| {
        let kind = volume_operation::Kind::Snapshot;
        let mut operation = crate::plan::new(tx, kind, vec!["other".into()], "node2");
        crate::plan::create(tx, &mut operation)
    };
    swarm.store.update(second).await.unwrap();
    pass(60).await;
    let waiting = swarm.until(Phase::Preparing).await;
    assert_eq!(waiting.message, "waiting: a volume is being moved or copied");
}

#[tokio::test(start_paused = true)]
async fn a_refusal_says_that_a_node_is_simulated() {
    let swarm = Swarm::new().await;
    swarm.nodes.disk("node2").is_stock = true;
    let simulate = |node: &mut Node| {
        let engine = node.description.get_or_insert_default().engine.get_or_insert_default();
        engine.engine_version = "skep-0.7.0".into();
    };
    swarm.change_node("node2", simulate).await;
    pass(15).await;
    assert_refused(swarm.volumes.check_node("node2"), "node node2: it is simulated");
}
