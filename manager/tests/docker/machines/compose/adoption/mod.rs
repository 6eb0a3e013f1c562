//! `skep up --adopt` and `skep down --to-compose`, with a real engine and Docker Compose.

mod addresses;
mod differential;
mod interruptions;
mod names;
mod programs;
mod random;
mod remedies;
mod way_back;
mod ways;
