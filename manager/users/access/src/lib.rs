//! What users may call, write and see. Everything here is a pure function of the store.
//!
//! An identity and the store give a [`Principal`] with its grants. [`rules`] has a row for each
//! rpc: the permission that it needs, how its [`Request`] is checked, and how its replies are
//! filtered. [`spec`] has the allow-list for what a deployer writes, and [`policy`] the exceptions
//! that administrators make from it. [`entry`] judges whatever enters a container.

#![forbid(unsafe_code)]

mod backups;
pub mod changes;
mod containers;
pub mod entry;
mod images;
pub mod name_conflicts;
mod one_offs;
mod operate;
pub mod policy;
mod principal;
mod redact;
mod refusal;
mod replies;
mod requests;
mod risk;
pub mod rules;
mod scope;
pub mod spec;
mod targets;
mod volumes;
pub mod withdrawal;

pub use principal::{Principal, grants_of, local_registries_of_stack};
pub use refusal::Refusal;
pub use requests::{Request, spec_to_store};
pub use scope::Scope;
pub use targets::Target;

#[cfg(test)]
mod tests;
