//! The clocks of the managers, against each other.

use std::time::Duration;

use skep_diagnosis::{Action, Finding, Id, Risk, clocks as rule, finding::shortened, title};
use skep_proto::skep::DiagnosisManager;

use super::{Facts, name, objects};

const ID: Id = Id::ClockDifference;

/// Checks that the clocks of the managers agree. With three or more clocks, the median is assumed
/// to be right.
pub fn clocks(facts: &Facts<'_>) -> Vec<Finding> {
    let mut clocks: Vec<(i64, &DiagnosisManager)> =
        facts.reports().map(|(manager, _)| (manager.clock_offset_micros, manager)).collect();
    if clocks.len() < 2 {
        return Vec::new();
    }

    clocks.sort_by_key(|(offset, _)| *offset);
    let (middle, _) = clocks[clocks.len() / 2];
    let difference = |offset: i64| Duration::from_micros(offset.abs_diff(middle));
    let severity =
        clocks.iter().filter_map(|(offset, _)| rule::severity(difference(*offset))).min();
    let Some(severity) = severity else {
        let what = format!("the clocks of {} managers agree", clocks.len());
        return vec![Finding::fine(ID, what)];
    };

    let apart: Vec<_> =
        clocks.iter().filter(|(offset, _)| rule::severity(difference(*offset)).is_some()).collect();
    let texts: Vec<String> = apart
        .iter()
        .map(|(offset, manager)| {
            let direction = if *offset < middle { "behind" } else { "ahead" };
            format!("{} is {} s {direction}", name(manager), difference(*offset).as_secs())
        })
        .collect();

    let what = format!("the clocks of the managers differ: {}", shortened(&texts));
    vec![
        Finding::new(ID, severity, title!("the clock differs from those of other managers"), what)
            .advice(Risk::None, rule::ADVICE)
            .actions([Action::shell(Risk::None, rule::COMMAND)])
            .objects(apart.iter().map(|(_, manager)| objects::manager(manager))),
    ]
}

#[cfg(test)]
mod tests {
    use super::{super::samples::*, *};

    #[test]
    fn the_clock_that_is_alone_is_named() {
        for (seconds, expected) in [
            (&[0, 1, -2][..], "clock-difference Fine: "),
            (&[0, 300, 299], "clock-difference Warning: id-m0"),
            (&[0, 7200, 1], "clock-difference Problem: id-m1"),
            (&[0, -300], "clock-difference Warning: id-m1"),
            (&[0], ""),
        ] {
            let mut managers: Vec<_> =
                (0..seconds.len()).map(|n| manager(&format!("m{n}"))).collect();
            for (manager, seconds) in managers.iter_mut().zip(seconds) {
                manager.clock_offset_micros = seconds * 1_000_000;
            }
            let found = with_objects(clocks(&facts(&managers)));
            assert_eq!(found.concat(), expected, "{seconds:?}");
        }
    }
}
