//! Fills new volumes with the files of the project, before their first tasks start.
//!
//! 1. Send the volume's name and the services around it, from which the leader chooses the node.
//! 2. Send a tar archive in parts, and then an end mark. Without the mark, no volume appears.

use std::{
    collections::BTreeSet,
    io::{self, BufWriter, Write},
    os::unix::ffi::OsStrExt as _,
    path::Path,
    time::{Duration, Instant, SystemTime},
};

use futures::{StreamExt as _, stream};
use skep_compose::Seed;
use skep_ctl_base::{
    errors::{Failure, one_line},
    output::bytes,
    session::Session,
};
use skep_folder_copy::{archive, measure};
use skep_objects::volumes::{
    data_group::{DataGroup, outline},
    writers::mounted_volumes,
};
use skep_proto::{
    skep::{SeedVolumeRequest, StackFile},
    swarmkit::ServiceSpec,
};
use tar::{Builder, EntryType, Header};
use tokio::sync::{mpsc, oneshot};

use super::volumes::{self, failed};

const PART_BYTES: usize = 256 << 10;
const QUEUED_PARTS: usize = 4;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Creates those of the volumes that have no data. Each appears complete or not at all, so the
/// command can be repeated after an interruption.
pub async fn seed(
    session: &mut Session,
    stack: &str,
    seeds: &[Seed],
    file: &StackFile,
) -> Result<(), Failure> {
    // An engine creates an empty volume by itself.
    let mut seeds = Vec::from_iter(
        seeds.iter().filter(|seed| seed.source.is_some() || !seed.folders.is_empty()),
    );
    if !seeds.is_empty() {
        let existing = volumes::list(&session.connection, stack).await?.names;
        seeds.retain(|seed| !existing.contains(&seed.volume));
    }
    for seed in seeds {
        let first = SeedVolumeRequest {
            stack: stack.to_owned(),
            name: seed.volume.clone(),
            services: neighbours(file, &seed.volume),
            folders: seed.folders.iter().map(|folder| folder.display().to_string()).collect(),
            ..Default::default()
        };
        let hostname = upload(session, first, seed.clone()).await?;
        let origin = seed.source.as_ref().map(|source| format!(" from {}", source.display()));
        let name = &seed.volume;
        let origin = origin.unwrap_or_default();
        session.output.line(one_line(&format!("Created volume {name} on {hostname}{origin}")))?;
    }
    Ok(())
}

/// Returns the services that mount the volume, and the other members of their data groups.
fn neighbours(file: &StackFile, name: &str) -> Vec<ServiceSpec> {
    let specs = || file.services.iter().filter_map(|service| service.spec.as_ref());
    let mounts =
        |spec: &ServiceSpec| mounted_volumes(spec).iter().any(|volume| volume.name == name);
    let groups = Vec::from_iter(specs().filter(|spec| mounts(spec)).filter_map(DataGroup::of));
    let is_member =
        |spec: &ServiceSpec| DataGroup::of(spec).is_some_and(|group| groups.contains(&group));
    specs().filter(|spec| mounts(spec) || is_member(spec)).map(outline).collect()
}

/// Returns the host name of the volume's node.
async fn upload(
    session: &Session,
    first: SeedVolumeRequest,
    seed: Seed,
) -> Result<String, Failure> {
    let (queue, mut queued) = mpsc::channel(QUEUED_PARTS);
    let (error_tx, mut error_rx) = oneshot::channel();
    let name = first.name.clone();
    let what = seed.source.clone().unwrap_or_default();
    let mut parts =
        Parts { queue, name: name.clone(), sent: 0, total: 0, shown_at: Instant::now() };
    // An error is sent before the stream ends, and so before the reply comes.
    std::thread::spawn(move || {
        if let Err(error) = parts.send_archive(&seed)
            && !parts.queue.is_closed()
        {
            let _ = error_tx.send(error);
        }
    });
    let rest = stream::poll_fn(move |context| queued.poll_recv(context));
    let reply = session.connection.volumes().seed_volume(stream::iter([first]).chain(rest)).await;
    if let Ok(source) = error_rx.try_recv() {
        return Err(Failure::Input { what: what.display().to_string(), source });
    }
    Ok(reply.map_err(failed(format!("create volume {name}")))?.into_inner().hostname)
}

/// Sends what is written, and shows the progress of a long upload.
struct Parts {
    queue: mpsc::Sender<SeedVolumeRequest>,
    name: String,
    sent: u64,
    total: u64,
    shown_at: Instant,
}

impl Parts {
    fn send_archive(&mut self, seed: &Seed) -> io::Result<()> {
        let source =
            seed.source.as_deref().map(|path| Ok::<_, io::Error>((path, path.canonicalize()?)));
        match source.transpose()? {
            Some((_, folder)) if folder.is_dir() => {
                // Without it, each file would seem to have vanished during the copy.
                if cfg!(target_os = "linux") && !Path::new("/proc/self/fd").exists() {
                    return Err(io::Error::other("copying a folder needs /proc; mount it"));
                }
                self.total = measure(&folder)?.bytes;
                let only = seed.only.iter().flatten().map(|path| path.as_os_str().as_bytes());
                let only = BTreeSet::from_iter(only);
                let is_wanted = |path: &[u8]| seed.only.is_none() || only.contains(path);
                archive::pack_only(
                    &folder,
                    &is_wanted,
                    &mut BufWriter::with_capacity(PART_BYTES, &mut *self),
                )?;
            }
            file => {
                let file = file.map(|(path, _)| path);
                self.total = file.map_or(Ok(0), |file| file.metadata().map(|file| file.len()))?;
                pack_file(file, BufWriter::with_capacity(PART_BYTES, &mut *self))?;
            }
        }
        self.send(SeedVolumeRequest { is_end: true, ..Default::default() })
    }

    fn send(&self, part: SeedVolumeRequest) -> io::Result<()> {
        self.queue.blocking_send(part).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

impl Write for Parts {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        let data = &data[..data.len().min(PART_BYTES)];
        self.send(SeedVolumeRequest { data: data.to_vec().into(), ..Default::default() })?;
        self.sent += data.len() as u64;
        if self.shown_at.elapsed() >= PROGRESS_INTERVAL {
            self.shown_at = Instant::now();
            let (sent, total) = (bytes(self.sent.min(self.total)), bytes(self.total));
            eprintln!("{}: copying, {sent} of {total}", one_line(&self.name));
        }
        Ok(data.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes the archive of a folder of root that has only this file, or nothing.
fn pack_file(file: Option<&Path>, out: impl Write) -> io::Result<()> {
    let mut builder = Builder::new(out);
    let mut root = Header::new_gnu();
    builder.sparse(false);
    root.set_entry_type(EntryType::Directory);
    root.set_mode(0o755);
    root.set_uid(0);
    root.set_gid(0);
    root.set_size(0);
    root.set_mtime(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
    builder.append_data(&mut root, "./", io::empty())?;
    if let Some(file) = file {
        builder.append_path_with_name(file, file.file_name().unwrap_or_default())?;
    }
    builder.into_inner()?.flush()
}
