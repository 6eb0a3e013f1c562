//! The envelopes of the latest blocks, to recognize repeated submissions.
//!
//! The window is part of the replicated state and depends only on the blocks. So all orderers have
//! the same one, and a new leader knows what was ordered.

use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;

use super::envelope::{Fingerprint, Key};
use crate::wire;

const ID_BYTES: usize = 24;

/// The envelopes of one block.
#[derive(Debug, PartialEq, Eq)]
struct Ids {
    number: u64,
    ids: Vec<(Key, Fingerprint)>,
}

/// The window.
#[derive(Debug, Default)]
pub struct Window {
    blocks: VecDeque<Arc<Ids>>,
    found: HashMap<Key, (u64, Fingerprint)>,
}

/// A captured window, cheap to create because it shares the data.
#[derive(Debug)]
pub struct Captured(Vec<Arc<Ids>>);

/// The result of looking up an envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// No block within the window has an envelope with this key.
    No,
    /// The envelope is in the block with this number.
    In(u64),
    /// Another envelope with the same key is in this block.
    Other(u64),
}

impl Window {
    /// Adds a block, and drops those that are `window_blocks` behind.
    pub fn add(&mut self, number: u64, ids: Vec<(Key, Fingerprint)>, window_blocks: u64) {
        for (key, fingerprint) in &ids {
            self.found.insert(*key, (number, *fingerprint));
        }
        self.blocks.push_back(Arc::new(Ids { number, ids }));
        while self.blocks.front().is_some_and(|oldest| oldest.number + window_blocks <= number) {
            let Some(oldest) = self.blocks.pop_front() else { break };
            for (key, _) in &oldest.ids {
                // Keep a key that was used again since.
                if self.found.get(key).is_some_and(|(number, _)| *number == oldest.number) {
                    self.found.remove(key);
                }
            }
        }
    }

    /// Looks up an envelope.
    pub fn look_up(&self, key: &Key, fingerprint: Fingerprint) -> Lookup {
        match self.found.get(key) {
            None => Lookup::No,
            Some((number, found)) if *found == fingerprint => Lookup::In(*number),
            Some((number, _)) => Lookup::Other(*number),
        }
    }

    /// Number of envelopes.
    pub fn len(&self) -> usize {
        self.found.len()
    }

    /// Whether the window is empty.
    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Captures the current window.
    pub fn capture(&self) -> Captured {
        Captured(self.blocks.iter().cloned().collect())
    }

    /// Decodes a window from a snapshot; `None` if it is invalid.
    pub fn from_wire(blocks: Vec<wire::BlockIds>) -> Option<Window> {
        let mut window = Window::default();
        for block in blocks {
            let (ids, rest) = block.ids.as_chunks::<ID_BYTES>();
            let newest = window.blocks.back().map(|newest| newest.number);
            if !rest.is_empty() || newest.is_some_and(|newest| newest >= block.number) {
                return None;
            }
            let ids = ids.iter().map(|id| {
                let (key, fingerprint) = id.split_first_chunk::<16>()?;
                Some((Key(*key), Fingerprint(fingerprint.try_into().ok()?)))
            });
            let ids: Vec<_> = ids.collect::<Option<_>>()?;
            window.add(block.number, ids, u64::MAX - block.number);
        }
        Some(window)
    }
}

impl Captured {
    /// Encodes the window for a snapshot.
    pub fn to_wire(&self) -> Vec<wire::BlockIds> {
        let block = |block: &Arc<Ids>| {
            let ids = block.ids.iter();
            let ids: Vec<u8> =
                ids.flat_map(|(key, fingerprint)| key.0.into_iter().chain(fingerprint.0)).collect();
            wire::BlockIds { number: block.number, ids: Bytes::from(ids) }
        };
        self.0.iter().map(block).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(n: u8) -> Key {
        Key([n; 16])
    }

    fn fingerprint(n: u8) -> Fingerprint {
        Fingerprint([n; 8])
    }

    #[test]
    fn an_envelope_is_found_within_the_configured_window() {
        let mut window = Window::default();
        window.add(4, vec![(key(1), fingerprint(1))], 3);
        for (number, expected) in [(5, Lookup::In(4)), (6, Lookup::In(4)), (7, Lookup::No)] {
            window.add(number, vec![], 3);
            assert_eq!(window.look_up(&key(1), fingerprint(1)), expected, "after block {number}");
        }
        assert!(window.is_empty());
    }

    #[test]
    fn a_reused_id_is_detected() {
        let mut window = Window::default();
        window.add(0, vec![(key(1), fingerprint(1)), (key(2), fingerprint(2))], 3);
        for (what, k, p, expected) in [
            ("the same", 1, 1, Lookup::In(0)),
            ("another content", 1, 9, Lookup::Other(0)),
            ("another name", 3, 1, Lookup::No),
        ] {
            assert_eq!(window.look_up(&key(k), fingerprint(p)), expected, "{what}");
        }
    }

    #[test]
    fn a_key_used_again_later_stays_in_the_window() {
        let mut window = Window::default();
        window.add(0, vec![(key(1), fingerprint(1))], 2);
        window.add(1, vec![(key(1), fingerprint(7))], 2);
        window.add(2, vec![], 2);
        assert_eq!(window.look_up(&key(1), fingerprint(7)), Lookup::In(1));
    }

    #[test]
    fn a_window_continues_after_a_snapshot() {
        let mut window = Window::default();
        for number in 0..20 {
            window.add(number, vec![(key(number as u8), fingerprint(number as u8))], 7);
        }
        let mut restored = Window::from_wire(window.capture().to_wire()).unwrap();
        assert_eq!(restored.capture().0, window.capture().0);
        for number in 20..30 {
            for window in [&mut window, &mut restored] {
                window.add(number, vec![(key(number as u8), fingerprint(1))], 7);
            }
            assert_eq!(restored.capture().0, window.capture().0);
            assert_eq!(restored.found, window.found);
        }
    }

    #[test]
    fn invalid_windows_are_refused() {
        let block = |number, bytes: usize| wire::BlockIds { number, ids: vec![1; bytes].into() };
        for (what, blocks, good) in [
            ("nothing", vec![], true),
            ("two blocks", vec![block(1, 48), block(2, 0)], true),
            ("half an id", vec![block(1, 23)], false),
            ("blocks out of order", vec![block(2, 24), block(1, 24)], false),
        ] {
            assert_eq!(Window::from_wire(blocks).is_some(), good, "{what}");
        }
    }
}
