//! The ten kinds of stored objects, and what the store needs from each. The traits are sealed,
//! because the wire format fixes the kinds.

use std::{borrow::Cow, fmt};

use skep_proto::{ids::Id, swarmkit};

use crate::{By, Change, Event};

/// Calls `$with!` with a row per kind: variant and type, field, id type, field number in a log
/// entry's action.
macro_rules! for_each_kind {
    ($with:ident) => {
        $with! {
            Node node NodeId 2,
            Service service ServiceId 3,
            Task task TaskId 4,
            Network network NetworkId 5,
            Cluster cluster ClusterId 6,
            Secret secret SecretId 7,
            Resource resource ResourceId 8,
            Extension extension ExtensionId 9,
            Config config ConfigId 10,
            Volume volume VolumeId 11,
        }
    };
}
pub(crate) use for_each_kind;

/// A kind of object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    Node,
    Service,
    Task,
    Network,
    Cluster,
    Secret,
    Resource,
    Extension,
    Config,
    Volume,
}

impl Kind {
    /// Every kind.
    pub const ALL: [Kind; 10] = [
        Kind::Node,
        Kind::Service,
        Kind::Task,
        Kind::Network,
        Kind::Cluster,
        Kind::Secret,
        Kind::Resource,
        Kind::Extension,
        Kind::Config,
        Kind::Volume,
    ];

    /// Returns the kind's name in lower case, as in the watch API.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Node => "node",
            Kind::Service => "service",
            Kind::Task => "task",
            Kind::Network => "network",
            Kind::Cluster => "cluster",
            Kind::Secret => "secret",
            Kind::Resource => "resource",
            Kind::Extension => "extension",
            Kind::Config => "config",
            Kind::Volume => "volume",
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A message type that the store keeps in its own table.
pub trait Object: sealed::Row {
    /// The id type of this kind.
    type Id: Copy + Ord + fmt::Display + Into<Id> + From<Id> + Send + Sync + 'static;
    /// The kind of this object type.
    const KIND: Kind;

    /// Returns the id in the message, which is not necessarily valid.
    fn id(&self) -> &str;
    /// Returns the version and timestamps.
    fn meta(&self) -> Option<&swarmkit::Meta>;
    /// Sets version and timestamps.
    fn set_meta(&mut self, meta: swarmkit::Meta);
    /// Returns the name, labels and custom index entries, as set by the user.
    fn annotations(&self) -> Option<&swarmkit::Annotations>;
    /// Returns the name by which queries find the object, in its original case, or `None` if it has
    /// none yet.
    fn name(&self) -> Option<Cow<'_, str>>;
    /// Returns whether the object matches the condition.
    fn matches(&self, by: &By) -> bool {
        crate::matching::matches(self, by)
    }
    /// Wraps a change in the event variant of this kind.
    fn event(change: Change<Self>) -> Event;
}

pub(crate) mod sealed {
    use skep_proto::ids::Id;

    use crate::{
        By, Object, StoreError,
        index::Ids,
        tables::{Table, Tables},
    };

    /// Implementation details of this crate.
    pub trait Row:
        prost::Message + Clone + PartialEq + Default + Send + Sync + Sized + 'static
    {
        type Indexes: IndexSet<Self>;
        /// Whether names must be unique within the table.
        const UNIQUE_NAME: bool;

        fn table(tables: &Tables) -> &Table<Self>
        where
            Self: Object;
        /// Returns the table of this kind for writing. Copies it first if a view still shares it.
        fn table_mut(tables: &mut Tables) -> &mut Table<Self>
        where
            Self: Object;
        /// Tests the conditions that are specific to this kind.
        fn matches_own(&self, _: &By) -> bool {
            false
        }
        /// Copies bytes that are slices of a larger buffer (the message that they came in), so that
        /// the object does not keep that buffer in memory. For kinds with payloads.
        fn detach_bytes(&mut self) {}
        /// Replaces large parts by equal ones of `old` or of other objects, to share their memory.
        fn share(&mut self, _old: Option<&Self>, _: &Tables) {}
        /// Decodes an object of a log entry that will be applied to these tables.
        fn decode_for(encoded: &[u8], _: &Tables) -> Result<Self, prost::DecodeError> {
            Self::decode(encoded)
        }
        /// Checks the rules between objects that are specific to this kind.
        fn check(_: &Tables, _old: Option<&Self>, _new: Option<&Self>) -> Result<(), StoreError> {
            Ok(())
        }
    }

    /// The indexes of a table.
    pub trait IndexSet<T>: Clone + Default + Send + Sync {
        /// Updates the indexes for a changed object. Indexes with unchanged keys are not touched.
        fn replace(&mut self, id: Id, old: Option<&T>, new: Option<&T>);
        /// Returns whether a query must test all objects, because no index would be worth its cost.
        fn scans_all(_: &By) -> bool {
            false
        }
        /// Returns whether all candidates of a query match, so that they need no test.
        fn is_exact(_: &By) -> bool {
            false
        }
        /// Returns the ids of all matching objects, and possibly others. Returns `None` if no index
        /// covers the condition.
        fn candidates(&self, by: &By) -> Option<Ids<'_>>;
    }
}
