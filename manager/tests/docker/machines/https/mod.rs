//! HTTPS with real engines, Traefik and Pebble.

mod container_labels;
mod dashboard;
mod dns;
mod failover;
mod image_updates;
mod isolation;
pub mod lab;
mod load;
mod networks;
mod one_machine;
mod options;
mod site;
mod updates;
