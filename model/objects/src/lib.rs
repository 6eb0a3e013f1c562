//! The rules about stored objects, each in one place: what state a task is in, whether a service is
//! a job, which network is the ingress network, where the cluster object is.
//!
//! Pure functions and constants over the generated messages. All parts of the manager use them.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod api_role;
pub mod auto_update;
pub mod autoscale;
pub mod backup_verdict;
pub mod backups;
pub mod canary;
pub mod clones;
pub mod cluster;
pub mod cluster_volumes;
pub mod compose_containers;
pub mod constraint;
pub mod containers;
pub mod cron;
pub mod data_group;
pub mod data_names;
pub mod databases;
pub mod dns_names;
pub mod encryption;
pub mod engine_fields;
pub mod fixed_addresses;
pub mod holder;
pub mod host_names;
pub mod host_paths;
pub mod htpasswd;
pub mod https;
pub mod https_route;
pub mod image_cleanup;
pub mod ipvs;
pub mod labels;
pub mod local_ports;
pub mod names;
pub mod network;
pub mod node;
pub mod one_off;
pub mod overlay;
pub mod plugins;
pub mod ports;
pub mod project_networks;
pub mod proxy;
pub mod quote;
pub mod readiness;
pub mod service;
pub mod settings;
pub mod slot_failures;
pub mod spec_change;
pub mod sticky;
pub mod stop_time;
pub mod strays;
pub mod subnets;
pub mod successor;
pub mod swarm_images;
pub mod task;
pub mod task_end;
pub mod task_source;
pub mod time;
pub mod traefik_options;
pub mod traefik_rule;
pub mod traefik_tls;
pub mod update_phase;
pub mod volume_groups;
pub mod volumes;
pub mod warnings;
pub mod writers;
