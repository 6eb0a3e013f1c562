//! A restore asks first if other data may be better than its backup.

use skep_records::save;

use super::*;
use crate::{choice::Choice, doubts};

/// A backup of `data`. The last leader of its swarm was `writer`, which has followed the first one.
fn backup(swarm: &str, writer: u32, created_at: i64) -> Backup {
    let history = [1, writer].map(|writer| BackupStamp { writer, count: 1 }).into();
    Backup { swarm: swarm.into(), volume: "data".into(), history, created_at, ..Default::default() }
}

fn restore_of(backup: Backup) -> BackupRun {
    let volumes = vec![RunVolume { name: "data".into(), slot: 0, backup: Some(backup) }];
    BackupRun { volumes, node_id: "node1".into(), ..Default::default() }
}

fn choice(swarm: &str, backups: Vec<Backup>) -> Choice {
    let mut catalog = catalog::Catalog::default();
    catalog.backups = backups;
    Choice { catalog, swarms: vec![swarm.into()], sources: Vec::new() }
}

#[test]
fn the_backup_of_another_line_of_the_swarm_is_a_doubt_if_it_may_have_more_writes() {
    let (original, restored) = ("c", "c-50");
    let (same, copy) = (2, 3);
    let (older, newer) = (10, 30);
    let foreign = |backup| Backup { is_foreign: true, ..backup };
    let run = restore_of(backup(original, same, 20));
    let view = skep_store::Store::system().view();
    for (this_swarm, other, is_doubt) in [
        (original, backup(original, same, newer), false),
        (original, foreign(backup(original, same, newer)), true),
        (original, foreign(backup(original, copy, older)), false),
        (original, backup(restored, same, newer), true),
        (original, backup(restored, same, older), false),
        (original, Backup { slot: 2, ..backup(restored, same, newer) }, false),
        (original, backup("unrelated", same, newer), false),
        (restored, backup(restored, same, newer), false),
        (restored, backup(original, same, newer), false),
        (restored, backup(original, copy, older), true),
        (restored, backup("c-40", copy, older), false),
        (restored, foreign(backup(original, copy, older)), false),
    ] {
        let choice = choice(this_swarm, vec![other.clone()]);
        let found = doubts::of_run(&view, &Default::default(), &choice, &run);
        assert_eq!(found.len(), usize::from(is_doubt), "{this_swarm}: {other:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_is_a_doubt_if_the_volume_has_left_it_after_the_backup() {
    let saved_at = 20;
    for (name, node, is_old, moved_at, restored_as, is_doubt) in [
        ("data", "node2", true, 30, "data", true),
        ("logs", "node2", true, 30, "data", false),
        ("data", "removed", true, 30, "data", false),
        ("data", "node2", false, 30, "data", false),
        ("data", "node2", true, 10, "data", false),
        ("data", "node2", true, 30, "copy", false),
    ] {
        let mut run = restore_of(backup("c", 2, saved_at));
        run.volumes[0].name = restored_as.into();
        let swarm = testing::Swarm::new().await;
        let found = swarm.store.update(|tx| -> Result<_> {
            let data = Some(PinnedData { generation: moved_at, ..Default::default() });
            let pin = VolumePin { data, ..pins::new(tx, "data", "node1") };
            save(tx, &pin)?;
            save(tx, &VolumeCopy { name: name.into(), node_id: node.into(), is_old })?;
            Ok(doubts::of_run(tx, &Default::default(), &choice("c", Vec::new()), &run).len())
        });
        let case = (name, node, is_old, moved_at, restored_as);
        assert_eq!(found.await.unwrap(), usize::from(is_doubt), "{case:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_may_return_and_a_failed_drill_are_doubts() {
    let mut swarm = testing::Swarm::new().await;
    swarm.loops.abort_all();
    swarm.lose("node2").await;
    let drill = BackupStatus {
        kind: Kind::Drill.into(),
        failure: BackupFailure::Unusable.into(),
        drilled_volumes: vec!["data".into()],
        ..Default::default()
    };
    swarm.store.update(|tx| save(tx, &drill)).await.unwrap();
    for (from, is_proven, is_doubt) in [
        ("node3", true, false),
        ("node2", true, true),
        ("removed", true, false),
        ("node3", false, true),
    ] {
        let mut run = restore_of(Backup { is_proven, ..backup("c", 2, 20) });
        run.from_node_id = from.into();
        let choice = choice("c", Vec::new());
        let found = doubts::of_run(&swarm.store.view(), &Default::default(), &choice, &run);
        assert_eq!(found.len(), usize::from(is_doubt), "{from} {is_proven}");
    }
}
