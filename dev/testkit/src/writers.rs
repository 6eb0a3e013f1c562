//! Clients that create configs continuously, and record which ones were acknowledged.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use skep_proto::swarmkit::{
    Annotations, Config, ConfigSpec, CreateConfigRequest, ListConfigsRequest,
    control_client::ControlClient,
};
use tokio::task::JoinHandle;
use tonic::{Request, Status, transport::Channel};

use crate::wait::{self, NotInTime};

/// Interval between the writes of one writer: short enough that writes meet every leader change.
const WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// Size of each config: enough for compressed entries and for snapshots.
const DATA_BYTES: usize = 2_000;
/// After this time without an answer, a writer continues. The write may still happen.
const ANSWER_LIMIT: Duration = Duration::from_secs(5);
/// Maximum time without an acknowledgement: two elections of stock managers, and their detection.
const PAUSE_LIMIT: Duration = Duration::from_secs(90);

/// Running writers, one for each manager.
pub struct Writers {
    stopped: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    tasks: Vec<JoinHandle<Written>>,
}

/// The names of the written configs.
#[derive(Debug, Default)]
pub struct Written {
    /// Acknowledged writes, which must exist.
    pub acknowledged: BTreeSet<String>,
    /// Refused or unanswered writes, which may exist.
    pub unknown: BTreeSet<String>,
}

impl Writers {
    /// Starts a writer for each manager. The names begin with `prefix`.
    pub fn start(managers: Vec<ControlClient<Channel>>, prefix: &str) -> Writers {
        let stopped = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let tasks = managers.into_iter().enumerate().map(|(number, control)| {
            let prefix = format!("{prefix}-{number}");
            tokio::spawn(write(control, prefix, Arc::clone(&stopped), Arc::clone(&acknowledged)))
        });
        Writers { tasks: tasks.collect(), stopped, acknowledged }
    }

    /// Waits for `count` further acknowledged writes.
    pub async fn acknowledged(&self, count: usize) -> Result<(), NotInTime> {
        let wanted = self.acknowledged.load(Relaxed) + count;
        wait::until("writes to be acknowledged", PAUSE_LIMIT, async || {
            let now = self.acknowledged.load(Relaxed);
            if now >= wanted { Ok(()) } else { Err(format!("{now} of {wanted}")) }
        })
        .await
    }

    /// Stops each writer after its current write.
    ///
    /// # Panics
    /// If a writer panicked.
    pub async fn stop(self) -> Written {
        self.stopped.store(true, Relaxed);
        let mut all = Written::default();
        for task in self.tasks {
            let written = task.await.expect("a writer does not panic");
            all.acknowledged.extend(written.acknowledged);
            all.unknown.extend(written.unknown);
        }
        all
    }
}

/// Why the acknowledged writes were not confirmed.
#[derive(Debug, thiserror::Error)]
pub enum WritesError {
    /// The configs cannot be listed.
    #[error(transparent)]
    List(#[from] Box<tonic::Status>),
    /// Some configs are missing, or exist twice.
    #[error("of {acknowledged} acknowledged writes these are lost: {lost:?}; doubled: {doubled:?}")]
    NotKept {
        /// The number of acknowledged writes.
        acknowledged: usize,
        /// The names that are missing.
        lost: Vec<String>,
        /// The names that exist more than once.
        doubled: Vec<String>,
    },
}

impl Written {
    /// Checks the configs in the cluster: all acknowledged ones must exist, and none twice.
    pub async fn check(&self, control: &ControlClient<Channel>) -> Result<(), WritesError> {
        let request = Request::new(ListConfigsRequest::default());
        let listed = control.clone().list_configs(request).await.map_err(Box::new)?;
        let name =
            |config: Config| config.spec.and_then(|s| s.annotations).unwrap_or_default().name;
        let mut held: BTreeMap<String, usize> = BTreeMap::new();
        for config in listed.into_inner().configs {
            *held.entry(name(config)).or_default() += 1;
        }
        let lost: Vec<_> =
            self.acknowledged.iter().filter(|n| !held.contains_key(*n)).cloned().collect();
        let doubled: Vec<_> =
            held.into_iter().filter(|(_, count)| *count > 1).map(|(name, _)| name).collect();
        if lost.is_empty() && doubled.is_empty() {
            return Ok(());
        }
        Err(WritesError::NotKept { acknowledged: self.acknowledged.len(), lost, doubled })
    }
}

async fn write(
    control: ControlClient<Channel>,
    prefix: String,
    stopped: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
) -> Written {
    let mut written = Written::default();
    for number in 0u64.. {
        if stopped.load(Relaxed) {
            break;
        }
        let name = format!("{prefix}-{number}");
        let create = create_config(&control, &name, "x".repeat(DATA_BYTES));
        match tokio::time::timeout(ANSWER_LIMIT, create).await {
            Ok(Ok(())) => {
                acknowledged.fetch_add(1, Relaxed);
                written.acknowledged.insert(name)
            }
            failure => {
                if written.unknown.is_empty() {
                    println!("the first failed write, {name}: {failure:?}");
                }
                written.unknown.insert(name)
            }
        };
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
    written
}

/// Creates a config.
pub async fn create_config(
    control: &ControlClient<Channel>,
    name: &str,
    data: impl Into<Vec<u8>>,
) -> Result<(), Status> {
    let annotations = Some(Annotations { name: name.to_owned(), ..Default::default() });
    let spec = ConfigSpec { annotations, data: data.into().into(), ..Default::default() };
    control.clone().create_config(CreateConfigRequest { spec: Some(spec) }).await.map(drop)
}
