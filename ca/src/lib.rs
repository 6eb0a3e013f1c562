//! Node identity: the cluster's root CA, join tokens, node keys and certificates, and TLS
//! configuration that reloads itself.
//!
//! A node's permissions follow from its certificate: CN is the node, OU its role, O its cluster.
//! This crate creates, verifies, stores and renews these certificates, and configures TLS with
//! them. It does not depend on the store or on raft, and does not decide who may call what.
//!
//! Entry points: [`RootCa`] signs, [`SecurityConfig`] holds a running node's identity and trust,
//! [`KeyFile`] is the key on disk, [`enroll`] and [`renewal`] obtain certificates, and [`rotation`]
//! plans a change of the root. [`users`] has the separate CA and the tokens of people and programs.
//!
//! Modules without I/O, clock or random source: [`token`], [`unlock`], [`identity`], [`pem`],
//! [`rotation`], [`renewal::schedule`]. Certificates are encoded with a DER writer rather than a
//! certificate builder, because the issuer's name must be copied byte for byte from whatever CA the
//! operator uses.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod certificate;
pub mod clock;
pub mod connect;
pub mod date_watch;
pub mod distrust;
pub mod enroll;
pub mod error_text;
pub mod external;
pub mod files;
pub mod identity;
pub mod key;
pub mod key_file;
pub mod pairing_proof;
pub mod pem;
pub mod provider;
pub mod renewal;
pub mod root;
pub mod rotation;
pub mod secret;
mod signature;
pub mod tcp_timeout;
pub mod tls;
pub mod token;
pub mod unlock;
pub mod users;

pub use clock::Clock;
pub use date_watch::DateWatch;
pub use distrust::Distrust;
pub use files::CertificateFolder;
pub use identity::{Identity, Role};
pub use key::{Csr, NodeKey};
pub use key_file::{DataKeys, Kek, KeyFile, LockedKeyFile};
pub use provider::provider;
pub use root::RootCa;
pub use secret::Secret;
pub use skep_work::backoff;
pub use tls::{Credentials, PeerName, SecurityConfig};
pub use token::{JoinToken, RootDigest};
pub use unlock::UnlockKey;
