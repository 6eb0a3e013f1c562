//! Users and their rights, with real managers and real TLS.

mod commands;
mod fields;
mod matrix;
mod providers;
mod streams;
mod world;
