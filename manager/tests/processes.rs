//! Tests with real `skepd` processes. They mostly wait, and share one program so that they can do
//! so at the same time.
//!
//! Tests start in the order of their names. The short ones of `managers` come last, and run while
//! the long ones of `docker` end.

mod clients;
mod docker;
mod managers;
