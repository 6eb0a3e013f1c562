//! Data that cannot be saved does not cost the other data its backup.

use super::*;

/// The disk has 99 MiB of room.
async fn with_media(mode: &str, mebibytes: u64) -> Swarm {
    let swarm = Swarm::with_repository(labelled(mode)).await;
    swarm.nodes.disk("node1").others.insert("media".into(), Default::default());
    resize_media(&swarm, mebibytes);
    swarm.create(labelled(mode).volume("media")).await;
    pass(20).await;
    swarm
}

fn resize_media(swarm: &Swarm, mebibytes: u64) {
    swarm.nodes.disk("node1").other_sizes.insert("media".into(), mebibytes << 20);
}

/// The verdicts of `data` and `media`.
fn verdicts(swarm: &Swarm) -> [backup_status::Verdict; 2] {
    let statuses = swarm.backups.summary().unwrap().statuses;
    let of = |name| statuses.iter().find(|status| status.volume == name).unwrap().verdict();
    ["data", "media"].map(of)
}

#[tokio::test(start_paused = true)]
async fn the_others_are_saved_and_the_large_one_is_a_failure_until_it_fits() {
    use backup_status::Verdict::{Failed, Ok};
    for mode in ["stop", "pause"] {
        let swarm = with_media(mode, 100).await;
        let run = swarm.finish(Kind::Volumes).await;
        assert_eq!(run.names(), ["data"]);
        assert!(
            run.message.contains("left out media, because node1 has room for 99 MiB"),
            "{run:?}"
        );
        assert_eq!(verdicts(&swarm), [Ok, Failed]);

        resize_media(&swarm, 99);
        assert_eq!(swarm.finish(Kind::Volumes).await.message, "");
        assert_eq!(verdicts(&swarm), [Ok, Ok]);
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_run_that_stops_no_task_is_repeated_for_what_it_has_left_out() {
    for (mode, count) in [("stop", 1), ("pause", 2)] {
        let swarm = with_media(mode, 100).await;
        swarm.finish(Kind::Volumes).await;
        pass(600).await;
        assert_eq!(swarm.saved().await.len(), count, "{mode}");
    }
}

/// Nodes on which one action fails for one volume.
struct FailsFor {
    action: Action,
    name: &'static str,
    others: Arc<dyn Nodes>,
}

#[async_trait::async_trait]
impl Nodes for FailsFor {
    async fn call(
        &self,
        node: &str,
        command: VolumeCommand,
        input: Data,
    ) -> std::result::Result<Data, Status> {
        let is_meant = command.name == self.name
            || self.action == Action::CopyPaused
                && command.volume_names.contains(&self.name.into());
        if command.action() != self.action || !is_meant {
            return self.others.call(node, command, input).await;
        }
        let last = ResticProgress { failed_name: self.name.into(), ..Default::default() };
        let last = Ok(last.encode_length_delimited_to_vec().into());
        Ok(stream::iter([last, Err(Status::failed_precondition("bad sector"))]).boxed())
    }
}

fn fail_for(swarm: &mut Swarm, action: Action, name: &'static str) {
    let nodes = Arc::new(FailsFor { action, name, others: swarm.nodes.clone() });
    swarm.base.volumes.nodes = nodes.clone();
    swarm.backups.volumes.nodes = nodes;
    swarm.change_leader();
}

#[tokio::test(start_paused = true)]
async fn a_part_that_fails_in_any_step_costs_no_other_its_backup() {
    use backup_status::Verdict::{Failed, Ok};
    for (mode, action) in [
        ("files", Action::Save),
        ("pause", Action::Inspect),
        ("pause", Action::CopyPaused),
        ("pause", Action::Save),
        ("stop", Action::Inspect),
        ("stop", Action::Save),
        ("stop", Action::Send),
    ] {
        for (failing, saved, expected) in
            [("media", "data", [Ok, Failed]), ("data", "media", [Failed, Ok])]
        {
            let mut swarm = with_media(mode, 1).await;
            fail_for(&mut swarm, action, failing);

            let run = swarm.finish(Kind::Volumes).await;

            let why = format!("it has left out {failing}, because node node1: bad sector");
            assert_eq!(
                (run.message.starts_with(&why), verdicts(&swarm)),
                (true, expected),
                "{mode} {}",
                action as i32
            );
            let mut backups = swarm.backups.catalog().await.unwrap().backups;
            backups.retain(|backup| backup.kind() == backup::Kind::Files);
            assert!(matches!(&backups[..], [only] if only.volume == saved && only.is_partial));
            assert_eq!(swarm.starts("db").len(), if mode == "stop" { 3 } else { 2 });
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_files_beside_a_dump_are_saved_if_the_dump_fails() {
    let mut swarm = with_media("files", 1).await;
    let dumped = service("db").label("skep.volume-backup.command=dump").volume("media");
    swarm.create(dumped.label("skep.volume-backup.dump-of=/mnt/data")).await;
    fail_for(&mut swarm, Action::Dump, "data");

    let run = swarm.finish(Kind::Volumes).await;

    assert_eq!(verdicts(&swarm), [backup_status::Verdict::Failed, backup_status::Verdict::Ok]);
    assert_eq!(run.volumes[0].backup.as_ref().unwrap().kind(), backup::Kind::Files);
}

#[tokio::test(start_paused = true)]
async fn a_run_fails_as_a_whole_if_no_part_can_be_saved() {
    let swarm = with_media("files", 1).await;
    *swarm.nodes.fault.lock() = Some((Action::Save, Some(Status::internal("full"))));
    let run = swarm.finish(Kind::Volumes).await;
    assert_eq!((run.phase(), run.names()), (RunPhase::Failed, vec!["data".into(), "media".into()]));
    assert_eq!(run.message, "node node1: full");
    assert_eq!(verdicts(&swarm), [backup_status::Verdict::Failed; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_partial_run_is_restored_only_on_request() {
    let swarm = with_media("stop", 1).await;
    let whole = swarm.finish(Kind::Volumes).await.volumes.remove(0).backup.unwrap();
    resize_media(&swarm, 100);
    let partial = swarm.finish(Kind::Volumes).await.number;
    let planned_runs = async |names: &[&str], may_mix, backup_id: &str| {
        let request = RestoreBackupsRequest {
            volumes: names.iter().map(ToString::to_string).collect(),
            backup_id: backup_id.into(),
            may_mix,
            stop: true,
            dry_run: true,
            ..Default::default()
        };
        let volumes = swarm.backups.restore(&request, None).await?.runs.remove(0).volumes;
        Result::Ok(Vec::from_iter(volumes.into_iter().map(|part| part.backup.unwrap().number)))
    };
    let both = ["data", "media"];
    assert_refused(planned_runs(&["data"], false, "").await, "data was saved without media");
    assert_refused(planned_runs(&both, false, "").await, "with --id, or add --mix");
    assert_eq!(planned_runs(&both, true, "").await.unwrap(), [partial, whole.number]);
    assert_eq!(planned_runs(&both, false, &whole.id).await.unwrap(), [whole.number; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_paused_backup_needs_room_only_beyond_its_spare_copy() {
    let swarm = Swarm::with_repository(labelled("pause")).await;
    swarm.nodes.disk("node1").inspection = Some(|facts| facts.size_bytes = 500 << 20);
    assert_failed(swarm.finish(Kind::Volumes).await, "has room for 99 MiB");
    swarm.nodes.disk("node1").inspection =
        Some(|facts| (facts.size_bytes, facts.spare_bytes) = (500 << 20, 450 << 20));
    assert_eq!(swarm.finish(Kind::Volumes).await.phase(), RunPhase::Done);
}

#[tokio::test(start_paused = true)]
async fn a_paused_backup_does_not_take_the_room_of_kept_data() {
    let swarm = Swarm::with_repository(labelled("pause")).await;
    swarm.nodes.disk("node1").inspection =
        Some(|facts| (facts.size_bytes, facts.kept_bytes) = (50 << 20, 90 << 20));
    assert_failed(swarm.finish(Kind::Volumes).await, "has room for 9 MiB");
}

#[tokio::test(start_paused = true)]
async fn a_rebuild_takes_a_partial_run_only_on_request() {
    let swarm = with_media("stop", 100).await;
    swarm.finish(Kind::Volumes).await;
    swarm.nodes.disk("node1").prune();
    pass(30).await;
    for (may_mix, runs) in [(false, 0), (true, 1)] {
        let request =
            RestoreBackupsRequest { may_mix, stop: true, dry_run: true, ..Default::default() };
        let plan = swarm.backups.restore(&request, None).await.unwrap();
        assert_eq!(plan.runs.len(), runs, "{plan:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_drill_runs_without_what_was_left_out_and_then_blames_no_backup() {
    let swarm = with_media("pause", 100).await;
    swarm.finish(Kind::Volumes).await;
    let proof = swarm.drill("").await.drill.unwrap().result.unwrap().proof;
    assert!(proof.contains("without media"), "{proof}");
    let failed = swarm.drill("no rows").await;
    assert_eq!((failed.phase(), failed.failure()), (RunPhase::Failed, BackupFailure::Other));
}

#[tokio::test(start_paused = true)]
async fn the_drill_of_a_dump_leaves_out_files_that_need_half_of_the_room() {
    for (mebibytes, parts) in [(49, 2), (50, 1)] {
        let swarm = with_media("files", 1).await;
        let dumped = service("db").label("skep.volume-backup.command=dump").volume("media");
        let dumped = dumped.label("skep.volume-backup.drill-load=load");
        swarm.create(dumped.label("skep.volume-backup.dump-of=/mnt/data")).await;
        for (volume, kind, attempt) in
            [("data", backup::Kind::Dump, 1), ("media", backup::Kind::Files, 2)]
        {
            let backup = Backup {
                swarm: "cluster".into(),
                volume: volume.into(),
                slot: 1,
                kind: kind.into(),
                size_bytes: mebibytes << 20,
                ..Default::default()
            };
            swarm.add_backup(&backup, "", attempt);
        }
        assert_eq!(swarm.drill("").await.message, "");
        assert_eq!(swarm.nodes.drill.lock().0.backups.len(), parts);
        let catalog = swarm.backups.catalog().await.unwrap();
        assert_eq!(catalog.backups.iter().filter(|backup| backup.is_proven).count(), parts);
    }
}
