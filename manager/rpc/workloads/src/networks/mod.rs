//! Queries about networks: address usage, and consistency of the allocations.
//!
//! `assignees` collects the owners of all addresses, `usage` builds the answer, and `advice` says
//! what helps a task that waits for an address. All are pure functions of the stored objects and do
//! not use the running allocator, so every up-to-date manager gives the same answer. They read
//! every service, task and node. Only warnings about full networks, which clients ask for often,
//! come from the allocator.

mod advice;
mod assignees;
mod service;
#[cfg(test)]
mod tests;
mod usage;

pub use advice::advice;
pub use service::NetworksService;
pub use service::shortages;
