//! The orchestrator in a cluster that follows simple rules ([`world`]), with a watchdog over every
//! commit.

mod direct_stops;
mod globals;
mod history;
mod jobs;
mod last_good;
mod maintenance;
mod moves;
mod overlaps;
mod random;
mod recovery;
mod removal;
mod replicas;
mod restarts;
mod successors;
mod task_sources;
mod unreadable_records;
mod updates;
mod watchdog;
mod world;
