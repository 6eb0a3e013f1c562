//! Returns the data of the volumes that stand for a project's paths and anonymous volumes.
//!
//! Each path gets exactly the files of its volume. What it had moves into a new folder beside the
//! project, where no build and no later copy finds it.

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder},
    io,
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

use rustix::fs::Access;
use skep_compose::{Search, find_files, is_anonymous_volume, service_name};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    output::bytes,
    session::Session,
};
use skep_folder_copy::{
    Target,
    archive::{Layout, unpack},
    measure, room,
};
use skep_proto::skep::{
    ExportVolumeRequest, ListLocalVolumesRequest, ProjectRecord, local_volume::State,
};
use tokio::{io::AsyncWriteExt as _, net::UnixStream};

use super::{
    container::ComposeContainer,
    folders::{Fixed, mount_points},
    machine::Machine,
    refusal,
    setup::{SLOT, real_path, target},
};
use crate::project::volumes;

/// The copies that the swarm has of a project's data.
pub struct Copies {
    record: ProjectRecord,
    /// The names of the volumes.
    pub names: Vec<String>,
    folder: PathBuf,
    /// The files that Compose needs to start the project, and those of Git.
    spared: Vec<PathBuf>,
    /// Ends the names of the folders that get the earlier files.
    old_ending: String,
}

/// A volume, or a part of one, and the path that gets it.
pub struct Part {
    pub volume: String,
    subpath: PathBuf,
    pub path: PathBuf,
}

impl Copies {
    pub async fn read(
        connection: &Connection,
        record: ProjectRecord,
        search: &Search,
    ) -> Result<Copies, Failure> {
        let names = volumes::copies(connection, &record.stack).await?;
        let (folder, mut spared) = find_files(search).map_err(crate::stack::files::invalid)?;
        spared.extend(search.source.env_files.iter().cloned());
        spared.extend(record.env_files.iter().map(|file| folder.join(file)));
        spared.push(folder.join(".env"));
        spared.extend(folder.ancestors().map(|above| above.join(".git")));

        // A link must stay as well as its target.
        let unresolved = |path: &PathBuf| {
            let absolute = std::path::absolute(path).ok()?;
            Some(real_path(absolute.parent()?).join(absolute.file_name()?))
        };
        let spared = spared.iter().filter(|path| path.exists());
        let spared = spared.flat_map(|path| unresolved(path).into_iter().chain([real_path(path)]));
        Ok(Copies {
            record,
            names,
            folder: real_path(&folder),
            spared: spared.collect(),
            old_ending: format!(
                "before-skep-{}",
                jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S%.3f")
            ),
        })
    }

    /// Returns the paths of the project that have volumes, each before those within it.
    pub fn of_paths(&self) -> Vec<Part> {
        let mut paths = BTreeMap::new();
        for mount in &self.record.mounts {
            if !mount.path.is_empty() && self.names.contains(&mount.source) {
                // A link to the data stays, and its target is replaced.
                paths.insert(real_path(&self.folder.join(&mount.path)), mount);
            }
        }

        let mut parts = Vec::<Part>::new();
        for (path, mount) in paths {
            let covers = |part: &Part| part.volume == mount.source && path.starts_with(&part.path);
            if !parts.iter().any(covers) {
                let subpath = mount.subpath.clone().into();
                parts.push(Part { volume: mount.source.clone(), subpath, path });
            }
        }
        parts
    }

    /// Returns the anonymous volumes of these containers for which the swarm has data.
    pub fn of_containers(&self, containers: &[ComposeContainer]) -> Vec<Part> {
        let stack = &self.record.stack;
        let mut parts = Vec::<Part>::new();
        for container in containers {
            let service = service_name(stack, container.key());
            for (destination, path) in container.anonymous_volumes() {
                let mut mounts = self.record.mounts.iter().filter(|mount| mount.service == service);
                let Some(mount) = mounts.find(|it| target(&it.target) == target(destination))
                else {
                    continue;
                };
                let volume = mount.source.replace(SLOT, &container.number().to_string());
                // Containers can share a volume by `volumes_from`.
                let is_known = parts.iter().any(|part| part.path == path);
                if self.names.contains(&volume) && is_anonymous_volume(stack, &volume) && !is_known
                {
                    parts.push(Part { volume, subpath: PathBuf::new(), path });
                }
            }
        }
        parts
    }

    /// Refuses unless each copy can be read, and each disk can take its part.
    pub async fn check(&self, connection: &Connection, machine: &Machine) -> Result<(), Failure> {
        if self.names.is_empty() {
            return Ok(());
        }
        check_root()?;
        let sizes = self.sizes(connection, machine).await?;
        let size_of = |name: &String| sizes.get(name).copied().unwrap_or(0);

        let mut needs = Needs::default();
        for name in self.names.iter().filter(|name| is_anonymous_volume(&self.record.stack, name)) {
            needs.add(&machine.volume_folder, size_of(name));
        }
        for part in self.of_paths() {
            let staging = self.beside(&part.path, "from-skep");
            needs.add(&staging, size_of(&part.volume));
            for point in mount_points(&part.path) {
                if !point.is_dir() || rustix::fs::access(&point, Access::WRITE_OK).is_err() {
                    return Err(refusal(format!(
                        "cannot replace {0}, which is the mount point of a file or is read-only; first run 'umount {0}'",
                        point.display()
                    )));
                }
                // The old files leave this disk before the new ones arrive.
                let old = measure(&point).map_or(0, |size| size.bytes);
                needs.add(&staging, old);
                if point == part.path {
                    needs.add(&point, size_of(&part.volume).saturating_sub(old));
                }
            }
        }
        needs.check()
    }

    /// Returns the bytes of each copy. Fails if its node cannot send it.
    async fn sizes(
        &self,
        connection: &Connection,
        machine: &Machine,
    ) -> Result<BTreeMap<String, u64>, Failure> {
        let request = connection.request(ListLocalVolumesRequest { names: self.names.clone() });
        let listed = connection.volumes().list_local_volumes(request).await;
        let listed = listed.map_err(Failure::call("list volumes"))?.into_inner().volumes;

        let mut sizes = BTreeMap::new();
        for volume in listed.into_iter().filter(|volume| !volume.is_old) {
            let (name, host) = (&volume.name, &volume.hostname);
            let mut local = None;
            if host == machine.hostname() {
                // The last report of a node can be minutes old.
                let found = machine.engine.volume(name).await?;
                local = found.and_then(|it| measure(&it.mountpoint).ok());
            }
            if local.is_none() && volume.pin.is_some() && volume.state() != State::Present {
                return Err(refusal(format!(
                    "volume {name} is not available on {host}; see 'skep volume ls'"
                )));
            }
            sizes.insert(
                volume.name,
                local.map(|size| size.bytes).or(volume.size_bytes).unwrap_or(0),
            );
        }
        Ok(sizes)
    }

    /// Gives a path the files of its volume. With `keeps_old`, the earlier files are not deleted.
    pub async fn copy_back(
        &self,
        session: &mut Session,
        part: &Part,
        keeps_old: bool,
    ) -> Result<(), Failure> {
        let (volume, path) = (&part.volume, part.path.display());
        let old = self.replace(&session.connection, part, keeps_old).await;
        let old =
            old.map_err(|why| refusal(format!("cannot copy volume {volume} to {path}: {why}")))?;
        let earlier = old.map(|old| format!("; the earlier files are in {}", old.display()));
        let line = format!("Copied volume {volume} to {path}{}", earlier.unwrap_or_default());
        session.output.line(one_line(&line))
    }

    /// Returns the folder with the earlier files, if any were kept.
    async fn replace(
        &self,
        connection: &Connection,
        part: &Part,
        keeps_old: bool,
    ) -> io::Result<Option<PathBuf>> {
        let parent = part.path.parent().unwrap_or(&part.path);
        fs::create_dir_all(parent)?;
        let staging = Staging::new(self.beside(&part.path, "from-skep"))?;
        let new = staging.0.join("volume");
        fs::create_dir(&new)?;
        download(connection, &part.volume, &new).await?;

        let old_folder = self.beside(&part.path, &self.old_ending);
        let inside = part.path.strip_prefix(&self.folder).ok().filter(|it| *it != Path::new(""));
        let mut old =
            old_folder.join(inside.unwrap_or(Path::new(part.path.file_name().unwrap_or_default())));
        // A folder above this path has left its own files there.
        if old.symlink_metadata().is_ok() {
            old = old_folder.join(&part.volume);
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&old_folder)?;

        let new = PathBuf::from_iter(new.join(&part.subpath).components());
        let fixed = Fixed { spared: self.spared.clone(), mount_points: mount_points(&part.path) };
        fixed.replace(&new, &part.path, &old)?;

        // The volume is removed next, so the new files must survive a power cut.
        rustix::fs::sync();
        let has_old = old.symlink_metadata().is_ok();
        if !keeps_old {
            fs::remove_dir_all(&old_folder)?;
        } else if !has_old {
            // This fails, as intended, if the folder holds the old files of other paths.
            let _ = fs::remove_dir(&old_folder);
        }
        Ok((has_old && keeps_old).then_some(old))
    }

    /// Returns a new name beside the project, or beside a path that is on another disk or outside.
    fn beside(&self, path: &Path, ending: &str) -> PathBuf {
        let is_on_same_disk = self.folder.parent().map(device) == path.parent().map(device);
        let neighbour =
            if path.starts_with(&self.folder) && is_on_same_disk { &self.folder } else { path };
        let mut name = neighbour.as_os_str().to_owned();
        name.push(format!(".{ending}"));
        name.into()
    }
}

/// A folder for a download, which is removed at the end. Its name is fixed, so that the next
/// command removes what a killed one has left.
struct Staging(PathBuf);

impl Staging {
    fn new(path: PathBuf) -> io::Result<Staging> {
        if path.exists() {
            fs::remove_dir_all(&path)?;
        }
        DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Staging(path))
    }
}

impl Drop for Staging {
    fn drop(&mut self) {
        // Leftovers only take space, and the next command removes them.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// The space that copies need on each disk.
#[derive(Default)]
pub struct Needs(BTreeMap<Option<u64>, (PathBuf, u64)>);

impl Needs {
    pub fn add(&mut self, path: &Path, bytes: u64) {
        let existing = path.ancestors().find(|above| above.exists()).unwrap_or(path);
        self.0.entry(device(existing)).or_insert((existing.to_owned(), 0)).1 += bytes;
    }

    pub fn check(&self) -> Result<(), Failure> {
        for (folder, needed) in self.0.values() {
            let unknown =
                |why| refusal(format!("cannot read the free space in {}: {why}", folder.display()));
            let free = room(folder).map_err(unknown)?.bytes;
            if *needed > free {
                return Err(refusal(format!(
                    "the copies of the data need {} on the disk of {}, which has room for {}; make room there, and try again",
                    bytes(*needed),
                    folder.display(),
                    bytes(free)
                )));
            }
        }
        Ok(())
    }
}

pub fn check_root() -> Result<(), Failure> {
    if rustix::process::geteuid().is_root() {
        return Ok(());
    }
    Err(refusal("only root can copy the project's data with its owners; use sudo".into()))
}

/// Returns the file system of a path, or that of the nearest folder above it that exists.
fn device(path: &Path) -> Option<u64> {
    path.ancestors().find_map(|above| Some(above.metadata().ok()?.dev()))
}

/// Fills an empty folder with the content of a volume.
async fn download(connection: &Connection, volume: &str, folder: &Path) -> io::Result<()> {
    let (mut writer, reader) = UnixStream::pair()?;
    let (reader, mut target) = (reader.into_std()?, Target::open(folder)?);
    reader.set_nonblocking(false)?;
    let unpacked = tokio::task::spawn_blocking(move || {
        unpack(&mut io::BufReader::new(reader), &mut target, &Layout::AsIs)
    });

    let request = ExportVolumeRequest { name: volume.to_owned(), ..Default::default() };
    let received = async move {
        let mut parts = connection.volumes().export_volume(request).await?.into_inner();
        while let Some(part) = parts.message().await? {
            // The reader has failed, and says why.
            if writer.write_all(&part.data).await.is_err() {
                break;
            }
        }
        Ok::<_, tonic::Status>(())
    };
    let (received, unpacked) = (received.await, unpacked.await?);
    received.map_err(|status| io::Error::other(status.message().to_owned()))?;
    unpacked
}
