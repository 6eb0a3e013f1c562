//! The disks of the engines: images, volumes and logs.

use skep_diagnosis::{
    Action, ActionKind, Finding, Id, Risk, Severity, disk::FREE_BYTES_FULL, title,
};
use skep_objects::{image_cleanup::ImageCleanup, names};
use skep_proto::{skep::DiskSpace, swarmkit::Node};

use super::{Facts, actions, objects};

/// A disk is nearly full if less than this share of it is free, and also less than this many bytes.
const LIMITS: [(Severity, u64, u64); 2] =
    [(Severity::Problem, 3, 1 << 30), (Severity::Warning, 10, 20 << 30)];

/// Nodes whose disk is nearly full.
pub fn disks(facts: &Facts<'_>) -> Vec<Finding> {
    let Some((tables, samples)) = facts.tables.zip(facts.samples) else { return Vec::new() };
    let nodes = tables.all::<Node>().filter(|node| !skep_objects::node::is_paired_daemon(node));
    let cleanup = ImageCleanup::of(tables);
    let worst = nodes.filter_map(|node| {
        let report = samples.of_node(node)?;
        let disks = report.disk.iter().chain(&report.image_disk);
        disks.filter_map(|disk| finding(node, disk, cleanup)).min_by_key(|found| found.severity)
    });
    worst.collect()
}

fn finding(node: &Node, disk: &DiskSpace, cleanup: ImageCleanup) -> Option<Finding> {
    let free_percent = disk.free_bytes.saturating_mul(100).checked_div(disk.total_bytes)?;
    let inode_percent = disk.free_inodes.saturating_mul(100).checked_div(disk.total_inodes);
    let (severity, free) = LIMITS.into_iter().find_map(|(severity, percent, bytes)| {
        if free_percent < percent && disk.free_bytes < bytes {
            return Some((severity, format!("{} MiB ({free_percent}%)", disk.free_bytes >> 20)));
        }
        let inode_percent = inode_percent.filter(|free| *free < percent)?;
        Some((severity, format!("{} inodes ({inode_percent}%)", disk.free_inodes)))
    })?;
    let is_full =
        disk.free_bytes < FREE_BYTES_FULL || disk.total_inodes > 0 && disk.free_inodes == 0;
    let name = names::hostname(node);
    let what = format!("{name}: only {free} are free for Docker in {}", disk.path);
    let advice = "Images cannot be pulled, and volumes not written, on a full disk. Remove the \
                  images of old tasks, and see on that node what else takes the space:";
    let mut commands =
        vec![actions::on_node(Risk::None, ActionKind::PruneNode, &["prune"], objects::node(node))];
    if cleanup == ImageCleanup::Off {
        commands.push(Action::skep(
            Risk::None,
            ActionKind::EnableImageCleanup,
            ["swarm", "update", "--image-cleanup", "on"],
        ));
    }
    commands.push(Action::run(Risk::None, ["docker", "system", "df"]));
    Some(
        Finding::new(Id::NodeDisk, severity, title!("Docker's disk is nearly full"), what)
            .advice(Risk::None, advice)
            .level(u32::from(is_full))
            .actions(commands)
            .objects([objects::node(node)]),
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
                ..Default::default()
            };
            finding(&Node::default(), &disk, ImageCleanup::Off).map(|finding| finding.severity)
        };
        assert_eq!(severity(40, 500), Some(Severity::Problem));
        assert_eq!(severity(40, 3_000), Some(Severity::Warning));
        assert_eq!([severity(40, 5_000), severity(4_000, 100_000), severity(0, 0)], [None; 3]);
    }
}
