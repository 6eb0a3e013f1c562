//! A swarm with an account, and a proxy on the node `edge`.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use rand::{SeedableRng as _, rngs::StdRng};
use serde_json::Value;
use skep_ca::Clock;
use skep_objects::https::PROXY_FOLDER;
use skep_proto::{
    skep::{AcmeAccount, CertificateSummary},
    swarmkit::{task_spec::Runtime, task_status::RuntimeStatus, *},
};
use skep_store::{
    Store, Tx,
    solo::{Solo, lead_alone},
};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::ca::Outside;
use crate::{Https, authority::Authority, error::Result, listing, proxies::Proxies};

/// The beginning of 2026.
pub const START: i64 = 1_767_225_600;

pub struct World {
    pub store: Store,
    pub outside: Arc<Outside>,
    pub authority: Arc<dyn Authority>,
    leader: Option<AbortOnDropHandle<()>>,
    solo: Option<Solo>,
}

pub async fn pass(seconds: i64) {
    sleep(Duration::from_secs(seconds.unsigned_abs())).await;
}

/// Each label is `KEY=VALUE`.
pub fn spec(name: &str, labels: &[&str], container: ContainerSpec) -> ServiceSpec {
    let labels = labels
        .iter()
        .filter_map(|label| label.split_once('='))
        .map(|(key, value)| (key.into(), value.into()))
        .collect();
    let networks = vec![NetworkAttachmentConfig { target: "front".into(), ..Default::default() }];
    ServiceSpec {
        annotations: Some(Annotations { name: name.into(), labels, ..Default::default() }),
        task: Some(
            TaskSpec {
                runtime: Some(Runtime::Container(container)),
                networks,
                ..Default::default()
            }
            .into(),
        ),
        ..Default::default()
    }
}

impl World {
    pub async fn new() -> World {
        let began = Instant::now();
        let now = move || UNIX_EPOCH + Duration::from_secs(START.unsigned_abs()) + began.elapsed();
        let store = Store::new(Arc::new(now), StdRng::seed_from_u64(1));
        let outside = Arc::new(Outside { clock: Clock::from_fn(now), state: Default::default() });
        let mut world = World {
            solo: Some(lead_alone(&store)),
            store,
            authority: outside.clone(),
            outside,
            leader: None,
        };

        for id in ["edge", "slow", "inner"] {
            world
                .store
                .update(|tx| tx.create(Node { id: id.into(), ..Default::default() }))
                .await
                .unwrap();
        }
        world.store.update(|tx| skep_records::save(tx, &AcmeAccount::default())).await.unwrap();

        let mounts = vec![Mount { source: PROXY_FOLDER.into(), ..Default::default() }];
        let args = vec!["--certificatesResolvers.dns.acme.storage=/acme.json".into()];
        world
            .create(
                "proxy",
                spec("proxy", &[], ContainerSpec { mounts, args, ..Default::default() }),
            )
            .await;
        world.start_task("proxy", "edge", 1).await;

        world.change_leader();
        world
    }

    /// Ends the loops wherever they are, and starts them without their memory.
    pub fn change_leader(&mut self) {
        self.leader = Some(AbortOnDropHandle::new(tokio::spawn(self.https().run())));
    }

    pub fn stop_loops(&mut self) {
        self.leader = None;
    }

    pub fn https(&self) -> Https {
        let outside = &self.outside;
        // A month would have 260,000 repetitions.
        let proxies =
            Proxies { repeat_interval: Duration::from_secs(3600), ..Proxies::new(outside.clone()) };
        Https {
            store: self.store.clone(),
            clock: outside.clock.clone(),
            proxies: Arc::new(proxies),
            authority: self.authority.clone(),
            dns: outside.clone(),
            dashboard_calls: Arc::default(),
        }
    }

    pub fn refuse_writes(&mut self, refuses: bool) {
        self.solo.take();
        self.solo = (!refuses).then(|| lead_alone(&self.store));
    }

    async fn create(&self, id: &str, spec: ServiceSpec) {
        self.store
            .update(|tx| {
                tx.create(Service { id: id.into(), spec: Some(spec), ..Default::default() })
            })
            .await
            .unwrap();
    }

    pub async fn deploy(&self, id: &str, labels: &[&str]) {
        self.create(id, spec(id, labels, ContainerSpec::default())).await;
    }

    pub async fn remove(&self, id: &str) {
        self.store.update(|tx| tx.remove::<Service>(&id.parse().unwrap())).await.unwrap();
    }

    /// Starts a task. `number` is the task's ID, and the last byte of its address.
    pub async fn start_task(&self, service_id: &str, node_id: &str, number: u8) {
        let container = ContainerStatus { container_id: number.to_string(), ..Default::default() };
        let network = Some(Network { id: "front".into(), ..Default::default() }.into());
        let task = Task {
            id: number.to_string(),
            service_id: service_id.into(),
            node_id: node_id.into(),
            spec: self
                .store
                .view()
                .get_text::<Service>(service_id)
                .unwrap()
                .spec
                .clone()
                .unwrap()
                .task,
            desired_state: TaskState::Running.into(),
            status: Some(TaskStatus {
                state: TaskState::Running.into(),
                runtime_status: Some(RuntimeStatus::Container(container)),
                ..Default::default()
            }),
            networks: vec![NetworkAttachment {
                network,
                addresses: vec![format!("10.0.0.{number}/24")],
                ..Default::default()
            }],
            ..Default::default()
        };

        self.store.update(|tx| tx.create(task)).await.unwrap();
    }

    pub async fn request<T>(&self, transaction: impl FnOnce(&mut Tx) -> Result<T>) -> Result<T> {
        Ok(self.store.update(transaction).await?)
    }

    pub fn list(&self) -> Vec<CertificateSummary> {
        listing::list(
            &self.store.view(),
            &Default::default(),
            crate::seconds(self.outside.clock.now()),
        )
    }

    #[track_caller]
    pub fn assert_says(&self, name: &str, text: &str) {
        let sentence = self.list().iter().find(|summary| summary.name == name).unwrap().sentence();
        assert!(sentence.contains(text), "{sentence}");
    }

    /// The seconds since the start at which the name was ordered.
    pub fn orders(&self, name: &str) -> Vec<i64> {
        self.outside
            .state
            .lock()
            .orders
            .iter()
            .filter(|order| order.name == name)
            .map(|order| order.at - START)
            .collect()
    }

    /// The file that the proxy has a second later.
    pub async fn file(&self) -> Value {
        pass(1).await;
        let file = String::from_utf8(self.outside.state.lock().daemons["edge"].1.to_vec()).unwrap();
        assert!(!file.contains("{{"), "Traefik executes templates");
        serde_json::from_str(file.split_once('\n').unwrap().1).unwrap()
    }

    pub async fn served_chains(&self) -> Vec<String> {
        let file = self.file().await;
        let certificates = file["tls"]["certificates"].as_array().into_iter().flatten();
        certificates
            .map(|certificate| certificate["certFile"].as_str().unwrap().to_owned())
            .collect()
    }
}
