//! Says that the data of a group is not on one node, and what to do.

use std::collections::BTreeSet;

use skep_objects::quote::bare;
use skep_records::{ReadError, volumes::hostname};
use skep_store::Tables;

/// Nodes that a message names.
const NODES_MAX: usize = 5;

/// Why a data group has no node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Split {
    /// A pin or a slot cannot be read.
    #[error(transparent)]
    Unreadable(#[from] ReadError),
    /// The group's data is on several nodes.
    #[error("{cause}; {advice}")]
    Apart {
        /// A text that says which of the group's data is on which node.
        cause: String,
        /// The commands that bring it together.
        advice: String,
    },
}

#[derive(PartialEq)]
pub(super) enum Data {
    Volume(String),
    Path { service: String, path: String },
}

/// Data, and the nodes that have it. There is at least one.
pub(super) struct Place {
    pub data: Data,
    pub node_ids: BTreeSet<String>,
}

impl Split {
    pub(super) fn apart(tables: &Tables, one: &Place, other: &Place) -> Split {
        // Skep can move a volume, but no host path.
        let (stays, goes) =
            if matches!(other.data, Data::Path { .. }) { (other, one) } else { (one, other) };
        let to = stays.node_ids.first().map_or("", |id| hostname(tables, id));
        let advice = match &goes.data {
            Data::Volume(name) if goes.data == stays.data => format!(
                "tasks use both copies, so scale their services to 0, and {}",
                choose_copy(name)
            ),
            Data::Volume(name) => format!(
                "run 'skep volume move {name} --to {to}', or give that data up with 'skep volume pin --force --node {to} {name}'"
            ),
            Data::Path { service, .. } => format!(
                "scale {service} to 0, copy its files to {to}, and run 'skep service release --to {to} {service}'"
            ),
        };
        let cause = format!("{}, but {}", stays.described(tables), goes.described(tables));
        Split::Apart { cause, advice }
    }

    pub(super) fn several(tables: &Tables, place: &Place) -> Split {
        let (Data::Volume(name) | Data::Path { path: name, .. }) = &place.data;
        Split::Apart { cause: place.described(tables), advice: choose_copy(name) }
    }
}

impl Place {
    fn described(&self, tables: &Tables) -> String {
        let hosts = self.node_ids.iter().take(NODES_MAX).map(|id| hostname(tables, id));
        let hosts = Vec::from_iter(hosts).join(" and ");
        match &self.data {
            Data::Volume(name) => format!("volume {name} is on {hosts}"),
            Data::Path { service, path } => format!("{service} has {} on {hosts}", bare(path)),
        }
    }
}

fn choose_copy(name: &str) -> String {
    format!(
        "choose one with 'skep volume pin --node NODE {name}'; 'skep volume unpin --node' removes any other pin"
    )
}
