//! Users and their rights, with real managers and real TLS.

mod audit;
mod commands;
mod fields;
mod limits;
mod matrix;
mod open_calls;
mod providers;
mod revocation;
mod streams;
mod world;
