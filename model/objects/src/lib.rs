//! The rules about stored objects, each in one place: what state a task is in, whether a service is
//! a job, which network is the ingress network, where the cluster object is.
//!
//! Pure functions and constants over the generated messages. All parts of the manager use them.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod backups;
pub mod cluster;
pub mod https;
pub mod images;
pub mod labels;
pub mod names;
pub mod network;
pub mod node;
pub mod quote;
pub mod service;
pub mod settings;
pub mod task;
pub mod time;
pub mod volumes;
