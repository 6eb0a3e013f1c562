//! A simulated disk in memory that fails in every way that a real one may.
//!
//! Unsynced changes are tracked. [`SimDisk::crash`] simulates a power failure: any subset of the
//! unsynced writes (sector by sector), length changes, creations, renames and removals survives,
//! chosen from a seed. The disk can also fail syncs, run full, fail reads, and corrupt bytes.

mod platter;

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::disk::{Disk, DiskFile};
use platter::{NameChange, SimFileState, State, Survival, apply_name, power_is_out};

/// The atomic write size. A torn write loses whole sectors, never part of one.
pub const SECTOR_BYTES: usize = 512;

/// A simulated disk. Clones share it.
#[derive(Clone, Debug)]
pub struct SimDisk {
    label: String,
    state: Arc<Mutex<State>>,
}

/// Faults to inject.
#[derive(Clone, Debug, Default)]
pub struct Faults {
    /// The change with this number, counted from the disk's creation, and all later ones fail: the
    /// power is out.
    pub power_out_at: Option<u64>,
    /// After this many successful syncs the next one fails, and a random part of the unsynced data
    /// never becomes durable.
    pub sync_fails_after: Option<u64>,
    /// Capacity. Growing beyond it fails with [`io::ErrorKind::StorageFull`].
    pub capacity_bytes: Option<u64>,
    /// Reads of these files fail.
    pub unreadable: Vec<String>,
    /// Creating or opening a file fails, as when the process is out of file descriptors. Files that
    /// are already open still work.
    pub no_more_files: bool,
    /// Syncs report success without effect, to show that tests detect it.
    pub syncs_lie: bool,
}

impl SimDisk {
    /// Creates an empty disk. `label` is the folder's name in messages.
    pub fn new(label: impl Into<String>) -> Self {
        Self { label: label.into(), state: Arc::default() }
    }

    /// Sets the faults, replacing earlier ones.
    pub fn set_faults(&self, faults: Faults) {
        self.state.lock().faults = faults;
    }

    /// Simulates a power failure: open handles become invalid, unsynced changes survive as `seed`
    /// decides, and faults are cleared.
    pub fn crash(&self, seed: u64) {
        let mut rng = StdRng::seed_from_u64(seed);
        let mut state = self.state.lock();
        let state = &mut *state;
        state.life += 1;
        state.faults = Faults { capacity_bytes: state.faults.capacity_bytes, ..Faults::default() };
        let survival = Survival::draw(&mut rng);
        for change in state.name_changes.drain(..) {
            if survival.survives(&mut rng) {
                apply_name(&mut state.durable_names, &change);
            }
        }
        state.names = state.durable_names.clone();
        state.drop_nameless();
        for file in state.files.values_mut() {
            let survival = Survival::draw(&mut rng);
            file.crash(survival, &mut rng);
        }
    }

    /// Closes all handles, like a killed process. All written data is kept.
    pub fn kill(&self) {
        let mut state = self.state.lock();
        state.life += 1;
        state.faults.power_out_at = None;
        state.faults.sync_fails_after = None;
    }

    /// Returns the number of changes since the disk's creation, for [`Faults::power_out_at`].
    pub fn changes(&self) -> u64 {
        self.state.lock().changes
    }

    /// Returns the total size of all files, for [`Faults::capacity_bytes`].
    pub fn used_bytes(&self) -> u64 {
        let state = self.state.lock();
        state.files.values().map(|file| file.current.len() as u64).sum()
    }

    /// Returns the number of successful syncs since the disk's creation.
    pub fn syncs(&self) -> u64 {
        self.state.lock().syncs
    }

    /// Flips the bits of `mask` in one byte of a file, including its durable copy.
    pub fn flip(&self, name: &str, offset: u64, mask: u8) {
        let mut state = self.state.lock();
        let id = state.names[name];
        let file = state.files.get_mut(&id).expect("a name stands for a file");
        let at = offset as usize;
        if let Some(byte) = file.current.get_mut(at) {
            *byte ^= mask;
        }
        if let Some(byte) = file.durable.get_mut(at) {
            *byte ^= mask;
        }
    }

    /// Returns the current contents of a file.
    pub fn contents(&self, name: &str) -> Option<Vec<u8>> {
        let state = self.state.lock();
        state.names.get(name).map(|id| state.files[id].current.clone())
    }

    /// Returns an independent copy with the same contents, all durable.
    pub fn copy(&self) -> Self {
        let from = self.state.lock();
        let mut state = State { next_file: from.next_file, ..State::default() };
        for (name, id) in &from.names {
            let current = from.files[id].current.clone();
            let file = SimFileState { durable: current.clone(), current, unsynced: Vec::new() };
            state.files.insert(*id, file);
            state.names.insert(name.clone(), *id);
        }
        state.durable_names = state.names.clone();
        Self { label: self.label.clone(), state: Arc::new(Mutex::new(state)) }
    }
}

impl SimDisk {
    fn handle(&self, name: &str, id: u64, life: u64) -> Box<dyn DiskFile> {
        Box::new(SimFile { name: name.to_owned(), id, life, state: self.state.clone() })
    }
}

impl Disk for SimDisk {
    fn open(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let state = self.state.lock();
        state.alive(state.life)?;
        state.file_left()?;
        let id = *state
            .names
            .get(name)
            .ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "simulated: no such file"))?;
        Ok(self.handle(name, id, state.life))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn DiskFile>> {
        let mut state = self.state.lock();
        state.change()?;
        state.file_left()?;
        let id = state.next_file;
        state.next_file += 1;
        state.files.insert(id, SimFileState::default());
        state.name_change(NameChange::Create(name.to_owned(), id));
        Ok(self.handle(name, id, state.life))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.state.lock();
        state.change()?;
        if !state.names.contains_key(from) {
            return Err(io::Error::new(io::ErrorKind::NotFound, "simulated: no such file"));
        }
        state.name_change(NameChange::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut state = self.state.lock();
        state.change()?;
        if !state.names.contains_key(name) {
            return Err(io::Error::new(io::ErrorKind::NotFound, "simulated: no such file"));
        }
        state.name_change(NameChange::Remove(name.to_owned()));
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        let state = self.state.lock();
        state.alive(state.life)?;
        Ok(state.names.keys().cloned().collect())
    }

    fn sync_dir(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        state.change()?;
        state.sync_outcome()?;
        state.syncs += 1;
        if !state.faults.syncs_lie {
            state.name_changes.clear();
            state.durable_names = state.names.clone();
            // No crash can restore removed files now. A handle that is still open becomes invalid,
            // which is stricter than a real disk.
            state.drop_nameless();
        }
        Ok(())
    }

    fn describe(&self, name: &str) -> String {
        format!("{}/{name}", self.label)
    }
}

#[derive(Debug)]
struct SimFile {
    name: String,
    id: u64,
    life: u64,
    state: Arc<Mutex<State>>,
}

impl SimFile {
    fn with<R>(&self, work: impl FnOnce(&mut State) -> io::Result<R>) -> io::Result<R> {
        let mut state = self.state.lock();
        state.alive(self.life)?;
        if !state.files.contains_key(&self.id) {
            return Err(power_is_out());
        }
        work(&mut state)
    }
}

/// `with` has checked that the file exists.
const FILE_IS_THERE: &str = "the file was found under the same lock";

impl DiskFile for SimFile {
    fn len(&self) -> io::Result<u64> {
        self.with(|state| Ok(state.files[&self.id].current.len() as u64))
    }

    fn read_at(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.with(|state| {
            if state.faults.unreadable.contains(&self.name) {
                return Err(io::Error::other("simulated: input/output error while reading"));
            }
            let current = &state.files[&self.id].current;
            let start = usize::try_from(offset).unwrap_or(usize::MAX);
            match start.checked_add(out.len()).and_then(|end| current.get(start..end)) {
                Some(data) => {
                    out.copy_from_slice(data);
                    Ok(())
                }
                None => Err(io::ErrorKind::UnexpectedEof.into()),
            }
        })
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.with(|state| {
            state.change()?;
            let at = offset as usize;
            let len = state.files[&self.id].current.len();
            state.room((at + data.len()).saturating_sub(len))?;
            state.files.get_mut(&self.id).expect(FILE_IS_THERE).write(at, data);
            Ok(())
        })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.with(|state| {
            state.change()?;
            let now = state.files[&self.id].current.len();
            state.room((len as usize).saturating_sub(now))?;
            state.files.get_mut(&self.id).expect(FILE_IS_THERE).set_len(len as usize);
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.with(|state| {
            state.change()?;
            let outcome = state.sync_outcome();
            let seed = state.changes;
            let lies = state.faults.syncs_lie;
            let file = state.files.get_mut(&self.id).expect(FILE_IS_THERE);
            match &outcome {
                Ok(()) if lies => {}
                Ok(()) => file.sync(),
                Err(_) => {
                    let mut rng = StdRng::seed_from_u64(seed);
                    let survival = Survival::draw(&mut rng);
                    file.settle(survival, &mut rng);
                }
            }
            if outcome.is_ok() {
                state.syncs += 1;
            }
            outcome
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_may_lose_keep_or_tear_an_unsynced_write() {
        let (mut lost, mut kept, mut torn) = (0, 0, 0);
        for seed in 0..200 {
            let disk = SimDisk::new("sim");
            let file = disk.create("a").unwrap();
            file.write_at(0, &[1; 2048]).unwrap();
            file.sync().unwrap();
            disk.sync_dir().unwrap();
            file.write_at(0, &[2; 2048]).unwrap();
            disk.crash(seed);
            assert!(file.len().is_err(), "a handle does not outlive a crash");
            let after = disk.contents("a").unwrap();
            assert_eq!(after.len(), 2048);
            match after.iter().filter(|byte| **byte == 2).count() {
                0 => lost += 1,
                2048 => kept += 1,
                _ => torn += 1,
            }
        }
        assert!(lost > 20 && kept > 20 && torn > 20, "{lost} {kept} {torn}");
    }

    #[test]
    fn a_new_file_may_be_lost_until_its_folder_is_synced() {
        let mut seen = [false; 2];
        for seed in 0..50 {
            let disk = SimDisk::new("sim");
            disk.create("a").unwrap().sync().unwrap();
            disk.crash(seed);
            seen[usize::from(disk.contents("a").is_some())] = true;
        }
        assert_eq!(seen, [true, true]);
    }

    #[test]
    fn a_later_sync_does_not_recover_the_data_of_a_failed_one() {
        let mut lost = false;
        for changes in 0..20 {
            let disk = SimDisk::new("sim");
            let file = disk.create("a").unwrap();
            disk.sync_dir().unwrap();
            for _ in 0..changes {
                file.sync().unwrap();
            }
            file.write_at(0, b"x").unwrap();
            disk.set_faults(Faults { sync_fails_after: Some(0), ..Faults::default() });
            file.sync().unwrap_err();
            disk.set_faults(Faults::default());
            file.sync().unwrap();
            let mut byte = [0];
            file.read_at(0, &mut byte).unwrap();
            assert_eq!(&byte, b"x");
            disk.crash(0);
            lost |= disk.contents("a").unwrap().is_empty();
        }
        assert!(lost);
    }
}
