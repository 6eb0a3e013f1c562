//! How Skep may differ from a stock manager after the same steps.

use skep_proto::swarmkit::update_status::UpdateState;

use super::{sequence::Step, side::Seen};

// Each is the beginning of a row of docs/reference/swarmkit.md.
const NEVER_ENDS: &str = "a rollback can stay `rollback_started` for ever";
const EMPTY_SLOTS: &str = "a rollback refills empty slots without watching them";
const OLD_TASK_STOPS: &str = "a stop-first update stops the old task at once";
const NOT_REPLACED: &str = "the restart policy also applies to the tasks of a drained node";
const BAD_PREVIOUS: &str = "any change makes the spec of a failed update the previous one";
const LOST_STATUS: &str =
    "a start-first update of a global service sometimes ends without a status";
const OTHER_SLOTS: &str = "an update starts with any slot";

/// The two services after a step.
#[derive(Clone, Debug, PartialEq)]
pub struct Both {
    pub skep: Seen,
    pub stock: Seen,
}

/// A step, and the services before it.
pub struct Cause {
    pub step: Step,
    pub before: Both,
}

/// The row that explains the difference, if there is a difference. An error if it is not allowed.
pub fn explain(now: &Both, cause: Option<&Cause>) -> Result<Option<&'static str>, &'static str> {
    let Both { skep, stock } = now;
    if skep.is_updating() {
        return Err("Skep's update has not ended");
    }
    // No manager can run more, and tasks of other images never run.
    if skep.has_good_image() && (skep.updated, skep.outdated) != (skep.wanted.tasks, 0) {
        return Err("Skep does not run the wanted tasks");
    }
    if stock.has_good_image() && !skep.has_good_image() {
        return Err("only the stock manager has returned to a good image");
    }
    if skep == stock {
        return Ok(None);
    }
    let Cause { step, before } = cause.ok_or("a new service differs")?;
    Ok(Some(if stock.is_updating() {
        NEVER_ENDS
    } else if (&skep.wanted, &skep.previous) != (&stock.wanted, &stock.previous)
        && (before.skep.state == UpdateState::Paused || before.skep != before.stock)
    {
        BAD_PREVIOUS
    } else if (skep.state, stock.state)
        == (UpdateState::RollbackPaused, UpdateState::RollbackCompleted)
    {
        EMPTY_SLOTS
    } else if skep.updated > stock.updated {
        NOT_REPLACED
    } else if skep.outdated > stock.outdated {
        OLD_TASK_STOPS
    } else if *skep == (Seen { state: skep.state, ..stock.clone() })
        && matches!(
            (skep.state, stock.state),
            (UpdateState::Completed, UpdateState::Unknown)
                | (UpdateState::RollbackCompleted, UpdateState::Completed)
        )
    {
        LOST_STATUS
    } else if before.skep != before.stock
        || !before.skep.has_good_image() && matches!(step, Step::Drain(_) | Step::Scale(_))
    {
        OTHER_SLOTS
    } else {
        return Err("no row explains the difference");
    }))
}

#[test]
fn each_difference_is_documented() {
    let page = include_str!("../../../../docs/reference/swarmkit.md");
    for row in [
        NEVER_ENDS,
        LOST_STATUS,
        BAD_PREVIOUS,
        EMPTY_SLOTS,
        OLD_TASK_STOPS,
        NOT_REPLACED,
        OTHER_SLOTS,
    ] {
        assert!(page.contains(&format!("\n| {row}")), "{row}");
    }
}
