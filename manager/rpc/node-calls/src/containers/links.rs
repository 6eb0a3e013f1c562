//! The nodes that have a link to this manager, and the calls that wait for their answer.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures::{
    StreamExt as _,
    stream::{self, BoxStream},
};
use parking_lot::Mutex;
use skep_api::Caller;
use skep_objects::node::clones::{self, Machine};
use skep_proto::{
    skep::{
        ContainerFrame, NodeCommand, NodeReport, RunningTasks, container_frame::Kind,
        node_links_server::NodeLinks,
    },
    swarmkit::Node,
};
use skep_resource_usage::Reports;
use skep_store::Store;
use tokio::{
    sync::{broadcast, mpsc, oneshot},
    time::sleep,
};
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::{Request, Response, Status, Streaming};

/// Open calls of this manager to one node. Each holds a place in the queue of commands, for its
/// end.
const CALLS_MAX: usize = 1_024;
/// How long a node may take to answer a command; that includes a new connection.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// A subscriber that is behind by more ended links than this skips the oldest.
const ENDED_QUEUE_MAX: usize = 1_024;
/// The same for lists of running tasks. Each node repeats its list within seconds.
const RUNNING_QUEUE_MAX: usize = 1_024;

/// The ID of all commands without an answer. Each replaces the previous one, so none needs an end.
const ONE_WAY_ID: u64 = u64::MAX;

pub type Frames = BoxStream<'static, Result<ContainerFrame, Status>>;

/// Serves `skep.v1.NodeLinks`. Cheap to clone.
#[derive(Clone)]
pub struct Links(Arc<Inner>);

struct Inner {
    store: Store,
    reports: Reports,
    stop: CancellationToken,
    last_id: AtomicU64,
    /// The open link of each node, by node ID.
    links: Mutex<HashMap<Arc<str>, Link>>,
    /// The calls that wait for their node, by call ID.
    waiting: Mutex<HashMap<u64, Waiting>>,
    /// The ID of each node whose link ends or is replaced.
    ended: broadcast::Sender<Arc<str>>,
    /// The running tasks of each report, with the ID of the node that has sent it.
    running: broadcast::Sender<(Arc<str>, RunningTasks)>,
}

struct Link {
    id: u64,
    /// The IP address that the link comes from.
    ip: String,
    commands: mpsc::Sender<NodeCommand>,
}

struct Waiting {
    node_id: Arc<str>,
    input: Frames,
    output: oneshot::Sender<Streaming<ContainerFrame>>,
}

/// Why a node did not take a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallError {
    NoLink,
    TooMany,
    TimedOut,
}

/// An open call. Dropping it tells the node to end its part, whatever that waits for.
pub struct OpenCall {
    pub output: Streaming<ContainerFrame>,
    _end: EndOfCall,
}

struct EndOfCall {
    links: Links,
    call_id: u64,
    command: Option<mpsc::OwnedPermit<NodeCommand>>,
    _input: DropGuard,
}

impl Drop for EndOfCall {
    fn drop(&mut self) {
        self.links.0.waiting.lock().remove(&self.call_id);
        if let Some(permit) = self.command.take() {
            permit.send(NodeCommand { call_id: self.call_id, ..Default::default() });
        }
    }
}

impl Links {
    pub(super) fn samples(&self) -> skep_resource_usage::Samples {
        self.0.reports.samples()
    }

    /// Links that store their reports in `reports`, and end at `stop`.
    pub fn new(store: Store, reports: Reports, stop: CancellationToken) -> Links {
        Links(Arc::new(Inner {
            store,
            reports,
            stop,
            last_id: AtomicU64::new(0),
            links: Mutex::default(),
            waiting: Mutex::default(),
            ended: broadcast::Sender::new(ENDED_QUEUE_MAX),
            running: broadcast::Sender::new(RUNNING_QUEUE_MAX),
        }))
    }

    /// Refuses a link that may come from a clone of the node's machine. Such a link would get the
    /// calls to containers and volumes, and replace the original's reports.
    fn check_machine(&self, node_id: &str, ip: &str) -> Result<(), Status> {
        let view = self.0.store.view();
        let session_ip = view.get_text::<Node>(node_id).map(|node| Machine::of(node).ip);
        let linked_ip = self.0.links.lock().get(node_id).map(|link| link.ip.clone());

        let is_linked_elsewhere =
            linked_ip == session_ip && linked_ip.is_some_and(|other| other != ip);
        if is_linked_elsewhere || clones::is_clone_at(&view, node_id, ip) {
            return Err(Status::already_exists("this node runs at another address"));
        }
        Ok(())
    }

    pub(super) fn subscribe_to_ends(&self) -> broadcast::Receiver<Arc<str>> {
        self.0.ended.subscribe()
    }

    pub(crate) fn subscribe_to_running_tasks(
        &self,
    ) -> broadcast::Receiver<(Arc<str>, RunningTasks)> {
        self.0.running.subscribe()
    }

    pub(crate) fn store(&self) -> &Store {
        &self.0.store
    }

    fn receive(&self, node_id: &Arc<str>, mut report: NodeReport) {
        if let Some(running) = report.running_tasks.take() {
            // Sending fails if there is no subscriber, as on a follower.
            let _ = self.0.running.send((node_id.clone(), running));
        }
        self.0.reports.put(node_id.clone(), report);
    }

    /// Counts the linked nodes and the open calls.
    pub fn counts(&self) -> (usize, usize) {
        let links = self.0.links.lock();
        (links.len(), links.values().map(|link| CALLS_MAX - link.commands.capacity()).sum())
    }

    /// Sends a command that has no answer. It is lost if the node has no link, or too many calls.
    pub(crate) fn send(&self, node_id: &str, command: NodeCommand) {
        if let Some(link) = self.0.links.lock().get(node_id) {
            let call = Some(Default::default());
            let _ = link.commands.try_send(NodeCommand { call_id: ONE_WAY_ID, call, ..command });
        }
    }

    /// Has a node answer a call, and passes `input` on to it. After an error, the node has not
    /// begun the call, and never will.
    pub(crate) async fn call(
        &self,
        node_id: &str,
        command: NodeCommand,
        input: Frames,
    ) -> Result<OpenCall, CallError> {
        let commands = self.0.links.lock().get(node_id).ok_or(CallError::NoLink)?.commands.clone();
        let reserve = || {
            commands.clone().try_reserve_owned().map_err(|_| {
                if commands.is_closed() { CallError::NoLink } else { CallError::TooMany }
            })
        };
        let (start, end) = (reserve()?, reserve()?);
        let (call_id, ended) = (self.0.last_id.fetch_add(1, Relaxed), self.0.stop.child_token());
        // The end of this stream would also end the node's, which carries the output.
        let input =
            input.chain(stream::pending()).take_until(ended.clone().cancelled_owned()).boxed();
        let (output, mut answered) = oneshot::channel();
        self.0.waiting.lock().insert(call_id, Waiting { node_id: node_id.into(), input, output });
        let end = EndOfCall {
            links: self.clone(),
            call_id,
            command: Some(end),
            _input: ended.drop_guard(),
        };
        start.send(NodeCommand { call_id, ..command });
        let error = tokio::select! {
            Ok(output) = &mut answered => return Ok(OpenCall { output, _end: end }),
            () = sleep(ANSWER_TIMEOUT) => CallError::TimedOut,
            () = commands.closed() => CallError::NoLink,
        };
        // The node begins once its answer is in the channel, which may be just now.
        answered.close();
        answered.try_recv().map(|output| OpenCall { output, _end: end }).map_err(|_| error)
    }
}

/// The manager's end of a link. The stream of commands owns it, so it needs no task.
struct Linked {
    links: Links,
    node_id: Arc<str>,
    id: u64,
    reports: Streaming<NodeReport>,
    commands: mpsc::Receiver<NodeCommand>,
}

impl Linked {
    async fn next_command(&mut self) -> Option<NodeCommand> {
        loop {
            tokio::select! {
                command = self.commands.recv() => return command,
                report = self.reports.message() => self.links.receive(&self.node_id, report.ok()??),
                () = self.links.0.stop.cancelled() => return None,
            }
        }
    }
}

impl Drop for Linked {
    fn drop(&mut self) {
        let mut links = self.links.0.links.lock();
        if links.get(&self.node_id).is_some_and(|link| link.id == self.id) {
            links.remove(&self.node_id);
            self.links.0.reports.remove(&self.node_id);
        }
        // Sending fails if there is no subscriber, as on a follower.
        let _ = self.links.0.ended.send(self.node_id.clone());
    }
}

fn node_id<T>(request: &Request<T>) -> Result<Arc<str>, Status> {
    let caller = request
        .extensions()
        .get::<Caller>()
        .ok_or_else(|| Status::internal("the call has no caller"))?;
    Ok(caller.node_id.clone())
}

#[tonic::async_trait]
impl NodeLinks for Links {
    type LinkStream = BoxStream<'static, Result<NodeCommand, Status>>;
    type AnswerStream = Frames;

    async fn link(
        &self,
        request: Request<Streaming<NodeReport>>,
    ) -> Result<Response<Self::LinkStream>, Status> {
        let (node_id, id) = (node_id(&request)?, self.0.last_id.fetch_add(1, Relaxed));
        let ip = request.extensions().get::<Caller>().and_then(Caller::remote_ip);
        let ip = ip.map(|ip| ip.to_string()).unwrap_or_default();
        self.check_machine(&node_id, &ip)?;

        let (sender, commands) = mpsc::channel(CALLS_MAX);
        self.0.links.lock().insert(node_id.clone(), Link { id, ip, commands: sender });
        let linked =
            Linked { links: self.clone(), node_id, id, reports: request.into_inner(), commands };
        Ok(Response::new(
            stream::unfold(linked, |mut linked| async {
                Some((Ok(linked.next_command().await?), linked))
            })
            .boxed(),
        ))
    }

    async fn answer(
        &self,
        request: Request<Streaming<ContainerFrame>>,
    ) -> Result<Response<Frames>, Status> {
        let (node_id, mut frames) = (node_id(&request)?, request.into_inner());
        let Some(Kind::AnswerTo(call_id)) = frames.message().await?.and_then(|frame| frame.kind)
        else {
            return Err(Status::invalid_argument("the first frame must name a call"));
        };
        let mut waiting = self.0.waiting.lock();
        let is_own = waiting.get(&call_id).is_some_and(|call| call.node_id == node_id);
        let call = is_own
            .then(|| waiting.remove(&call_id))
            .flatten()
            .ok_or_else(|| Status::not_found("no such call waits for this node"))?;
        call.output.send(frames).map_err(|_| Status::cancelled("the client has gone"))?;
        Ok(Response::new(call.input))
    }
}
