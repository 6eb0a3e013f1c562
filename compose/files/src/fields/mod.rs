//! The fields of a Compose file, and how each is supported.
//!
//! [`FIELDS`] is the only list of them. Errors about unknown fields, notes about fields that have
//! no effect, and the table in the manual come from it.

mod notes;
mod table;
mod tree;
mod up;

pub(crate) use notes::{Unsupported, unsupported};
pub use notes::{notes, number_notes};
pub use table::FIELDS;
pub use tree::check;
pub use up::{UnderUp, is_ignorable};

/// A field and its support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Field {
    /// The path of the field, such as `services.*.image`.
    pub path: &'static str,
    pub support: Support,
}

/// How a field is supported, compared with `docker stack deploy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Support {
    /// Both tools treat it the same.
    Same,
    /// Skep supports it, and Docker rejects or ignores it. The string is an optional remark.
    More(&'static str),
    /// Swarm mode does not support it, so it has no effect.
    Impossible {
        why: &'static str,
        /// Advice on what to write instead, if there is an alternative.
        instead: &'static str,
    },
}
