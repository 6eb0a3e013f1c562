//! The identity of data: no task starts on a pinned volume that has other data than the pin names.
//!
//! The pin has an ID and a generation, and the node keeps them in a mark beside the data. A node
//! gets a generation only after a pin on that node has it. So the highest generation is the newest
//! data, whatever a restored store says.
//!
//! [`skep_placement::identity`] compares a pin with what its node has, and `check` applies the
//! result. That happens before each task (`questions`), and when a report differs from a pin
//! (`review`). `restored` prepares the pins of a backup, and `accept` is the operator's way out.

mod accept;
mod check;
mod restored;
mod review;

use std::time::Duration;

use skep_work::Policy;

pub use self::{
    check::{Checked, refuse_if_wrong, set_data},
    restored::prepare,
    review::run,
};

/// The backoff after a failed check of a volume's data. It is short, because tasks may be waiting.
pub const BACKOFF: Policy = Policy::doubling(Duration::from_millis(200), Duration::from_secs(2));
