//! Users and their rights, with real managers and real TLS.

mod audit;
mod commands;
mod fields;
mod limits;
mod matrix;
mod open_calls;
mod providers;
mod revocation;
mod shared_answers;
mod streams;
mod world;
