//! Ends a wait without `--wait` when a task lacks its data. Only the operator can change that.

use std::time::Duration;

use skep_placement::mentions_lost_data;
use tokio::time::Instant;

/// Time for the managers to replace a waiting task of an earlier spec.
const DELAY: Duration = Duration::from_secs(5);

/// Follows the troubles of the tasks that a command waits for.
#[derive(Debug)]
pub struct LostData {
    is_enabled: bool,
    since: Option<Instant>,
}

impl LostData {
    pub(super) fn new(is_enabled: bool) -> LostData {
        LostData { is_enabled, since: None }
    }

    /// Returns the trouble for which the wait must end, if it must.
    pub fn check<'t>(
        &mut self,
        troubles: impl IntoIterator<Item = &'t str>,
        now: Instant,
    ) -> Option<&'t str> {
        let found = troubles.into_iter().find(|text| self.is_enabled && mentions_lost_data(text));
        self.since = found.map(|_| self.since.unwrap_or(now));
        found.filter(|_| self.since.is_some_and(|since| now - since >= DELAY))
    }
}

#[cfg(test)]
mod tests {
    use skep_placement::pinned_data::obstacle_in;
    use skep_proto::skep::pinned_data::State;

    use super::*;

    #[test]
    fn only_lasting_lack_of_data_ends_a_wait_without_a_timeout() {
        let ends = |is_enabled, states: [State; 3]| {
            let (mut lost, start) = (LostData::new(is_enabled), Instant::now());
            let mut polls = states.into_iter().zip(0..).map(|(state, number)| {
                let obstacle = obstacle_in(&Default::default(), state);
                let text = obstacle.map(|obstacle| obstacle.to_string());
                lost.check(text.as_deref(), start + DELAY * number).is_some()
            });
            polls.position(|has_ended| has_ended)
        };
        assert_eq!(ends(true, [State::Missing; 3]), Some(1));
        assert_eq!(ends(false, [State::Missing; 3]), None);
        assert_eq!(ends(true, [State::Restored; 3]), None);
        assert_eq!(ends(true, [State::Old, State::Matching, State::Old]), None);
    }
}
