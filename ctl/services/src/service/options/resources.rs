//! Resource limits and reservations.

use skep_input::{
    InvalidValue,
    quantities::{memory_bytes, nano_cpus},
};
use skep_proto::swarmkit::{Resources, TaskSpec};

use super::container_of;

/// Options of resources.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Resources")]
pub struct ResourceOptions {
    /// CPU limit, such as 0.5; 0 for no limit
    #[arg(long, value_name = "NUMBER", value_parser = nano_cpus)]
    limit_cpu: Option<i64>,
    /// Memory limit, such as 512m; 0 for no limit
    #[arg(long, value_name = "BYTES", value_parser = memory_bytes)]
    limit_memory: Option<i64>,
    /// Process limit; 0 for no limit
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    limit_pids: Option<i64>,
    /// Swap limit, such as 1g; -1 for no limit (requires --limit-memory and Docker 29)
    #[arg(long, value_name = "BYTES", value_parser = swap_bytes, allow_negative_numbers = true)]
    memory_swap: Option<i64>,
    /// Memory swappiness, from 0 to 100; -1 for that of the node (requires Docker 29)
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(i64).range(-1..=100), allow_negative_numbers = true)]
    memory_swappiness: Option<i64>,
    /// CPU reservation
    #[arg(long, value_name = "NUMBER", value_parser = nano_cpus)]
    reserve_cpu: Option<i64>,
    /// Memory reservation
    #[arg(long, value_name = "BYTES", value_parser = memory_bytes)]
    reserve_memory: Option<i64>,
}

impl ResourceOptions {
    /// Writes what was given into `task`.
    pub(crate) fn apply(&self, task: &mut TaskSpec) {
        let amount = |of: &mut Option<Resources>, cpus: Option<i64>, memory: Option<i64>| {
            if cpus.is_some() || memory.is_some() {
                let of = of.get_or_insert_with(Resources::default);
                of.nano_cpus = cpus.unwrap_or(of.nano_cpus);
                of.memory_bytes = memory.unwrap_or(of.memory_bytes);
            }
        };
        let given = [self.limit_cpu, self.limit_memory, self.reserve_cpu, self.reserve_memory];
        if given.iter().any(Option::is_some) {
            let resources = task.resources.get_or_insert_default();
            amount(&mut resources.limits, self.limit_cpu, self.limit_memory);
            amount(&mut resources.reservations, self.reserve_cpu, self.reserve_memory);
        }
        if self.memory_swap.is_some() || self.memory_swappiness.is_some() {
            let resources = task.resources.get_or_insert_default();
            resources.swap_bytes = self.memory_swap.or(resources.swap_bytes);
            resources.memory_swappiness = self.memory_swappiness.or(resources.memory_swappiness);
        }
        // The limit of processes is the container's own; what runs no container has none.
        if let (Some(most), Ok(container)) = (self.limit_pids, container_of(task)) {
            container.pids_limit = most;
        }
    }
}

fn swap_bytes(text: &str) -> Result<i64, InvalidValue> {
    if text.trim() == "-1" { Ok(-1) } else { memory_bytes(text) }
}
