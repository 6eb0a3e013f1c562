//! Changes files in a folder that another program uses, unless that program has changed them too.
//!
//! 1. Compare each path with what it is expected to have. With a conflict, nothing is changed.
//! 2. Remove files, the deepest first. Then write the others, each by a rename.
//!
//! What is replaced or removed goes into a `store`, from which a later merge can take it again. So
//! does the content that is staged for one. If a forced change has overwritten what the other
//! program wrote, the merge that undoes the change brings that back.

mod folder;
mod store;
#[cfg(test)]
mod tests;

use std::{collections::BTreeSet, io, path::Path};

use twox_hash::XxHash3_128;

use self::{
    folder::{Folder, Present},
    store::Store,
};
use crate::error::{at, invalid};

/// The most content that one merge may bring with it, and so the largest file. It is held in
/// memory.
pub const BYTES_MAX: u64 = 128 << 20;
/// The most content that one merge may write, if earlier ones have staged it.
pub const STAGED_BYTES_MAX: u64 = 1 << 30;
/// The mode of an overwritten file that returns, if the earlier state has no file at its path.
const OVERWRITTEN_MODE: u32 = 0o644;

/// The type of a path after its change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Kind {
    /// The path is removed. A folder stays unless it is empty.
    Nothing = 0,
    /// A regular file.
    File = 1,
    /// A symbolic link, whose content is its target.
    Link = 2,
    /// A folder, without content.
    Folder = 3,
}

/// The change of one path.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub struct Change {
    /// Relative to the folder.
    #[prost(string, tag = "1")]
    pub path: String,
    /// The type of the path after the change.
    #[prost(enumeration = "Kind", tag = "2")]
    pub kind: i32,
    /// The [`digest`] that it has afterwards.
    #[prost(bytes = "vec", tag = "3")]
    pub digest: Vec<u8>,
    /// The content. Without it, the store must have it.
    #[prost(bytes = "vec", optional, tag = "4")]
    pub data: Option<Vec<u8>>,
    /// A file that exists gets only the permission to execute from it.
    #[prost(uint32, tag = "5")]
    pub mode: u32,
    /// The owner of a new entry that others may not read. Any other gets that of its folder.
    #[prost(uint32, tag = "6")]
    pub uid: u32,
    /// The group of a new entry that others may not read.
    #[prost(uint32, tag = "7")]
    pub gid: u32,
    /// The digests that the path may have now. The last is that of the last complete merge.
    #[prost(bytes = "vec", repeated, tag = "8")]
    pub expected: Vec<Vec<u8>>,
    /// Whether it may have any other.
    #[prost(bool, tag = "9")]
    pub is_forced: bool,
}

impl std::fmt::Debug for Change {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{:?} at {}", self.kind(), self.path)
    }
}

/// The changes of one folder.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Merge {
    /// The changes to apply. Each folder comes before its content.
    #[prost(message, repeated, tag = "1")]
    pub changes: Vec<Change>,
    /// Whether to stop after the comparison.
    #[prost(bool, tag = "2")]
    pub dry_run: bool,
    /// Whether it returns to an earlier state, and so makes the other changes if some are not
    /// possible.
    #[prost(bool, tag = "3")]
    pub is_partial: bool,
    /// Whether the store gets the content of the changes first, so that a later merge needs none.
    #[prost(bool, tag = "4")]
    pub is_staged: bool,
}

/// The result of a merge. Folders are listed only if they are in conflict.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Outcome {
    /// The files that get other content.
    #[prost(string, repeated, tag = "1")]
    pub written: Vec<String>,
    /// The files that are removed.
    #[prost(string, repeated, tag = "2")]
    pub removed: Vec<String>,
    /// The paths that have something unexpected.
    #[prost(string, repeated, tag = "3")]
    pub conflicts: Vec<String>,
    /// The files whose content is neither in their change nor in the store.
    #[prost(string, repeated, tag = "4")]
    pub unavailable: Vec<String>,
    /// Whether the content was staged.
    #[prost(bool, tag = "5")]
    pub is_staged: bool,
}

/// Identifies content. The digest of [`Kind::Nothing`] is empty.
pub fn digest(kind: Kind, data: &[u8]) -> Vec<u8> {
    match kind {
        Kind::Nothing => Vec::new(),
        Kind::Folder => b"/".to_vec(),
        _ => XxHash3_128::oneshot_with_seed(kind as u64, data).to_le_bytes().to_vec(),
    }
}

impl Merge {
    /// Compares, and then changes the folder at `root`. Repeating it changes nothing more.
    pub fn apply(mut self, root: &Path, store: &Path) -> io::Result<Outcome> {
        let folder = Folder::open(root)?;
        let store = Store::new(store);
        if self.is_staged {
            self.stage(&store)?;
            folder.sync()?;
        }
        let (steps, outcome) = self.compare(&folder, &store)?;
        let outcome = Outcome { is_staged: self.is_staged, ..outcome };
        if self.dry_run || steps.is_empty() {
            return Ok(outcome);
        }
        // One impossible change stops all others, except in a return to an earlier state.
        let is_blocked = !outcome.conflicts.is_empty() || !outcome.unavailable.is_empty();
        if is_blocked && !self.is_partial {
            return Ok(outcome);
        }
        // A folder comes before its content, so the reverse order empties it before its removal.
        let (removals, writes): (Vec<_>, Vec<_>) =
            steps.into_iter().partition(|change| change.kind() == Kind::Nothing);
        for mut change in removals.into_iter().rev().chain(writes) {
            make(&mut change, &folder, &store).map_err(at(change.path.as_bytes()))?;
        }
        store.trim()?;
        folder.sync().map(|()| outcome)
    }

    /// Puts the content of the changes into the store. Content that does not have the digest of its
    /// change is left out.
    fn stage(&self, store: &Store) -> io::Result<()> {
        for change in &self.changes {
            if let Some(data) = &change.data
                && digest(change.kind(), data) == change.digest
            {
                store.put(&change.digest, data)?;
            }
        }
        store.trim()
    }

    /// Takes out the changes that are necessary and possible. Content that the store has stays
    /// there until it is written.
    fn compare(&mut self, folder: &Folder, store: &Store) -> io::Result<(Vec<Change>, Outcome)> {
        let mut steps = Vec::new();
        let mut outcome = Outcome::default();
        let mut new_folders = BTreeSet::new();
        for mut change in std::mem::take(&mut self.changes) {
            let path = change.path.clone();
            // A folder that this merge creates will be empty, whatever is at its path now.
            let mut parents = path.match_indices('/').map(|(end, _)| &path[..end]);
            let present = if parents.any(|parent| new_folders.contains(parent)) {
                Present::NOTHING
            } else {
                folder.read(&path).map_err(at(path.as_bytes()))?
            };
            if self.is_partial && !change.is_forced {
                prefer_overwritten(&mut change, store);
            }
            if present.is_as_in(&change) {
                continue;
            }
            if !present.may_get(&change) {
                outcome.conflicts.push(path);
                continue;
            }
            match change.kind() {
                Kind::Folder => drop(new_folders.insert(path)),
                Kind::Nothing if present.is_folder() => {}
                Kind::Nothing => outcome.removed.push(path),
                kind => {
                    let is_right = |data: &Vec<u8>| digest(kind, data) == change.digest;
                    let sent = change.data.take().filter(is_right);
                    change.data = sent.or(present.into_data().filter(is_right));
                    // A dry run needs no content, unless it is one of a return to an earlier state.
                    let needs_content = self.is_partial || !self.dry_run;
                    if change.data.is_none() && needs_content && stored(&change, store).is_none() {
                        outcome.unavailable.push(path);
                        continue;
                    }
                    outcome.written.push(path);
                }
            }
            steps.push(change);
        }
        Ok((steps, outcome))
    }
}

/// Returns the content of a change if the store has it undamaged.
fn stored(change: &Change, store: &Store) -> Option<Vec<u8>> {
    store.get(&change.digest).filter(|data| digest(change.kind(), data) == change.digest)
}

/// Makes one change, after it has put what the path has into the store.
fn make(change: &mut Change, folder: &Folder, store: &Store) -> io::Result<()> {
    if change.data.is_none() && matches!(change.kind(), Kind::File | Kind::Link) {
        change.data = Some(stored(change, store).ok_or_else(|| invalid("its content is gone"))?);
    }

    // The other program keeps running, and may have written since the comparison.
    let present = folder.read(&change.path)?;
    if !present.may_get(change) {
        return Err(invalid("it was changed during the merge"));
    }
    if let Present::Entry { kind: kind @ (Kind::File | Kind::Link), data, .. } = &present {
        store.put(&digest(*kind, data), data)?;
    }
    if let Some(listed) = change.expected.last() {
        let key = overwritten_key(&change.path, listed);
        match &present {
            // The other program has written this file. A merge that undoes the change restores it.
            Present::Entry { kind: Kind::File, data, .. }
                if !change.expected.contains(&digest(Kind::File, data)) =>
            {
                store.put(&key, data)?;
            }
            // Nothing unexpected is overwritten, so the file of an earlier merge must not return.
            _ => store.remove(&key)?,
        }
    }
    folder.write(change, &present)
}

/// Returns the store key of the file that was actually found at `path` when this digest was
/// expected.
fn overwritten_key(path: &str, expected: &[u8]) -> Vec<u8> {
    digest(Kind::Link, &[b"overwritten\0", path.as_bytes(), b"\0", expected].concat())
}

/// Turns the return to an earlier state into one to the file that the path had in that state.
fn prefer_overwritten(change: &mut Change, store: &Store) {
    let Some(data) = store.get(&overwritten_key(&change.path, &change.digest)) else { return };
    if change.kind() != Kind::File {
        change.mode = OVERWRITTEN_MODE;
    }
    change.set_kind(Kind::File);
    change.digest = digest(Kind::File, &data);
    change.data = Some(data);
}
