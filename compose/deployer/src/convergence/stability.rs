//! How long a state has to last until it counts.

use std::time::Duration;

use tokio::time::Instant;

use super::Convergence;

/// How long a service must be stuck, with no task left to start, before that counts as final. A
/// task that will restart gets its successor in the commit that ends it, so this only has to span
/// two commits, with room for a busy leader.
const STUCK_TIMEOUT: Duration = Duration::from_secs(10);

/// Since when the service has been converged, or stuck, without a break.
#[derive(Default)]
pub struct Stability {
    since: Option<(bool, Instant, Duration)>,
}

impl Stability {
    /// Records the current state, and returns how much longer it must last to count as final.
    /// Returns `None` for a state that is not timed.
    pub fn left(&mut self, convergence: &Convergence, now: Instant) -> Option<Duration> {
        let (good, needed) = match convergence {
            Convergence::Converged { verify } => (true, *verify),
            Convergence::Stuck(_) => (false, STUCK_TIMEOUT),
            Convergence::Pending | Convergence::AwaitsPromotion | Convergence::Failed(_) => {
                self.since = None;
                return None;
            }
        };
        let since = match self.since {
            Some((was_good, since, _)) if was_good == good => since,
            _ => now,
        };
        self.since = Some((good, since, needed));
        Some(needed.saturating_sub(now - since))
    }

    /// Returns the time at which the current state will have lasted long enough.
    pub fn over_at(&self, now: Instant) -> Option<Instant> {
        // Never in the past: what is over was handled.
        self.since.map(|(_, since, needed)| (since + needed).max(now + Duration::from_millis(1)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_to_count_lasts_without_a_break() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let good = Convergence::Converged { verify: Duration::from_secs(5) };
        let stuck = Convergence::Stuck("nothing left".into());
        let mut stability = Stability::default();
        assert_eq!(stability.left(&good, at(0)), Some(Duration::from_secs(5)));
        assert_eq!(stability.left(&good, at(3)), Some(Duration::from_secs(2)));
        assert_eq!(stability.over_at(at(3)), Some(at(5)));
        assert_eq!(stability.left(&Convergence::Pending, at(4)), None);
        assert_eq!(stability.left(&good, at(4)), Some(Duration::from_secs(5)));
        assert_eq!(stability.left(&stuck, at(5)), Some(STUCK_TIMEOUT));
        assert_eq!(stability.left(&good, at(20)), Some(Duration::from_secs(5)));
        assert_eq!(stability.left(&good, at(30)), Some(Duration::ZERO));
    }
}
