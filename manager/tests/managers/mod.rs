//! Clusters of real `skepd` processes on loopback, with real TLS, fsync and SIGKILL.

mod addresses;
mod command_line;
mod dead_managers;
mod docker_api;
mod failover;
mod faults;
mod formation;
mod full_disk;
mod in_process;
mod joins;
mod learners;
mod listen_port;
mod lock;
mod metrics;
mod open_files;
mod oversize;
mod recovery;
mod refusals;
mod removal;
mod renewal;
mod restart;
mod root_rotation;
mod socket_files;
mod support;
mod upgrade;
mod workers;
