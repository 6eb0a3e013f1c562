//! Tests with real `skepd` processes. They share one program, which is quicker to build than many.

#[path = "."]
mod slow {
    pub mod clients;
    pub mod docker;
    mod journeys;
    pub mod managers;
}

use slow::{clients, docker, managers};
