//! Checks the rules of the workspace that the compiler and clippy cannot.

mod features;
mod layers;
mod links;
mod paths;
mod records;
mod repeats;
mod style;
mod workspace;
