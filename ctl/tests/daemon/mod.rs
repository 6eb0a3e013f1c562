//! `skep` against a real daemon.

mod backups;
mod dashboard;
mod demo;
mod dev;
mod docker_context;
mod docker_registry;
mod doctor;
mod documented;
mod empty_names;
mod events;
mod images;
mod machines;
mod networks;
mod skepd;
mod stack;
mod support_bundle;
mod users;
mod waits;
