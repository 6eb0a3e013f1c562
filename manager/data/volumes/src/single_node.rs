//! A swarm for tests: the node `n1`, which gives the same facts about each volume.

use std::sync::{Arc, Mutex};

use futures::{StreamExt as _, stream};
use prost::Message as _;
use skep_proto::{
    skep::{AnonymousVolume, NodeReport, VolumeCommand, VolumeFacts, volume_command::Action},
    swarmkit::{
        Annotations, ContainerSpec, Mount, Node, ReplicatedService, Service, ServiceSpec, TaskSpec,
        mount::Type, service_spec::Mode, task_spec::Runtime,
    },
};
use skep_resource_usage::Reports;
use skep_store::{
    Object, Store,
    solo::{Solo, lead_alone},
};
use tonic::Status;

use crate::{Data, Nodes, Volumes};

#[derive(Default)]
pub struct FakeNode {
    pub anonymous_volumes: Vec<AnonymousVolume>,
    pub cannot_remove: bool,
    pub removed: Mutex<Vec<String>>,
}

#[async_trait::async_trait]
impl Nodes for FakeNode {
    async fn call(&self, _: &str, command: VolumeCommand, _: Data) -> Result<Data, Status> {
        if command.action() == Action::Remove {
            if self.cannot_remove {
                return Err(Status::internal("the disk has failed"));
            }
            self.removed.lock().unwrap().push(command.name);
        }
        let anonymous_volumes = self.anonymous_volumes.clone();
        let facts = VolumeFacts { exists: true, anonymous_volumes, ..Default::default() };
        Ok(stream::iter([Ok(facts.encode_to_vec().into())]).boxed())
    }
}

pub struct Swarm {
    pub volumes: Volumes,
    pub node: Arc<FakeNode>,
    _leader: Solo,
}

impl Swarm {
    pub async fn of(node: FakeNode) -> Swarm {
        let (store, reports, node) = (Store::system(), Reports::default(), Arc::new(node));
        let report = NodeReport { volumes: Some(Default::default()), ..Default::default() };
        reports.put("n1".into(), report);
        let leader = lead_alone(&store);
        let volumes = Volumes { store, reports, nodes: node.clone() };
        let swarm = Swarm { volumes, node, _leader: leader };
        swarm.create(Node { id: "n1".into(), ..Default::default() }).await;
        swarm
    }

    pub async fn create(&self, object: impl Object) {
        self.volumes.store.update(|tx| tx.create(object)).await.unwrap();
    }
}

/// A service at 0 replicas that mounts a volume.
pub fn idle_service(name: &str, volume: &str, target: &str) -> Service {
    let mount = Mount {
        r#type: Type::Volume.into(),
        source: volume.into(),
        target: target.into(),
        ..Default::default()
    };
    let container = ContainerSpec { mounts: vec![mount], ..Default::default() };
    let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
    let spec = ServiceSpec {
        annotations: Some(Annotations { name: name.into(), ..Default::default() }),
        task: Some(task.into()),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: 0 })),
        ..Default::default()
    };
    Service { id: name.into(), spec: Some(spec), ..Default::default() }
}
