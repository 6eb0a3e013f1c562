//! An ordered index of a table: the ids for each key. It does not reference objects, so a change
//! that keeps an object's key does not touch the index.

use imbl::{OrdMap, OrdSet};
use skep_proto::ids::Id;
use smallvec::SmallVec;

use crate::key::Key;

/// The keys of one object in an index that allows several (networks, secrets, configs). Most
/// objects have few, so they are stored inline.
pub type Keys = SmallVec<Key, 4>;

/// The ids found by an index, in the order of its keys. May contain duplicates.
pub type Ids<'a> = Box<dyn Iterator<Item = Id> + Send + 'a>;

/// An ordered set of (key, id).
#[derive(Clone)]
pub struct Index<K: Ord + Copy> {
    entries: OrdSet<(K, Id)>,
}

impl<K: Ord + Copy> Default for Index<K> {
    fn default() -> Index<K> {
        Index { entries: OrdSet::new() }
    }
}

impl<K: Ord + Copy> Index<K> {
    /// Updates the index for a changed object that has at most one key.
    pub fn follow<T>(
        &mut self,
        id: Id,
        old: Option<&T>,
        new: Option<&T>,
        key: impl Fn(&T) -> Option<K>,
    ) {
        let (old, new) = (old.and_then(&key), new.and_then(&key));
        if old == new {
            return;
        }
        if let Some(key) = old {
            self.entries.remove(&(key, id));
        }
        if let Some(key) = new {
            self.entries.insert((key, id));
        }
    }

    /// Returns the ids whose key is between `first` and `last`, inclusive.
    pub fn between(&self, first: K, last: K) -> impl Iterator<Item = Id> + '_ {
        self.entries.range((first, Id::MIN)..=(last, Id::MAX)).map(|&(_, id)| id)
    }

    /// Returns the ids with this key.
    pub fn with(&self, key: K) -> impl Iterator<Item = Id> + '_ {
        self.between(key, key)
    }
}

impl Index<Key> {
    /// Updates the index for a changed object that has any number of keys.
    pub fn follow_many<T>(
        &mut self,
        id: Id,
        old: Option<&T>,
        new: Option<&T>,
        keys: impl Fn(&T) -> Keys,
    ) {
        let mut old = old.map(&keys).unwrap_or_default();
        let mut new = new.map(&keys).unwrap_or_default();
        if old == new {
            return;
        }
        for keys in [&mut old, &mut new] {
            keys.sort_unstable();
            keys.dedup();
        }
        for key in old.iter().filter(|k| !new.contains(k)) {
            self.entries.remove(&(*key, id));
        }
        for key in new.iter().filter(|k| !old.contains(k)) {
            self.entries.insert((*key, id));
        }
    }

    /// Returns the ids whose indexed text may begin with this prefix. There can be false positives.
    pub fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = Id> + '_ {
        let (first, last) = Key::prefix(prefix);
        self.between(first, last)
    }
}

/// Counts the objects per key and group. A query finds groups here, and their objects through
/// another index. The index changes only when the first object of a group gets a key, or the last
/// one loses it.
#[derive(Clone, Default)]
pub struct GroupIndex {
    counts: OrdMap<(Key, Key), u64>,
}

impl GroupIndex {
    /// Updates the counts for a changed object.
    pub fn follow<T>(
        &mut self,
        old: Option<&T>,
        new: Option<&T>,
        group: impl Fn(&T) -> Key,
        keys: impl Fn(&T) -> Keys,
    ) {
        let of = |object: Option<&T>| match object {
            Some(object) => (group(object), keys(object)),
            None => (Key::exact(""), Keys::new()),
        };
        let ((old_group, old), (new_group, new)) = (of(old), of(new));
        if (old_group, &old) == (new_group, &new) {
            return;
        }
        for key in new {
            *self.counts.entry((key, new_group)).or_default() += 1;
        }
        for key in old {
            let count = self.counts.get_mut(&(key, old_group));
            let Some(count) = count else { continue };
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&(key, old_group));
            }
        }
    }

    /// Returns the groups that have an object with a key in this range, inclusive. May contain
    /// duplicates.
    fn between(&self, first: Key, last: Key) -> impl Iterator<Item = Key> + '_ {
        let range = (first, Key::FIRST)..=(last, Key::LAST);
        self.counts.range(range).map(|(&(_, group), _)| group)
    }

    /// Returns the groups that have an object with this key.
    pub fn with(&self, key: Key) -> impl Iterator<Item = Key> + '_ {
        self.between(key, key)
    }

    /// Returns the groups that have an object whose indexed text may begin with this prefix.
    pub fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = Key> + '_ {
        let (first, last) = Key::prefix(prefix);
        self.between(first, last)
    }
}
