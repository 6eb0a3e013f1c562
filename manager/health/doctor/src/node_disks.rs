//! The disks of the engines: images, volumes and logs.

use skep_diagnosis::{
    Action, ActionKind, Finding, Id, Risk, Severity, disk::FREE_BYTES_FULL, title,
};
use skep_objects::{
    cluster,
    images::image_cleanup::{self, ImageCleanup},
    names,
    node::machines,
};
use skep_proto::{
    skep::{DiskSpace, LargeLog},
    swarmkit::{Node, Service, Task},
};

use super::{Facts, LISTED_MAX, actions, objects};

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
        commands.push(enable_cleanup());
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

fn enable_cleanup() -> Action {
    let words = ["swarm", "update", "--image-cleanup", "on"];
    Action::skep(Risk::None, ActionKind::EnableImageCleanup, words)
}

/// A swarm from before the default, whose operator has not chosen.
pub fn cleanup(facts: &Facts<'_>) -> Vec<Finding> {
    let has_engine = facts.tables.zip(facts.samples).is_some_and(|(tables, samples)| {
        machines(tables)
            .any(|node| samples.of_node(node).is_some_and(|report| report.disk.is_some()))
    });
    let is_unset =
        facts.cluster().is_some_and(|swarm| cluster::label(swarm, image_cleanup::LABEL).is_none());
    let finding = || {
        let what = "the images of old tasks stay on the nodes, also when a disk fills up";
        Finding::new(
            Id::ImageCleanupOff,
            Severity::Note,
            title!("old images are not removed"),
            what,
        )
        .advice(Risk::None, "New swarms remove those that can be pulled again. Choose on or off:")
        .actions([enable_cleanup()])
    };
    (has_engine && is_unset).then(finding).into_iter().collect()
}

/// Reports the containers whose logs are not rotated, and have become large.
pub fn large_logs(facts: &Facts<'_>) -> Vec<Finding> {
    let Some((tables, samples)) = facts.tables.zip(facts.samples) else { return Vec::new() };
    let finding = |node: &Node, log: &LargeLog| {
        let task = tables.get_text::<Task>(&log.task_id).filter(|task| task.node_id == node.id);
        let service = task.and_then(|task| tables.get_text::<Service>(&task.service_id));
        let what = format!(
            "{}: the log of container {} has {:.1} GiB",
            names::hostname(node),
            log.container_name,
            log.size_bytes as f64 / f64::from(1 << 30)
        );

        let found = Finding::warning(Id::LargeLog, title!("a log is large"), what);
        match service {
            Some(service) => {
                let limit = [
                    "update",
                    "--log-driver",
                    "json-file",
                    "--log-opt",
                    "max-size=20m",
                    "--log-opt",
                    "max-file=5",
                ];
                found
                    .advice(Risk::None, "A limit applies only to new containers.")
                    .advice(Risk::StopsTasks, "This replaces its tasks:")
                    .actions([actions::on_service(
                        Risk::StopsTasks,
                        ActionKind::Run,
                        &limit,
                        service,
                    )])
                    .objects([objects::service(service), objects::node(node)])
            }
            None => found
                .advice(Risk::None, "Create the container again, with the log option max-size.")
                .objects([objects::node(node)]),
        }
    };

    let logs = machines(tables).flat_map(|node| {
        let logs = samples.of_machine(node).into_iter().flat_map(|machine| &machine.large_logs);
        logs.map(move |log| finding(node, log))
    });
    logs.take(LISTED_MAX).collect()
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
