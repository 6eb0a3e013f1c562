//! Outages under the waiting commands that `daemon/waits.rs` cannot hold with a real daemon.

use prost::Message;
use skep_proto::{
    skep::{
        CertificateChange, CertificateSummary, GetKeysResponse, IssuedCertificate,
        ListCertificatesResponse, VolumeChange, VolumeOperation, VolumeOperations,
        volume_operation::Phase,
    },
    swarmkit::{ListVolumesResponse, Volume, VolumePublishStatus, volume_publish_status::State},
};
use tonic::Status;

use crate::support::{FakeDaemon, World, worker};

/// Answers `method` with `before`, then like a daemon that restarts locked, and then with `after`.
fn restart_between(daemon: &FakeDaemon, method: &str, before: impl Message, after: impl Message) {
    let mut world = daemon.world();
    world.answer_next(method, Ok(before.encode_to_vec()));
    world.answer_next(method, Err(Status::unavailable("this manager is starting")));
    world.answer_next(method, Err(Status::failed_precondition("this manager is locked")));
    world.answer_next(method, Ok(after.encode_to_vec()));
}

#[test]
fn certificate_renew_continues() {
    let daemon = FakeDaemon::start(World::active());
    let listed = |issued| {
        let summary = CertificateSummary { name: "a.test".into(), issued, ..Default::default() };
        ListCertificatesResponse { certificates: vec![summary], ..Default::default() }
    };
    daemon.world().answer_next("RenewCertificate", Ok(Vec::new()));
    let renewed = listed(Some(IssuedCertificate::default()));
    restart_between(&daemon, "ListCertificates", listed(None), renewed);
    assert_eq!(daemon.skep(&["certificate", "renew", "a.test"]), "Renewed a.test\n");
}

#[test]
fn certificate_order_continues() {
    let daemon = FakeDaemon::start(World::active());
    let (name, issued) = ("*.a.test".to_owned(), Some(IssuedCertificate::default()));
    let change = CertificateChange { names: vec![name.clone()], ..Default::default() };
    daemon.world().answer_next("OrderWildcard", Ok(change.encode_to_vec()));
    let certificates = vec![CertificateSummary { name, issued, ..Default::default() }];
    let listed = ListCertificatesResponse { certificates, ..Default::default() };
    restart_between(&daemon, "ListCertificates", ListCertificatesResponse::default(), listed);
    assert_eq!(daemon.skep(&["certificate", "order", "*.a.test"]), "Issued *.a.test\n");
}

#[test]
fn volume_detach_continues() {
    let daemon = FakeDaemon::start(World::active());
    daemon.world().nodes.push(worker("worker2", "w2"));
    let change = VolumeChange { hostname: "w2".into(), ..Default::default() };
    daemon.world().answer_next("DetachVolume", Ok(change.encode_to_vec()));
    let listed = |publish_status| ListVolumesResponse {
        volumes: vec![Volume { publish_status, ..Default::default() }],
    };
    let pending = VolumePublishStatus {
        node_id: "worker2".into(),
        state: State::PendingUnpublish.into(),
        ..Default::default()
    };
    restart_between(&daemon, "ListVolumes", listed(vec![pending]), listed(Vec::new()));
    assert_eq!(daemon.skep(&["volume", "detach", "--node", "w2", "db"]), "db detached from w2\n");
}

#[test]
fn volume_cancel_continues() {
    let daemon = FakeDaemon::start(World::active());
    let listed = |phase: Phase| VolumeOperations {
        operations: vec![VolumeOperation {
            volumes: vec!["db".into()],
            phase: phase.into(),
            message: phase.word().into(),
            ..Default::default()
        }],
    };
    let copying = listed(Phase::Copying);
    daemon.world().answer_next("CancelVolumeOperations", Ok(copying.encode_to_vec()));
    restart_between(&daemon, "ListVolumeOperations", copying, listed(Phase::Cancelled));
    assert_eq!(daemon.skep(&["volume", "cancel", "db"]), "the move of db: cancelled\n");
}

#[test]
fn the_rotation_of_the_unlock_key_continues() {
    let daemon = FakeDaemon::start(World::active());
    let keys = |key: &str| GetKeysResponse { unlock_key: key.into(), ..Default::default() };
    restart_between(&daemon, "GetKeys", keys("old"), keys("new"));
    assert_eq!(daemon.skep(&["swarm", "unlock-key", "--rotate", "--quiet"]), "new\n");
}
