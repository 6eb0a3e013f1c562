//! Lists, copies, forgets and checks snapshots, and saves and reads those of a single file.

use bytes::Bytes;
use futures::{
    StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use serde::Deserialize;
use skep_proto::skep::ResticProgress;
use tokio::time::timeout;

use crate::{
    Progress, Restic, ResticError,
    call::{Call, LONG_TIMEOUT, NO_TIMEOUT, Stdout, checked_id, parse, unexpected},
    catalog::TAG,
    error::Done,
    process::Process,
};

/// Keeps a command line far below the kernel's limit.
const FORGET_BATCH: usize = 500;
/// Bounds the time for which a cleanup keeps backups waiting. The next one repacks the rest.
const REPACK_LIMIT: &str = "--max-repack-size=2G";
const ID_DIGITS: usize = 64;

/// A snapshot as restic lists it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Snapshot {
    /// The full snapshot ID, of 64 hexadecimal digits.
    pub id: String,
    /// The host that was given when it was saved.
    pub hostname: String,
    /// The snapshot's tags, in the order in which they were given when it was saved.
    pub tags: Vec<String>,
    /// The worker whose repository has it. Empty for the main repository.
    #[serde(skip)]
    pub worker_id: String,
}

#[derive(Deserialize)]
struct Summary {
    snapshot_id: String,
    total_files_processed: u64,
    total_bytes_processed: u64,
}

impl Restic {
    /// Lists the snapshots that Skep has saved, without the damaged ones. Takes no lock.
    pub async fn snapshots(&self) -> Done<Vec<Snapshot>> {
        let call = Call::new(&["snapshots", "--json", "--no-lock", "--tag", TAG], LONG_TIMEOUT);
        Ok(parse::<Option<Vec<Snapshot>>>(&self.run(&call).await?)?.unwrap_or_default())
    }

    /// Saves a snapshot of one file, which must not be empty. Returns its ID.
    pub async fn save_bytes(
        &self,
        host: &str,
        tags: &[String],
        file_name: &str,
        content: Bytes,
    ) -> Done<String> {
        let arguments = ["backup", "--force", "--stdin", "--stdin-filename", file_name];
        let call = Call { input: content, ..Call::new(&arguments, LONG_TIMEOUT) };
        let progress = Progress::new(ResticProgress::default());
        Ok(self.back_up(call, host, tags, progress).await?.snapshot_id)
    }

    /// Streams the content of a file at the top of a snapshot. It is complete only if the stream
    /// ends without an error. Takes no lock.
    pub fn read(&self, snapshot_id: &str, file_name: &str) -> BoxStream<'static, Done<Bytes>> {
        let (restic, id, path) = (self.clone(), snapshot_id.to_owned(), format!("/{file_name}"));
        let start = async move {
            let call = Call::new(&["dump", "--no-lock", checked_id(&id)?, &path], NO_TIMEOUT);
            Process::start(&restic, &call).map(|process| stream::try_unfold(process, read_part))
        };
        stream::once(start).try_flatten().boxed()
    }

    /// Copies a snapshot from another repository on the same storage, unless this one has it.
    /// Returns the ID of the copy. Takes no lock in the source.
    pub async fn copy_from(&self, source: &Restic, snapshot_id: &str) -> Done<String> {
        let original = source.snapshots().await?.into_iter().find(|one| one.id == snapshot_id);
        let original = original.ok_or(ResticError::NoSnapshot)?;
        let copy = Call {
            source: Some(source.access.clone()),
            stdout: Stdout::Ignore,
            ..Call::new(&["copy", "--no-lock", checked_id(snapshot_id)?], NO_TIMEOUT)
        };
        self.run(&copy).await?;

        // restic prints the new ID only as text. The tags of a backup are unique.
        let is_copy =
            |one: &Snapshot| one.hostname == original.hostname && one.tags == original.tags;
        let copy = self.snapshots().await?.into_iter().find(is_copy);
        Ok(copy.ok_or(ResticError::NoSnapshot)?.id)
    }

    /// Removes snapshots, and then all data that no snapshot needs. The order holds only between
    /// batches: restic removes the snapshots of one batch concurrently.
    pub async fn forget(&self, snapshot_ids: &[String]) -> Done {
        for batch in snapshot_ids.chunks(FORGET_BATCH) {
            let mut arguments = vec!["forget"];
            for id in batch {
                arguments.push(checked_id(id)?);
            }
            self.maintain(&arguments).await?;
        }
        self.maintain(&["prune", "--cleanup-cache", REPACK_LIMIT]).await
    }

    /// Checks the structure, and reads part n of m of the data, counted from 1, or else all of it.
    /// It takes no lock, so that backups continue. A cleanup meanwhile can look like damage.
    pub async fn check(&self, part: Option<(u32, u32)>) -> Done {
        let data = match part {
            Some((number, count)) => format!("--read-data-subset={number}/{count}"),
            None => "--read-data".to_owned(),
        };
        self.maintain(&["check", "--no-lock", &data]).await
    }

    /// Completes and runs a call of `restic backup`.
    pub(crate) async fn back_up(
        &self,
        mut call: Call,
        host: &str,
        tags: &[String],
        progress: Progress,
    ) -> Done<ResticProgress> {
        call.arguments.extend(["--json".to_owned(), format!("--host={host}")]);
        call.arguments.extend(tags.iter().map(|tag| format!("--tag={tag}")));
        call.stdout = Stdout::Progress(progress);
        let summary: Summary = parse(&self.run(&call).await?)?;
        Ok(ResticProgress {
            done_bytes: summary.total_bytes_processed,
            total_bytes: summary.total_bytes_processed,
            files: summary.total_files_processed,
            snapshot_id: self.full_id(summary.snapshot_id).await?,
            ..Default::default()
        })
    }

    /// Version 0.14 prints only the beginning.
    async fn full_id(&self, id: String) -> Done<String> {
        if checked_id(&id)?.len() == ID_DIGITS {
            return Ok(id);
        }
        let list = self.run(&Call::new(&["list", "snapshots", "--no-lock"], LONG_TIMEOUT)).await?;
        let list = String::from_utf8_lossy(&list);
        let found: Vec<&str> = list.lines().filter(|line| line.starts_with(&id)).collect();
        match found[..] {
            [full] => Ok(full.to_owned()),
            _ => Err(unexpected(format!("{} snapshots have the ID {id}", found.len()))),
        }
    }

    async fn maintain(&self, arguments: &[&str]) -> Done {
        let call = Call { stdout: Stdout::Ignore, ..Call::new(arguments, NO_TIMEOUT) };
        self.run(&call).await.map(drop)
    }
}

async fn read_part(mut process: Process) -> Done<Option<(Bytes, Process)>> {
    let part = timeout(LONG_TIMEOUT, process.read()).await;
    let part = part.map_err(|_| process.timed_out(LONG_TIMEOUT))??;
    Ok(part.map(|data| (data, process)))
}
