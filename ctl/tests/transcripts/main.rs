//! Transcripts: each command runs as a program against a fake daemon, and its whole output is
//! compared.

mod backup;
mod completion;
mod connect;
mod doctor;
mod events;
mod explain;
mod files;
mod inspect;
mod kept_data;
mod logs;
mod moves;
mod network;
mod node;
mod objects;
mod options;
mod outages;
mod raft;
mod reach;
mod repository;
mod service;
mod stack;
mod swarm;
mod takeover;
mod takeover_run;
mod task;
mod templates;
mod typed;

#[path = "../support/mod.rs"]
mod support;
