//! Events: what a commit changed, with each object before and after.

use std::{fmt, sync::Arc};

use skep_proto::{
    ids::Id,
    swarmkit::{
        Cluster, Config, Extension, Network, Node, Resource, Secret, Service, Task, Volume,
    },
};

use crate::{By, Kind, Object, object::for_each_kind};

/// The type of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Action {
    Create,
    Update,
    Remove,
}

impl Action {
    /// Every action.
    pub const ALL: [Action; 3] = [Action::Create, Action::Update, Action::Remove];
}

/// An object before and after a change. At least one of them is set.
#[derive(Clone, PartialEq)]
pub struct Change<T> {
    pub id: Id,
    /// The object before; `None` if it was created.
    pub old: Option<Arc<T>>,
    /// The object after; `None` if it was removed.
    pub new: Option<Arc<T>>,
}

impl<T: Object> Change<T> {
    /// Returns the type of the change.
    pub fn action(&self) -> Action {
        match (&self.old, &self.new) {
            (None, _) => Action::Create,
            (Some(_), Some(_)) => Action::Update,
            (Some(_), None) => Action::Remove,
        }
    }

    /// Returns the object after the change, or the last state of a removed one.
    pub fn object(&self) -> Option<&Arc<T>> {
        self.new.as_ref().or(self.old.as_ref())
    }

    pub(crate) fn matches(&self, by: &By) -> bool {
        self.object().is_some_and(|object| object.matches(by))
    }
}

macro_rules! event {
    ($($Kind:ident $field:ident $Id:ident $tag:literal,)*) => {
        /// A change of one object, by kind.
        #[derive(Clone, PartialEq)]
        pub enum Event {
            $($Kind(Change<$Kind>),)*
        }

        impl Event {
            /// Returns the kind of the changed object.
            pub fn kind(&self) -> Kind {
                match self { $(Event::$Kind(_) => Kind::$Kind,)* }
            }

            /// Returns the type of the change.
            pub fn action(&self) -> Action {
                match self { $(Event::$Kind(change) => change.action(),)* }
            }

            /// Returns the ID of the changed object.
            pub fn id(&self) -> Id {
                match self { $(Event::$Kind(change) => change.id,)* }
            }

            /// Returns whether the condition matches the object after the change, or the last state
            /// of a removed one.
            pub fn matches(&self, by: &By) -> bool {
                match self { $(Event::$Kind(change) => change.matches(by),)* }
            }
        }
    };
}
for_each_kind!(event);

/// Objects may contain secrets, so only the action, kind and id are printed.
impl fmt::Debug for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {} {}", self.action(), self.kind(), self.id())
    }
}

/// All changes of one log entry, or of a restored snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct Commit {
    /// Index of the log entry, or of the snapshot's last entry. The same on every manager.
    pub version: u64,
    /// The changes in order; for a watcher, those that it selected.
    pub events: Vec<Event>,
}
