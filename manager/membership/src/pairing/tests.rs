//! Tests of claims, labels and constraints, on a single-node store.

use skep_proto::{
    pairing::{IS_LABEL, PLACEMENT_ROLE_LABEL, label, labels_mut, pair_labels, placement_role},
    skep::PairRequest,
    swarmkit::{
        Annotations, EngineDescription, Node,
        NodeRole::{self, Manager, Worker},
        Service, ServiceSpec, Task,
    },
};
use skep_scheduler::testing::{constrained, described, down, task};
use skep_store::{
    Kind, Object, Selector, Store, Watcher,
    solo::{Solo, lead_alone},
};

use super::{Reconciler, claim::claim};

const SKEP: &str = "skep-0.3.0";
const DOCKER: &str = "27.5.1";

struct Swarm {
    store: Store,
    watcher: Watcher,
    reconciler: Reconciler,
    _solo: Solo,
}

impl Swarm {
    /// Creates a swarm with the manager `daemon`, the worker `engine`, and a service with this
    /// constraint.
    async fn new(constraint: &str) -> Swarm {
        let store = Store::system();
        let _solo = lead_alone(&store);
        let (_, watcher) = store.watch(Selector::kinds(&[Kind::Node, Kind::Service]));
        let mut swarm = Swarm { store, watcher, reconciler: Reconciler::new(), _solo };
        swarm.add(node("daemon", SKEP, Manager)).await;
        swarm.add(node("engine", DOCKER, Worker)).await;
        swarm.add_service("web", constraint).await;
        swarm
    }

    async fn add_service(&mut self, name: &str, constraint: &str) {
        let pending = constrained(task("web.1"), &[constraint]);
        let annotations = Some(Annotations { name: name.into(), ..Default::default() });
        let spec =
            Some(ServiceSpec { annotations, task: pending.spec.clone(), ..Default::default() });
        self.add(Task { id: name.into(), service_id: name.into(), ..pending }).await;
        let previous_spec = spec.clone();
        self.add(Service { id: name.into(), spec, previous_spec, ..Default::default() }).await;
    }

    async fn add(&mut self, object: impl Object) {
        self.store.update(|tx| tx.create(object)).await.unwrap();
        self.reconcile().await;
    }

    async fn change(&mut self, id: &str, change: impl FnOnce(&mut Node)) {
        self.store.update(|tx| tx.modify::<Node>(&id.parse().unwrap(), change)).await.unwrap();
        self.reconcile().await;
    }

    async fn pair(&mut self, daemon: &str, engine: &str, is_new: bool) -> bool {
        let request = PairRequest { engine_node_id: engine.into(), is_new, ..Default::default() };
        let claimed = self.store.update(|tx| claim(tx, daemon, &request)).await;
        self.reconcile().await;
        claimed.is_ok()
    }

    async fn reconcile(&mut self) {
        while let Some(commit) = self.watcher.try_next().unwrap() {
            self.reconciler.observe(&commit);
            assert!(self.reconciler.run(&self.store).await);
        }
    }

    fn node(&self, id: &str) -> Node {
        Node::clone(self.store.view().get_text(id).unwrap())
    }

    fn role(&self, id: &str) -> NodeRole {
        placement_role(&self.node(id))
    }

    /// Returns the stored constraint in the spec, the previous spec and the pending task.
    fn constraints(&self, id: &str) -> [String; 3] {
        let view = self.store.view();
        let service = view.get_text::<Service>(id).unwrap();
        let of = |spec: &Option<ServiceSpec>| spec.clone().unwrap().task;
        let pending = view.get_text::<Task>(id).unwrap().spec.clone();
        [of(&service.spec), of(&service.previous_spec), pending]
            .map(|task| task.unwrap().placement.as_ref().unwrap().constraints.concat())
    }
}

fn node(id: &str, version: &str, role: NodeRole) -> Node {
    let engine = EngineDescription { engine_version: version.into(), ..Default::default() };
    let mut node = described(id, |description| description.engine = Some(engine));
    set_role(&mut node, role);
    node
}

fn set_role(node: &mut Node, role: NodeRole) {
    node.set_role(role);
    node.spec.get_or_insert_default().set_desired_role(role);
}

#[tokio::test]
async fn the_engine_has_the_stored_role_of_its_daemon_until_that_is_removed() {
    let mut swarm = Swarm::new("node.role==manager").await;
    assert!(swarm.pair("daemon", "engine", false).await);
    let version = swarm.store.view().version();
    assert!(swarm.pair("daemon", "engine", false).await);
    assert_eq!(swarm.store.view().version(), version);

    swarm.change("daemon", |node| *node = down(node.clone())).await;
    assert_eq!(swarm.role("engine"), Manager);
    for role in [Worker, Manager] {
        swarm.change("daemon", |node| set_role(node, role)).await;
        assert_eq!(swarm.role("engine"), role);
    }
    swarm.store.update(|tx| tx.remove::<Node>(&"daemon".parse().unwrap())).await.unwrap();
    swarm.reconcile().await;
    assert_eq!(pair_labels(&swarm.node("engine")).count(), 0);
}

#[tokio::test]
async fn either_half_of_a_pair_can_be_replaced() {
    let mut swarm = Swarm::new("node.role==worker").await;
    assert!(swarm.pair("daemon", "engine", true).await);
    swarm.add(node("daemon2", SKEP, Manager)).await;
    assert!(!swarm.pair("daemon2", "engine", false).await, "the first daemon still runs");
    swarm.change("daemon", |node| *node = down(node.clone())).await;
    assert!(swarm.pair("daemon2", "engine", false).await);
    assert_eq!((swarm.role("engine"), pair_labels(&swarm.node("daemon")).count()), (Manager, 0));

    swarm.add(node("engine2", DOCKER, Worker)).await;
    assert!(swarm.pair("daemon2", "engine2", true).await);
    assert_eq!([swarm.role("engine"), swarm.role("engine2")], [Worker, Manager]);
}

#[tokio::test]
async fn a_daemon_without_an_engine_ends_its_pair_only_when_the_engine_is_down() {
    let mut swarm = Swarm::new("node.role==manager").await;
    assert!(swarm.pair("daemon", "engine", true).await && swarm.pair("daemon", "", false).await);
    assert_eq!(swarm.role("engine"), Manager);
    swarm.change("engine", |node| *node = down(node.clone())).await;
    assert!(swarm.pair("daemon", "", false).await);
    assert_eq!(swarm.role("engine"), Worker);
}

#[tokio::test]
async fn an_existing_worker_stays_one_for_its_services_until_the_operator_switches() {
    for constraint in ["node.role==worker", "node.role != manager"] {
        let mut swarm = Swarm::new(constraint).await;
        assert!(swarm.pair("daemon", "engine", false).await);
        assert_eq!(swarm.role("engine"), Worker);
        swarm.change("engine", |node| drop(labels_mut(node).remove(PLACEMENT_ROLE_LABEL))).await;
        assert!(swarm.pair("daemon", "engine", false).await);
        assert_eq!(swarm.role("engine"), Manager);
    }
}

#[tokio::test]
async fn constraints_name_labels_while_a_manager_does_not_know_pairs() {
    let (written, translated) = ("node.role == manager", "node.labels.skep.pair.is == manager");
    let mut swarm = Swarm::new(written).await;
    swarm.add(node("other", DOCKER, Manager)).await;
    assert_eq!(swarm.constraints("web"), [written; 3]);

    assert!(swarm.pair("daemon", "engine", true).await);
    swarm.add_service("new", written).await;
    assert_eq!([swarm.constraints("web"), swarm.constraints("new")], [[translated; 3]; 2]);
    for id in ["engine", "other"] {
        assert_eq!(label(&swarm.node(id), IS_LABEL), Some("manager"));
    }

    swarm.change("other", |node| set_role(node, Worker)).await;
    assert_eq!(swarm.constraints("web"), [written; 3]);
    assert_eq!(label(&swarm.node("engine"), IS_LABEL), None);
}

#[tokio::test]
async fn a_claim_needs_absolute_paths_that_the_kernel_accepts() {
    let path = |bytes: usize| format!("/{}", "p".repeat(bytes - 1));
    for (api_socket, holder_folder, refusal) in [
        (path(108), path(4096), None),
        (path(109), String::new(), Some("the socket needs")),
        ("api.sock".into(), String::new(), Some("the socket needs")),
        (String::new(), path(4097), Some("the holder's folder needs")),
        (String::new(), "holder".into(), Some("the holder's folder needs")),
    ] {
        let swarm = Swarm::new("node.role==manager").await;
        let engine_node_id = "engine".into();
        let request =
            PairRequest { engine_node_id, api_socket, holder_folder, ..Default::default() };

        let claimed = swarm.store.update(|tx| claim(tx, "daemon", &request)).await;

        match (claimed, refusal) {
            (Ok(()), None) => {}
            (Err(error), Some(part)) => assert!(error.to_string().contains(part), "{error}"),
            (result, expected) => panic!("{result:?}, expected {expected:?}"),
        }
    }
}
