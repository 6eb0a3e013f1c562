//! Kept data and the options of imports, also with managers and nodes of the previous release.

use prost::Message;
use skep_proto::{
    prost_types::Timestamp,
    skep::{
        KeptData, ListLocalVolumesResponse, RestoreVolumeResponse, VolumeChange, VolumeOperation,
        VolumeOperations, volume_operation::Phase,
    },
};

use crate::support::{FakeDaemon, World, worker};

const HINT: &str = "\
! The replaced data of db is kept until 1970-01-08T00:00:00Z, or until w2 needs the room.
! To bring it back: skep volume restore --node w2 --id 5f0c2a91 db
";

fn start() -> FakeDaemon {
    let daemon = FakeDaemon::start(World::active());
    daemon.world().nodes.push(worker("worker2", "w2"));
    daemon
}

fn answer(daemon: &FakeDaemon, method: &str, reply: impl Message) {
    daemon.world().answer_next(method, Ok(reply.encode_to_vec()));
}

fn kept() -> KeptData {
    KeptData {
        name: "db".into(),
        id: "5f0c2a91".into(),
        hostname: "w2".into(),
        transfer_id: 7,
        expires_at: Some(Timestamp { seconds: 7 * 24 * 60 * 60, nanos: 0 }),
        ..Default::default()
    }
}

fn listed() -> ListLocalVolumesResponse {
    ListLocalVolumesResponse { kept: vec![kept()], ..Default::default() }
}

#[test]
fn rm_says_that_data_is_kept_only_if_the_node_keeps_it() {
    let daemon = start();
    for (kept, hint) in [(Some(kept()), HINT), (None, "")] {
        let change = VolumeChange { hostname: "w2".into(), kept, ..Default::default() };
        answer(&daemon, "RemoveLocalVolume", change);
        let printed = daemon.skep(&["volume", "rm", "--node", "w2", "db"]);
        assert_eq!(printed, format!("db removed from w2\n{hint}"));
    }
}

#[test]
fn an_operation_names_only_the_data_that_it_has_replaced() {
    let daemon = start();
    for (transfer_id, has_hint) in [(7, true), (8, false)] {
        let operation = VolumeOperation {
            phase: Phase::Done.into(),
            may_replace: true,
            transfer_id,
            ..Default::default()
        };
        let started = RestoreVolumeResponse { operation: Some(operation.clone()), restored: None };
        answer(&daemon, "RestoreVolume", started);
        answer(&daemon, "ListVolumeOperations", VolumeOperations { operations: vec![operation] });
        answer(&daemon, "ListLocalVolumes", listed());
        let printed = daemon.skep(&["volume", "restore", "db"]);
        assert!(printed.starts_with("db restored on"), "{printed}");
        assert_eq!(printed.contains(HINT), has_hint, "{printed}");
    }
}

#[test]
fn the_data_of_a_removed_volume_is_shown_but_is_no_volume_for_scripts() {
    let daemon = start();
    let run = |arguments: &[&str]| {
        answer(&daemon, "ListLocalVolumes", listed());
        daemon.skep(arguments)
    };
    assert!(run(&["volume", "ls"]).contains("kept data 5f0c2a91"));
    assert_eq!(run(&["volume", "ls", "--quiet"]), "");
    assert_eq!(run(&["volume", "ls", "--kept", "--quiet"]), "5f0c2a91\n");
    let details = run(&["volume", "inspect", "db"]);
    assert!(details.contains("\"removed\"") && details.contains("5f0c2a91"), "{details}");
}
