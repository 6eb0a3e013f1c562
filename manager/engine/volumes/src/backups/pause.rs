//! Copies data from one moment, without a restart of its tasks.
//!
//! 1. Copy while the tasks run. A spare copy from the last run needs only the changes.
//! 2. Pause all containers that can write to the data, and read the last changes.
//! 3. Resume them. Only then is the copy synced and compared.
//!
//! The copy is what a power cut would have left at that moment.

use std::{
    collections::BTreeSet,
    io::{self, BufReader, BufWriter, Write},
    path::PathBuf,
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures::{FutureExt as _, future::BoxFuture};
use parking_lot::Mutex;
use skep_folder_copy::{Round, Sender, Target, receive};
use skep_host::spawn_blocking;
use skep_input::duration::duration_text;
use skep_proto::skep::{ResticProgress, VolumeCommand};
use skep_restic::Progress;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use super::Done;
use crate::{
    Volumes,
    commands::size_of,
    paused::Pause,
    streams::{blocking, disk_error},
    transfers::{Incoming, Reusable, Transfer, lost},
};

/// The most rounds while the tasks run.
const LIVE_ROUNDS_MAX: usize = 4;
/// The duration of a copy round below which another round would not shorten the pause.
const SHORT_ROUND: Duration = Duration::from_secs(1);
const BUFFER_BYTES: usize = 256 << 10;

/// One volume or host path.
struct Part {
    name: String,
    transfer: Arc<Transfer>,
    source: PathBuf,
    is_file: bool,
    /// The folder of the temporary volume.
    copy: PathBuf,
    size_bytes: u64,
    /// When the pause began to read it, and when that ended.
    last_read: Mutex<[Option<Instant>; 2]>,
    progress: Progress,
}

impl Part {
    /// Names this part as the cause if the result is an error.
    fn checked<T>(&self, result: Done<T>) -> Done<T> {
        result.inspect_err(|_| blame(&self.progress, &self.name))
    }

    fn time_in_pause(&self, pause_ended_at: Instant) -> Duration {
        let [began, ended] = self.last_read.lock().map(|time| time.unwrap_or(pause_ended_at));
        ended - began
    }
}

/// Tells the leader which part has failed, so that it saves the others without it.
fn blame(progress: &Progress, name: &str) {
    progress.send_modify(|progress| name.clone_into(&mut progress.failed_name));
}

/// The part of a copy round that remains after the source has been read.
type Receiving = BoxFuture<'static, Done>;

impl Volumes {
    pub(crate) async fn copy_paused(
        &self,
        command: &VolumeCommand,
        progress: &Progress,
    ) -> Done<ResticProgress> {
        let mut parts = Vec::new();
        for name in &command.volume_names {
            let part = self.part(name, command.transfer_id, progress).await;
            parts.push(part.inspect_err(|_| blame(progress, name))?);
        }
        let cancelled = CancellationToken::new();
        let _cancel_on_drop = cancelled.clone().drop_guard();
        copy_live(&parts, &cancelled).await?;

        let limit = Duration::from_millis(command.pause_limit_millis.min(u32::MAX.into()));
        let writers = self.writers(&parts).await?;
        let has_writers = !writers.is_empty();
        let pause = Pause::begin(&self.docker, Vec::from_iter(writers), limit).await?;
        let read = tokio::select! {
            read = self.read_last_changes(&parts, |id| pause.keeps_frozen(id), &cancelled) => Some(read),
            () = pause.expired() => None,
        };
        let total_bytes = parts.iter().map(|part| part.size_bytes).sum();
        let ended_at = Instant::now();
        let Some((length, read)) = pause.end().await.zip(read) else {
            if let Some(slowest) = parts.iter().max_by_key(|part| part.time_in_pause(ended_at)) {
                blame(progress, &slowest.name);
            }
            return Err(Status::failed_precondition(format!(
                "the last changes of {} MiB of data need a longer pause than {}; raise \
                 skep.volume-backup.max-downtime, or save a dump instead",
                total_bytes >> 20,
                duration_text(limit)
            )));
        };
        for (part, receiving) in parts.iter().filter(|part| !part.is_file).zip(read?) {
            part.checked(receiving.await)?;
        }
        for Part { transfer, copy, size_bytes, .. } in parts.into_iter().filter(|it| !it.is_file) {
            *transfer.reusable.lock() = Some(Reusable { folder: copy, size_bytes });
        }
        let millis = length.as_millis().try_into().unwrap_or(u64::MAX).max(1);
        let pause_millis = if has_writers { millis } else { 0 };
        Ok(ResticProgress { total_bytes, pause_millis, ..Default::default() })
    }

    /// Begins the transfer of a part, with its spare copy if there is one. The leader has checked
    /// that the disk has room.
    async fn part(&self, name: &str, id: u64, progress: &Progress) -> Done<Part> {
        let (source, is_file) = (self.folder(name).await?, self.single_file(name).await?.is_some());
        let measured = source.clone();
        let size_bytes = blocking(move || size_of(&measured)).await?.bytes;
        let spare = self.transfers.lock().reuse(name, id).filter(|_| !is_file);
        let part = |transfer, copy| Part {
            name: name.into(),
            transfer,
            source: source.clone(),
            is_file,
            copy,
            size_bytes,
            last_read: Mutex::default(),
            progress: progress.clone(),
        };
        if let Some(transfer) = spare {
            let has_same_source =
                transfer.sender.lock().await.as_ref().is_some_and(|sender| sender.root() == source);
            // `docker volume prune --all` removes it.
            if has_same_source && let Ok(copy) = self.folder(&transfer.temporary_name).await {
                return Ok(part(transfer, copy));
            }
        }
        let transfer = self.transfers.lock().begin_again(name, id);
        let copy = self.create_temporary(name, &transfer).await?;
        if !is_file {
            let folder = copy.clone();
            let target = blocking(move || Target::open(&folder)).await?;
            *transfer.incoming.lock().await = Incoming::Open(target.into());
            *transfer.sender.lock().await = Some(Sender::new(&source, &self.temporary_folder));
        }
        Ok(part(transfer, copy))
    }

    /// Returns the IDs of the containers that can currently write to the data.
    async fn writers(&self, parts: &[Part]) -> Done<BTreeSet<String>> {
        let mut ids = BTreeSet::new();
        for part in parts {
            for container in self.users_of(&part.name).await? {
                let mut mounts = container.mounts.iter();
                // For a host path, the list has only writers.
                let writes = !skep_objects::backups::data_names::is_volume(&part.name)
                    || mounts.any(|mount| mount.is_writable && mount.name == part.name);
                if !writes
                    || !container.is_running()
                    || container.is_paused()
                    || container.is_holder()
                {
                    continue;
                }
                if !container.is_task() {
                    return part.checked(Err(Status::failed_precondition(format!(
                        "container {} can write to {}, and is not a task; stop it",
                        container.name(),
                        part.name
                    ))));
                }
                ids.insert(container.id);
            }
        }
        Ok(ids)
    }

    async fn read_last_changes(
        &self,
        parts: &[Part],
        is_frozen: impl Fn(&str) -> bool,
        cancelled: &CancellationToken,
    ) -> Done<Vec<Receiving>> {
        let mut rest = Vec::new();
        for part in parts {
            part.last_read.lock()[0] = Some(Instant::now());
            if part.is_file {
                part.checked(self.copy_file(part.source.clone(), &part.transfer).await)?;
            } else {
                rest.push(part.checked(send(part, Round::Last, cancelled).await)?);
            }
            part.last_read.lock()[1] = Some(Instant::now());
        }
        if !self.writers(parts).await?.iter().all(|id| is_frozen(id)) {
            return Err(Status::unavailable("a task has started during the pause"));
        }
        Ok(rest)
    }
}

/// Repeats the copy while each round takes less than half as long as the one before.
async fn copy_live(parts: &[Part], cancelled: &CancellationToken) -> Done {
    let mut previous = Duration::MAX;
    for _ in 0..LIVE_ROUNDS_MAX {
        let began = Instant::now();
        for part in parts.iter().filter(|part| !part.is_file) {
            let receiving = part.checked(send(part, Round::Live, cancelled).await)?;
            part.checked(receiving.await)?;
        }
        let length = began.elapsed();
        if length < SHORT_ROUND || length > previous / 2 {
            break;
        }
        previous = length;
    }
    Ok(())
}

/// Reads one round of changes. After a failure, the transfer has no copy.
async fn send(part: &Part, round: Round, cancelled: &CancellationToken) -> Done<Receiving> {
    let transfer = part.transfer.clone();
    let mut sender = transfer.sender.lock().await.take().ok_or_else(lost)?;
    let Incoming::Open(mut target) = std::mem::take(&mut *transfer.incoming.lock().await) else {
        return Err(lost());
    };
    let (reader, writer) = io::pipe().map_err(disk_error)?;
    let received = spawn_blocking(move || {
        receive(&mut target, &mut BufReader::with_capacity(BUFFER_BYTES, reader)).map(|()| target)
    });
    let receiving = async move {
        let target = received.await.unwrap_or_else(|error| Err(error.into()));
        *transfer.incoming.lock().await = Incoming::Open(target.map_err(disk_error)?);
        Ok(())
    };
    let writer = Cancellable { writer, cancelled: cancelled.clone() };
    let sent = spawn_blocking(move || {
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, writer);
        sender.send(round, SystemTime::now(), &mut out).map(|()| sender)
    });
    match sent.await.unwrap_or_else(|error| Err(error.into())) {
        Ok(sender) => *part.transfer.sender.lock().await = Some(sender),
        // The receiver has ended, and says why.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
            return receiving.await.and(Err(lost()));
        }
        Err(error) => return Err(disk_error(error)),
    }
    Ok(receiving.boxed())
}

/// Ends the threads of a copy when its command has ended.
struct Cancellable {
    writer: io::PipeWriter,
    cancelled: CancellationToken,
}

impl Write for Cancellable {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        if self.cancelled.is_cancelled() {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        self.writer.write(data)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer.flush()
    }
}

#[cfg(test)]
mod tests;
