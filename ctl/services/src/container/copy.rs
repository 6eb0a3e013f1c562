//! `skep cp`. Source and target have the meaning that they have for `docker cp`.

use std::{
    io::{self, BufWriter, Read, Write},
    os::unix::fs::FileTypeExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use bytes::{Buf as _, Bytes};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use skep_client::{
    backend::Backend,
    containers::{self, CHUNK_BYTES, FrameSender},
};
use skep_ctl_base::{
    console::Stream,
    errors::{Failure, one_line},
    output::bytes,
    session::Session,
};
use skep_diagnosis::finding::{command, shortened};
use skep_proto::skep::{
    ContainerCall, ContainerHead, ContainerOperation as Operation, TaskContainer,
    container_frame::Kind,
};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::mpsc,
    task::spawn_blocking,
};
use tonic::{Code, Status};

use super::{
    Chosen, broken, described, find,
    pack::pack,
    payload_files::PayloadFiles,
    unpack::{Privileges, unpack},
};

const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// Pieces of an archive that wait to be unpacked.
const QUEUED_MAX: usize = 16;
/// The bit for a folder in the engine's file modes.
const MODE_FOLDER: u64 = 1 << 31;
/// The bits for a device and a socket.
const MODE_SPECIAL: u64 = 1 << 26 | 1 << 24;
/// The kernel follows as many symbolic links.
const LINKS_MAX: usize = 40;
const NOT_REGULAR: &str = "it is no regular file and no folder";
const IS_PAYLOAD: &str = "it is a config or a secret, which the engine cannot copy";

/// Copy files or folders between this machine and the container of a task
///
/// A source that ends with /. stands for the contents of a folder. In place of the local path, - is
/// a tar archive on standard input or output.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep cp shop_db:/backups/today.sql .
  skep cp ./site/. web.2:/usr/share/nginx/html")]
pub struct Copy {
    /// Into a container: give the files to its user. From one: keep devices and setuid bits
    #[arg(short, long)]
    archive: bool,
    /// If the source is a symbolic link, copy what it points to
    #[arg(short = 'L', long)]
    follow_link: bool,
    /// Show no progress
    #[arg(short, long)]
    quiet: bool,
    /// Local path, or SERVICE:PATH, SERVICE.SLOT:PATH or TASK:PATH
    source: String,
    /// The same; exactly one of the two is in a container
    target: String,
}

/// A path in a container, after a symbolic link at its end was followed.
struct ResolvedPath {
    path: String,
    /// `None` if the path does not exist.
    is_folder: Option<bool>,
    is_special: bool,
}

/// Splits `TASK:PATH`, or returns `None` for a local path. A local path that contains a colon must
/// begin with `/` or `.`.
fn in_container(text: &str) -> Option<(&str, &str)> {
    text.split_once(':')
        .filter(|(task, _)| !task.is_empty() && !task.starts_with('.') && !task.contains('/'))
}

/// Returns the name that the copy gets within a folder, or `None` if the path names the contents of
/// a folder.
fn own_name(path: &str) -> Option<&str> {
    path.trim_end_matches('/').rsplit('/').next().filter(|name| !["", ".", ".."].contains(name))
}

impl Copy {
    /// Copies, and shows on a terminal how much has been sent.
    pub async fn run(self, session: Session) -> Result<(), Failure> {
        let (subject, path, is_upload) =
            match (in_container(&self.source), in_container(&self.target)) {
                (Some((subject, path)), None) if !path.is_empty() => (subject, path, false),
                (None, Some((subject, path))) if !path.is_empty() => (subject, path, true),
                _ => return Err(Failure::Usage(
                    "write one local path and one SERVICE:PATH, as in: skep cp web:/etc/hosts ."
                        .into(),
                )),
            };
        if !is_upload && Path::new(path).ends_with("..") {
            return Err(Failure::Usage(format!(
                "{path} ends with '..'; write the name of that folder"
            )));
        }

        let Chosen { container, count } = find(&session.connection, subject).await?;
        if count > 1 && is_upload {
            eprintln!(
                "Warning: this copies only to {}, one of {count} tasks",
                described(&container)
            );
        }

        let payloads = PayloadFiles::of_task(&session.connection, &container.task_id).await;
        if payloads.is_none() {
            eprintln!(
                "Warning: the task's spec cannot be read now, so its configs and secrets are copied as empty files"
            );
        }
        let transfer = Transfer {
            payloads: payloads.unwrap_or_default(),
            backend: session.connection.backend(),
            container,
            is_archive: self.archive,
            follows_link: self.follow_link,
            copied: Arc::default(),
        };

        let shows_progress = !self.quiet && Stream::Err.is_terminal();
        let copying = async {
            if is_upload {
                transfer.upload(&self.source, path).await
            } else {
                transfer.download(path, &self.target).await
            }
        };
        let progress = async {
            loop {
                tokio::time::sleep(PROGRESS_INTERVAL).await;
                eprint!("\r\x1b[KCopying: {}", bytes(transfer.copied.load(Relaxed)));
            }
        };
        let outcome = tokio::select! {
            outcome = copying => outcome,
            never = progress, if shows_progress => never,
        };

        if shows_progress {
            eprint!("\r\x1b[K");
            if outcome.is_ok() {
                let direction = if is_upload { "to" } else { "from" };
                eprintln!(
                    "Copied {} {direction} {}",
                    bytes(transfer.copied.load(Relaxed)),
                    described(&transfer.container)
                );
            }
        }
        outcome
    }
}

struct Transfer {
    backend: Backend,
    container: TaskContainer,
    payloads: PayloadFiles,
    is_archive: bool,
    follows_link: bool,
    /// Bytes of the archive.
    copied: Arc<AtomicU64>,
}

impl Transfer {
    async fn download(&self, path: &str, local: &str) -> Result<(), Failure> {
        let failed =
            |status| broken(format!("copy {path} from {}", described(&self.container)), status);
        let followed = if self.follows_link {
            self.resolve(path).await.map_err(failed)?.path
        } else {
            path.to_owned()
        };
        if self.payloads.contains(followed.as_ref()) {
            let read = command(["skep", "exec", &self.container.name, "cat", &followed]);
            return Err(failed(Status::invalid_argument(format!("{IS_PAYLOAD}; run: {read}"))));
        }
        let left_out = self.payloads.below(followed.as_ref());
        warn_of_payloads(&left_out, if local == "-" { "are empty" } else { "are left out" });
        let (_sender, mut receiver) =
            containers::open(&self.backend, self.call(Operation::GetArchive, &followed))
                .await
                .map_err(failed)?;
        let stat = path_stat(&receiver.success().await.map_err(failed)?).unwrap_or_default();
        let root = own_name(&followed).map(PathBuf::from);
        let target = (local != "-")
            .then(|| local_target(local, own_name(path), has_mode(&stat, MODE_FOLDER)))
            .transpose()?;
        let privileges = if self.is_archive { Privileges::Keep } else { Privileges::Drop };
        let (pieces, queue) = mpsc::channel(QUEUED_MAX);
        let unpacking = spawn_blocking(move || {
            let mut archive = Download { queue, piece: Some(Bytes::new()) };
            match target {
                Some(target) => unpack(
                    archive,
                    root.as_deref().map(Path::as_os_str),
                    &target,
                    privileges,
                    &left_out,
                ),
                None => {
                    io::copy(&mut archive, &mut io::stdout()).and_then(|_| io::stdout().flush())
                }
            }
        });
        let receiving = async move {
            loop {
                let piece = receiver.data().await.map_err(failed)?;
                self.copied
                    .fetch_add(piece.as_ref().map_or(0, |piece| piece.len() as u64), Relaxed);
                let is_end = piece.is_none();
                if pieces.send(piece).await.is_err() || is_end {
                    return Ok(());
                }
            }
        };
        let received = tokio::select! {
            received = receiving => received,
            Ok(()) = stop_signal() => Err(Failure::Invalid("interrupted; nothing was copied".into())),
        };
        if received.is_err() && local == "-" {
            return received;
        }
        // Always wait for the unpacker, which removes its files if the archive is truncated.
        let unpacked = unpacking.await.map_err(io::Error::other).and_then(|unpacked| unpacked);
        received?;
        unpacked.map_err(|error| match local {
            "-" => Failure::Output(error),
            _ => Failure::Invalid(format!(
                "cannot copy to {local}: {}",
                one_line(&skep_ca::error_text::chain(&error))
            )),
        })
    }

    async fn upload(&self, local: &str, path: &str) -> Result<(), Failure> {
        let failed =
            |status| broken(format!("copy to {path} in {}", described(&self.container)), status);
        let unreadable = |source| Failure::Input { what: local.to_owned(), source };
        let source = if self.follows_link { follow_links(local.into()) } else { local.into() };
        let is_folder =
            local == "-" || std::fs::symlink_metadata(&source).map_err(unreadable)?.is_dir();
        let ResolvedPath { path, is_folder: existing, is_special } =
            self.resolve(path).await.map_err(failed)?;
        let (folder, name) = match (existing, own_name(&path)) {
            _ if is_special => return Err(failed(Status::invalid_argument(NOT_REGULAR))),
            (Some(true), _) => (path.as_str(), own_name(local).unwrap_or(".")),
            (None, Some(name)) if local != "-" && (is_folder || !path.ends_with('/')) => {
                (parent(&path, name), name)
            }
            (Some(false), Some(name)) if !is_folder => (parent(&path, name), name),
            _ => return Err(failed(Status::not_found("there is no such folder"))),
        };
        let destination = Path::new(folder).join(name);
        if self.payloads.contains(&destination) {
            return Err(failed(Status::invalid_argument(format!(
                "{IS_PAYLOAD}; deploy the service with the new content"
            ))));
        }
        let mut hidden = self.payloads.below(&destination);
        hidden.retain(|relative| source.join(relative).exists());
        warn_of_payloads(&hidden, "keep their content");
        let mut call = self.call(Operation::PutArchive, folder);
        call.query.push_str("&noOverwriteDirNonDir=true");
        if self.is_archive {
            call.query.push_str("&copyUIDGID=true");
        }
        let (sender, mut receiver) = containers::open(&self.backend, call).await.map_err(failed)?;
        let upload = Upload { sender: sender.clone(), copied: self.copied.clone() };
        let name = PathBuf::from(name);
        let packing = spawn_blocking(move || {
            let mut archive = BufWriter::with_capacity(CHUNK_BYTES, upload);
            if source == Path::new("-") {
                io::copy(&mut io::stdin(), &mut archive).and_then(|_| archive.flush())?
            } else {
                pack(&source, &name, &mut archive)?
            }
            archive.get_ref().sender.blocking_send(Kind::End(true));
            io::Result::Ok(())
        });
        // If the other side stops reading, its answer has the reason.
        let packed = async {
            packing.await.map_err(io::Error::other)?.or_else(|error| {
                if error.kind() == io::ErrorKind::BrokenPipe { Ok(()) } else { Err(error) }
            })
        };
        let (packed, stored) = (async { packed.await.map_err(unreadable) }, async {
            receiver.success().await.map(drop).map_err(failed)
        });
        tokio::try_join!(packed, stored).map(drop)
    }

    /// Follows a symbolic link at the end of `path`.
    async fn resolve(&self, path: &str) -> Result<ResolvedPath, Status> {
        let mut found = self.stat(path).await?;
        let link = found
            .as_ref()
            .and_then(|stat| stat["linkTarget"].as_str())
            .filter(|link| !link.is_empty())
            .map(str::to_owned);
        if let Some(link) = &link {
            found = self.stat(link).await?;
        }
        Ok(ResolvedPath {
            path: link.unwrap_or_else(|| path.to_owned()),
            is_special: found.as_ref().is_some_and(|stat| has_mode(stat, MODE_SPECIAL)),
            is_folder: found.map(|stat| has_mode(&stat, MODE_FOLDER)),
        })
    }

    async fn stat(&self, path: &str) -> Result<Option<Value>, Status> {
        let (_sender, mut receiver) =
            containers::open(&self.backend, self.call(Operation::StatPath, path)).await?;
        let head = receiver.head().await?;
        match path_stat(&head) {
            None if head.status != 404 => Err(Status::new(
                Code::InvalidArgument,
                "the engine cannot read that path; a part of it may be no folder",
            )),
            stat => Ok(stat),
        }
    }

    fn call(&self, operation: Operation, path: &str) -> ContainerCall {
        ContainerCall {
            query: format!("path={}", utf8_percent_encode(path, NON_ALPHANUMERIC)),
            ..ContainerCall::new(&self.container.task_id, operation)
        }
    }
}

fn warn_of_payloads(paths: &[PathBuf], consequence: &str) {
    if paths.is_empty() {
        return;
    }
    let names: Vec<_> = paths.iter().map(|path| path.to_string_lossy()).collect();
    eprintln!(
        "Warning: the engine cannot copy configs and secrets, so these {consequence}: {}",
        one_line(&shortened(&names))
    );
}

/// Resolves at Ctrl-C, SIGTERM or SIGHUP.
async fn stop_signal() -> io::Result<()> {
    let [interrupt, terminate, hangup] =
        [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()].map(signal);
    let mut signals = [interrupt?, terminate?, hangup?];
    futures::future::select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    Ok(())
}

/// Returns the parent folder of a container path that ends with `name`.
fn parent<'p>(path: &'p str, name: &str) -> &'p str {
    path.trim_end_matches('/').strip_suffix(name).filter(|parent| !parent.is_empty()).unwrap_or("/")
}

/// Decodes the engine's description of the requested path from the response headers.
fn path_stat(head: &ContainerHead) -> Option<Value> {
    let encoded = head.headers.get("x-docker-container-path-stat")?;
    serde_json::from_slice(&BASE64_STANDARD.decode(encoded).ok()?).ok()
}

fn has_mode(stat: &Value, bits: u64) -> bool {
    stat["mode"].as_u64().unwrap_or(0) & bits != 0
}

/// Follows the symbolic links at the end of a local path, also to a file that does not exist.
fn follow_links(path: PathBuf) -> PathBuf {
    let next = |path: &PathBuf| Some(path.with_file_name(path.read_link().ok()?));
    std::iter::successors(Some(path), next).take(LINKS_MAX).last().unwrap_or_default()
}

/// Determines the local path to which a source with this name is copied.
fn local_target(local: &str, name: Option<&str>, is_folder: bool) -> Result<PathBuf, Failure> {
    let refused = |why: &str| Err(Failure::Invalid(format!("cannot copy to {local}: {why}")));
    // The user's own link at the end of the path is followed; those within a folder are not.
    let path = follow_links(Path::new(local).components().collect());
    let needs_folder = local.ends_with('/') && !is_folder || own_name(local).is_none();
    let is_special = path
        .metadata()
        .is_ok_and(|file| !(file.is_dir() || file.is_file() || file.file_type().is_fifo()));
    match name {
        Some(name) if path.is_dir() => Ok(path.join(name)),
        _ if needs_folder && !path.is_dir() => refused("there is no such folder; create it first"),
        _ if is_special => refused(NOT_REGULAR),
        _ => Ok(path),
    }
}

/// An archive as it arrives. `None` is its end; without that, reading fails.
struct Download {
    queue: mpsc::Receiver<Option<Bytes>>,
    piece: Option<Bytes>,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.piece.as_ref().is_some_and(Bytes::is_empty) {
            self.piece = self.queue.blocking_recv().ok_or(io::ErrorKind::ConnectionAborted)?;
        }
        self.piece.as_mut().map_or(Ok(0), |piece| piece.reader().read(buffer))
    }
}

struct Upload {
    sender: FrameSender,
    copied: Arc<AtomicU64>,
}

impl Write for Upload {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let data = &data[..data.len().min(CHUNK_BYTES)];
        self.copied.fetch_add(data.len() as u64, Relaxed);
        self.sender
            .blocking_send(Kind::Data(Bytes::copy_from_slice(data)))
            .then_some(data.len())
            .ok_or_else(|| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
