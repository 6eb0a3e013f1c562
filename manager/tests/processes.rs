//! Tests with real `skepd` processes. They mostly wait, and share one program so that they can do so at the same time.

mod clients;
mod cluster;
mod docker;
