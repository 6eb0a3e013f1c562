//! The state of a service, read once and then kept up to date by a watch.
//!
//! The manager at the socket serves the watch, so a change of leader does not end it. When it ends
//! anyway (the daemon restarted, or the client was too slow), the next call reopens it and reads
//! everything again.

use std::{collections::HashMap, time::Duration};

use skep_ctl_base::{
    connect::Connection,
    objects::{Selection, Stored as _},
};
use skep_deployer::convergence::{Observed, Operation, Progress, assess};
use skep_objects::task::has_ended;
use skep_proto::swarmkit::{
    ListServiceStatusesRequest, Meta, Node, SelectBy, Service, Task, WatchActionKind, WatchMessage,
    WatchRequest, list_tasks_request::Filters, object::Object as Of, select_by::By,
    service_spec::Mode, watch_message::Event, watch_request::WatchEntry,
};
use tokio::time::{Instant, timeout_at};
use tonic::{Status, Streaming};

use super::kill_warning;
use crate::task;

/// Creations, updates and removals, as the bits of one number.
const EVERY_ACTION: i32 = WatchActionKind::WatchActionCreate as i32
    | WatchActionKind::WatchActionUpdate as i32
    | WatchActionKind::WatchActionRemove as i32;
/// Changes that follow one another within this time are looked at together.
pub(super) const TOGETHER: Duration = Duration::from_millis(100);
/// A stream stays open and silent when its manager hangs or leaves the swarm. So the service is
/// also read at this interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The last known state of a service.
#[derive(Debug, Default)]
struct ServiceState {
    /// The service; none when it was removed.
    service: Option<Service>,
    /// The service's tasks by ID.
    tasks: HashMap<String, Task>,
    /// The desired number of tasks, for services where it depends on the nodes.
    desired: u64,
    /// The warning for a task that was killed during the watch.
    kill_warning: Option<String>,
}

/// Follows a service.
pub struct ServiceWatcher {
    connection: Connection,
    service_id: String,
    /// `None` until the first call of [`ServiceWatcher::refresh`].
    state: Option<ServiceState>,
    nodes: HashMap<String, Node>,
    stream: Option<Streaming<WatchMessage>>,
    /// Whether the desired number of tasks may have changed.
    recount: bool,
    /// When the service was last read.
    read_at: Instant,
}

impl ServiceWatcher {
    /// Follows the service with this ID.
    pub fn new(connection: Connection, service_id: &str) -> ServiceWatcher {
        ServiceWatcher {
            connection,
            service_id: service_id.to_owned(),
            state: None,
            nodes: HashMap::new(),
            stream: None,
            recount: false,
            read_at: Instant::now(),
        }
    }

    /// Returns the service as it was last seen.
    pub fn service(&self) -> Option<&Service> {
        self.state.as_ref()?.service.as_ref()
    }

    /// Returns the warning for a task that was killed since the last call.
    pub fn take_kill_warning(&mut self) -> Option<String> {
        self.state.as_mut()?.kill_warning.take()
    }

    /// Assesses how far the service has converged. Returns `None` until the service has been read.
    pub fn progress(&self, operation: Operation) -> Option<Progress> {
        let state = self.state.as_ref()?;
        let observed = Observed {
            service: state.service.as_ref(),
            tasks: state.tasks.values().collect(),
            desired: &|| state.desired,
            node: &|id| self.nodes.get(id),
        };
        Some(assess(&observed, operation))
    }

    /// Waits until the state has changed, but not beyond `until`. After an error the state is
    /// outdated, until a call succeeds.
    pub async fn refresh(&mut self, until: Instant) -> Result<(), Status> {
        // An error drops the stream.
        let stream = match self.stream.take() {
            None => self.open().await?,
            Some(mut stream) => {
                self.read_changes(&mut stream, until).await?;
                let is_gone = self.read_at.elapsed() >= CHECK_INTERVAL
                    && self.read_service().await?.is_none();
                if is_gone { self.open().await? } else { stream }
            }
        };
        if self.recount {
            self.count().await?;
        }
        self.stream = Some(stream);
        Ok(())
    }

    /// Takes the first message that arrives before `until`, and what follows at once.
    async fn read_changes(
        &mut self,
        stream: &mut Streaming<WatchMessage>,
        mut until: Instant,
    ) -> Result<(), Status> {
        while let Ok(message) = timeout_at(until, stream.message()).await {
            let message = message?.ok_or_else(|| Status::unavailable("the stream ended"))?;
            for event in message.events {
                self.recount |= self.take(event);
            }
            until = until.min(Instant::now() + TOGETHER);
        }
        Ok(())
    }

    /// Takes a change over. Says whether the managers may want another number of tasks now.
    fn take(&mut self, event: Event) -> bool {
        let removed = event.action() == WatchActionKind::WatchActionRemove;
        let Some(state) = &mut self.state else { return false };
        match event.object.and_then(|object| object.object) {
            Some(Of::Node(node)) => {
                let (id, meta) = (node.id.clone(), node.meta);
                take_over(&mut self.nodes, id, node, removed, |known| is_older(&meta, &known.meta));
                state.is_per_node()
            }
            Some(Of::Service(service)) if service.id == self.service_id => {
                state.take_service(service, removed)
            }
            Some(Of::Task(task)) if task.service_id == self.service_id => {
                state.take_task(task, removed);
                false
            }
            _ => false,
        }
    }

    /// Asks the managers, which alone know what nodes a service is for, how many tasks there should
    /// be.
    async fn count(&mut self) -> Result<(), Status> {
        let services = vec![self.service_id.clone()];
        let request = self.connection.request(ListServiceStatusesRequest { services });
        let reply = self.connection.control().list_service_statuses(request).await?;
        if let (Some(state), Some(status)) = (&mut self.state, reply.get_ref().statuses.first()) {
            state.desired = status.desired_tasks;
        }
        self.recount = false;
        Ok(())
    }

    async fn read_service(&mut self) -> Result<Option<Service>, Status> {
        let id = &self.service_id;
        let selection = Selection { id_prefixes: vec![id.clone()], ..Selection::default() };
        let found = Service::list(&self.connection, selection).await?;
        self.read_at = Instant::now();
        Ok(found.into_iter().find(|service| service.id == *id))
    }

    /// Opens the watch first and reads then, so that nothing falls between the two.
    async fn open(&mut self) -> Result<Streaming<WatchMessage>, Status> {
        let stream = watch(&self.connection, entries(&self.service_id)).await?;

        let service = self.read_service().await?;
        let filters = Filters { service_ids: vec![self.service_id.clone()], ..Filters::default() };
        let tasks = task::list_raw(&self.connection, filters).await?;
        let nodes = Node::list(&self.connection, Selection::default()).await?;
        self.nodes = nodes.into_iter().map(|node| (node.id.clone(), node)).collect();
        let tasks = tasks.into_iter().map(|task| (task.id.clone(), task)).collect();
        self.state = Some(ServiceState { service, tasks, ..Default::default() });
        self.recount = true;
        Ok(stream)
    }
}

/// Opens a watch, and returns when it gets all further changes. The stream has no deadline.
pub(super) async fn watch(
    connection: &Connection,
    entries: Vec<WatchEntry>,
) -> Result<Streaming<WatchMessage>, Status> {
    let request = WatchRequest { entries, resume_from: None, include_old_object: false };
    let mut stream = connection.watch().watch(request).await?.into_inner();
    // The first message is empty and says that the watch stands.
    let established = stream.message().await?;
    established.ok_or_else(|| Status::unavailable("the stream ended"))?;
    Ok(stream)
}

pub(super) fn entry(kind: &str, by: Option<By>) -> WatchEntry {
    let filters = by.into_iter().map(|by| SelectBy { by: Some(by) }).collect();
    WatchEntry { kind: kind.into(), action: EVERY_ACTION, filters }
}

/// Returns the watch entries for following a service: changes of the service, its tasks, and all
/// nodes.
fn entries(id: &str) -> Vec<WatchEntry> {
    vec![
        entry("node", None),
        entry("service", Some(By::Id(id.into()))),
        entry("task", Some(By::ServiceId(id.into()))),
    ]
}

impl ServiceState {
    fn take_service(&mut self, service: Service, removed: bool) -> bool {
        if removed {
            self.service = None;
        } else if self.service.as_ref().is_none_or(|known| !is_older(&service.meta, &known.meta)) {
            self.service = Some(service);
        }
        self.is_per_node()
    }

    fn take_task(&mut self, task: Task, removed: bool) {
        if self.tasks.get(&task.id).is_some_and(|known| !has_ended(known)) {
            self.kill_warning = kill_warning(&task).or(self.kill_warning.take());
        }
        let (id, meta) = (task.id.clone(), task.meta);
        take_over(&mut self.tasks, id, task, removed, |known| is_older(&meta, &known.meta));
    }

    /// Returns whether the service is global or a global job, so that the nodes determine its
    /// number of tasks.
    fn is_per_node(&self) -> bool {
        let spec = self.service.as_ref().and_then(|service| service.spec.as_ref());
        matches!(spec.and_then(|s| s.mode.as_ref()), Some(Mode::Global(_) | Mode::GlobalJob(_)))
    }
}

/// Takes a change of one object over. The manager that serves the watch may lag behind the leader,
/// which was read from: what is older than what is known is left out.
fn take_over<T>(
    known: &mut HashMap<String, T>,
    id: String,
    object: T,
    removed: bool,
    is_outdated: impl Fn(&T) -> bool,
) {
    if removed {
        known.remove(&id);
    } else if known.get(&id).is_none_or(|current| !is_outdated(current)) {
        known.insert(id, object);
    }
}

fn is_older(one: &Option<Meta>, other: &Option<Meta>) -> bool {
    let version = |meta: &Option<Meta>| meta.and_then(|m| m.version).unwrap_or_default().index;
    version(one) < version(other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use skep_proto::swarmkit::Version;

    fn task(slot: u64, index: u64) -> Task {
        Task {
            id: "t".into(),
            slot,
            meta: Some(Meta { version: Some(Version { index }), ..Meta::default() }),
            ..Task::default()
        }
    }

    #[test]
    fn what_lags_behind_changes_nothing() {
        let mut state = ServiceState::default();
        state.take_task(task(1, 20), false);
        state.take_task(task(9, 10), false);
        assert_eq!(state.tasks["t"].slot, 1);
        state.take_task(task(2, 30), false);
        assert_eq!(state.tasks["t"].slot, 2);
        state.take_task(task(2, 30), true);
        assert!(state.tasks.is_empty());
    }
}
