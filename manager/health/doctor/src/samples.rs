//! Healthy managers and their swarm, for tests that then break something.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use skep_diagnosis::Finding;
use skep_proto::{
    skep::{DiagnosisMachine, DiagnosisManager, DiagnosisReport, GetRaftStatusResponse},
    swarmkit::{Annotations, EngineDescription, Node, NodeDescription},
};
use skep_store::{
    Object, Store, View,
    solo::{Solo, lead_alone},
};

use super::Facts;

/// Seconds since 1970 at which the samples are looked at.
pub const NOW: u64 = 1_800_000_000;
const DAY: i64 = 24 * 60 * 60;

pub fn seconds(time: u64) -> i64 {
    time.try_into().unwrap()
}

fn now() -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(NOW)
}

pub fn facts(managers: &[DiagnosisManager]) -> Facts<'_> {
    Facts { now: now(), managers, tables: None, samples: None }
}

pub fn id(name: &str) -> String {
    format!("id-{name}")
}

pub fn named(name: &str) -> Annotations {
    Annotations { name: name.into(), ..Default::default() }
}

/// A manager with nothing wrong.
pub fn manager(name: &str) -> DiagnosisManager {
    let machine = DiagnosisMachine {
        state_dir: "/".into(),
        disk_bytes_total: 1 << 40,
        disk_bytes_free: 1 << 39,
        disk_sync_micros: 100,
        open_files: 100,
        open_files_max: 1024,
        memory_bytes_total: 1 << 32,
        memory_bytes_available: 1 << 31,
        ..Default::default()
    };
    let report = DiagnosisReport {
        version: skep_proto::version::CURRENT.into(),
        node_id: id(name),
        certificate_not_before: seconds(NOW) - 10 * DAY,
        certificate_not_after: seconds(NOW) + 80 * DAY,
        root_digest: "sha256:same".into(),
        raft: Some(GetRaftStatusResponse { leader_raft_id: 1, ..Default::default() }),
        machine: Some(machine),
        ..Default::default()
    };
    DiagnosisManager { report: Some(report), error: String::new(), ..silent_manager(name) }
}

/// A manager that does not answer.
pub fn silent_manager(name: &str) -> DiagnosisManager {
    DiagnosisManager {
        node_id: id(name),
        hostname: name.into(),
        addr: format!("{name}:2377"),
        error: "no answer".into(),
        ..Default::default()
    }
}

pub fn report(manager: &mut DiagnosisManager) -> &mut DiagnosisReport {
    manager.report.as_mut().unwrap()
}

/// Builds the node of a Docker Engine.
pub fn engine(name: &str) -> Node {
    let engine = EngineDescription { engine_version: "27.5.1".into(), ..Default::default() };
    Node {
        id: id(name),
        description: Some(NodeDescription {
            hostname: name.into(),
            engine: Some(engine),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// A root certificate that is valid for ten years from 2025 on.
pub fn root_pem() -> Bytes {
    let mut params = rcgen::CertificateParams::new(Vec::new()).unwrap();
    params.not_before = rcgen::date_time_ymd(2025, 1, 1);
    params.not_after = rcgen::date_time_ymd(2035, 1, 1);
    params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap().pem().into_bytes().into()
}

/// A store with these objects, and a view of it.
pub async fn stored<T: Object>(objects: impl IntoIterator<Item = T>) -> (Solo, View) {
    let store = Store::system();
    let solo = lead_alone(&store);
    for object in objects {
        store.update(|tx| tx.create(object)).await.unwrap();
    }
    (solo, store.view())
}

/// "id severity" of each finding.
pub fn brief(found: Vec<Finding>) -> Vec<String> {
    found.iter().map(|finding| format!("{} {:?}", finding.id, finding.severity)).collect()
}

/// "id severity: objects" of each finding.
pub fn with_objects(found: Vec<Finding>) -> Vec<String> {
    let texts = |f: &Finding| format!("{} {:?}: {}", f.id, f.severity, f.object_ids().join(" "));
    found.iter().map(texts).collect()
}
