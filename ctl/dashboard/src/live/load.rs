//! The CPU, memory and disk in use, added up here so that a browser gets no row for each node.

use serde::Serialize;
use skep_client::channel::{Channel, accepting_recent};
use skep_proto::{
    roles::Permission,
    skep::{GetUsageRequest, UsageGroup, UsageRow, stats_client::StatsClient},
};
use tokio::sync::OnceCell;

use super::{Live, listing, tables::Kind};
use crate::user::grants;

#[derive(Serialize)]
struct Row<'u> {
    /// Whether any node reports its usage.
    is_known: bool,
    cpu: Amounts,
    memory: Amounts,
    /// The fullest disk. A sum would hide it.
    disk: Option<Disk<'u>>,
}

#[derive(Default, Serialize)]
struct Amounts {
    /// By all programs. A node of an older version reports only its tasks.
    used: u64,
    by_tasks: u64,
    /// The capacity of the nodes that report; 0 for a user who may not see the usage of nodes.
    total: u64,
}

impl Amounts {
    fn add(&mut self, by_machine: u64, by_tasks: u64, total: u64) {
        self.used = self.used.saturating_add(by_machine.max(by_tasks));
        self.by_tasks = self.by_tasks.saturating_add(by_tasks);
        self.total = self.total.saturating_add(total);
    }
}

#[derive(Serialize)]
struct Disk<'u> {
    node: &'u str,
    used: u64,
    total: u64,
}

/// Keeps the dashboard's totals of resource usage up to date. Never returns.
pub async fn run(live: Live, channel: Channel) {
    let client =
        StatsClient::new(channel.clone()).max_decoding_message_size(listing::REPLY_BYTES_MAX);
    // A user's view is started again when their grants change.
    let known_grants = OnceCell::new();
    let list = || async {
        // The usage of nodes is refused to a user of some stacks, and the audit log records that.
        let grants = known_grants.get_or_try_init(|| grants(channel.clone())).await.ok()?;
        let sees_nodes = grants.iter().any(|grant| grant.gives(Permission::View, None));
        let group = if sees_nodes { UsageGroup::Node } else { UsageGroup::Stack };
        let request = GetUsageRequest { group: group.into(), ..Default::default() };
        let reply = client.clone().get_usage(accepting_recent(request)).await.ok()?;
        serde_json::to_value(row(&reply.get_ref().rows, sees_nodes)).ok()
    };
    listing::follow(live, Kind::Load, list).await;
}

fn row(groups: &[UsageRow], are_nodes: bool) -> Row<'_> {
    let disks = groups.iter().filter_map(|node| {
        let disk = node.disk.as_ref().filter(|disk| disk.total_bytes > 0)?;
        let used = disk.total_bytes.saturating_sub(disk.free_bytes);
        Some(Disk { node: &node.name, used, total: disk.total_bytes })
    });
    let disk = disks.max_by_key(|disk| u128::from(disk.used) * 1000 / u128::from(disk.total));
    let mut row =
        Row { is_known: false, cpu: Amounts::default(), memory: Amounts::default(), disk };
    let capacity = |limit: u64| if are_nodes { limit } else { 0 };
    for group in groups {
        let Some(usage) = group.usage else { continue };
        row.is_known = true;
        let machine = group.machine_load.unwrap_or_default();
        row.cpu.add(machine.nano_cpus, usage.nano_cpus, capacity(group.limit_nano_cpus));
        row.memory.add(
            machine.memory_bytes,
            usage.memory_bytes,
            capacity(group.limit_memory_bytes),
        );
    }
    row
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_proto::skep::{DiskSpace, MachineLoad, ResourceUsage};

    use super::*;

    #[test]
    fn only_nodes_that_report_count_and_the_fullest_disk_is_shown() {
        let node = |name: &str, total_bytes, free_bytes| UsageRow {
            name: name.into(),
            usage: Some(ResourceUsage { nano_cpus: 1, memory_bytes: 10, ..Default::default() }),
            limit_nano_cpus: 4,
            limit_memory_bytes: 100,
            disk: Some(DiskSpace { total_bytes, free_bytes, ..Default::default() }),
            ..Default::default()
        };
        let silent = UsageRow { usage: None, ..node("silent", 0, 0) };
        let machine_load = Some(MachineLoad { nano_cpus: 3, memory_bytes: 50 });
        let nodes =
            [UsageRow { machine_load, ..node("large", 1000, 500) }, node("small", 10, 1), silent];
        assert_eq!(
            json!(row(&nodes, true)),
            json!({
                "is_known": true,
                "cpu": { "used": 4, "by_tasks": 2, "total": 8 },
                "memory": { "used": 60, "by_tasks": 20, "total": 200 },
                "disk": { "node": "small", "used": 9, "total": 10 },
            })
        );
        assert_eq!(row(&nodes, false).cpu.total, 0, "the limits of stacks are no capacity");
    }
}
