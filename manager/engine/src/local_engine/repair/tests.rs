//! Repairs of the engine beside a manager that runs in this process.

use std::{
    fs,
    net::Ipv4Addr,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, SystemTime},
};

use serde_json::{Value, json};
use skep_ca::{Identity, NodeKey, Role, RootCa, root::LEAF_LIFETIME_DEFAULT};
use skep_docker_client::Info;
use skep_node::{
    address::AddressState,
    daemon::{Daemon, InitOptions},
    node::Node,
};
use skep_proto::ids::NodeId;

use super::{Repair, Restart, files::EngineFiles};
use crate::local_engine::{
    EngineConfig, Problem,
    addresses::STATE_FILE,
    follower::Follower,
    pair::ENGINE_KEY,
    systemd::{Systemd, count_calls},
    tests::FakeEngine,
};

const CERTIFICATE_FILE: &str = "swarm/certificates/swarm-node.crt";
const FORMER_IP: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 2);
const YEAR: Duration = Duration::from_secs(365 * 86_400);

struct Machine {
    fake: FakeEngine,
    daemon: Daemon,
    node: Arc<Node>,
    repair: Repair,
}

impl Machine {
    /// A manager, and an engine of its swarm that systemd runs.
    async fn start(answer: fn(&Path) -> Value) -> Machine {
        let fake = FakeEngine::start(answer);
        fake.systemd().install();
        let daemon = fake.start_daemon();
        let node = daemon.init(InitOptions::default()).await.unwrap();
        let machine = Machine { fake, daemon, node, repair: Repair::default() };
        machine.write(STATE_FILE, br#"{"AdvertiseAddr":"127.0.0.2:2377"}"#);
        machine.write("swarm/state.json", b"[]");
        machine.write_certificate(SystemTime::now());
        machine
    }

    fn path(&self, file: impl AsRef<Path>) -> PathBuf {
        self.fake.folder.path().join(file)
    }

    fn write(&self, file: &str, content: &[u8]) {
        fs::create_dir_all(self.path(file).parent().unwrap()).unwrap();
        fs::write(self.path(file), content).unwrap();
    }

    fn write_certificate(&self, issued_at: SystemTime) {
        let node_id = NodeId::random(&mut rand::rng());
        let identity = Identity { node_id, role: Role::Worker, ..self.node.identity() };
        let (root, key) = (RootCa::generate(issued_at).unwrap(), NodeKey::generate().unwrap());
        let chain = root.issue(&key.request().unwrap(), identity, LEAF_LIFETIME_DEFAULT, issued_at);
        self.write(CERTIFICATE_FILE, &chain.unwrap());
        self.write(ENGINE_KEY, &key.to_pem());
    }

    fn engine_in_state(&self, state: &str) -> Info {
        let mut info = Info { docker_root_dir: self.path(""), ..Default::default() };
        info.swarm.local_node_state = state.into();
        info
    }

    fn engine_at_former_address(&self, containers_running: u64) -> Info {
        let mut info = Info { containers_running, ..self.engine_in_state("active") };
        info.swarm.node_addr = FORMER_IP.to_string();
        info
    }

    /// Returns whether the engine was restarted.
    async fn repair(&mut self, info: &Info) -> Result<bool, Problem> {
        let address = AddressState {
            current: Some(Ipv4Addr::LOCALHOST.into()),
            former: vec![FORMER_IP.into()],
            ..Default::default()
        };
        let socket = self.fake.engine.socket();
        self.repair.pass(&self.node, &address, socket, info, Restart::WithoutContainers).await
    }
}

#[tokio::test]
async fn a_restart_that_would_end_containers_is_left_to_the_operator() {
    let mut machine = Machine::start(|_| json!({})).await;
    let repaired = machine.repair(&machine.engine_at_former_address(1)).await;
    assert!(matches!(repaired, Err(Problem::NeedsRestart(_))), "{repaired:?}");
    assert_eq!(count_calls("try-restart"), 0);
}

#[tokio::test]
async fn the_engine_of_systemd_is_not_restarted_in_place_of_another() {
    let mut machine = Machine::start(|_| json!({})).await;
    Systemd { engine_socket: machine.path("other"), ..Default::default() }.install();
    let repaired = machine.repair(&machine.engine_at_former_address(0)).await;
    assert!(matches!(repaired, Err(Problem::NeedsRestart(_))), "{repaired:?}");
    assert_eq!(count_calls("try-restart"), 0);
}

#[tokio::test]
async fn an_engine_is_restarted_at_most_twice_for_one_fault() {
    let mut machine = Machine::start(|_| json!({})).await;
    for expected in [Some(true), Some(true), None] {
        assert_eq!(machine.repair(&machine.engine_at_former_address(0)).await.ok(), expected);
    }
    assert_eq!(count_calls("try-restart"), 2);
}

#[tokio::test]
async fn a_file_is_corrected_only_once_while_the_engine_awaits_its_restart() {
    let mut machine = Machine::start(|_| json!({})).await;
    let info = machine.engine_at_former_address(1);
    machine.repair(&info).await.unwrap_err();
    // While it is open, no other file can get its inode.
    let corrected = fs::File::open(machine.path(STATE_FILE)).unwrap();
    machine.repair(&info).await.unwrap_err();
    let present = machine.path(STATE_FILE).metadata().unwrap();
    assert_eq!(present.ino(), corrected.metadata().unwrap().ino());
}

#[tokio::test]
async fn the_expired_certificate_of_an_engine_that_has_left_is_no_fault() {
    let mut machine = Machine::start(|_| json!({})).await;
    machine.write_certificate(SystemTime::now() - YEAR);
    assert!(!machine.repair(&machine.engine_in_state("inactive")).await.unwrap());
    let repaired = machine.repair(&machine.engine_in_state("error")).await;
    assert!(matches!(repaired, Err(Problem::AwaitsRepair(_))), "{repaired:?}");
}

#[tokio::test]
async fn an_engine_that_has_not_returned_to_the_swarm_after_its_restart_does_not_join_again() {
    let machine = Machine::start(|folder| {
        let state = if count_calls("try-restart") == 0 { "active" } else { "inactive" };
        let managers = json!([{ "NodeID": "former", "Addr": "127.0.0.2:2377" }]);
        json!({
            "DockerRootDir": folder,
            "Swarm": { "LocalNodeState": state, "RemoteManagers": managers },
        })
    })
    .await;
    let config = EngineConfig {
        socket: machine.fake.engine.socket().to_owned(),
        follows: true,
        is_auto: false,
        api_socket: None,
        access: Default::default(),
    };
    let passed =
        Follower::new(machine.daemon.clone(), config).pass(&Default::default(), true).await;
    assert!(matches!(passed, Err(Problem::Pending { .. })), "{passed:?}");
    assert_eq!(*machine.fake.requests.lock(), ["/info", "/info"]);
}

#[tokio::test]
async fn a_certificate_that_is_valid_by_now_is_kept() {
    let machine = Machine::start(|_| json!({})).await;
    let valid = fs::read(machine.path(CERTIFICATE_FILE)).unwrap();
    let files = EngineFiles::new(&machine.path(""));
    files.replace_invalid_certificate(&machine.node).await.unwrap();
    assert_eq!(fs::read(machine.path(CERTIFICATE_FILE)).unwrap(), valid);
}

#[test]
fn containers_are_restarted_only_on_request() {
    for (restart, containers_running, containers_paused, expected) in [
        (Restart::WithoutContainers, 0, 0, true),
        (Restart::WithoutContainers, 1, 0, false),
        (Restart::WithoutContainers, 0, 1, false),
        (Restart::Requested, 1, 0, true),
        (Restart::Never, 0, 0, false),
    ] {
        let engine = Info { containers_running, containers_paused, ..Default::default() };
        assert_eq!(restart.is_allowed(&engine), expected, "{restart:?} {engine:?}");
    }
}
