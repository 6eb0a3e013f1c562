//! Tells the backups of a swarm from those of its copies. Pure.
//!
//! A copy of a machine has the swarm's name, but its manager leads with another random number.
//! Each leader counts the runs that it uploads, and each run gets the counts of the last leaders.
//! Such a history is a version vector, whose last entry identifies the run.

use skep_proto::skep::{Backup, BackupStamp};

/// A copy is recognized without the swarm's records until it has had this many leaders.
pub const TAGGED_MAX: usize = 16;

/// Whether the history includes the run of this backup. Up to 0.5.0, backups had no history.
pub fn includes(history: &[BackupStamp], backup: &Backup) -> bool {
    reaches(history, &backup.history)
}

/// Whether two histories have a common beginning, and neither continues the other.
pub fn have_diverged(one: &[BackupStamp], other: &[BackupStamp]) -> bool {
    let is_shared = |stamp: &BackupStamp| other.iter().any(|known| known.writer == stamp.writer);
    one.iter().any(is_shared) && !reaches(one, other) && !reaches(other, one)
}

fn reaches(history: &[BackupStamp], other: &[BackupStamp]) -> bool {
    other.last().is_none_or(|end| {
        history.iter().rev().any(|stamp| stamp.writer == end.writer && stamp.count >= end.count)
    })
}

/// Formats a history as the value of a tag, such as `1f-57.c0-2`.
pub(crate) fn text(history: &[BackupStamp]) -> String {
    let stamps = history.iter().map(|stamp| format!("{:x}-{}", stamp.writer, stamp.count));
    Vec::from_iter(stamps).join(".")
}

/// Reads [`text`]. An entry that cannot be read is one that no history includes.
pub(crate) fn parse(text: &str) -> Vec<BackupStamp> {
    let stamp = |text: &str| {
        let (writer, count) = text.split_once('-')?;
        Some(BackupStamp {
            writer: u32::from_str_radix(writer, 16).ok()?,
            count: count.parse().ok()?,
        })
    };
    let unknown = BackupStamp { writer: 0, count: u64::MAX };
    text.split('.').map(|text| stamp(text).unwrap_or(unknown)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histories_diverge_only_after_a_common_beginning() {
        for (one, other, expected) in [
            ("a-5", "a-9", false),
            ("a-5", "a-5.b-1", false),
            ("a-6", "a-5.b-1", true),
            ("a-5.b-1", "a-5.c-1", true),
            ("a-5", "b-1.c-1", false),
        ] {
            assert_eq!(text(&parse(other)), other);
            assert_eq!(have_diverged(&parse(one), &parse(other)), expected, "{one} {other}");
            assert_eq!(have_diverged(&parse(other), &parse(one)), expected, "{other} {one}");
        }
    }

    #[test]
    fn a_copy_does_not_include_what_its_original_has_saved_since() {
        let of = |text| Backup { history: parse(text), ..Default::default() };
        let copy = parse("a-5.b-1");
        assert!(includes(&copy, &of("a-5")) && includes(&copy, &Backup::default()));
        assert!(!includes(&copy, &of("a-6")) && !includes(&copy, &of("a-5.?")));
    }
}
