//! Checks the rules of the workspace that the compiler and clippy cannot.

mod layers;
mod links;
mod paths;
mod records;
mod style;
mod workspace;
