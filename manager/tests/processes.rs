//! Tests with real `skepd` processes. They share one program, which is quicker to build than many.

mod journeys;

#[path = "."]
mod slow {
    pub mod clients;
    pub mod docker;
    pub mod managers;
}

use slow::{clients, docker, managers};
