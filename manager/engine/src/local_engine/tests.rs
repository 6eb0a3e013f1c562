//! An engine that systemd runs. A connection to its socket would start it when it is stopped.

use std::{future::IntoFuture as _, net::Ipv4Addr, path::Path, sync::Arc};

use axum::{Json, Router};
use http::Uri;
use parking_lot::Mutex;
use serde_json::{Value, json};
use skep_ca::Clock;
use skep_docker_client::Engine;
use skep_node::{config::Config, daemon::Daemon};
use skep_proto::skep::ContainerAccess;
use tempfile::TempDir;
use tokio::net::UnixListener;
use tokio_util::sync::CancellationToken;

use super::{
    EngineConfig,
    follower::{Follower, is_manager},
    names::named_tasks,
    systemd::Systemd,
    unit,
};

pub struct FakeEngine {
    pub folder: TempDir,
    pub engine: Engine,
    /// The path of each request.
    pub requests: Arc<Mutex<Vec<String>>>,
}

impl FakeEngine {
    /// Starts a fake engine that gives the same answer to all requests. `answer` is called with the
    /// engine's data folder.
    pub fn start(answer: fn(&Path) -> Value) -> FakeEngine {
        FakeEngine::by_uri(move |root, _| answer(root))
    }

    /// Starts a fake engine whose answer also depends on the URI of the request.
    pub fn by_uri(
        answer: impl Fn(&Path, &Uri) -> Value + Clone + Send + Sync + 'static,
    ) -> FakeEngine {
        let folder = tempfile::tempdir().unwrap();
        let engine = Engine::new(&folder.path().join("socket"));
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let (seen, root) = (requests.clone(), folder.path().to_owned());
        let router = Router::new().fallback(move |uri: Uri| async move {
            seen.lock().push(uri.path().to_owned());
            Json(answer(&root, &uri))
        });
        let listener = UnixListener::bind(engine.socket()).unwrap();
        tokio::spawn(axum::serve(listener, router).into_future());
        FakeEngine { folder, engine, requests }
    }

    pub fn systemd(&self) -> Systemd {
        Systemd { engine_socket: self.engine.socket().to_owned(), ..Systemd::default() }
    }

    /// Starts a daemon beside the engine. It is in no swarm.
    pub fn start_daemon(&self) -> Daemon {
        let config = Config {
            state_dir: self.folder.path().join("state"),
            listen: Some((Ipv4Addr::LOCALHOST, 0).into()),
            advertise: None,
            control: self.folder.path().join("control"),
            metrics: None,
            hostname: "one".into(),
            availability: Default::default(),
            unlock_key_file: None,
            force_new_cluster: false,
            reserves_disk_space: false,
            engine: Default::default(),
            backups: Default::default(),
            address: Default::default(),
        };
        let (daemon, actor) =
            Daemon::start(config, Clock::system(), CancellationToken::new()).unwrap();
        tokio::spawn(actor);
        daemon
    }
}

#[tokio::test]
async fn a_daemon_that_is_in_no_swarm_does_not_need_its_engine() {
    for is_engine_stopped in [false, true] {
        let fake = FakeEngine::start(|_| json!({}));
        Systemd { is_engine_stopped, ..fake.systemd() }.install();
        let daemon = fake.start_daemon();
        daemon.watch_state().wait_for(|state| state.name() == "inactive").await.unwrap();
        let config = EngineConfig {
            socket: fake.engine.socket().to_owned(),
            follows: true,
            is_auto: false,
            api_socket: None,
            access: ContainerAccess::All,
        };

        let problem = Follower::new(daemon, config).pass(&Mutex::default(), false).await.err();

        assert!(problem.is_none(), "{problem:?}");
        assert!(fake.requests.lock().is_empty());
    }
}

#[tokio::test]
async fn a_stopped_engine_is_not_started_by_a_question_about_its_role() {
    let fake = FakeEngine::start(|_| json!({}));
    Systemd { is_engine_stopped: true, ..fake.systemd() }.install();
    assert_eq!(is_manager(&fake.engine).await, None);
    assert!(fake.requests.lock().is_empty());
}

#[tokio::test]
async fn only_a_running_engine_is_asked_for_names_and_only_with_a_network_id() {
    for (is_engine_stopped, network_id, is_asked) in
        [(false, "abc", true), (true, "abc", false), (false, "../info", false)]
    {
        let fake = FakeEngine::start(|_| json!({}));
        Systemd { is_engine_stopped, ..fake.systemd() }.install();
        named_tasks(&fake.engine, network_id).await;
        assert_eq!(fake.requests.lock().len(), usize::from(is_asked), "{network_id}");
    }
}

#[tokio::test]
async fn an_engine_at_another_socket_is_not_stopped_with_that_of_systemd() {
    let fake = FakeEngine::start(|_| json!({}));
    Systemd { is_engine_stopped: true, ..fake.systemd() }.install();
    assert!(unit::is_stopped(fake.engine.socket()).await);
    assert!(!unit::is_stopped(&fake.folder.path().join("rootless")).await);
}
