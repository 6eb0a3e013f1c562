//! How many managers a swarm can lose.

/// Returns how many managers must answer for a group of `members` to accept writes.
pub fn quorum(members: usize) -> usize {
    members / 2 + 1
}

/// Returns how many more managers may fail without losing the quorum, or `None` if it is already
/// lost.
pub fn margin(members: usize, answering: usize) -> Option<usize> {
    answering.checked_sub(quorum(members))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_margin_counts_those_that_answer() {
        let table = [
            ((1, 1), Some(0)),
            ((2, 2), Some(0)),
            ((3, 3), Some(1)),
            ((3, 2), Some(0)),
            ((3, 1), None),
            ((4, 4), Some(1)),
            ((5, 5), Some(2)),
        ];
        for ((members, answering), expected) in table {
            assert_eq!(margin(members, answering), expected, "{answering} of {members}");
        }
    }
}
