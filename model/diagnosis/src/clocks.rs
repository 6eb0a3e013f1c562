//! Clocks. Certificates begin an hour before they are issued, so clocks that differ by more shut
//! nodes out.

use std::time::Duration;

use crate::Severity;

/// The largest clock difference that is harmless. The times of reports are accurate only to some
/// seconds.
const DIFFERENCE_MAX: Duration = Duration::from_secs(60);
/// Certificates are refused when clocks differ by this much or more.
const REFUSED: Duration = Duration::from_secs(60 * 60);

/// The advice of every finding about clocks.
pub const ADVICE: &str = "Synchronize the clocks with NTP.";
/// The command for that.
pub const COMMAND: &str = "timedatectl set-ntp true";

/// Returns the severity of a difference between two clocks, or `None` if it is harmless.
pub fn severity(difference: Duration) -> Option<Severity> {
    match difference {
        difference if difference >= REFUSED => Some(Severity::Problem),
        difference if difference > DIFFERENCE_MAX => Some(Severity::Warning),
        _ => None,
    }
}
