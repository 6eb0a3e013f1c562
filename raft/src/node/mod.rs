//! The node: a task that owns the core and executes its output, a thread that writes the log, and a
//! handle for requests.

mod command;
mod handle;
pub(crate) mod log_writer;
pub(crate) mod proposals;
mod task;

use std::sync::Arc;

pub use handle::NodeHandle;
use log_writer::LogWriter;
use task::{Inbox, NodeState, Task};
use tokio::sync::{Notify, mpsc, oneshot, watch};

use crate::{
    Clock, Config, LogStore, SnapshotStage, Start, StartError, StateMachine, StopReason,
    TokioClock, Transport,
    core::{self, Core, Restored},
};

/// Maximum queued messages from peers; SwarmKit's limit per peer.
const MESSAGES_WAITING_MAX: usize = 4096;

/// Maximum queued requests. Senders wait for room.
const COMMANDS_WAITING_MAX: usize = 1024;

/// Maximum queued results of the log writer and of other background work. Senders wait for room.
const ANSWERS_WAITING_MAX: usize = 256;

/// Starts a node: loads its log, restores the state machine from the snapshot, and spawns the
/// node's task. Must be called within a tokio runtime. If the future is dropped before it resolves,
/// nothing runs, but the log may have been created.
pub async fn start<L: LogStore, S: StateMachine>(
    config: Config,
    start: Start,
    store: L,
    state_machine: S,
    transport: Arc<dyn Transport>,
) -> Result<NodeHandle, StartError> {
    let clock = TokioClock::default();
    start_with_clock(config, start, store, state_machine, transport, clock).await
}

/// Starts a node like [`start()`], but takes its ticks from `clock` instead of tokio's timer.
pub async fn start_with_clock<L: LogStore, S: StateMachine>(
    config: Config,
    start: Start,
    store: L,
    state_machine: S,
    transport: Arc<dyn Transport>,
    clock: impl Clock,
) -> Result<NodeHandle, StartError> {
    let (log, queue) = log_writer::queue();
    let (done_sender, done) = mpsc::channel(ANSWERS_WAITING_MAX);
    let (ready, loaded) = oneshot::channel();
    let (log_closed_sender, log_closed) = oneshot::channel();

    // Loading the log blocks, so it runs on the thread that then becomes the log writer.
    let prepare_config = config.clone();
    let body = async move {
        let (mut store, mut state_machine) = (store, state_machine);
        let restored = core::prepare(&prepare_config, start, &mut store, |index, data| {
            state_machine.restore(index, data)
        });
        let restored = restored.map(|restored| {
            let state = NodeState::new(store.keys_in_use(), store.sizes());
            (restored, state_machine, store.snapshot_stage(), state)
        });
        let started = restored.is_ok();
        if ready.send(restored).is_ok() && started {
            log_writer::run(store, queue, done_sender).await;
        } else {
            drop(store);
        }
        // The store is closed by now. The receiver may be gone.
        let _ = log_closed_sender.send(());
    };
    skep_host::spawn_thread("raft-log", body)
        .map_err(|error| StartError::Config(format!("cannot start the log's thread: {error}")))?;

    let loaded = loaded
        .await
        .unwrap_or_else(|_| Err(StartError::Config("the log's thread has panicked".to_owned())));
    let (restored, state_machine, stage, state) = match loaded {
        Ok(loaded) => loaded,
        Err(error) => {
            // The caller may open the store again at once.
            let _ = log_closed.await;
            return Err(error);
        }
    };

    let parts = Parts { config, state_machine, transport, log, stage, done, log_closed, state };
    parts.spawn(restored, clock)
}

/// The parts of a node.
struct Parts<S> {
    config: Config,
    state_machine: S,
    transport: Arc<dyn Transport>,
    log: LogWriter,
    stage: Arc<dyn SnapshotStage>,
    done: mpsc::Receiver<log_writer::LogEvent>,
    log_closed: oneshot::Receiver<()>,
    state: NodeState,
}

impl<S: StateMachine> Parts<S> {
    fn spawn(self, restored: Restored, clock: impl Clock) -> Result<NodeHandle, StartError> {
        let timing = self.config.timing;
        let core = Core::new(self.config, restored)?;

        let (messages_sender, messages) = mpsc::channel(MESSAGES_WAITING_MAX);
        let (reports_sender, reports) = mpsc::channel(MESSAGES_WAITING_MAX);
        let (commands_sender, commands) = mpsc::channel(COMMANDS_WAITING_MAX);
        let (finished_sender, finished) = mpsc::channel(ANSWERS_WAITING_MAX);
        let (status_sender, status) = watch::channel(Arc::new(core.status()));
        let (staging, mut all_staged) = mpsc::channel(1);
        let (stopped_sender, stopped) = watch::channel(None);

        let handle = NodeHandle {
            proposals: Arc::new(proposals::Proposals::new()),
            wake: Arc::new(Notify::new()),
            own: core.own(),
            messages: messages_sender,
            reports: reports_sender,
            commands: commands_sender,
            status,
            stopped,
        };

        let task = Task {
            core,
            state_machine: self.state_machine,
            transport: self.transport,
            proposals: handle.proposals.clone(),
            wake: handle.wake.clone(),
            log: self.log,
            stage: self.stage,
            staging,
            finished: finished_sender,
            status: status_sender,
            state: self.state,
        };
        let inbox = Inbox { messages, reports, commands, done: self.done, finished };

        let proposals = handle.proposals.clone();
        let log_closed = self.log_closed;
        let running = tokio::spawn(task.run(inbox, timing, clock));
        tokio::spawn(async move {
            // If the raft library panics despite all checks, the node ends and the process
            // continues.
            let reason = running.await.unwrap_or_else(|panic| {
                tracing::error!("the raft node has panicked: {panic}");
                StopReason::Fault(panic.to_string())
            });
            proposals.close(crate::Refusal::ShuttingDown);
            let _ = log_closed.await;
            // Wait until nothing writes to the folder any more.
            let _ = all_staged.recv().await;
            stopped_sender.send_replace(Some(reason));
        });
        Ok(handle)
    }
}
