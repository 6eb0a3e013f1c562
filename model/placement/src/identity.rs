//! Compares a pin with what its node has.

use skep_proto::skep::{DataMark, FoundData, PinnedData, pinned_data::State};

use crate::pinned_data::{in_state, mark, supersedes};

/// The next step. After each one, the two are compared again.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// The pin says what the node has.
    Done,
    /// The pin gets this data.
    Store(PinnedData),
    /// The pin gets the state `Accepted`, a generation after this one, and an ID if it has none.
    Accept(PinnedData),
    /// The node gets this mark.
    Mark(DataMark),
}

/// Decides the next step for a pin that records `data`, given what was `found` on its node.
pub fn next(data: Option<&PinnedData>, found: &FoundData) -> Step {
    let is_new = data.is_none_or(|data| data.state() == State::AcceptedEmpty);
    if is_new && !found.exists {
        return Step::Done;
    }
    let pinned = data.cloned().unwrap_or_default();
    let step = match pinned.state() {
        _ if !found.exists => None,
        State::Accepted | State::AcceptedEmpty => accepted(&pinned, found.mark.as_ref()),
        State::Raised => raised(&pinned, found.mark.as_ref()),
        State::Claimed => claimed(&pinned, found),
        // The backup is older than the first mark.
        State::Restored if pinned.id.is_empty() => claimed(&pinned, found),
        _ => None,
    };
    step.unwrap_or_else(|| match compared(&pinned, found) {
        new if data == Some(&new) => Step::Done,
        new => Step::Store(new),
    })
}

/// Whatever the node has becomes the next generation.
fn accepted(pinned: &PinnedData, found: Option<&DataMark>) -> Option<Step> {
    match found {
        Some(found) if *found == mark(pinned) => None,
        Some(found) if pinned.id.is_empty() || found.generation >= pinned.generation => {
            Some(Step::Accept(after(pinned, found)))
        }
        _ if pinned.id.is_empty() => Some(Step::Accept(pinned.clone())),
        _ => Some(Step::Mark(mark(pinned))),
    }
}

/// Returns the step that marks the found copy as the next generation, but only if it is the copy
/// that the move has made or left.
fn raised(pinned: &PinnedData, found: Option<&DataMark>) -> Option<Step> {
    found.is_some_and(|found| supersedes(pinned, found)).then(|| Step::Mark(mark(pinned)))
}

/// Adopts the data of the node that a pin names. Refuses an empty volume and an old copy.
fn claimed(pinned: &PinnedData, found: &FoundData) -> Option<Step> {
    let is_first = pinned.generation == 0;
    match &found.mark {
        None => (is_first || !found.is_empty).then(|| Step::Accept(pinned.clone())),
        // The volume was not pinned when a task began to use this copy.
        Some(old) if old.is_old => {
            (is_first && found.is_in_use).then(|| Step::Accept(after(pinned, old)))
        }
        Some(other) => {
            (other.id != pinned.id).then(|| Step::Store(of_mark(other, State::Matching)))
        }
    }
}

fn compared(pinned: &PinnedData, found: &FoundData) -> PinnedData {
    match &found.mark {
        // A higher generation means that the store is from a backup.
        Some(mark)
            if mark.id == pinned.id && !mark.is_old && mark.generation >= pinned.generation =>
        {
            of_mark(mark, State::Matching)
        }
        _ if pinned.state() == State::Awaited => pinned.clone(),
        Some(mark) if mark.id == pinned.id => {
            PinnedData { state: State::Old.into(), ..after(pinned, mark) }
        }
        Some(mark) if mark.is_old && pinned.id.is_empty() => of_mark(mark, State::Old),
        None if !found.exists || found.is_empty => in_state(pinned, State::Missing),
        _ => in_state(pinned, State::Other),
    }
}

/// Merges a mark into the pin's data: takes the higher generation, and the mark's ID if the pin has
/// none.
fn after(pinned: &PinnedData, mark: &DataMark) -> PinnedData {
    let id = if pinned.id.is_empty() { &mark.id } else { &pinned.id };
    PinnedData { id: id.clone(), generation: pinned.generation.max(mark.generation), ..*pinned }
}

fn of_mark(mark: &DataMark, state: State) -> PinnedData {
    PinnedData { id: mark.id.clone(), generation: mark.generation, state: state.into() }
}

#[cfg(test)]
mod tests {
    use State::*;

    use super::*;

    /// `a5` is generation 5 of the data `a`, and `a5-` an old copy of it.
    fn found(text: &str) -> FoundData {
        let mark =
            text.chars().nth(1).and_then(|digit| digit.to_digit(10)).map(|generation| DataMark {
                id: text[..1].into(),
                generation: generation.into(),
                is_old: text.contains('-'),
            });
        FoundData {
            exists: text != "gone",
            mark,
            is_empty: text == "empty",
            is_in_use: text.ends_with("used"),
        }
    }

    fn pinned(state: State) -> Option<PinnedData> {
        Some(PinnedData { id: "a".into(), generation: 5, state: state.into() })
    }

    /// Takes all steps, and returns the state, the ID and the generation of the pin.
    fn outcome(mut data: Option<PinnedData>, text: &str) -> String {
        let mut found = found(text);
        for _ in 0..5 {
            match next(data.as_ref(), &found) {
                Step::Store(new) => data = Some(new),
                Step::Mark(mark) => found.mark = Some(mark),
                Step::Accept(PinnedData { id, generation, .. }) => {
                    let id = if id.is_empty() { "n".into() } else { id };
                    data =
                        Some(PinnedData { id, generation: generation + 1, state: Accepted.into() });
                }
                Step::Done => {
                    let Some(data) = data else { return "None".into() };
                    assert!(data.state() != Matching || found.mark == Some(mark(&data)));
                    return format!("{:?} {}{}", data.state(), data.id, data.generation);
                }
            }
        }
        panic!("{data:?} and {text} do not settle");
    }

    #[test]
    fn each_state_meets_each_volume() {
        let volumes = ["gone", "empty", "files", "a4", "a5", "a5-", "a6", "b9"];
        let (missing, old, other) = ("Missing a5", "Old a5", "Other a5");
        let (a5, a6, awaited) = ("Matching a5", "Matching a6", "Awaited a5");
        let strict = [missing, missing, other, old, a5, old, a6, other];
        let accepted = |gone| [gone, a5, a5, a5, a5, a6, "Matching a7", "Matching a10"];
        for (state, expected) in [
            (Matching, strict),
            (Restored, strict),
            (Missing, strict),
            (Old, strict),
            (Other, strict),
            (Raised, [missing, missing, other, a5, a5, old, a6, other]),
            (Claimed, [missing, missing, a6, old, a5, old, a6, "Matching b9"]),
            (Awaited, [awaited, awaited, awaited, awaited, a5, awaited, a6, awaited]),
            (Accepted, accepted(missing)),
            (AcceptedEmpty, accepted("AcceptedEmpty a5")),
        ] {
            assert_eq!(volumes.map(|text| outcome(pinned(state), text)), expected, "{state:?}");
        }
    }

    #[test]
    fn a_pin_without_identity_takes_what_is_there_but_no_unused_old_copy() {
        for (text, expected) in [
            ("gone", "None"),
            ("empty", "Matching n1"),
            ("files", "Matching n1"),
            ("a5", "Matching a5"),
            ("a5-", "Old a5"),
            ("a5-used", "Matching a6"),
        ] {
            assert_eq!(outcome(None, text), expected, "{text}");
        }
        let restored = || Some(in_state(&PinnedData::default(), Restored));
        let outcomes = ["gone", "files", "a5", "a5-"].map(|text| outcome(restored(), text));
        assert_eq!(outcomes, ["Missing 0", "Matching n1", "Matching a5", "Old a5"]);
        assert_eq!(outcome(pinned(Claimed), "a5-used"), "Old a5");
        assert_eq!(outcome(Some(PinnedData::default()), "gone"), "Missing 0");
    }
}
