//! Sends a folder in rounds.

use std::{
    collections::HashMap,
    fs::File,
    io::{self, Write},
    path::{Path, PathBuf},
    time::{SystemTime, UNIX_EPOCH},
};

use rustix::fs::{Dev, Stat, fstat, fstatfs};

use crate::{
    blocks::{Blocks, Hashes},
    entry::HardLinks,
    platform::sync_file_system,
    record::{End, Record},
    walk::{Found, Opened, sum, walk},
};

/// The times of files are coarse, and a write sets them before it changes the data.
const RECENT_SECONDS: i64 = 2;
/// ext4, XFS and Btrfs set a file's time at the first write to a mapped page after a sync. On
/// other file systems, each round reads every file.
const WITH_RELIABLE_TIMES: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

/// Whether more rounds follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Round {
    /// The folder may change during the round, so the copy may be inconsistent.
    Live,
    /// The round fails if the folder changes, or if the copy differs from it.
    Last,
}

/// The state of one path as it was last sent to the receiver.
struct Sent {
    /// `None` if the file may have changed without getting another version.
    version: Option<u64>,
    hashes: Option<Hashes>,
    /// The last round that has found it.
    round: u32,
}

/// Remembers what it has sent. After an error, start again with a new sender and an empty target.
pub struct Sender {
    root: PathBuf,
    sent: HashMap<Box<[u8]>, Sent>,
    blocks: Blocks,
    round: u32,
    /// Files that were changed from this second on are read again in the next round.
    recent_from: i64,
    /// The file systems that this round has met, and whether their times show all later changes.
    devices: HashMap<Dev, bool>,
}

impl Sender {
    /// Creates a sender for the folder `root`. Each round needs up to a thousandth of the folder's
    /// size in `temporary_folder`.
    pub fn new(root: &Path, temporary_folder: &Path) -> Sender {
        let blocks = Blocks::new(temporary_folder);
        let (sent, devices) = (HashMap::new(), HashMap::new());
        Sender { root: root.to_owned(), sent, blocks, round: 0, recent_from: 0, devices }
    }

    /// Returns the path of the folder that is sent.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Writes all that has changed since the last round. `now` is the machine's time.
    pub fn send(&mut self, round: Round, now: SystemTime, out: &mut dyn Write) -> io::Result<()> {
        self.begin(round, now)?;
        let (mut links, mut digest, mut version) = (HardLinks::default(), 0_u64, 0_u64);
        walk(&self.root.clone(), &mut |found| {
            digest = digest.wrapping_add(found.digest());
            version = version.wrapping_add(found.version());
            self.send_entry(found, &mut links, out)
        })?;
        for (path, _) in self.sent.extract_if(|_, sent| sent.round != self.round) {
            Record::Remove(path.into()).write(out)?;
        }
        Record::End(End { digest: (round == Round::Last).then_some(digest) }).write(out)?;
        out.flush()?;
        if round == Round::Last && sum(&self.root, |found| found.version())? != version {
            return Err(io::Error::other("a program still writes to it; stop that program"));
        }
        Ok(())
    }

    fn begin(&mut self, round: Round, now: SystemTime) -> io::Result<()> {
        self.round += 1;
        self.recent_from = i64::MIN;
        self.devices.clear();
        if round == Round::Live {
            let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            self.recent_from = seconds as i64 - RECENT_SECONDS;
            let root = File::open(&self.root)?;
            self.shows_changes(&fstat(&root)?, Some(&root))?;
        }
        Ok(())
    }

    /// Whether each later change of this entry gives it another version. Call it before the file is
    /// read: it syncs the file system, which may be mounted below the root.
    fn shows_changes(&mut self, stat: &Stat, file: Option<&File>) -> io::Result<bool> {
        if let Some(is_reliable) = self.devices.get(&stat.st_dev) {
            return Ok(*is_reliable);
        }
        let Some(file) = file else { return Ok(false) };

        let is_reliable = WITH_RELIABLE_TIMES.contains(&(fstatfs(file)?.f_type as u32));
        if is_reliable {
            sync_file_system(file)?;
        }
        self.devices.insert(stat.st_dev, is_reliable);
        Ok(is_reliable)
    }

    fn send_entry(
        &mut self,
        found: &Found<'_>,
        links: &mut HardLinks,
        out: &mut dyn Write,
    ) -> io::Result<()> {
        let (Found { path, stat, .. }, round) = (found, self.round);
        // Its first path may be a new file at the receiver, so each round has every hard link.
        if let Some(link) = links.find(path, stat) {
            self.sent.insert((*path).into(), Sent { version: None, hashes: None, round });
            return Record::Entry(link).write(out);
        }
        match self.sent.get_mut(*path) {
            Some(sent) if sent.version == Some(found.version()) => sent.round = round,
            sent => {
                let Some(Opened { mut entry, file }) = found.open()? else { return Ok(()) };
                let old = sent.and_then(|sent| sent.hashes);
                entry.is_patch = old.is_some();
                Record::Entry(entry.clone()).write(out)?;
                let is_settled =
                    stat.st_ctime < self.recent_from && self.shows_changes(stat, file.as_ref())?;
                let hashes =
                    file.map_or(Ok(None), |file| self.blocks.send(&file, &entry, old, out))?;
                let version = is_settled.then(|| found.version());
                self.sent.insert((*path).into(), Sent { version, hashes, round });
            }
        }
        links.add(path, stat);
        Ok(())
    }
}
