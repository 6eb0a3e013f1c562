//! The objects that a finding is about.

use crate::string_enum::string_enum;

string_enum! {
    /// The kind of an object.
    ObjectKind {
        Certificate = "certificate",
        ClusterVolume = "cluster-volume",
        Network = "network",
        Node = "node",
        Receiver = "receiver",
        Service = "service",
        Stack = "stack",
        Task = "task",
        User = "user",
        Volume = "volume",
    }
}

/// An object that a finding is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    /// The kind of object.
    pub kind: ObjectKind,
    /// The object's ID. Empty for objects that have only a name, such as stacks and local volumes.
    pub id: String,
    /// The object's name, or empty if it is unknown. A node's name is its host name.
    pub name: String,
}

impl Object {
    /// An object with an ID.
    pub fn new(kind: ObjectKind, id: &str, name: &str) -> Object {
        Object { kind, id: id.to_owned(), name: name.to_owned() }
    }

    /// An object of which only the name is known.
    pub fn named(kind: ObjectKind, name: &str) -> Object {
        Object::new(kind, "", name)
    }
}
