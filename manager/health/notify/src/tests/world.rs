//! A leader with findings that the test sets, and a receiver in memory.

use std::{
    collections::BTreeMap,
    path::Path,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

use parking_lot::{Mutex, MutexGuard};
use rand::{SeedableRng as _, rngs::StdRng};
use serde_json::Value;
use skep_ca::Clock;
use skep_proto::skep::{
    AddReceiverRequest, NotificationFormat as Format, NotificationItem, ReceiverRequest,
    ReceiverSummary, RefusedRecipient, notifications_server::Notifications as _,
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
    Check, Checker, LastSeenFile, Notifier,
    http::{Request, SendError, Transport},
};

#[derive(Default)]
pub struct Outside {
    pub check: Check,
    pub is_down: bool,
    pub answer_seconds: u64,
    pub refusals: u32,
    pub heartbeats: u32,
    /// By how many seconds the date is ahead.
    pub skew_seconds: u64,
    /// The last log line of each task; `None` if its node does not answer.
    pub log_line: Option<String>,
    /// The reply code of the mail server for each address that it refuses.
    pub mail_codes: BTreeMap<&'static str, &'static str>,
    pub mail_seconds: u64,
    /// The recipient, the ID and the text of each delivered mail.
    pub mails: Vec<[String; 3]>,
    pub messages: Vec<Value>,
}

pub struct World {
    pub notifier: Notifier,
    pub group: Arc<TestGroup>,
    clock: Clock,
    outside: Arc<Mutex<Outside>>,
    leader: JoinSet<()>,
    _solo: Solo,
}

pub async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
    // Lets the work of this second finish.
    sleep(Duration::from_millis(1)).await;
}

/// The name of a receiver that has the default for log lines.
pub const QUIET_RECEIVER: &str = "quiet";

impl World {
    pub async fn new() -> World {
        let began = Instant::now();
        let outside = Arc::<Mutex<Outside>>::default();
        let now = move || UNIX_EPOCH + Duration::from_secs(1000) + began.elapsed();
        let store = Store::new(Arc::new(now), StdRng::seed_from_u64(1));
        let skewed = outside.clone();
        let clock = Clock::from_fn(move || now() + Duration::from_secs(skewed.lock().skew_seconds));
        let group = Arc::new(TestGroup::of(&["a"]));
        let mut notifier = Notifier::new(store.clone(), group.clone(), clock.clone());
        notifier.transport = outside.clone();
        let mut world = World {
            notifier,
            group,
            clock,
            outside,
            leader: JoinSet::new(),
            _solo: lead_alone(&store),
        };
        world.elect();
        world.add("chat", Format::Json).await;
        world
    }

    /// Replaces the leader.
    pub fn elect(&mut self) {
        self.leader.abort_all();
        self.leader.spawn(self.notifier.clone().run(self.outside.clone()));
    }

    /// Ends the process for this long, and starts one whose machine has this boot.
    pub async fn restart(&mut self, seconds: u64, state_dir: &Path, boot: &str) {
        self.leader.abort_all();
        pass(seconds).await;
        self.notifier =
            Notifier::new(self.notifier.store.clone(), self.group.clone(), self.clock.clone());
        self.notifier.transport = self.outside.clone();
        self.elect();
        let file = LastSeenFile::of_boot(state_dir, boot.to_owned());
        self.leader.spawn(self.notifier.clone().watch_leader(file));
    }

    pub async fn add(&self, name: &str, format: Format) {
        self.add_url(name, format, "http://receiver.test").await;
    }

    /// Adds the receiver "mail", with the recipients ann and bob.
    pub async fn add_mail(&self) {
        self.add_url("mail", Format::Email, "smtp://a.test?to=ann@a.test,bob@a.test").await;
    }

    pub async fn remove(&self, name: &str) {
        let request = tonic::Request::new(ReceiverRequest { name: name.into() });
        self.notifier.remove_receiver(request).await.unwrap();
    }

    pub async fn summary(&self, name: &str) -> ReceiverSummary {
        let listed = self.notifier.list_receivers(tonic::Request::new(Default::default())).await;
        listed.unwrap().into_inner().receivers.into_iter().find(|at| at.name == name).unwrap()
    }

    /// The last line of each mail that this recipient has.
    pub fn mails(&self, recipient: &str) -> Vec<String> {
        let outside = self.outside();
        let mails = outside.mails.iter().filter(|[to, ..]| to.starts_with(recipient));
        mails.map(|[.., text]| text.lines().last().unwrap().to_owned()).collect()
    }

    async fn add_url(&self, name: &str, format: Format, url: &str) {
        let request = AddReceiverRequest {
            name: name.into(),
            url: url.into(),
            format: format.into(),
            title: "Skep".into(),
            problems_only: false,
            with_log_line: name != QUIET_RECEIVER,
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

    async fn last_log_line(&self, _: &str) -> Option<String> {
        let line = self.lock().log_line.clone();
        if line.is_none() {
            std::future::pending::<()>().await;
        }
        line
    }
}

#[async_trait::async_trait]
impl Transport for Mutex<Outside> {
    async fn send(&self, request: Request) -> Result<Vec<RefusedRecipient>, SendError> {
        if request.url.starts_with("smtp:") {
            let (refused, seconds) = self.lock().receive_mail(&request);
            sleep(Duration::from_secs(seconds)).await;
            return Ok(refused);
        }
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
        Ok(Vec::new())
    }
}

impl Outside {
    /// Also returns how long the server takes.
    fn receive_mail(&mut self, request: &Request) -> (Vec<RefusedRecipient>, u64) {
        let mut recipients = crate::mail::recipients(&request.url);
        recipients.retain(|to| request.recipients.is_empty() || request.recipients.contains(to));
        let mut refused = Vec::new();
        for address in recipients {
            if let Some(&code) = self.mail_codes.get(address.as_str()) {
                let is_temporary = code.starts_with('4');
                refused.push(RefusedRecipient { address, code: code.into(), is_temporary });
            } else {
                let text = request.body.clone().unwrap();
                self.mails.push([address, request.header("message-id").to_owned(), text]);
            }
        }
        (refused, self.mail_seconds)
    }
}
