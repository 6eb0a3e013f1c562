//! A simple transport for raft groups, shared by the examples: it implements [`Transport`], and
//! also forms, joins and leaves groups.
//!
//! ```no_run
//! # use std::{collections::BTreeMap, sync::Arc};
//! # use skep_raft_peers::{Bootstrap, Group, Owner, Security, Setup};
//! # async fn example(machine: impl skep_raft::StateMachine, owner: Arc<dyn Owner>) -> Result<(), Box<dyn std::error::Error>> {
//! let listed = ["1=127.0.0.1:7001", "2=127.0.0.1:7002", "3=127.0.0.1:7003"];
//! let listed = listed.iter().filter_map(|text| text.split_once('='));
//! let listed: BTreeMap<_, _> = listed.map(|(name, addr)| (name.to_owned(), addr.to_owned())).collect();
//! let setup = Setup {
//!     name: "1".to_owned(),
//!     addr: "127.0.0.1:7001".to_owned(),
//!     folder: "state".into(),
//!     bootstrap: Bootstrap::Peers(listed),
//!     security: Security::Loopback,
//! };
//! let listener = tokio::net::TcpListener::bind("127.0.0.1:7001").await?;
//! let timing = skep_raft::Timing::fast();
//! let config = skep_raft::Config::new(timing, rand::random());
//! let group = Group::enter(setup, config, listener, machine, owner).await?;
//! group.node().read_barrier().await?;
//! # Ok(()) }
//! ```
//!
//! # How a group forms
//!
//! Start all nodes with the same list of names and addresses ([`Bootstrap::Peers`]), in any order.
//! The node with the first name creates the group, but only after **every** other node has
//! confirmed that it is not and never was a member of one. So it waits for all of them once, and
//! never creates a second group, even if it has lost its disk. The others join through any member.
//! Each step is saved (`member.json`) before the next, so that an interrupted node continues where
//! it was.
//!
//! Start later nodes with [`Bootstrap::Join`] and the address of any member. The program decides
//! whether they may join ([`Owner::admits`]).
//!
//! # Member identity
//!
//! A member has a name, given by the operator, and an incarnation, a random number in its folder. A
//! node that lost its folder is a new member: it has forgotten its votes, and could vote twice
//! under its old raft id. When it joins with the name and address of a member that is gone, the
//! leader first removes the old incarnation and then adds the new one. A node with the name of a
//! running member is rejected.
//!
//! # Communication
//!
//! Members use gRPC (`proto/peers.proto`): one stream of raft messages per direction and pair, a
//! separate connection for snapshots, and calls. Every stream starts with the group's random id,
//! and is rejected by members of another group. With [`Security::Tls`], both sides need a
//! certificate of the group's own CA. Without it, only loopback addresses are used. Every message,
//! queue and wait has a limit (`wire.rs`, `outbox.rs`).

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod ask;
mod enter;
mod folder;
mod group;
mod outbox;
mod owner;
mod peer;
mod security;
mod service;
mod snapshot;
mod transport;
mod wire;

#[doc(no_inline)]
pub use skep_raft::Transport;

pub use enter::{Bootstrap, EnterError, Setup};
pub use folder::{Folder, FolderError};
pub use group::{Group, GroupError};
pub use owner::{CallError, NotAdmitted, Owner};
pub use security::{Security, SecurityError, make_certificates};
