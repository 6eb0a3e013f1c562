//! Checks the rules of the workspace that the compiler and clippy cannot.

mod layers;
mod paths;
mod style;
mod workspace;
