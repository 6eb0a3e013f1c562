//! A leader with findings that the test sets, and a receiver in memory.

use std::{
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use parking_lot::{Mutex, MutexGuard};
use rand::{SeedableRng as _, rngs::StdRng};
use serde_json::Value;
use skep_ca::Clock;
use skep_proto::skep::{
    AddReceiverRequest, NotificationFormat as Format, NotificationItem,
    notifications_server::Notifications as _,
};
use skep_raft_group::testing::TestGroup;
use skep_store::{
    Store,
    solo::{Solo, lead_alone},
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep},
};

use crate::{
    Check, Checker, Notifier,
    http::{Request, SendError, Transport},
};

#[derive(Default)]
pub struct Outside {
    pub check: Check,
    pub is_down: bool,
    pub answer_seconds: u64,
    pub refusals: u32,
    pub heartbeats: u32,
    messages: Vec<Value>,
}

pub struct World {
    notifier: Notifier,
    outside: Arc<Mutex<Outside>>,
    leader: JoinSet<()>,
    _solo: Solo,
}

pub async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
    // Lets the work of this second finish.
    sleep(Duration::from_millis(1)).await;
}

impl World {
    pub async fn new() -> World {
        let began = Instant::now();
        let now = move || UNIX_EPOCH + Duration::from_secs(1000) + began.elapsed();
        let (store, outside) =
            (Store::new(Arc::new(now), StdRng::seed_from_u64(1)), Arc::<Mutex<Outside>>::default());
        let mut notifier =
            Notifier::new(store.clone(), Arc::new(TestGroup::of(&["a"])), Clock::from_fn(now));
        notifier.transport = outside.clone();
        let mut world =
            World { notifier, outside, leader: JoinSet::new(), _solo: lead_alone(&store) };
        world.elect();
        world.add("chat", Format::Json).await;
        world
    }

    /// Replaces the leader.
    pub fn elect(&mut self) {
        self.leader.abort_all();
        self.leader.spawn(self.notifier.clone().run(self.outside.clone()));
    }

    pub async fn add(&self, name: &str, format: Format) {
        let request = AddReceiverRequest {
            name: name.into(),
            url: "http://receiver.test".into(),
            format: format.into(),
            title: "Skep".into(),
            problems_only: false,
        };
        self.notifier.add_receiver(tonic::Request::new(request)).await.unwrap();
    }

    pub fn outside(&self) -> MutexGuard<'_, Outside> {
        self.outside.lock()
    }

    pub fn set(&self, items: &[NotificationItem]) {
        self.outside().check.items = items.to_vec();
    }

    pub async fn show(&self, items: &[NotificationItem], seconds: u64) {
        self.set(items);
        pass(seconds).await;
    }

    /// How many findings have begun and ended in each message so far.
    pub fn counts(&self) -> Vec<(u64, u64)> {
        let count = |message: &Value, name: &str| message[name].as_u64().unwrap();
        let both = |message: &Value| (count(message, "began_count"), count(message, "ended_count"));
        self.outside().messages.iter().map(both).collect()
    }

    /// The lines of all messages so far, without their times.
    pub fn lines(&self) -> Vec<String> {
        let text = self.field("text").join("\n");
        let lines = text.lines().filter(|line| !line.starts_with("Delayed"));
        let plain = |line: &str| match line.strip_prefix("Resolved after ") {
            Some(rest) => format!("Resolved: {}", rest.split_once(": ").unwrap().1),
            None => line.to_owned(),
        };
        lines.map(plain).collect()
    }

    /// A field of each message so far.
    pub fn field(&self, name: &str) -> Vec<String> {
        self.outside()
            .messages
            .iter()
            .map(|message| message[name].as_str().unwrap().into())
            .collect()
    }
}

impl Checker for Arc<Mutex<Outside>> {
    async fn check(&mut self, _: bool) -> Option<Check> {
        Some(self.lock().check.clone())
    }
}

#[async_trait::async_trait]
impl Transport for Mutex<Outside> {
    async fn send(&self, request: Request) -> Result<(), SendError> {
        let seconds = self.lock().answer_seconds;
        if seconds > 0 {
            sleep(Duration::from_secs(seconds)).await;
        }
        let mut outside = self.lock();
        match request.body {
            None => outside.heartbeats += 1,
            Some(_) if outside.is_down => {
                outside.refusals += 1;
                return Err(SendError::Unreachable("connection refused".into()));
            }
            Some(body) => outside.messages.push(serde_json::from_str(&body).unwrap()),
        }
        Ok(())
    }
}
