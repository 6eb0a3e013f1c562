//! One of the two swarms, and the service of a sequence in it.

use std::time::Duration;

use skep_agent::{
    description::{described, with_engine_plugins},
    fleet::{Fleet, FleetOptions, Worker},
};
use skep_proto::swarmkit::{
    control_client::ControlClient, node_spec::Availability, service_spec::Mode, task_spec::Runtime,
    update_service_request::Rollback, update_status::UpdateState, *,
};
use skep_testkit::wait::until;
use tonic::{Status, transport::Channel};

use super::sequence::{Sequence, Step, WORKERS, replicated};

const TIMEOUT: Duration = Duration::from_secs(60);

/// A manager with groups of simulated workers. Each group runs one sequence at a time.
pub struct Side {
    control: ControlClient<Channel>,
    fleet: Fleet,
}

impl Side {
    pub async fn new(mut control: ControlClient<Channel>, addr: String, groups: usize) -> Side {
        let clusters = control.list_clusters(ListClustersRequest::default()).await.unwrap();
        let tokens = clusters.into_inner().clusters.remove(0).root_ca.unwrap().join_tokens.unwrap();
        let options = FleetOptions {
            describe: |number, hostname| {
                let mut description = with_engine_plugins(described(hostname, 4, 4 << 30));
                let labels = &mut description.engine.get_or_insert_default().labels;
                labels.insert("group".into(), (number / WORKERS).to_string());
                description
            },
            ..FleetOptions::new(vec![addr], tokens.worker.parse().unwrap())
        };
        let fleet = Fleet::join(options, groups * WORKERS).await.unwrap();
        fleet.wait_until_registered(TIMEOUT).await.unwrap();
        Side { control, fleet }
    }

    pub async fn create(&self, sequence: &Sequence, group: usize) -> Subject<'_> {
        let spec = Some(sequence.spec(format!("engine.labels.group=={group}")));
        let created = self.control.clone().create_service(CreateServiceRequest { spec }).await;
        Subject {
            control: self.control.clone(),
            workers: &self.fleet.workers()[group * WORKERS..][..WORKERS],
            id: created.unwrap().into_inner().service.unwrap().id,
            drained: None,
        }
    }
}

/// The service of a sequence.
pub struct Subject<'s> {
    control: ControlClient<Channel>,
    workers: &'s [Worker],
    id: String,
    drained: Option<usize>,
}

/// The image and the number of tasks that a spec asks for.
#[derive(Clone, Debug, PartialEq)]
pub struct Wanted {
    pub image: String,
    pub tasks: usize,
}

/// The state of the service as the user sees it.
#[derive(Clone, Debug, PartialEq)]
pub struct Seen {
    pub wanted: Wanted,
    pub previous: Option<Wanted>,
    pub state: UpdateState,
    /// The tasks that workers run with the wanted image, and with other images.
    pub updated: usize,
    pub outdated: usize,
}

impl Seen {
    pub fn has_good_image(&self) -> bool {
        self.wanted.image.starts_with("good")
    }

    pub fn is_updating(&self) -> bool {
        matches!(self.state, UpdateState::Updating | UpdateState::RollbackStarted)
    }
}

impl Subject<'_> {
    /// Carries a step out. A manager's own writes can make a version outdated, so it is repeated.
    pub async fn apply(&mut self, step: Step, tag: usize) {
        match step {
            Step::Drain(worker) => self.drained = Some(worker),
            Step::Activate => self.drained = None,
            _ => {}
        }
        until("the step to be accepted", TIMEOUT, async || self.write(step, tag).await)
            .await
            .unwrap();
    }

    async fn write(&self, step: Step, tag: usize) -> Result<(), Status> {
        let service = self.service().await;
        let (mut spec, mut rollback) = (service.spec.unwrap(), Rollback::None);
        match step {
            Step::Update(image) => spec.task.as_mut().unwrap().runtime = Some(image.container(tag)),
            Step::Scale(replicas) => spec.mode = Some(replicated(replicas)),
            Step::RollBack if service.previous_spec.is_none() => return Ok(()),
            Step::RollBack => rollback = Rollback::Previous,
            Step::Drain(_) | Step::Activate => return self.set_availabilities().await,
        }
        let request = UpdateServiceRequest {
            service_id: service.id,
            service_version: service.meta.unwrap().version,
            spec: Some(spec),
            rollback: rollback.into(),
        };
        self.control.clone().update_service(request).await.map(drop)
    }

    async fn set_availabilities(&self) -> Result<(), Status> {
        let mut control = self.control.clone();
        for (number, worker) in self.workers.iter().enumerate() {
            let found =
                control.get_node(GetNodeRequest { node_id: worker.id().to_owned() }).await?;
            let Node { id: node_id, meta, mut spec, .. } = found.into_inner().node.unwrap();
            let availability = if self.drained == Some(number) {
                Availability::Drain
            } else {
                Availability::Active
            };
            spec.as_mut().unwrap().set_availability(availability);
            let node_version = meta.unwrap().version;
            control.update_node(UpdateNodeRequest { node_id, node_version, spec }).await?;
        }
        Ok(())
    }

    pub async fn look(&self) -> Seen {
        let service = self.service().await;
        let wanted = self.wanted(&service.spec.unwrap());
        let tasks = self.workers.iter().flat_map(|worker| worker.node().tasks());
        let running = tasks
            .filter(|(task, state)| task.service_id == self.id && *state == TaskState::Running);
        let (updated, outdated): (Vec<_>, Vec<_>) =
            running.partition(|(task, _)| task.image == wanted.image);
        Seen {
            wanted,
            previous: service.previous_spec.map(|spec| self.wanted(&spec)),
            state: service.update_status.unwrap_or_default().state(),
            updated: updated.len(),
            outdated: outdated.len(),
        }
    }

    /// Leaves the workers as the next sequence expects them.
    pub async fn remove(mut self) {
        self.apply(Step::Activate, 0).await;
        self.control.remove_service(RemoveServiceRequest { service_id: self.id }).await.unwrap();
    }

    fn wanted(&self, spec: &ServiceSpec) -> Wanted {
        let Some(Runtime::Container(container)) = &spec.task.as_ref().unwrap().runtime else {
            panic!("the service runs no containers");
        };
        let tasks = match spec.mode {
            Some(Mode::Replicated(mode)) => mode.replicas as usize,
            _ => WORKERS - usize::from(self.drained.is_some()),
        };
        Wanted { image: container.image.clone(), tasks }
    }

    async fn service(&self) -> Service {
        let request = GetServiceRequest { service_id: self.id.clone(), insert_defaults: false };
        self.control.clone().get_service(request).await.unwrap().into_inner().service.unwrap()
    }
}
