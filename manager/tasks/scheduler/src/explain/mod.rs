//! Explains why nodes do not take a task, and what would help. Pure, with the scheduler's own
//! filters.

mod amount;
mod detail;
mod hint;
mod placement;
mod reach;
#[cfg(test)]
mod tests;

pub use placement::explain_placement;
pub use reach::excluded_by_constraints;
