//! Stock Docker Engines as workers of a Skep cluster, and as managers beside Skep managers. Each
//! test starts engines and managers in its own network namespaces. Without root or an engine it is
//! skipped, or fails if `SKEP_TEST_REQUIRE_ALL` is set.

mod api;
mod api_requests;
mod backup;
mod check;
mod differential;
pub mod failover;
mod join;
pub mod machines;
mod mixed;
mod networks;
pub mod permit;
mod removal;
mod rotation;
mod services;
mod stack;
mod stock;
pub mod support;
mod takeover;
