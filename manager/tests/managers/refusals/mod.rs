//! A worker with a valid certificate can do only what a worker may do, over real TLS, at the leader
//! and through a follower. Each refusal has a code and a text, and changes nothing in the store.

mod assignments;
mod former_manager;
mod identity;
mod logs;
mod methods;
mod pairing;
mod reports;
pub mod scene;
