//! HTTPS with real engines, Traefik and Pebble.

mod dashboard;
mod dns;
mod failover;
pub mod lab;
mod load;
mod one_machine;
mod options;
mod site;
mod updates;
