//! The hours after each due time of a schedule, in which maintenance may begin.

use skep_input::InvalidValue;
use skep_objects::images::auto_update::schedule_in;

use crate::Schedule;

/// A recurring time window in which maintenance may begin.
#[derive(Clone, Debug)]
pub struct Window(Schedule);

impl Window {
    /// How long the window stays open.
    pub const SECONDS: i64 = 2 * 3600;

    /// Reads a schedule or a switch; `None` if that is off.
    pub fn from_label(text: &str) -> Result<Option<Window>, InvalidValue> {
        schedule_in(text).map(|schedule| Schedule::from_text(schedule).map(Window)).transpose()
    }

    /// Returns when the window last opened, if it is open at `now`.
    pub fn opened_at(&self, now: i64) -> Option<i64> {
        let first = self.0.next(now - Window::SECONDS).filter(|due| *due <= now)?;
        Some(self.0.last(first, now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_window_is_open_for_two_hours() {
        let (window, midnight) = (Window::from_label("true").unwrap().unwrap(), 20_833 * 86_400);
        for (minute, is_open) in [(239, false), (240, true), (359, true), (360, false)] {
            let opened_at = window.opened_at(midnight + minute * 60);
            assert_eq!(opened_at, is_open.then_some(midnight + 4 * 3600), "{minute}");
        }
        assert!(Window::from_label("off").unwrap().is_none());
        assert!(Window::from_label("sunday").is_err());
    }
}
