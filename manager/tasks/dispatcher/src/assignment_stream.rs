//! The stream of a node's assignments: everything first, then changes.
//!
//! A single change is sent at once, unless a burst is in progress. Changes that follow closely are
//! combined into the next message, so a burst does not cost a message per task. [`super::rate`] and
//! [`super::unanswered`] decide when a message is sent.

use std::{pin::pin, sync::Arc, time::Duration};

use futures::{StreamExt, stream};
use skep_objects::task::is_on_worker;
use skep_proto::swarmkit::{AssignmentsMessage, Task, TasksMessage};
use skep_store::{By, View};
use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout_at},
};
use tonic::Status;

use super::{
    assignment_queue::{AssignmentQueue, Dirty},
    assignment_set::{self, AssignmentSet},
    deferred::DeferredTasks,
    leadership::Leadership,
    session_stream::Messages,
    sessions::{Session, Signal},
    timing::{DEFERRED_RECHECK_INTERVAL, DRIVER_SECRETS_TIMEOUT, STORM_WAIT_TIMEOUT},
    unanswered::has_new_task,
    volumes,
};

/// The stream's state.
struct AssignmentStream {
    leadership: Arc<Leadership>,
    session: Arc<Session>,
    signal: watch::Receiver<Signal>,
    queue: Arc<AssignmentQueue>,
    /// Changes that did not fit into the last message.
    left: Dirty,
    /// When the last message was sent, counted from the start of the leadership. `None` before the
    /// first.
    sent: Option<Duration>,
    /// Whether it holds a permit of [`super::unanswered`] for its next message.
    has_permit: bool,
}

impl Drop for AssignmentStream {
    fn drop(&mut self) {
        self.session.close_queue(&self.queue);
    }
}

impl AssignmentStream {
    fn new(leadership: Arc<Leadership>, session: Arc<Session>) -> AssignmentStream {
        let (signal, queue) =
            (session.signal(), session.open_queue(leadership.message_rate.waiting()));
        AssignmentStream {
            leadership,
            session,
            signal,
            queue,
            left: Dirty::default(),
            sent: None,
            has_permit: false,
        }
    }

    /// Waits until there is something to send: everything at first, then changes. An error ends the
    /// stream.
    async fn next(&mut self) -> Result<(View, Dirty), Status> {
        // Boxed, because it needs far more memory than the waiting that follows it.
        let Some(sent) = self.sent else { return Box::pin(self.first()).await };
        if self.left.is_empty() {
            let recheck = (!self.left.deferred.is_empty())
                .then(|| Instant::now() + DEFERRED_RECHECK_INTERVAL);
            self.woken(recheck, true).await?;
            self.gather(sent).await?;
        }
        self.wait_for_slot().await?;
        if self.may_start_task() {
            self.wait_for_permit().await?;
        }
        self.go_on()?;
        let mut dirty = self.queue.take();
        dirty.add(std::mem::take(&mut self.left));
        Ok((self.leadership.store.view(), dirty))
    }

    /// Waits until the complete set may be sent. The node keeps the tasks that it has meanwhile.
    async fn first(&mut self) -> Result<(View, Dirty), Status> {
        let latest = self.leadership.now() + STORM_WAIT_TIMEOUT;
        while let Some(end) = self.leadership.storm_end()
            && self.leadership.now() < latest
        {
            self.wait_until(end.min(latest)).await?;
        }
        self.wait_for_driver_secrets().await?;
        self.wait_for_slot().await?;
        // An agent stops every task that is missing from its first set: never serve it from a store
        // that is behind.
        self.leadership.write(self.session.node, None).await?;
        self.wait_for_permit().await?;
        self.go_on()?;
        // The view may include later changes already; their versions show it.
        self.queue.take();
        Ok((self.leadership.store.view(), Dirty::default()))
    }

    /// Waits for secret drivers, up to a timeout. A complete set replaces the node's secrets, so it
    /// should include those of the starting tasks.
    async fn wait_for_driver_secrets(&mut self) -> Result<(), Status> {
        let latest = self.leadership.now() + DRIVER_SECRETS_TIMEOUT;
        while self.request_driver_secrets() > 0 && self.leadership.now() < latest {
            self.wait_until(self.leadership.now() + DEFERRED_RECHECK_INTERVAL).await?;
        }
        Ok(())
    }

    /// Returns the number of tasks that have to wait.
    fn request_driver_secrets(&self) -> usize {
        let view = self.leadership.store.view();
        let tasks = view.find::<Task>(By::Node(self.session.node));
        let due = tasks.filter(|task| is_on_worker(task) && !volumes::is_awaited_by(&view, task));
        due.filter(|task| self.leadership.driver_secrets.of_task(&view, task).is_none()).count()
    }

    async fn wait_for_slot(&mut self) -> Result<(), Status> {
        let slot = self.leadership.message_rate.next_slot(self.leadership.now());
        self.wait_until(slot).await
    }

    /// Waits for a permit to send a message. This must be the last wait before the message, because
    /// a permit that is held is replaced.
    async fn wait_for_permit(&mut self) -> Result<(), Status> {
        // Boxed, because all streams would otherwise have room for it all the time.
        until_end(&mut self.signal, Box::pin(self.leadership.unanswered.permit())).await?;
        self.has_permit = true;
        Ok(())
    }

    /// Uses or returns the permit of a message, if it had one.
    fn settle_permit(&mut self, causes_report: bool) {
        if !std::mem::take(&mut self.has_permit) {
            return;
        }
        if causes_report {
            self.leadership.unanswered.sent(self.session.node, self.leadership.now());
        } else {
            self.leadership.unanswered.release();
        }
    }

    fn may_start_task(&self) -> bool {
        let view = self.leadership.store.view();
        self.left.may_start_task(&view) || self.queue.may_start_task(&view)
    }

    /// Gathers changes, for longer while many other nodes have some too.
    async fn gather(&mut self, last_message: Duration) -> Result<(), Status> {
        let first_change = self.leadership.now();
        loop {
            let rate = &self.leadership.message_rate;
            let mut until = rate.gather_until(first_change, last_message);
            if until <= self.leadership.now() && self.may_start_task() {
                until = rate.await_scheduler_until(first_change);
            }
            if until <= self.leadership.now() {
                return Ok(());
            }
            self.wait_until(until).await?;
        }
    }

    /// Waits until this time of the leadership. Fails when the session ends.
    async fn wait_until(&mut self, time: Duration) -> Result<(), Status> {
        match time.checked_sub(self.leadership.now()) {
            Some(left) if !left.is_zero() => self.woken(Some(Instant::now() + left), false).await,
            _ => Ok(()),
        }
    }

    /// Waits until `until`, or for a change if `wake_on_change`. Fails when the session ends.
    async fn woken(&mut self, until: Option<Instant>, wake_on_change: bool) -> Result<(), Status> {
        let AssignmentStream { signal, queue, .. } = self;
        let waited = async {
            match until {
                None => queue.woken().await,
                Some(until) if wake_on_change => drop(timeout_at(until, queue.woken()).await),
                Some(until) => sleep_until(until).await,
            }
        };
        until_end(signal, pin!(waited)).await
    }

    fn go_on(&mut self) -> Result<(), Status> {
        if let Some(end) = self.signal.borrow_and_update().end {
            return Err(end.into());
        }
        if self.queue.is_replaced() {
            Err(Status::aborted("another stream of assignments was opened in this session"))
        } else {
            Ok(())
        }
    }
}

/// Waits for a future. Fails when the session ends.
async fn until_end(
    signal: &mut watch::Receiver<Signal>,
    mut waited: impl Future<Output = ()> + Unpin,
) -> Result<(), Status> {
    loop {
        tokio::select! {
            () = &mut waited => return Ok(()),
            // The stream holds the session, so the sender is alive.
            _ = signal.changed() => if let Some(end) = signal.borrow_and_update().end {
                return Err(end.into());
            },
        }
    }
}

/// Messages that are made of the store's state whenever something has changed. Ends after the first
/// error.
fn messages<T: Send + 'static, S: Send + 'static>(
    assigned: AssignmentStream,
    sent: S,
    compose: fn(&mut S, &View, &mut Dirty, &AssignmentStream) -> Option<T>,
    causes_report: fn(&T) -> bool,
) -> Messages<T> {
    stream::unfold(Some((assigned, sent)), move |state| async move {
        let (mut assigned, mut sent) = state?;
        loop {
            let (view, mut dirty) = match assigned.next().await {
                Ok(next) => next,
                Err(status) => return Some((Err(status), None)),
            };
            let message = compose(&mut sent, &view, &mut dirty, &assigned);
            assigned.left = dirty;
            assigned.settle_permit(message.as_ref().is_some_and(causes_report));
            if let Some(message) = message {
                assigned.sent = Some(assigned.leadership.now());
                return Some((Ok(message), Some((assigned, sent))));
            }
        }
    })
    .boxed()
}

/// Streams the assignments of the session's node: first the complete set, then changes. The
/// messages continue after the `earlier` ones that other leaders have sent.
pub(super) fn assignments(
    leadership: Arc<Leadership>,
    session: Arc<Session>,
    earlier: u64,
) -> Messages<AssignmentsMessage> {
    let set =
        AssignmentSet::new(session.node).after(earlier).with(leadership.driver_secrets.clone());
    let sent = (set, DeferredTasks::new(session.clone()));

    messages(
        AssignmentStream::new(leadership, session),
        sent,
        |(set, deferred), view, dirty, stream| {
            let Leadership { store, metrics, .. } = &*stream.leadership;
            let message = if stream.sent.is_none() {
                Some(set.complete(view))
            } else {
                set.incremental(view, dirty, |id, task| deferred.defers(id, task))
            };

            for (task, state) in set.take_resends() {
                stream.queue.resend_at(store, task, state);
            }
            deferred.keep(|id| dirty.deferred.contains_key(id));

            if let Some(message) = &message {
                metrics.assignment_messages.inc();
                metrics.assignment_changes.inc_by(message.changes.len() as u64);
            }
            message
        },
        has_new_task,
    )
}

/// Streams the full list of the node's tasks in each message, for agents that do not support
/// assignments.
pub(super) fn tasks(leadership: Arc<Leadership>, session: Arc<Session>) -> Messages<TasksMessage> {
    let node = session.node;
    messages(
        AssignmentStream::new(leadership, session),
        node,
        |node, view, dirty, _| {
            *dirty = Dirty::default();
            Some(TasksMessage { tasks: assignment_set::tasks(view, node) })
        },
        |_| false,
    )
}
