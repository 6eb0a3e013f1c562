//! The wire protocol: messages, clients and server traits of SwarmKit's services and Skep's own;
//! the roles that may call each method; and object ids.
//!
//! The messages are generated from the `.proto` files in this crate; `tests/generated` says how.
//!
//! Beside them are the labels that Skep puts on SwarmKit's objects, and the rules that read them,
//! such as [`pairing`], [`moves`] and [`role_constraint`]. They stay because they are released API
//! of this crate, which cannot re-export from a crate above it. A new rule about stored objects
//! belongs in `skep-objects` (`model/objects/`).

#![forbid(unsafe_code)]

pub mod access;
pub mod backups;
pub mod canary;
pub mod clones;
pub mod codec;
pub mod containers;
pub mod dead_managers;
pub mod expiring_body;
mod grpc;
mod https;
pub mod ids;
pub mod interned;
mod job_run;
pub mod leaving;
pub mod local_data;
pub mod log_notice;
pub mod lost_nodes;
pub mod moves;
pub mod network;
pub mod network_status;
pub mod pairing;
mod parts;
pub mod reason;
mod redacted;
pub mod role_constraint;
pub mod roles;
pub mod sticky;
pub mod summary;
pub mod usage;
pub mod version;
mod volumes;

/// The generated modules, nested like their packages, because the generated code refers to them by
/// relative paths.
#[allow(missing_docs, clippy::all, reason = "generated code")]
mod generated {
    pub mod docker {
        pub mod engine {
            include!("generated/docker.engine.rs");
            pub mod netextra {
                include!("generated/docker.engine.netextra.rs");
            }
        }
        pub mod swarmkit {
            pub mod v1 {
                include!("generated/docker.swarmkit.v1.rs");
            }
        }
    }
    pub mod raftpb {
        include!("generated/raftpb.rs");
    }
    pub mod skep {
        pub mod v1 {
            include!("generated/skep.v1.rs");
        }
    }
}

/// Docker Engine's own messages inside of SwarmKit's.
pub use generated::docker::engine;
/// SwarmKit's package `docker.swarmkit.v1`. Never add fields to it: Go peers would drop them.
pub use generated::docker::swarmkit::v1 as swarmkit;
/// The messages of etcd's raft, in its wire format.
pub use generated::raftpb;
/// Skep's own package: daemon lifecycle, raft administration, and scheduling explanations and
/// plans.
pub use generated::skep::v1 as skep;

/// All `.proto` files of this crate as an encoded `FileDescriptorSet`, with their options.
pub const DESCRIPTOR_SET: &[u8] = include_bytes!("generated/descriptor_set.bin");

pub use prost_types;
