//! Finds, names and lists tasks.

mod filter;
mod history;
mod list;
mod names;
pub mod query;
mod row;

pub use list::{Listing, print, without_digest};
pub use names::{Names, name};
pub use query::{list, list_raw, resolve};
