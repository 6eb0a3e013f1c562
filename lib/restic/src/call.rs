//! Runs one command of restic to its end.

use std::{path::PathBuf, sync::Arc, time::Duration};

use bytes::Bytes;
use serde::{Deserialize, de::DeserializeOwned};
use skep_proto::skep::ResticAccess;
use tokio::time::{Instant, sleep, timeout};

use crate::{
    Progress, Restic, ResticError,
    error::Done,
    host_name::HostName,
    locks::DEAD_AGE,
    process::{Lines, Process},
};

/// The timeout of commands that need only a few requests. Newer versions of restic would retry each
/// request for 15 minutes.
pub const SHORT_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout of commands that read all snapshots or the index.
pub const LONG_TIMEOUT: Duration = Duration::from_secs(300);
/// The timeout of commands whose duration grows with the data. Their callers set a limit.
pub const NO_TIMEOUT: Duration = Duration::MAX;
/// The maximum size of restic's output. It is enough for a list of 100,000 snapshots.
const OUTPUT_BYTES_MAX: usize = 128 << 20;
/// The interval between attempts while another machine of the swarm has a lock.
const LOCK_INTERVAL: Duration = Duration::from_secs(15);
const OLDEST_VERSION: Version = (0, 14);

/// The major and the minor number.
pub type Version = (u32, u32);

pub struct Call {
    pub arguments: Vec<String>,
    pub timeout: Duration,
    pub input: Bytes,
    pub stdout: Stdout,
    /// The working directory.
    pub folder: Option<PathBuf>,
    /// Whether files below it may be deleted while restic reads them.
    pub files_may_vanish: bool,
    /// `None` for the usual one.
    pub host_name: Option<HostName>,
    /// A second repository on the same storage, from which the command reads.
    pub source: Option<Arc<ResticAccess>>,
}

/// The handling of restic's standard output.
pub enum Stdout {
    Keep,
    Ignore,
    /// The output is parsed as lines of JSON that report progress. Only the summary is kept.
    Progress(Progress),
}

/// A line of `backup` or `restore`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    message_type: String,
    total_bytes: u64,
    #[serde(alias = "bytes_restored")]
    bytes_done: u64,
}

impl Call {
    pub fn new(arguments: &[&str], timeout: Duration) -> Call {
        Call {
            arguments: arguments.iter().map(ToString::to_string).collect(),
            timeout,
            input: Bytes::new(),
            stdout: Stdout::Keep,
            folder: None,
            files_may_vanish: false,
            host_name: None,
            source: None,
        }
    }
}

impl Restic {
    /// Returns the standard output. If a lock is in the way, it removes the dead ones and tries
    /// again. For a lock of this swarm, it waits until that is released or known to be dead.
    pub(crate) async fn run(&self, call: &Call) -> Done<Vec<u8>> {
        retry_while_locked(|| self.run_once(call), || self.remove_dead_locks()).await
    }

    /// Fails if restic is missing or too old. Does not contact the repository.
    pub(crate) async fn version(&self) -> Done<Version> {
        let output = self.run_once(&Call::new(&["version"], SHORT_TIMEOUT)).await?;
        let text = String::from_utf8_lossy(&output);
        let mut numbers = text.trim_start_matches("restic ").split('.').map(str::parse::<u32>);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) if (major, minor) < OLDEST_VERSION => {
                Err(ResticError::TooOld(format!("{major}.{minor}")))
            }
            (Some(Ok(major)), Some(Ok(minor))) => Ok((major, minor)),
            _ => Err(unexpected("no version")),
        }
    }

    pub(crate) async fn run_once(&self, call: &Call) -> Done<Vec<u8>> {
        collect(&mut Process::start(self, call)?, call).await
    }
}

/// `remove_dead_locks` returns whether the remaining locks are worth waiting for.
async fn retry_while_locked<T, R, L>(
    run: impl Fn() -> R,
    remove_dead_locks: impl Fn() -> L,
) -> Done<T>
where
    R: Future<Output = Done<T>>,
    L: Future<Output = Done<bool>>,
{
    let mut result = run().await;
    let deadline = Instant::now() + DEAD_AGE + LOCK_INTERVAL;
    while matches!(result, Err(ResticError::Locked(_))) {
        let may_wait = remove_dead_locks().await? && Instant::now() < deadline;
        result = run().await;
        if !may_wait || !matches!(result, Err(ResticError::Locked(_))) {
            break;
        }
        sleep(LOCK_INTERVAL).await;
    }
    result
}

/// Reads the next output within the call's time limit. The limit is extended if restic is waiting
/// for a lock that was removed.
async fn read(process: &mut Process, began: Instant, limit: Duration) -> Done<Option<Bytes>> {
    let left = |limit: Duration| limit.saturating_sub(began.elapsed());
    match timeout(left(limit), process.read()).await {
        Ok(data) => data,
        Err(_) if process.awaits_removed_lock() => {
            let limit = limit.saturating_add(LONG_TIMEOUT);
            timeout(left(limit), process.read()).await.map_err(|_| process.timed_out(limit))?
        }
        Err(_) => Err(process.timed_out(limit)),
    }
}

async fn collect(process: &mut Process, call: &Call) -> Done<Vec<u8>> {
    let (mut output, mut lines, began) = (Vec::new(), Lines::default(), Instant::now());
    while let Some(data) = read(process, began, call.timeout).await? {
        match &call.stdout {
            Stdout::Ignore => {}
            Stdout::Keep if output.len() > OUTPUT_BYTES_MAX => {
                return Err(unexpected(format!("more than {} MiB", OUTPUT_BYTES_MAX >> 20)));
            }
            Stdout::Keep => output.extend_from_slice(&data),
            Stdout::Progress(progress) => {
                for line in lines.push(&data) {
                    let status: Status = serde_json::from_str(&line).unwrap_or_default();
                    match status.message_type.as_str() {
                        "status" => progress.send_modify(|progress| {
                            progress.done_bytes = status.bytes_done;
                            progress.total_bytes = status.total_bytes;
                        }),
                        "summary" => output = line.into_bytes(),
                        _ => {}
                    }
                }
            }
        }
    }
    Ok(output)
}

pub fn parse<T: DeserializeOwned>(output: &[u8]) -> Done<T> {
    serde_json::from_slice(output).map_err(unexpected)
}

pub fn unexpected(what: impl std::fmt::Display) -> ResticError {
    ResticError::Failed(format!("unexpected output of restic: {what}"))
}

/// Checks that `id` is a snapshot ID before it is used as an argument. Other text could be an
/// option, or select other snapshots.
pub fn checked_id(id: &str) -> Done<&str> {
    if (8..=64).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        Ok(id)
    } else {
        Err(ResticError::NoSnapshot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_lock_of_this_swarm_is_waited_for_and_not_for_ever() {
        for is_of_this_swarm in [false, true] {
            let began = Instant::now();
            let locked = || async { Done::<()>::Err(ResticError::Locked(String::new())) };
            let retried = retry_while_locked(locked, || async { Ok(is_of_this_swarm) });
            timeout(2 * DEAD_AGE, retried).await.unwrap().unwrap_err();
            assert_eq!(began.elapsed() >= DEAD_AGE, is_of_this_swarm);
        }
    }
}
