//! The state of a simulated disk: for each file what processes see, what is durable, and the
//! changes in between.

use std::collections::BTreeMap;
use std::io;

use rand::RngExt;
use rand::rngs::StdRng;

use super::{Faults, SECTOR_BYTES};

#[derive(Debug, Default)]
pub struct State {
    /// Number of crashes. Handles from before a crash are invalid.
    pub life: u64,
    pub files: BTreeMap<u64, SimFileState>,
    pub next_file: u64,
    pub names: BTreeMap<String, u64>,
    pub durable_names: BTreeMap<String, u64>,
    pub name_changes: Vec<NameChange>,
    /// Number of changes so far: writes, length changes, syncs, names.
    pub changes: u64,
    pub faults: Faults,
    pub syncs: u64,
}

#[derive(Debug, Default)]
pub struct SimFileState {
    pub current: Vec<u8>,
    pub durable: Vec<u8>,
    pub unsynced: Vec<Change>,
}

#[derive(Debug)]
pub enum Change {
    Write { offset: usize, data: Vec<u8> },
    SetLen(usize),
}

#[derive(Debug)]
pub enum NameChange {
    Create(String, u64),
    Rename(String, String),
    Remove(String),
}

/// How many unsynced changes survive a crash.
#[derive(Clone, Copy)]
pub enum Survival {
    Nothing,
    Everything,
    Each(f64),
}

impl Survival {
    pub fn draw(rng: &mut StdRng) -> Self {
        match rng.random_range(0..4) {
            0 => Self::Nothing,
            1 => Self::Everything,
            _ => Self::Each(rng.random_range(0.05..0.95)),
        }
    }

    pub fn survives(self, rng: &mut StdRng) -> bool {
        match self {
            Self::Nothing => false,
            Self::Everything => true,
            Self::Each(likelihood) => rng.random_bool(likelihood),
        }
    }
}

pub fn power_is_out() -> io::Error {
    io::Error::other("simulated: the power is out")
}

impl State {
    /// Counts a change, or fails if the power is out.
    pub fn change(&mut self) -> io::Result<()> {
        if self.faults.power_out_at.is_some_and(|at| self.changes >= at) {
            return Err(power_is_out());
        }
        self.changes += 1;
        Ok(())
    }

    pub fn alive(&self, life: u64) -> io::Result<()> {
        if self.life != life || self.faults.power_out_at.is_some_and(|at| self.changes >= at) {
            return Err(power_is_out());
        }
        Ok(())
    }

    pub fn room(&self, more: usize) -> io::Result<()> {
        let used: usize = self.files.values().map(|file| file.current.len()).sum();
        match self.faults.capacity_bytes {
            Some(capacity) if (used + more) as u64 > capacity => {
                Err(io::Error::new(io::ErrorKind::StorageFull, "simulated: no space left"))
            }
            _ => Ok(()),
        }
    }

    /// Fails if the process is simulated to be out of file descriptors.
    pub fn file_left(&self) -> io::Result<()> {
        if self.faults.no_more_files {
            Err(io::Error::other("simulated: too many open files"))
        } else {
            Ok(())
        }
    }

    pub fn name_change(&mut self, change: NameChange) {
        apply_name(&mut self.names, &change);
        self.name_changes.push(change);
    }

    /// Frees files without a name. Call it only when all name changes are durable.
    pub fn drop_nameless(&mut self) {
        let named: Vec<u64> = self.names.values().copied().collect();
        self.files.retain(|id, _| named.contains(id));
    }

    pub fn sync_outcome(&mut self) -> io::Result<()> {
        match &mut self.faults.sync_fails_after {
            Some(0) => Err(io::Error::other("simulated: input/output error while syncing")),
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        }
    }
}

pub fn apply_name(names: &mut BTreeMap<String, u64>, change: &NameChange) {
    match change {
        NameChange::Create(name, id) => {
            names.insert(name.clone(), *id);
        }
        NameChange::Rename(from, to) => {
            // If the creation did not survive, there is nothing to rename.
            if let Some(id) = names.remove(from) {
                names.insert(to.clone(), id);
            }
        }
        NameChange::Remove(name) => {
            names.remove(name);
        }
    }
}

impl SimFileState {
    pub fn write(&mut self, offset: usize, data: &[u8]) {
        write_into(&mut self.current, offset, data);
        self.unsynced.push(Change::Write { offset, data: data.to_vec() });
    }

    pub fn set_len(&mut self, len: usize) {
        resize(&mut self.current, len);
        self.unsynced.push(Change::SetLen(len));
    }

    pub fn sync(&mut self) {
        for change in self.unsynced.drain(..) {
            match change {
                Change::Write { offset, data } => write_into(&mut self.durable, offset, &data),
                Change::SetLen(len) => resize(&mut self.durable, len),
            }
        }
    }

    /// Writes part of the unsynced changes to the disk. The rest is lost, but `current` still shows
    /// it.
    pub fn settle(&mut self, survival: Survival, rng: &mut StdRng) {
        for change in self.unsynced.drain(..) {
            match change {
                Change::SetLen(len) => {
                    if survival.survives(rng) {
                        resize(&mut self.durable, len);
                    }
                }
                Change::Write { offset, data } => {
                    let mut at = 0;
                    while at < data.len() {
                        let sector_end = (offset + at) / SECTOR_BYTES * SECTOR_BYTES + SECTOR_BYTES;
                        let end = (sector_end - offset).min(data.len());
                        if survival.survives(rng) {
                            write_into(&mut self.durable, offset + at, &data[at..end]);
                        }
                        at = end;
                    }
                }
            }
        }
    }

    pub fn crash(&mut self, survival: Survival, rng: &mut StdRng) {
        self.settle(survival, rng);
        self.current.clone_from(&self.durable);
    }
}

/// Resizes with zeros. Faster than `Vec::resize`, which writes them one by one in a debug build.
fn resize(bytes: &mut Vec<u8>, len: usize) {
    bytes.truncate(len);
    let mut zeros = vec![0; len - bytes.len()];
    bytes.append(&mut zeros);
}

fn write_into(into: &mut Vec<u8>, offset: usize, data: &[u8]) {
    let end = offset + data.len();
    if into.len() < end {
        resize(into, end);
    }
    into[offset..end].copy_from_slice(data);
}
