//! Daemons of a release that is too old for this one.

use skep_diagnosis::{Finding, Id, Risk, title};
use skep_objects::{
    names::hostname,
    node::{check_version, is_down},
};
use skep_proto::{
    swarmkit::Node,
    version::{self, TooOld},
};

use super::{Facts, LISTED_MAX, name, objects};

/// Reports the managers by the version in their report, and other nodes by the recorded one.
pub fn old_daemons(facts: &Facts<'_>) -> Vec<Finding> {
    let managers = facts.reports().filter_map(|(manager, report)| {
        let old = version::check(&report.version).err()?;
        Some(finding(name(manager), old, true).objects([objects::manager(manager)]))
    });

    let has_report = |node: &Node| facts.reports().any(|(manager, _)| manager.node_id == node.id);
    let nodes = facts.tables.into_iter().flat_map(|tables| tables.all::<Node>());
    let others = nodes.filter_map(|node| {
        let old = check_version(node).err()?;
        if has_report(node) || is_down(node) {
            return None;
        }
        let is_manager = node.manager_status.is_some();
        Some(finding(hostname(node), old, is_manager).objects([objects::node(node)]))
    });
    managers.chain(others).take(LISTED_MAX).collect()
}

fn finding(hostname: &str, old: TooOld, is_manager: bool) -> Finding {
    let effect = if is_manager {
        "it does not count for the quorum"
    } else {
        "its containers keep running, but get no backups, moves or HTTPS routes"
    };
    let what = format!("{hostname} {old}: {effect}");
    Finding::problem(Id::UnsupportedVersion, title!("skepd is too old"), what)
        .advice(Risk::None, "Upgrade skepd there, and restart it.")
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::node_status::State;

    use super::{super::samples::*, *};

    #[test]
    fn a_manager_that_is_too_old_is_a_problem() {
        let mut managers = [manager("a"), manager("b"), manager("c")];
        report(&mut managers[1]).version = format!("{}.0", version::OLDEST_SUPPORTED);
        report(&mut managers[2]).version = "0.6.0".into();
        let found = old_daemons(&facts(&managers));
        assert_eq!(with_objects(found), ["unsupported-version Problem: id-c"]);
    }

    #[tokio::test]
    async fn an_old_recorded_version_counts_unless_the_node_is_down_or_reports_a_newer_one() {
        let nodes = [("upgraded", State::Ready), ("old", State::Ready), ("down", State::Down)];
        let (_leader, view) = stored(nodes.map(|(name, state)| {
            let mut node = engine(name);
            node.status.get_or_insert_default().set_state(state);
            let description = node.description.get_or_insert_default();
            description.engine.get_or_insert_default().engine_version = "skep-0.6.0".into();
            node
        }))
        .await;
        let managers = [manager("upgraded")];

        let found = old_daemons(&Facts { tables: Some(&view), ..facts(&managers) });

        assert_eq!(with_objects(found), ["unsupported-version Problem: id-old"]);
    }
}
