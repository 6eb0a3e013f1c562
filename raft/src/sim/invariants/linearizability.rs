//! Linearizability of registers: the operations on a key can be ordered, each at some moment
//! between its call and its return, so that every read returns the last written value (Herlihy and
//! Wing 1990). The search for that order follows Wing and Gong 1993, with memoization of visited
//! states (Lowe 2017).
//!
//! Histories are checked key by key, which is enough (the property is local). Values written to a
//! key are different from one another, so a write whose outcome is unknown and whose value nobody
//! read may be left out.

use std::collections::{BTreeSet, HashSet};

/// A client's read or write, with its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Wrote this value; `0` is what a key holds before its first write.
    Write(u64),
    /// The client read the key and got this value.
    Read(u64),
}

/// One operation on a key.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// The read or write.
    pub action: Action,
    /// The time of the call.
    pub called: u64,
    /// The time of the return, or `None` if the outcome is unknown: the operation may have taken
    /// effect at any time after the call, or not at all.
    pub returned: Option<u64>,
}

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A valid order of the operations exists.
    Linearizable,
    /// No valid order of the operations exists.
    NotLinearizable,
    /// The search was given up after [`STATES_MAX`] states.
    Undecided,
}

/// Maximum number of states that a search visits before it gives up, which takes about a second.
pub const STATES_MAX: usize = 1_000_000;

/// Maximum number of operations per key that can be checked: the width of the bit set of completed
/// ones.
pub const OPERATIONS_MAX: usize = 256;

type Done = [u128; 2];

/// Checks the history of one key.
pub fn check(history: &[Operation]) -> Verdict {
    let read: BTreeSet<u64> = history
        .iter()
        .filter_map(|operation| match operation.action {
            Action::Read(value) => Some(value),
            Action::Write(_) => None,
        })
        .collect();
    let unseen = |operation: &Operation| match (operation.action, operation.returned) {
        (Action::Write(value), None) => !read.contains(&value),
        // A read without an answer constrains nothing.
        (Action::Read(_), None) => true,
        _ => false,
    };
    let mut operations: Vec<_> = history.iter().filter(|op| !unseen(op)).copied().collect();
    operations.sort_by_key(|operation| operation.called);
    if operations.len() > OPERATIONS_MAX {
        return Verdict::Undecided;
    }
    search(&operations)
}

fn search(operations: &[Operation]) -> Verdict {
    let must: usize = operations.iter().filter(|op| op.returned.is_some()).count();
    let mut seen: HashSet<(Done, u64)> = HashSet::new();
    // Each state: the operations ordered so far, the value that they leave, and how many of them
    // have returned and so must be in the order.
    let mut open: Vec<(Done, u64, usize)> = vec![([0; 2], 0, 0)];
    while let Some((done, value, count)) = open.pop() {
        if count == must {
            return Verdict::Linearizable;
        }
        if !seen.insert((done, value)) {
            continue;
        }
        if seen.len() > STATES_MAX {
            return Verdict::Undecided;
        }
        // An operation can come next only if it was called before any pending one returned.
        let pending = || operations.iter().enumerate().filter(|(n, _)| !is_done(&done, *n));
        let first_return = pending().filter_map(|(_, op)| op.returned).min().unwrap_or(u64::MAX);
        for (n, operation) in pending().take_while(|(_, op)| op.called <= first_return) {
            let next = match operation.action {
                Action::Write(written) => written,
                Action::Read(read) if read == value => value,
                Action::Read(_) => continue,
            };
            let mut with = done;
            with[n / 128] |= 1 << (n % 128);
            open.push((with, next, count + usize::from(operation.returned.is_some())));
        }
    }
    Verdict::NotLinearizable
}

fn is_done(done: &Done, n: usize) -> bool {
    done[n / 128] >> (n % 128) & 1 == 1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses a history. `w1 0-10` writes 1, is called at 0 and returns at 10. `r1 5-?` is a read
    /// without an answer.
    fn history(script: &str) -> Vec<Operation> {
        let operation = |text: &str| {
            let (what, when) = text.trim().split_once(' ').unwrap();
            let (called, returned) = when.split_once('-').unwrap();
            let value = what[1..].parse().unwrap();
            let action =
                if what.starts_with('w') { Action::Write(value) } else { Action::Read(value) };
            Operation { action, called: called.parse().unwrap(), returned: returned.parse().ok() }
        };
        script.split(',').map(operation).collect()
    }

    #[test]
    fn only_linearizable_histories_are_accepted() {
        let cases = [
            ("r0 0-1", true),
            ("r1 0-1", false),
            ("w1 0-1, r1 2-3", true),
            ("w1 0-1, r0 2-3", false),
            ("w1 0-10, r0 2-3, r1 4-5", true),
            ("w1 0-10, r1 2-3, r0 4-5", false),
            ("w1 0-1, w2 2-3, r1 4-5", false),
            ("w1 0-9, w2 0-9, r1 10-11, r2 12-13", false),
            ("w1 0-9, w2 0-9, r1 10-11", true),
            ("w1 0-?, r0 5-6, r1 7-8", true),
            ("w1 0-?, r1 5-6, r0 7-8", false),
            ("w1 0-?, w2 1-2, r1 50-51", true),
            ("w1 0-1, w2 2-3, r2 4-5, r2 4-5, r2 6-7", true),
        ];
        for (script, linearizable) in cases {
            let expected =
                if linearizable { Verdict::Linearizable } else { Verdict::NotLinearizable };
            assert_eq!(check(&history(script)), expected, "{script}");
        }
    }

    #[test]
    fn many_writes_with_unknown_outcomes_do_not_exhaust_the_search() {
        let mut script: Vec<_> = (1..200).map(|n| format!("w{n} {n}-?")).collect();
        script.push("r77 300-301".to_owned());
        script.push("r0 302-303".to_owned());
        assert_eq!(check(&history(&script.join(","))), Verdict::NotLinearizable);
    }
}
