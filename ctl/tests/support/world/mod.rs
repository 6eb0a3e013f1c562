//! The state and the answers of the fake daemon. It follows the rules of the control API: versions
//! are checked, names are unique, and missing objects are reported.
//!
//! `state` has the data; each of the other modules has the methods for one kind of object.

mod cluster;
mod daemon;
mod moves;
mod networks;
mod nodes;
mod resources;
mod samples;
mod services;
mod state;
mod stored;

pub use cluster::*;
pub use daemon::*;
pub use moves::*;
pub use networks::*;
pub use nodes::*;
pub use resources::*;
pub use samples::{manager, worker};
pub use services::*;
pub use state::World;
pub use stored::*;

/// An empty filter matches everything; otherwise one of its values must match.
pub(super) fn any<T>(wishes: &[T], fits: impl Fn(&T) -> bool) -> bool {
    wishes.is_empty() || wishes.iter().any(fits)
}
