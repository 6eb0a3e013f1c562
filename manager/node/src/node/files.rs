//! The state folder of a node.
//!
//! ```text
//! <state>/format          version of this layout; an unknown one is refused
//! <state>/lock            held while a daemon uses the folder
//! <state>/state.json      the managers that the node knows
//! <state>/port            the port that the manager last listened on (see port)
//! <state>/listen-ip       the address of `--listen-addr`, if the node was given one
//! <state>/address.json    the advertised address, and the former ones (see address)
//! <state>/original        on a clone, the address of the machine with its identity (see supervise)
//! <state>/last-seen       its time says when the manager last knew a leader (see skep-notify)
//! <state>/task-images     the images that tasks have used here (see skep-engine)
//! <state>/auto-engine     there if an engine found by `--engine auto` may join (see local_engine)
//! <state>/joining         there while a manager asks for admission and has no log yet
//! <state>/certificates/   root, certificate, key (see skep-ca)
//! <state>/restoring/      there while a swarm is restored from a backup (see restore)
//! <state>/raft/           log and snapshots of a manager (see skep-raft)
//! <state>/audit/          the audit log of a manager; it stays when the node leaves (see audit)
//! <state>/removed-manager what a manager held that was removed (see archive)
//! <state>/old-copy-N      the log of a manager that was put back from an older copy (see archive)
//! ```

use std::{
    fs::{self, DirBuilder, File, OpenOptions, TryLockError},
    io::{self, Write as _},
    net::IpAddr,
    os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use skep_ca::{UnlockKey, files::CertificateFolder};
use skep_host::FileLock;

use super::NodeError;
use crate::address::AddressRecord;

/// The version of the layout that this program reads and writes.
pub const FORMAT_VERSION: u32 = 1;

/// Longest format or unlock key file that is read.
const SMALL_FILE_LEN_MAX: u64 = 4096;
/// Files that only SwarmKit's nodes have in their state folders; a Docker Engine keeps them in
/// `/var/lib/docker/swarm`.
const SWARMKIT_FILES: &[&str] =
    &["docker-state.json", "worker/tasks.db", "raft/wal-v3-encrypted", "raft/snap-v3-encrypted"];
/// The name prefix of folders that archive a log which was restored from an older copy.
const OLD_COPY: &str = "old-copy-";
const AUTO_ENGINE: &str = "auto-engine";

/// The state folder.
#[derive(Clone)]
pub struct NodeFiles {
    state: PathBuf,
}

/// Locks the folder against other daemons until it is dropped.
pub struct FolderLock {
    _lock: FileLock,
}

fn failed(path: &Path, reason: impl Into<String>) -> NodeError {
    NodeError::Files { path: path.display().to_string(), reason: reason.into() }
}

impl NodeFiles {
    /// Refers to the state folder at this path, which need not exist yet.
    pub fn new(state: &Path) -> NodeFiles {
        NodeFiles { state: state.to_owned() }
    }

    /// Returns the folder with the root certificate, the node's certificate and its key.
    pub fn certificates(&self) -> CertificateFolder {
        CertificateFolder::below(&self.state)
    }

    /// Returns the folder of the raft log and its snapshots.
    pub fn raft(&self) -> PathBuf {
        self.state.join("raft")
    }

    /// Returns the path of the state folder.
    pub fn state(&self) -> &Path {
        &self.state
    }

    /// Returns the folder that archives the log of a manager that was removed from its group.
    pub fn removed_manager(&self) -> PathBuf {
        self.state.join("removed-manager")
    }

    /// Returns an unused folder name for archiving a log that was restored from an older copy.
    pub fn next_old_copy(&self) -> PathBuf {
        let numbered = (1u32..).map(|number| self.state.join(format!("{OLD_COPY}{number}")));
        let mut free = numbered.skip_while(|folder| folder.exists());
        free.next().unwrap_or_else(|| self.state.join("old-copy"))
    }

    /// Returns the folders of all archived logs. Each contains the swarm's secrets.
    pub fn archived_logs(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(&self.state).into_iter().flatten().flatten();
        let removed_manager = self.removed_manager();
        let is_archived = |entry: &fs::DirEntry| {
            entry.path() == removed_manager
                || entry.file_name().to_string_lossy().starts_with(OLD_COPY)
        };
        entries.filter(is_archived).map(|entry| entry.path()).collect()
    }

    /// Returns the path of the file that lists the known managers.
    pub fn remotes(&self) -> PathBuf {
        self.state.join("state.json")
    }

    /// Reads the port that the manager last listened on; `None` if the file is missing or damaged.
    pub fn read_port(&self) -> Option<u16> {
        read_small(&self.port()).ok()?.trim().parse().ok().filter(|port| *port != 0)
    }

    /// Saves the port that the manager listens on.
    pub fn write_port(&self, port: u16) -> Result<(), NodeError> {
        self.write_line(self.port(), &port.to_string())
    }

    /// Reads the saved listen address.
    pub fn read_listen_ip(&self) -> Option<IpAddr> {
        read_small(&self.listen_ip()).ok()?.trim().parse().ok()
    }

    /// Fails if a listen address was saved and cannot be read. The node must not fall back to
    /// listening on all addresses.
    pub fn check_listen_ip(&self) -> Result<(), NodeError> {
        if self.listen_ip().exists() && self.read_listen_ip().is_none() {
            return Err(failed(
                &self.listen_ip(),
                "has no valid address; write the one to listen on into it".to_owned(),
            ));
        }
        Ok(())
    }

    /// Saves the listen address.
    pub fn write_listen_ip(&self, ip: IpAddr) -> Result<(), NodeError> {
        self.write_line(self.listen_ip(), &ip.to_string())
    }

    fn listen_ip(&self) -> PathBuf {
        self.state.join("listen-ip")
    }

    /// Reads the record of the advertised address. Returns `None` if it is missing or damaged. The
    /// daemon then writes a new one, with an address that it does not change automatically.
    pub(crate) fn read_address(&self) -> Option<AddressRecord> {
        serde_json::from_str(&read_small(&self.address()).ok()?).ok()
    }

    /// Replaces the record of the advertised address atomically, or deletes it.
    pub(crate) fn write_address(&self, record: Option<&AddressRecord>) -> Result<(), NodeError> {
        let path = self.address();
        let Some(record) = record else { return remove(&path, fs::remove_file(&path)) };
        let json =
            serde_json::to_string(record).map_err(|error| failed(&path, error.to_string()))?;
        skep_host::replace_file(&path, format!("{json}\n").as_bytes(), 0o600)
            .map_err(|error| failed(&path, format!("cannot be written: {error}")))
    }

    fn address(&self) -> PathBuf {
        self.state.join("address.json")
    }

    /// Returns the address of the machine with this node's identity, if this one is a clone.
    pub(crate) fn read_original(&self) -> Option<String> {
        let address = read_small(&self.original()).ok()?;
        Some(address.trim().to_owned()).filter(|address| !address.is_empty())
    }

    /// Saves the address of the machine that this one is a clone of, or deletes it.
    pub(crate) fn write_original(&self, address: Option<&str>) -> Result<(), NodeError> {
        match address {
            Some(address) => self.write_line(self.original(), address),
            None => remove(&self.original(), fs::remove_file(self.original())),
        }
    }

    fn original(&self) -> PathBuf {
        self.state.join("original")
    }

    /// Returns the path of the record of the images that tasks have used. It stays when the node
    /// leaves.
    pub fn task_images(&self) -> PathBuf {
        self.state.join("task-images")
    }

    /// Returns the folder of restic's cache, which is safe to delete.
    pub fn restic_cache(&self) -> PathBuf {
        self.state.join("restic-cache")
    }

    /// Returns the folder of the images that a manager keeps.
    pub fn images(&self) -> PathBuf {
        self.state.join("images")
    }

    fn write_line(&self, path: PathBuf, line: &str) -> Result<(), NodeError> {
        let write = || {
            let mut file = OpenOptions::new()
                .create(true)
                .truncate(true)
                .write(true)
                .mode(0o600)
                .open(&path)?;
            file.write_all(format!("{line}\n").as_bytes())?;
            file.sync_all()?;
            File::open(&self.state)?.sync_all()
        };
        write().map_err(|error| failed(&path, format!("cannot be written: {error}")))
    }

    fn port(&self) -> PathBuf {
        self.state.join("port")
    }

    /// Records that the node was created by a version that has `--engine auto`.
    pub fn allow_auto_engine(&self) -> Result<(), NodeError> {
        self.create_marker(&self.state.join(AUTO_ENGINE))
    }

    /// Returns whether the state folder has the `AUTO_ENGINE` marker, which lets an engine that
    /// `--engine auto` found join the swarm with this node.
    pub fn allows_auto_engine(&self) -> bool {
        self.state.join(AUTO_ENGINE).exists()
    }

    /// Creates the folder, checks its format and locks it. The daemon holds the lock as long as it
    /// runs.
    pub fn claim(&self) -> Result<FolderLock, NodeError> {
        self.check_not_swarmkit()?;
        DirBuilder::new().recursive(true).mode(0o700).create(&self.state).map_err(|error| {
            match error.kind() {
                io::ErrorKind::AlreadyExists => {
                    failed(&self.state, "is not a folder: choose another --state-dir")
                }
                _ => failed(&self.state, format!("cannot be created: {error}")),
            }
        })?;

        let path = self.state.join("lock");
        let file = OpenOptions::new()
            .create(true)
            .truncate(false)
            .write(true)
            .mode(0o600)
            .open(&path)
            .map_err(|error| failed(&path, format!("cannot be opened: {error}")))?;
        let lock = match FileLock::try_new(file) {
            Ok(lock) => lock,
            Err(TryLockError::WouldBlock) => {
                return Err(failed(
                    &self.state,
                    "is in use by another skepd: stop that one or choose another --state-dir",
                ));
            }
            Err(TryLockError::Error(error)) => {
                return Err(failed(&path, format!("cannot be locked: {error}")));
            }
        };

        self.check_format()?;
        Ok(FolderLock { _lock: lock })
    }

    /// Fails if the folder holds the swarm state of a Docker Engine. Nothing may be written there,
    /// because the engine's key file looks like one of Skep's.
    fn check_not_swarmkit(&self) -> Result<(), NodeError> {
        let found = SWARMKIT_FILES.iter().find(|name| self.state.join(name).exists());
        found.map_or(Ok(()), |name| {
            Err(failed(
                &self.state,
                format!(
                    "holds the swarm state of a Docker Engine ({name}), which skepd cannot use: choose another --state-dir, \
                     and join the engine's swarm with a token"
                ),
            ))
        })
    }

    fn check_format(&self) -> Result<(), NodeError> {
        let path = self.state.join("format");
        match read_small(&path) {
            Ok(text) => match text.trim().parse::<u32>() {
                Ok(FORMAT_VERSION) => Ok(()),
                Ok(version) => Err(failed(
                    &path,
                    format!(
                        "the state folder has format version {version}, this skepd knows only {FORMAT_VERSION}: \
                         use the skepd that wrote it, or another --state-dir"
                    ),
                )),
                Err(_) => Err(failed(
                    &path,
                    format!("is damaged: expected a version number such as {FORMAT_VERSION}"),
                )),
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => self
                .write_format(&path)
                .map_err(|error| failed(&path, format!("cannot be written: {error}"))),
            Err(error) => Err(failed(&path, format!("cannot be read: {error}"))),
        }
    }

    fn write_format(&self, path: &Path) -> io::Result<()> {
        let mut file = OpenOptions::new().create_new(true).write(true).mode(0o600).open(path)?;
        writeln!(file, "{FORMAT_VERSION}")?;
        file.sync_all()?;
        File::open(&self.state)?.sync_all()
    }

    /// Returns whether the folder holds a node, which is marked by its certificate.
    pub fn found(&self) -> Result<bool, NodeError> {
        let path = self.certificates().certificate();
        path.try_exists().map_err(|error| failed(&path, format!("cannot be looked for: {error}")))
    }

    /// Deletes the node's state. The folder with its format and lock stays, and so do archived
    /// logs.
    pub fn delete_all(&self) -> Result<(), NodeError> {
        self.discard_unfinished_restore()?;
        self.delete_raft()?;
        self.end_join()?;
        remove(&self.port(), fs::remove_file(self.port()))?;
        remove(&self.listen_ip(), fs::remove_file(self.listen_ip()))?;
        self.write_address(None)?;
        // The certificate goes last, because it marks the node as existing.
        let certificates = self.state.join("certificates");
        remove(&self.remotes(), fs::remove_file(self.remotes()))?;
        remove(&certificates, fs::remove_dir_all(&certificates))?;
        self.write_original(None)
    }

    /// Returns whether there is a raft log. The lock and incomplete files do not count, nor does
    /// the witness, which is created before the log.
    pub fn has_raft_log(&self) -> Result<bool, NodeError> {
        let path = self.raft();
        let listed = |error| failed(&path, format!("cannot be listed: {error}"));
        let entries = match fs::read_dir(&path) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            Err(error) => return Err(listed(error)),
        };
        for entry in entries {
            let name = entry.map_err(listed)?.file_name();
            let name = name.to_string_lossy();
            if !matches!(&*name, "lock" | "witness") && !name.ends_with(".new") {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Marks the start of a join. After a crash before the log exists, the node would otherwise
    /// look like one that has lost its log. Such a node must give up its raft id, and the group may
    /// need this very member to agree to that.
    pub fn begin_join(&self) -> Result<(), NodeError> {
        self.create_marker(&self.joining())
    }

    fn create_marker(&self, path: &Path) -> Result<(), NodeError> {
        let written = File::create(path)
            .and_then(|file| file.sync_all())
            .and_then(|()| File::open(&self.state)?.sync_all());
        written.map_err(|error| failed(path, format!("cannot be written: {error}")))
    }

    /// Returns whether a manager has begun to join and has never had a log.
    pub fn is_joining(&self) -> Result<bool, NodeError> {
        let path = self.joining();
        let found = path.try_exists();
        Ok(found.map_err(|error| failed(&path, format!("cannot be looked for: {error}")))?
            && !self.has_raft_log()?)
    }

    /// Removes the marker of a join, once there is a log or the join is abandoned.
    pub fn end_join(&self) -> Result<(), NodeError> {
        remove(&self.joining(), fs::remove_file(self.joining()))
    }

    fn joining(&self) -> PathBuf {
        self.state.join("joining")
    }

    /// Deletes log and snapshots.
    pub fn delete_raft(&self) -> Result<(), NodeError> {
        remove(&self.raft(), fs::remove_dir_all(self.raft()))
    }

    /// Reads the unlock key from the configured file.
    pub fn unlock_key_from_file(
        &self,
        path: Option<&Path>,
    ) -> Result<Option<UnlockKey>, NodeError> {
        let Some(path) = path else { return Ok(None) };
        let key = File::open(path)
            .map_err(skep_input::TextError::from)
            .and_then(|file| {
                skep_input::read_prefixed_key(
                    io::BufReader::new(file),
                    skep_input::UNLOCK_KEY_PREFIX,
                )
            })
            .map_err(|error| failed(path, format!("the unlock key cannot be read: {error}")))?;
        match key.map(|key| key.parse()) {
            Some(Ok(key)) => Ok(Some(key)),
            _ => Err(failed(
                path,
                "holds no unlock key: expected one line that begins with SWMKEY-1-",
            )),
        }
    }
}

fn read_small(path: &Path) -> io::Result<String> {
    use std::io::Read as _;
    let mut text = String::new();
    File::open(path)?.take(SMALL_FILE_LEN_MAX).read_to_string(&mut text)?;
    Ok(text)
}

fn remove(path: &Path, result: io::Result<()>) -> Result<(), NodeError> {
    match result {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(failed(path, format!("cannot be deleted: {error}")))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_format_is_refused_by_name() {
        let folder = tempfile::tempdir().unwrap();
        let files = NodeFiles::new(folder.path());
        drop(files.claim().unwrap());
        fs::write(folder.path().join("format"), "7\n").unwrap();
        let error = files.claim().err().unwrap().to_string();
        assert!(error.contains("format version 7"), "{error}");
    }

    #[tokio::test]
    async fn deleting_archived_logs_removes_all_of_them_and_keeps_the_current_log() {
        let folder = tempfile::tempdir().unwrap();
        let files = NodeFiles::new(folder.path());
        assert_eq!(files.archived_logs(), Vec::<PathBuf>::new());
        fs::create_dir(files.removed_manager()).unwrap();
        for _ in 0..2 {
            fs::create_dir_all(files.next_old_copy().join("raft")).unwrap();
        }
        fs::create_dir(files.raft()).unwrap();
        assert_eq!(files.archived_logs().len(), 3);
        files.delete_archived_logs().await;
        assert_eq!(files.archived_logs(), Vec::<PathBuf>::new());
        assert!(files.raft().exists());
    }

    #[test]
    fn an_interrupted_log_creation_does_not_count_as_a_log() {
        let folder = tempfile::tempdir().unwrap();
        let files = NodeFiles::new(folder.path());
        files.begin_join().unwrap();
        fs::create_dir(files.raft()).unwrap();
        for name in ["lock", "witness", "log.new"] {
            fs::write(files.raft().join(name), "").unwrap();
        }
        assert!(files.is_joining().unwrap());
        fs::write(files.raft().join("format"), "").unwrap();
        assert!(files.has_raft_log().unwrap() && !files.is_joining().unwrap());
    }

    #[test]
    fn a_file_is_no_state_folder() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let error = NodeFiles::new(file.path()).claim().err().unwrap().to_string();
        assert!(error.contains("is not a folder"), "{error}");
    }

    #[test]
    fn two_daemons_cannot_share_a_folder() {
        let folder = tempfile::tempdir().unwrap();
        let files = NodeFiles::new(folder.path());
        let lock = files.claim().unwrap();
        let error = files.claim().err().unwrap().to_string();
        assert!(error.contains("in use by another skepd"), "{error}");
        drop(lock);
        files.claim().unwrap();
    }

    #[test]
    fn a_damaged_listen_address_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let files = NodeFiles::new(folder.path());
        assert!(files.check_listen_ip().is_ok());
        fs::write(files.listen_ip(), "10.0.").unwrap();
        assert!(files.check_listen_ip().is_err());
    }
}
