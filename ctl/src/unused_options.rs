//! Options that have no effect in their combination. They only cause a warning, because scripts
//! have them.

use clap::{ArgMatches, parser::ValueSource};

/// An option, with the value that it must have, and the options that have no effect beside it. All
/// are named by their IDs.
const OVERRIDES: &[(&str, Option<&str>, &[&str])] = &[
    ("quiet", None, &["format"]),
    ("dry_run", None, &["wait", "detach", "deadline", "at_deadline", "max_parallel"]),
    ("detach", Some("true"), &["wait"]),
    ("clear", None, &["format", "quiet"]),
    ("raw", None, &["no_task_ids", "no_trunc", "no_resolve"]),
    ("mode", Some("global"), &["replicas_max_per_node", "placement_pref"]),
    (
        "restart_condition",
        Some("none"),
        &["restart_delay", "restart_max_attempts", "restart_window"],
    ),
    (
        "force_new_cluster",
        None,
        &[
            "autolock",
            "availability",
            "cert_expiry",
            "data_path_addr",
            "data_path_port",
            "default_addr_pool",
            "default_addr_pool_mask_length",
            "dispatcher_heartbeat",
            "snapshot_interval",
            "swarmkit_compatible_raft",
        ],
    ),
];

/// A warning for each such option of the command line.
pub fn warnings(mut matches: &ArgMatches) -> Vec<String> {
    while let Some((_, inner)) = matches.subcommand() {
        matches = inner;
    }
    let is_given = |id: &str| {
        matches.ids().any(|given| given == id)
            && matches.value_source(id) == Some(ValueSource::CommandLine)
    };
    let has = |id: &str, value: &str| {
        matches.get_raw(id).into_iter().flatten().any(|given| given.eq_ignore_ascii_case(value))
    };
    let spelled = |id: &str| format!("--{}", id.replace('_', "-"));
    let mut found = Vec::new();
    for (id, value, overridden) in OVERRIDES {
        // In a dry run, --quiet is about progress, and --format about the result.
        if is_given(id)
            && !(*id == "quiet" && is_given("dry_run"))
            && value.is_none_or(|value| has(id, value))
        {
            let cause =
                value.map_or_else(|| spelled(id), |value| format!("{}={value}", spelled(id)));
            let unused = overridden.iter().filter(|other| is_given(other));
            found.extend(
                unused.map(|other| format!("{} has no effect with {cause}", spelled(other))),
            );
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;
    use crate::commands::Arguments;

    #[test]
    fn each_rule_applies_to_a_real_command() {
        for (line, count) in [
            ("service ls --format json", 0),
            ("service ls -q --format json", 1),
            ("service create --dry-run -d x", 1),
            ("node drain --dry-run --deadline 1s --at-deadline activate --max-parallel 1 n", 3),
            ("stack deploy -c f --dry-run --wait 1s s", 1),
            ("swarm ca --rotate -d --wait 1s", 1),
            ("stack history --clear --format json s", 1),
            ("service logs --raw --no-task-ids --no-trunc --no-resolve s", 3),
            (
                "service create --mode global --replicas-max-per-node 1 --placement-pref spread=node.labels.a x",
                2,
            ),
            ("service create --mode replicated --replicas-max-per-node 1 x", 0),
            (
                "service update --restart-condition none --restart-delay 1s --restart-max-attempts 1 --restart-window 1s s",
                3,
            ),
            (
                "swarm init --force-new-cluster --advertise-addr a --autolock --data-path-port 5000",
                2,
            ),
        ] {
            let matches =
                Arguments::command().get_matches_from(["skep"].into_iter().chain(line.split(' ')));
            assert_eq!(warnings(&matches).len(), count, "{line}: {:?}", warnings(&matches));
        }
    }
}
