//! Describes this machine in the format that managers expect.

use skep_proto::swarmkit::{
    EngineDescription, NodeDescription, Platform, PluginDescription, Resources,
};

/// Describes this machine: platform, CPUs, memory, and this program's version as the engine
/// version. Unknown values are zero. Reads a small kernel file.
pub fn of_this_machine(hostname: &str) -> NodeDescription {
    let cpus = std::thread::available_parallelism().map_or(0, |n| n.get());
    let memory = skep_host::total_memory_bytes().unwrap_or(0);
    described(hostname, cpus, memory)
}

/// A description with these values.
pub fn described(hostname: &str, cpus: usize, memory_bytes: i64) -> NodeDescription {
    NodeDescription {
        hostname: hostname.to_owned(),
        platform: Some(Platform {
            // Engines report the machine name of `uname -m`.
            architecture: std::env::consts::ARCH.to_owned(),
            os: std::env::consts::OS.to_owned(),
        }),
        resources: Some(Resources {
            nano_cpus: i64::try_from(cpus).unwrap_or(i64::MAX).saturating_mul(1_000_000_000),
            memory_bytes,
            ..Default::default()
        }),
        engine: Some(EngineDescription {
            engine_version: concat!("skep-", env!("CARGO_PKG_VERSION")).to_owned(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// The built-in plugins of a stock engine on Linux, in its order: type and name.
const ENGINE_PLUGINS: &[(&str, &str)] = &[
    ("Log", "awslogs"),
    ("Log", "fluentd"),
    ("Log", "gcplogs"),
    ("Log", "gelf"),
    ("Log", "journald"),
    ("Log", "json-file"),
    ("Log", "local"),
    ("Log", "splunk"),
    ("Log", "syslog"),
    ("Network", "bridge"),
    ("Network", "host"),
    ("Network", "ipvlan"),
    ("Network", "macvlan"),
    ("Network", "null"),
    ("Network", "overlay"),
    ("Volume", "local"),
];

/// Adds the plugins of a stock engine, for a node that replaces one. Managers only assign tasks to
/// nodes with the required plugins.
pub fn with_engine_plugins(mut description: NodeDescription) -> NodeDescription {
    let plugin = |&(kind, name): &(&str, &str)| PluginDescription {
        r#type: kind.to_owned(),
        name: name.to_owned(),
    };
    description.engine.get_or_insert_default().plugins =
        ENGINE_PLUGINS.iter().map(plugin).collect();
    description
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_says_who_runs_and_on_what() {
        let described = described("host", 2, 1 << 30);
        assert_eq!(described.hostname, "host");
        assert_eq!(described.resources.unwrap().nano_cpus, 2_000_000_000);
        assert_eq!(described.platform.unwrap().os, "linux");
        let version = described.engine.unwrap().engine_version;
        assert!(version.starts_with("skep-"), "{version}");
    }

    #[test]
    fn who_stands_in_for_an_engine_has_its_plugins() {
        let engine = with_engine_plugins(described("host", 2, 1 << 30)).engine.unwrap();
        let networks: Vec<_> =
            engine.plugins.iter().filter(|p| p.r#type == "Network").map(|p| &*p.name).collect();
        assert_eq!(networks, ["bridge", "host", "ipvlan", "macvlan", "null", "overlay"]);
        assert!(engine.plugins.is_sorted_by_key(|plugin| (&plugin.r#type, &plugin.name)));
        assert!(engine.engine_version.starts_with("skep-"), "the rest stays");
    }
}
