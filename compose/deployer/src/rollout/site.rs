//! Waits for the answer of a service's sites after its tasks have converged.

use std::time::Duration;

use tokio::time::Instant;

use super::item::State;
use crate::{SiteState, convergence::Progress};

/// How long a site that has worked before may fail, while its application warms up.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for a site that has not worked before. Nodes confirm a failure within this
/// time.
const REPORT_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Default)]
pub struct SiteWatch {
    /// Whether a failure is the fault of this revision.
    pub must_answer: bool,
    /// Whether it has failed the service.
    pub is_broken: bool,
    since: Option<Instant>,
}

/// Returns whether a site is being checked and has no confirmed failure. A site that has not
/// answered yet counts as working.
pub fn works(state: &SiteState) -> bool {
    matches!(state, SiteState::Answers | SiteState::Pending)
}

impl SiteWatch {
    /// Decides the state of a service whose tasks have converged, from the state of its site. While
    /// the service waits, the reason is added to `progress`.
    pub fn verdict(&mut self, site: SiteState, progress: &mut Progress, now: Instant) -> State {
        if matches!(site, SiteState::Unchecked | SiteState::Answers) {
            return State::Converged;
        }
        let timeout = if self.must_answer { RECOVERY_TIMEOUT } else { REPORT_TIMEOUT };
        if now - *self.since.get_or_insert(now) < timeout {
            progress.headline.push_str(", waiting for its site to answer");
            return State::Pending;
        }
        match site {
            SiteState::Fails(failure) if self.must_answer => {
                self.is_broken = true;
                State::Failed(format!("{failure}, and worked before this revision"))
            }
            _ => State::Converged,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_site_that_has_worked_and_keeps_failing_fails_its_service() {
        let fails = SiteState::Fails("shop.example.org answers 500".into());
        let failed =
            State::Failed("shop.example.org answers 500, and worked before this revision".into());
        for (must_answer, site, seconds, expected) in [
            (true, SiteState::Answers, 0, State::Converged),
            (true, SiteState::Unchecked, 0, State::Converged),
            (true, fails.clone(), 59, State::Pending),
            (true, fails.clone(), 60, failed),
            (true, SiteState::Pending, 60, State::Converged),
            (false, fails.clone(), 19, State::Pending),
            (false, fails, 20, State::Converged),
        ] {
            let (mut watch, start) =
                (SiteWatch { must_answer, ..Default::default() }, Instant::now());
            watch.verdict(SiteState::Pending, &mut Progress::default(), start);
            let later = start + Duration::from_secs(seconds);
            let state = watch.verdict(site.clone(), &mut Progress::default(), later);
            assert_eq!(state, expected, "{must_answer} {site:?} {seconds}");
        }
    }
}
