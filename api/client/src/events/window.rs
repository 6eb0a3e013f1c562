//! Selects the changes between two times. Pure.
//!
//! A stream that begins in the past also replays changes from before the start of the window, and
//! does not say when an object was removed. A removal happened between the changes around it, so it
//! is held back until the next change arrives.

use skep_proto::prost_types::Timestamp;

use super::event::ObjectEvent;

/// The requested time window, and the position in the stream.
pub struct Window {
    since: Option<Timestamp>,
    until: Option<Timestamp>,
    /// When the stream was opened. Later changes are not replayed.
    opened: Timestamp,
    is_live: bool,
    /// Time of the last change that had one.
    latest: Timestamp,
    /// The removals received since `latest`. They have no time, so they are held back until the
    /// next change with a time, or the end of the replay.
    removals: Vec<ObjectEvent>,
    is_over: bool,
}

impl Window {
    /// A window for a stream that is opened at `opened`. Without `since` nothing is replayed.
    pub fn new(since: Option<Timestamp>, until: Option<Timestamp>, opened: Timestamp) -> Window {
        Window {
            since,
            until,
            opened,
            is_live: since.is_none(),
            latest: since.unwrap_or_default(),
            removals: Vec::new(),
            is_over: false,
        }
    }

    /// Returns whether the stream is still replaying changes from before it was opened.
    pub fn is_replay(&self) -> bool {
        !self.is_live
    }

    /// Returns whether a change after `until` has arrived, so that all further ones are outside the
    /// window.
    pub fn is_over(&self) -> bool {
        self.is_over
    }

    /// Takes the next change of the stream, and returns the changes that are now known to be in the
    /// window.
    pub fn next(&mut self, mut event: ObjectEvent, now: Timestamp) -> Vec<ObjectEvent> {
        if self.is_over {
            return Vec::new();
        }
        if event.at.is_none() && self.is_live {
            event.at = Some(now);
        }
        let Some(at) = event.at else {
            self.removals.push(event);
            return Vec::new();
        };
        self.is_live |= !is_before(&at, &self.opened);
        if self.since.is_some_and(|since| is_before(&at, &since)) {
            self.removals.clear();
            return Vec::new();
        }
        let mut found = self.take_removals();
        self.latest = at;
        self.is_over = self.until.is_some_and(|until| is_before(&until, &at));
        if !self.is_over {
            found.push(event);
        }
        found
    }

    /// Ends the replay. Call it when the stream has been idle for a while.
    pub fn replayed(&mut self) -> Vec<ObjectEvent> {
        self.is_live = true;
        self.take_removals()
    }

    /// Takes the removals that were held back, and gives them the time of the change before them.
    fn take_removals(&mut self) -> Vec<ObjectEvent> {
        let at = Some(self.latest);
        self.removals.drain(..).map(|event| ObjectEvent { at, ..event }).collect()
    }
}

/// Whether `one` is earlier than `other`.
pub fn is_before(one: &Timestamp, other: &Timestamp) -> bool {
    (one.seconds, one.nanos) < (other.seconds, other.nanos)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Timestamp {
        Timestamp { seconds, nanos: 0 }
    }

    /// Parses an event: "5 a" for an update of `a` at 5, "- a" for its removal.
    fn event(text: &str) -> ObjectEvent {
        let (time, id) = text.split_once(' ').unwrap();
        let action = if time == "-" { "remove" } else { "update" };
        let at = time.parse().ok().map(at);
        ObjectEvent { kind: "config", action, id: id.into(), attributes: Default::default(), at }
    }

    fn shown(events: Vec<ObjectEvent>) -> Vec<String> {
        events.iter().map(|e| format!("{} {} {}", e.at.unwrap().seconds, e.action, e.id)).collect()
    }

    /// Passes a stream through a window that is opened at 100, with the clock at 200. Returns the
    /// shown events, and whether the window is over.
    fn through(since: Option<i64>, until: Option<i64>, stream: &[&str]) -> (Vec<String>, bool) {
        let mut window = Window::new(since.map(at), until.map(at), at(100));
        let mut found: Vec<_> =
            stream.iter().flat_map(|text| shown(window.next(event(text), at(200)))).collect();
        found.extend(shown(window.replayed()));
        (found, window.is_over())
    }

    #[test]
    fn both_ends_belong_to_the_window_and_nothing_beyond_them() {
        let stream = ["9 a", "10 b", "15 c", "20 d", "21 e", "15 f"];
        let expected = ["10 update b", "15 update c", "20 update d"].map(str::to_owned);
        assert_eq!(through(Some(10), Some(20), &stream), (expected.into(), true));
        assert!(!through(Some(10), Some(20), &stream[..4]).1);
    }

    #[test]
    fn a_removal_belongs_where_the_changes_around_it_belong() {
        for (stream, expected) in [
            // A removal before an old change is old too.
            (&["- a", "9 b"][..], &[][..]),
            (&["9 a", "- b", "12 c"], &["10 remove b", "12 update c"]),
            (&["12 a", "- b", "21 c"], &["12 update a", "12 remove b"]),
            // The last of what is replayed.
            (&["9 a", "- b"], &["10 remove b"]),
        ] {
            assert_eq!(through(Some(10), Some(20), stream).0, expected, "{stream:?}");
        }
    }

    #[test]
    fn a_removal_that_is_seen_live_happens_now() {
        assert_eq!(through(None, None, &["- a"]).0, ["200 remove a"]);
        let replayed_first = through(Some(10), None, &["50 a", "100 b", "- c"]).0;
        assert_eq!(replayed_first, ["50 update a", "100 update b", "200 remove c"]);
        assert_eq!(through(None, Some(150), &["- a"]), (Vec::new(), true));
    }
}
