//! Takes over running stock swarms with `skep takeover`, and gives them back, while their
//! containers run.

mod faults;
mod scene;
mod there_and_back;
pub mod workload;
