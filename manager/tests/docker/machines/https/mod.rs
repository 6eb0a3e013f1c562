//! HTTPS with real engines, Traefik and Pebble.

mod failover;
pub mod lab;
mod one_machine;
