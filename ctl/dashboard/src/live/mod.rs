//! The live state of the swarm that browsers show. `tables` holds it, `rows` builds it from
//! objects, `follow`, `poll` and `timeline` keep it up to date, and `history` has the last changes.
//! Any number of browsers cost the daemon the same as one.

mod certificates;
mod deployment;
mod findings;
mod follow;
mod headline;
mod health;
mod history;
mod listing;
mod load;
mod machines;
mod managers;
mod poll;
mod restarts;
mod rows;
mod tables;
pub mod tick;
mod timeline;
mod verdicts;
mod volumes;

use std::{
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use bytes::Bytes;
use futures::{Stream, stream};
use skep_client::{backend::Backend, channel::Channel};
use tokio::{
    sync::{Notify, watch},
    task::JoinSet,
    time::{sleep, timeout},
};

use self::{
    history::{History, Position},
    tables::{Kind, Tables},
};

/// Changes are gathered for this long before they are sent, so that a commit with its consequences
/// is one batch.
const GATHER_DELAY: Duration = Duration::from_millis(20);
/// Minimum time between two batches: faster updates are not noticeable, and a browser can draw in
/// between.
const BATCH_INTERVAL: Duration = Duration::from_millis(80);
/// A browser gets a message at least this often, so that it can detect a broken connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// Events that are kept; each is some 300 bytes.
const EVENTS_MAX: usize = 5_000;
/// Samples that are kept: six hours.
const SAMPLES_MAX: usize = 2_160;

struct State {
    tables: Tables,
    history: History,
}

/// The state, for all browsers. Cheap to clone.
#[derive(Clone)]
pub struct Live {
    state: Arc<Mutex<State>>,
    changed: Arc<Notify>,
    /// Wakes the diagnosis when the managers are no longer those that it has seen.
    group_changed: Arc<Notify>,
    /// Changes with each batch.
    published: watch::Sender<()>,
}

impl Live {
    fn new() -> Live {
        let state = State { tables: Tables::default(), history: History::new(rand_run()) };
        Live {
            state: Arc::new(Mutex::new(state)),
            changed: Arc::default(),
            group_changed: Arc::default(),
            published: watch::Sender::new(()),
        }
    }

    /// Follows the swarm of the daemon behind `channel` for as long as `tasks` exist.
    pub fn start(channel: Channel, tasks: &mut JoinSet<()>) -> Live {
        let live = Live::new();
        let backend = Backend::new(channel.clone());
        tasks.spawn(live.clone().publish());
        tasks.spawn(follow::run(live.clone(), channel.clone()));
        tasks.spawn(timeline::run(live.clone(), backend.clone()));
        tasks.spawn(poll::follow_addresses(live.clone(), backend));
        tasks.spawn(findings::run(live.clone(), channel.clone()));
        tasks.spawn(health::run(live.clone(), channel.clone()));
        tasks.spawn(volumes::run(live.clone(), channel.clone()));
        tasks.spawn(load::run(live.clone(), channel.clone()));
        tasks.spawn(certificates::run(live.clone(), channel.clone()));
        tasks.spawn(poll::run(live.clone(), channel));
        live
    }

    /// Returns whether any browser is subscribed to the changes.
    pub fn has_browsers(&self) -> bool {
        self.published.receiver_count() > 0
    }

    /// Changes rows; browsers get them with the next batch.
    fn change<T>(&self, change: impl FnOnce(&mut Tables) -> T) -> T {
        let mut state = self.lock();
        let result = change(&mut state.tables);
        if state.tables.has_changes() {
            self.changed.notify_one();
        }
        result
    }

    async fn publish(self) {
        loop {
            self.changed.notified().await;
            sleep(GATHER_DELAY).await;
            self.publish_now();
            sleep(BATCH_INTERVAL).await;
        }
    }

    fn publish_now(&self) {
        let State { tables, history } = &mut *self.lock();
        tables.shorten(Kind::Event, EVENTS_MAX);
        tables.shorten(Kind::Sample, SAMPLES_MAX);
        if tables.has_changes() {
            let changes = tables.take_changes();
            history.push(|position| format!("id: {position}\ndata: {changes}\n\n").into());
            self.published.send_replace(());
        }
    }

    /// Streams the server-sent events for one browser: the changes since `last`, or all rows if
    /// that is too old, and then each change. A slow browser does not delay others, and gets all
    /// rows again if it falls behind.
    pub fn stream(&self, last: Option<&str>) -> impl Stream<Item = Bytes> + Send + use<> {
        let browser = Browser {
            live: self.clone(),
            published: self.published.subscribe(),
            position: last.and_then(Position::parse),
            silence: Duration::ZERO,
        };
        let batches = stream::unfold(browser, |mut browser| async {
            let frames = browser.next().await;
            Some((stream::iter(frames), browser))
        });
        futures::StreamExt::flatten(batches)
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Browser {
    live: Live,
    published: watch::Receiver<()>,
    position: Option<Position>,
    /// The time until the next keepalive. A browser that reconnects and has missed nothing gets one
    /// at once.
    silence: Duration,
}

impl Browser {
    async fn next(&mut self) -> Vec<Bytes> {
        self.published.mark_unchanged();
        let silence = std::mem::replace(&mut self.silence, KEEPALIVE_INTERVAL);
        let frames = self.frames();
        if !frames.is_empty() {
            return frames;
        }
        match timeout(silence, self.published.changed()).await {
            Ok(_) => self.frames(),
            Err(_) => vec![format!("event: beat\ndata: {}\n\n", unix_ms(SystemTime::now())).into()],
        }
    }

    /// Returns the events that the browser has not received yet, and advances its position.
    fn frames(&mut self) -> Vec<Bytes> {
        let state = self.live.lock();
        let position = state.history.position();
        let missed = self.position.and_then(|last| state.history.after(last));
        self.position = Some(position);
        if let Some(missed) = missed {
            return missed;
        }
        // Without an ID until it is whole: a browser that is interrupted has to begin again.
        let now = unix_ms(SystemTime::now());
        let start = format!("event: start\nid:\ndata: {now}\n\n").into();
        let pieces = state.tables.snapshot().into_iter();
        let pieces = pieces.map(|piece| format!("data: {piece}\n\n").into());
        let end = format!("event: ready\nid: {position}\ndata: {now}\n\n").into();
        std::iter::once(start).chain(pieces).chain([end]).collect()
    }
}

/// Tells the runs of the dashboard apart.
fn rand_run() -> u32 {
    let mut bytes = [0; 4];
    aws_lc_rs::rand::fill(&mut bytes).expect("the system has random bytes");
    u32::from_le_bytes(bytes)
}

/// Milliseconds, as browsers count time.
pub fn unix_ms(time: SystemTime) -> i64 {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use futures::StreamExt as _;

    use super::{tables::Phase, *};

    fn set(live: &Live, id: &str) {
        live.change(|tables| tables.set(Kind::Node, id, 0, Phase::default(), &id));
        live.publish_now();
    }

    async fn next(stream: &mut (impl Stream<Item = Bytes> + Unpin)) -> String {
        String::from_utf8(stream.next().await.unwrap().to_vec()).unwrap()
    }

    /// Extracts the event ID, which a reconnecting browser would send back.
    fn id(frame: &str) -> &str {
        frame.lines().find_map(|line| line.strip_prefix("id: ")).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_browser_gets_everything_and_then_each_change() {
        let live = Live::new();
        set(&live, "a");
        let mut stream = Box::pin(live.stream(None));
        assert!(next(&mut stream).await.starts_with("event: start\nid:\n"));
        assert_eq!(next(&mut stream).await, "data: {\"node\":{\"a\":\"a\"}}\n\n");
        assert!(next(&mut stream).await.starts_with("event: ready\nid: "));
        assert!(next(&mut stream).await.starts_with("event: beat\n"), "nothing happens");
        set(&live, "b");
        set(&live, "c");
        assert!(next(&mut stream).await.ends_with("\ndata: {\"node\":{\"b\":\"b\"}}\n\n"));
        assert!(next(&mut stream).await.ends_with("\ndata: {\"node\":{\"c\":\"c\"}}\n\n"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_browser_resumes_where_it_was() {
        let live = Live::new();
        let mut first = Box::pin(live.stream(None));
        set(&live, "a");
        let frames = [next(&mut first).await, next(&mut first).await, next(&mut first).await];
        let last = id(&frames[2]);
        set(&live, "b");
        let mut second = Box::pin(live.stream(Some(last)));
        let frame = next(&mut second).await;
        assert!(frame.ends_with("data: {\"node\":{\"b\":\"b\"}}\n\n"), "{frame}");
        let mut current = Box::pin(live.stream(Some(id(&frame))));
        assert!(
            timeout(BATCH_INTERVAL, next(&mut current)).await.unwrap().starts_with("event: beat\n")
        );
        // One of another run of the dashboard.
        let mut other = Box::pin(live.stream(Some("1.1")));
        assert!(next(&mut other).await.starts_with("event: start\n"));
    }
}
