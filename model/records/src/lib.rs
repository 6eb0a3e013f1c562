//! Skep's own objects: typed, versioned `skep.v1` messages in SwarmKit's table of resources, which
//! stock and older managers replicate without reading them.
//!
//! A kind of object is a message that implements [`Typed`], in a file of its own. [`get`] and
//! [`list`] read tables, [`select`] and [`changed`] serve a watch. [`put`] and [`remove`] describe
//! a [`Write`], which the leader applies in a transaction, and a client sends through the Control
//! service to a leader that does not know the kind.
//!
//! An object that is damaged or of a newer version is not an absent one. Reads return a
//! [`ReadError`], and the caller chooses the safe side. Writes fail, and leave the object as it is.

#![forbid(unsafe_code)]

pub mod autoscaling;
pub mod backups;
pub mod blocked;
pub mod canary;
pub mod claims;
pub mod cluster_volumes;
pub mod deployment;
pub mod engine_keys;
pub mod https;
pub mod image_updates;
pub mod job_schedule;
pub mod machine_routes;
mod notifications;
pub mod projects;
pub mod proven_spec;
pub mod proxy_networks;
mod read;
pub mod reboots;
pub mod revision;
pub mod routed_addresses;
pub mod runs;
pub mod settings;
pub mod swarm_images;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod users;
pub mod volume_files;
pub mod volumes;
mod write;

pub use read::{
    ReadError, ReadResult, changed, check_versions, decode, get, get_readable, keys, list,
    list_readable, numbers, select, stored,
};
pub use write::{RecordError, Write, delete, delete_damaged, extension, put, remove, repair, save};

/// The beginning of the names of all kinds. The generic rpcs for resources and extensions cannot
/// write them.
pub const KIND_PREFIX: &str = "skep.";

/// A kind of object.
pub trait Typed: prost::Message + Default {
    /// The name of the kind and of its extension. It begins with [`KIND_PREFIX`].
    const KIND: &'static str;
    /// The full name of the message.
    const MESSAGE: &'static str;
    /// Increase it with each new field that must not be lost. Decoding drops unknown fields, so an
    /// object of a higher version is neither read nor replaced.
    const VERSION: u32;

    /// Returns the key that identifies the object among those of its kind. The first elements
    /// select groups in [`list`].
    fn key(&self) -> Vec<String>;
}

/// Whether a name of a kind, an extension or a resource belongs to Skep. Such names are compared
/// without case.
pub fn is_reserved(name: &str) -> bool {
    name.get(..KIND_PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(KIND_PREFIX))
}

/// Whether resources of this kind hold keys, digests or users' files, which no list or watch may
/// contain.
pub fn is_confidential(kind: &str) -> bool {
    use skep_proto::skep::{
        AcmeAccount, BackupRepository, DashboardRoute, DeploymentFiles, DnsZone, IdentityProvider,
        NotificationReceiver, ProjectRecord, SiteCertificate, StackVariables, SwarmImage, User,
        UserAuthority, VolumeFiles,
    };
    [
        User::KIND,
        UserAuthority::KIND,
        IdentityProvider::KIND,
        AcmeAccount::KIND,
        DnsZone::KIND,
        SiteCertificate::KIND,
        NotificationReceiver::KIND,
        BackupRepository::KIND,
        SwarmImage::KIND,
        DashboardRoute::KIND,
        DeploymentFiles::KIND,
        ProjectRecord::KIND,
        StackVariables::KIND,
        VolumeFiles::KIND,
    ]
    .contains(&kind)
}

/// Builds the name of the resource with this key: `KIND/first/second/`. Resource names are
/// case-insensitive, so capitals are escaped.
pub fn name<T: Typed>(key: &[impl AsRef<str>]) -> String {
    let mut name = format!("{}/", T::KIND);
    for element in key {
        for byte in element.as_ref().bytes() {
            match byte {
                b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' | b'.' => name.push(char::from(byte)),
                _ => name.push_str(&format!("%{byte:02x}")),
            }
        }
        name.push('/');
    }
    name
}

#[cfg(test)]
mod tests;
