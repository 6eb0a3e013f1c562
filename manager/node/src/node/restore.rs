//! Makes a state folder of a backup, for a daemon that is in no swarm. The node then continues with
//! it as after a restart.
//!
//! The folder is written below `<state>/restoring` and moved from there, the certificate last. A
//! restore that a crash interrupts is discarded at the next start.

use std::{
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt as _,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use rand::{RngExt as _, rngs::StdRng};
use skep_ca::{Clock, KeyFile, RootCa, SecurityConfig, UnlockKey, key_file::KeyFileState};
use skep_objects::time::unix_seconds;
use skep_placement::pinned_data::RESTORED_LABEL;
use skep_proto::{
    ids::ClusterId,
    prost_types,
    skep::BackupFacts,
    swarmkit::{Cluster, ClusterSnapshot, Meta, RaftMember, Version},
};
use skep_raft::{
    Batch, HardState, Identity as RaftIdentity, Keyring, LogStore as _, Member, RaftId, Snapshot,
    SnapshotMeta, Start, StateMachine as _, Timing,
    core::prepare,
    storage::{FileLog, FileLogConfig, RealDisk},
};
use skep_store::Store;
use tracing::info;

use super::{
    NodeError, NodeFiles, chain,
    living_managers::refuse_if_alive,
    lock,
    machine::{Machine, RaftProposer},
    start::{Issued, issue},
};
use crate::{
    backup::former_members::{FormerMember, former_members, set_former_members},
    config::Config,
    leader::defaults,
};

/// The folder that a restore is written to.
const RESTORING: &str = "restoring";
/// The state folder of a rehearsal.
const REHEARSAL: &str = "rehearsal";

/// A backup to restore, and the options for it.
pub struct RestorePlan {
    /// Describes the backup.
    pub facts: BackupFacts,
    /// The swarm's state, as an encoded `docker.swarmkit.v1.Snapshot`.
    pub content: Bytes,
    /// Restore although managers of the swarm still answer.
    pub force: bool,
}

/// Writes the state folder. Returns the unlock key of a locked swarm. After an error parts of the
/// folder may be left, for the caller to delete. `host` is this machine's address, unless one is
/// configured.
pub async fn write_state(
    plan: RestorePlan,
    host: Option<String>,
    config: &Config,
    files: &NodeFiles,
    clock: &Clock,
) -> Result<Option<UnlockKey>, NodeError> {
    let RestorePlan { facts, content, force } = plan;
    let unusable =
        |why: String| NodeError::InvalidArgument(format!("the backup cannot be used: {why}"));
    if facts.raft_index == 0 || facts.raft_term == 0 {
        return Err(unusable("its facts are incomplete".to_owned()));
    }
    let found = skep_store::cluster_in(&content).map_err(|error| unusable(chain(&error)))?;
    let (cluster, members) = found.ok_or_else(|| unusable("it has no cluster".to_owned()))?;
    let cluster_id: ClusterId =
        cluster.id.parse().map_err(|_| unusable("the cluster has no valid ID".to_owned()))?;

    // Issue this manager's certificate with the CA key from the backup.
    let now = clock.now();
    let stored = cluster.root_ca.clone().unwrap_or_default();
    let root = RootCa::from_cluster(&stored, now).map_err(|error| unusable(chain(&error)))?;
    if root.signer().is_none() {
        return Err(unusable(
            "an external CA signs the certificates of this swarm, so there is no key to give this manager one; restore a copy \
             of a manager's state folder instead"
                .to_owned(),
        ));
    }
    let Issued { identity, credentials } = issue(&root, cluster_id, lifetime(&cluster), now)?;
    let root = root.without_signer();

    if !force {
        let security = SecurityConfig::new(root.clone(), credentials.clone(), clock.clone())
            .map_err(|error| NodeError::Identity(error.to_string()))?;
        refuse_if_alive(&security, &facts, &members.members).await?;
    }

    let former_port = super::port::former_port(config, &members.members).await;
    if let Some(port) = former_port {
        files.write_port(port)?;
    }

    let kek = lock::wanted(&cluster);
    let unlock_key = kek.key.clone();
    let own = Member {
        raft_id: new_raft_id(&members),
        node_id: identity.node_id.to_string(),
        // The manager corrects this address once it listens, but a joiner starts with the one in
        // the snapshot.
        addr: {
            let port = former_port.unwrap_or(config.listen_or_default().port());
            let configured =
                config.advertise.as_ref().map(|advertise| advertise.with_default_port(port));
            configured.unwrap_or_else(|| format!("{}:{port}", host.unwrap_or_default()))
        },
    };

    // Write everything to a separate folder, and move it into place at the end.
    let folder = files.new_restoring()?;
    let certificates = folder.certificates();
    let key_file = blocking(move || {
        certificates.write_root(&root).map_err(|error| NodeError::Identity(chain(&error)))?;
        KeyFile::create(&certificates, credentials, kek)
            .map_err(|error| NodeError::Identity(chain(&error)))
    })
    .await?;
    let keyring = lock::keyring(&key_file).await?;

    let node = {
        let mut node =
            defaults::founder(identity.node_id, config.availability, cluster.vxlanudp_port);
        node.meta = Some(meta(facts.raft_index, now));
        node
    };
    let (files, state) = (files.clone(), files.state().display().to_string());
    let objects = facts.objects.values().sum::<u64>();
    let restored = blocking(move || {
        let content = {
            let (cluster, members) = alone(cluster, members, &own);
            let changed = skep_store::with_cluster(&content, &members, &cluster, &node);
            changed.map_err(|error| NodeError::InvalidArgument(chain(&error)))?
        };
        write_log(&folder.raft(), &keyring, own, &facts, content)?;
        files.install_restored()
    });
    restored.await?;
    info!(cluster = %cluster_id, node = %identity.node_id, objects, folder = state, "a state folder is written from a backup");
    Ok(unlock_key)
}

/// Restores a backup into a temporary state folder, loads it as a manager would at its start, and
/// deletes it. Only one rehearsal may run at a time.
pub async fn rehearse(
    facts: BackupFacts,
    content: Bytes,
    config: &Config,
) -> Result<(), NodeError> {
    let folder = NodeFiles::new(&config.state_dir).rehearsal();
    remove(&folder)?;
    let files = NodeFiles::new(&folder);
    // A listen address prevents probing for ports, and `force` prevents calls to managers.
    let config = Config { listen: Some(config.listen_or_default()), ..config.clone() };

    let rehearsed = async {
        let unlock_key = write_state(
            RestorePlan { facts, content, force: true },
            None,
            &config,
            &files,
            &Clock::system(),
        )
        .await?;
        let certificates = files.certificates();
        let opening = move || {
            let opened = KeyFile::open(&certificates).and_then(|state| match (state, unlock_key) {
                (KeyFileState::Open(file), _) => Ok(Some(file)),
                (KeyFileState::Locked(file), Some(key)) => file.unlock(&key).map(Some),
                _ => Ok(None),
            });
            opened.map_err(|error| NodeError::Identity(chain(&error)))?.ok_or(NodeError::Locked)
        };
        let keyring = lock::keyring(&blocking(opening).await?).await?;
        blocking(move || load(&files.raft(), &keyring)).await
    };

    let rehearsed = rehearsed.await;
    remove(&folder).and(rehearsed)
}

/// Reads a log into a private store.
fn load(folder: &std::path::Path, keyring: &Keyring) -> Result<(), NodeError> {
    let disk = RealDisk::open(folder).map_err(|error| failed(folder.to_owned(), error))?;
    let mut log = FileLog::new(Arc::new(disk), keyring, FileLogConfig::default());
    let (mut machine, _) = Machine::new(Store::system(), Arc::new(RaftProposer::default()));
    let config = skep_raft::Config::new(Timing::fast(), 0);
    prepare(&config, Start::Restart, &mut log, |index, data| machine.restore(index, data))?;
    Ok(())
}

/// Rewrites the cluster and its membership so that `own` is the only manager. Former members are
/// not listed as removed: one that still runs would be told so when it sends a message here, and
/// would give up its newer log.
fn alone(mut cluster: Cluster, old: ClusterSnapshot, own: &Member) -> (Cluster, ClusterSnapshot) {
    let mut former = former_members(&cluster);
    former.extend(old.members.iter().map(FormerMember::new));
    set_former_members(&mut cluster, &former);
    let annotations = cluster.spec.get_or_insert_default().annotations.get_or_insert_default();
    annotations.labels.insert(RESTORED_LABEL.to_owned(), "true".to_owned());

    let member = RaftMember {
        raft_id: own.raft_id.0,
        node_id: own.node_id.clone(),
        addr: own.addr.clone(),
        status: None,
    };
    (cluster, ClusterSnapshot { members: vec![member], removed: old.removed })
}

/// Returns a random raft ID that no current or removed member has.
fn new_raft_id(members: &ClusterSnapshot) -> RaftId {
    let mut rng = rand::make_rng::<StdRng>();
    loop {
        let raft_id = rng.random_range(1..=i64::MAX as u64);
        let is_used = members.removed.contains(&raft_id)
            || members.members.iter().any(|member| member.raft_id == raft_id);
        if !is_used {
            return RaftId(raft_id);
        }
    }
}

/// Writes a log that begins with the backup as its snapshot.
fn write_log(
    folder: &std::path::Path,
    keyring: &Keyring,
    own: Member,
    facts: &BackupFacts,
    data: Bytes,
) -> Result<(), NodeError> {
    let disk = RealDisk::open(folder).map_err(|error| failed(folder.to_owned(), error))?;
    let mut log = FileLog::new(Arc::new(disk), keyring, FileLogConfig::default());
    let (index, term) = (facts.raft_index, facts.raft_term);
    let meta = SnapshotMeta { index, term, voters: vec![own.raft_id] };
    let batch = Batch {
        snapshot: Some(Snapshot { meta, data }),
        hard_state: Some(HardState { term, vote: None, commit: index }),
        entries: Vec::new(),
    };
    let written = log
        .create(&RaftIdentity { own, peers: Vec::new() })
        .and_then(|()| log.append(&batch))
        .map_err(skep_raft::StartError::from);
    Ok(written?)
}

/// Returns the lifetime of node certificates. An invalid value counts as zero, which selects the
/// default.
fn lifetime(cluster: &Cluster) -> Duration {
    let config = cluster.spec.as_ref().and_then(|spec| spec.ca_config.as_ref());
    let expiry = config.and_then(|config| config.node_cert_expiry);
    expiry.and_then(|expiry| Duration::try_from(expiry).ok()).unwrap_or_default()
}

fn meta(index: u64, now: std::time::SystemTime) -> Meta {
    let now = Some(prost_types::Timestamp { seconds: unix_seconds(now), nanos: 0 });
    Meta { version: Some(Version { index }), created_at: now, updated_at: now }
}

impl NodeFiles {
    fn restoring(&self) -> PathBuf {
        self.state().join(RESTORING)
    }

    fn rehearsal(&self) -> PathBuf {
        self.state().join(REHEARSAL)
    }

    /// Creates an empty folder for the files of a restore, with the layout of a state folder.
    fn new_restoring(&self) -> Result<NodeFiles, NodeError> {
        let folder = self.restoring();
        remove(&folder)?;
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&folder);
        made.map_err(|error| failed(folder.clone(), error))?;
        Ok(NodeFiles::new(&folder))
    }

    /// Moves restored files to their places. The certificate goes last, because it marks the node
    /// as existing.
    fn install_restored(&self) -> Result<(), NodeError> {
        let folder = self.restoring();
        let moved = ["raft", "certificates"].into_iter().try_for_each(|name| {
            fs::rename(folder.join(name), self.state().join(name))?;
            File::open(self.state())?.sync_all()
        });
        moved.map_err(|error| failed(folder.clone(), error))?;
        remove(&folder)
    }

    /// Deletes the leftovers of an interrupted restore. If the certificate was already in place,
    /// the restore was complete, and its log is kept.
    pub fn discard_unfinished_restore(&self) -> Result<(), NodeError> {
        let folder = self.restoring();
        remove(&self.rehearsal())?;
        if !folder.exists() {
            return Ok(());
        }
        if !self.found()? {
            self.delete_raft()?;
        }
        remove(&folder)
    }
}

fn remove(folder: &std::path::Path) -> Result<(), NodeError> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(failed(folder.to_owned(), error))
        }
        _ => Ok(()),
    }
}

fn failed(path: PathBuf, error: io::Error) -> NodeError {
    let path = path.display().to_string();
    NodeError::Files { path, reason: format!("the backup cannot be restored: {error}") }
}

async fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> Result<R, NodeError> + Send + 'static,
) -> Result<R, NodeError> {
    let done = skep_host::spawn_blocking(work).await;
    done.map_err(|error| NodeError::Ended(error.to_string()))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interrupted_restore_leaves_nothing_and_a_complete_one_stays() {
        let folder = tempfile::tempdir().unwrap();
        let files = NodeFiles::new(folder.path());
        let write = |files: &NodeFiles| {
            for path in [files.raft().join("log"), files.certificates().certificate()] {
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, "").unwrap();
            }
        };
        let names = || fs::read_dir(folder.path()).unwrap().count();
        write(&files.new_restoring().unwrap());
        // The restore is interrupted after moving the log, and before moving the certificates.
        fs::rename(files.restoring().join("raft"), files.raft()).unwrap();
        files.discard_unfinished_restore().unwrap();
        assert_eq!(names(), 0);
        write(&files.new_restoring().unwrap());
        files.install_restored().unwrap();
        fs::create_dir(files.restoring()).unwrap();
        files.discard_unfinished_restore().unwrap();
        assert!(files.found().unwrap() && files.has_raft_log().unwrap());
        assert_eq!(names(), 2);
    }

    #[test]
    fn former_members_are_remembered_but_not_listed_as_removed() {
        let member = |raft_id| RaftMember {
            raft_id,
            addr: format!("192.0.2.{raft_id}:2377"),
            ..RaftMember::default()
        };
        let old = ClusterSnapshot { members: vec![member(1), member(2)], removed: vec![9] };
        let own = Member { raft_id: RaftId(5), node_id: "node".into(), addr: "192.0.2.5:1".into() };
        let (cluster, members) = alone(Cluster::default(), old, &own);
        assert_eq!(members.removed, [9]);
        assert_eq!(members.members.len(), 1);
        let former: Vec<u64> = former_members(&cluster).iter().map(|m| m.raft_id).collect();
        assert_eq!(former, [1, 2]);
    }
}
