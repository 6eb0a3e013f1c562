//! Clients that ask for all tasks without a pause, as a monitoring system gone wrong does.

use std::{
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use serde::Serialize;
use tokio::{task::JoinSet, time::sleep};

use crate::http::Client;

const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Counts of the responses that the listing clients received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Lists {
    /// The number of lists that were received completely.
    pub answered: usize,
    /// The number of list requests that failed.
    pub failed: usize,
}

/// The clients. They end when it is dropped.
#[derive(Default)]
pub struct Listers {
    clients: JoinSet<()>,
    answered: Arc<AtomicUsize>,
    failed: Arc<AtomicUsize>,
}

impl Listers {
    /// Starts so many on a socket of Docker's API.
    pub fn start(socket: &Path, count: usize) -> Listers {
        let mut listers = Listers::default();
        for _ in 0..count {
            let socket = socket.to_owned();
            let (answered, failed) = (listers.answered.clone(), listers.failed.clone());
            listers.clients.spawn(async move {
                loop {
                    if list(&socket).await.is_ok() {
                        answered.fetch_add(1, Relaxed);
                    } else {
                        failed.fetch_add(1, Relaxed);
                        sleep(RETRY_DELAY).await;
                    }
                }
            });
        }
        listers
    }

    /// Ends them.
    pub fn stop(self) -> Lists {
        Lists { answered: self.answered.load(Relaxed), failed: self.failed.load(Relaxed) }
    }
}

async fn list(socket: &Path) -> anyhow::Result<usize> {
    Client::open(socket).await?.get("/tasks").await
}
