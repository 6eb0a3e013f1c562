//! The disks of the engines: images, volumes and logs.

use skep_diagnosis::{Finding, Severity, finding::command};
use skep_objects::names;
use skep_proto::{skep::DiskSpace, swarmkit::Node};

use super::Facts;

/// A disk is nearly full if less than this share of it is free, and also less than this many bytes.
const LIMITS: [(Severity, u64, u64); 2] =
    [(Severity::Problem, 3, 1 << 30), (Severity::Warning, 10, 20 << 30)];

/// Nodes whose disk is nearly full.
pub fn disks(facts: &Facts<'_>) -> Vec<Finding> {
    let Some((tables, samples)) = facts.tables.zip(facts.samples) else { return Vec::new() };
    let nodes = tables.all::<Node>().filter(|node| !skep_objects::node::is_paired_daemon(node));
    nodes.filter_map(|node| finding(node, samples.of_node(node)?.disk.as_ref()?)).collect()
}

fn finding(node: &Node, disk: &DiskSpace) -> Option<Finding> {
    let free_percent = disk.free_bytes.saturating_mul(100).checked_div(disk.total_bytes)?;
    let (severity, ..) = LIMITS
        .into_iter()
        .find(|(_, percent, bytes)| free_percent < *percent && disk.free_bytes < *bytes)?;
    let what = format!(
        "{}: only {} MiB ({free_percent}%) are free for Docker in {}",
        names::hostname(node),
        disk.free_bytes >> 20,
        disk.path
    );
    let advice = "Images cannot be pulled, and volumes not written, on a full disk. On that node, see what takes the space:";
    Some(
        Finding::new("node-disk", severity, what, advice)
            .commands([command(["docker", "system", "df"])])
            .objects([&node.id]),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_nearly_full_by_its_share_and_by_its_bytes() {
        let severity = |total_gib: u64, free_mib: u64| {
            let disk = DiskSpace {
                total_bytes: total_gib << 30,
                free_bytes: free_mib << 20,
                path: "/var/lib/docker".into(),
            };
            finding(&Node::default(), &disk).map(|finding| finding.severity)
        };
        assert_eq!(severity(40, 500), Some(Severity::Problem));
        assert_eq!(severity(40, 3_000), Some(Severity::Warning));
        assert_eq!([severity(40, 5_000), severity(4_000, 100_000), severity(0, 0)], [None; 3]);
    }
}
