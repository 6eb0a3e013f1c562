//! The support for fields under `skep up`, where it differs from `skep stack deploy`.

use super::{FIELDS, Field, Support};

/// The support of a field in a Compose project.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnderUp {
    /// The field is treated as under `stack deploy`.
    Unchanged,
    /// The field gets the meaning that it has in Compose. The text says how.
    Translated(&'static str),
    /// The field is ignored, and the application works the same without it.
    Harmless,
    /// The field is ignored, and the application would behave differently without it.
    Loss,
}

/// The fields that swarm mode lacks and that describe a container, and limit nothing. Any other
/// such field is a loss, unless it is translated.
const HARMLESS: &[&str] = &[
    "services.*.annotations",
    "services.*.cpu_shares",
    "services.*.networks.*.priority",
    "services.*.oom_kill_disable",
    "services.*.pull_refresh_after",
    "services.*.volumes.bind.selinux",
];

const CPU_LIMIT: &str = "a limit of CPUs";
const FIXED: &str = "a [fixed address](../guides/networks.md#fixed-addresses), for one replica";
const HELD: &str = "as under Compose, through a [holder](../guides/devices.md)";
const ONLY_HOST: &str = "`host`, through a [holder](../guides/devices.md); others are refused";
const WORDS: &str = "split into words as by Compose";

const TRANSLATED: &[(&str, &str)] = &[
    (
        "services.*.build",
        "built by your Docker, and [sent to the managers](../guides/images.md#build-without-a-registry)",
    ),
    ("services.*.cgroup", ONLY_HOST),
    ("services.*.command", WORDS),
    ("services.*.container_name", "a name that resolves"),
    ("services.*.cpu_period", CPU_LIMIT),
    ("services.*.cpu_quota", CPU_LIMIT),
    ("services.*.deploy.resources.reservations.devices", HELD),
    ("services.*.device_cgroup_rules", HELD),
    ("services.*.devices", HELD),
    ("services.*.domainname", "added to `hostname`"),
    ("services.*.entrypoint", WORDS),
    ("services.*.env_file", "read as a `.env` file"),
    ("services.*.environment", "`{{` is text, not a template"),
    ("services.*.gpus", HELD),
    ("services.*.hostname", "also a name that resolves"),
    ("services.*.ipc", ONLY_HOST),
    (
        "services.*.labels",
        "those of Skep count for the service, and behind its proxy those of Traefik",
    ),
    ("services.*.links", "names that resolve, and the order of the start"),
    (
        "services.*.network_mode",
        "`host`, `bridge`, `none` and [`service:NAME`](../guides/devices.md#a-vpn-and-its-guests); others are refused",
    ),
    ("services.*.networks.*.ipv4_address", FIXED),
    ("services.*.networks.*.ipv6_address", FIXED),
    ("services.*.pid", ONLY_HOST),
    ("services.*.ports", "also [on one address](../guides/networks.md#ports-on-one-address)"),
    ("services.*.ports.host_ip", "as in `ports`"),
    ("services.*.privileged", HELD),
    ("services.*.pull_policy", "decides when the registry is asked"),
    ("services.*.restart", "`no` runs once; the default is `on-failure`"),
    ("services.*.runtime", HELD),
    ("services.*.security_opt", "other options are refused"),
    ("services.*.tmpfs", "`uid` or `gid` together with `mode` is refused"),
    ("services.*.userns_mode", ONLY_HOST),
    ("services.*.uts", ONLY_HOST),
    (
        "services.*.volumes",
        "[files and data](../guides/compose.md#files-and-folders-of-the-project)",
    ),
    ("services.*.volumes_from", "the same mounts, on the same node"),
    ("networks.*.driver", "`bridge` becomes `overlay`; `macvlan` and `ipvlan` are refused"),
    (
        "networks.*.driver_opts",
        "of a bridge: `host_binding_ipv4` counts for ports; those that restrict traffic are refused",
    ),
];

impl Field {
    /// Returns how `skep up` supports the field.
    pub fn under_up(&self) -> UnderUp {
        if let Some((_, how)) = TRANSLATED.iter().find(|(path, _)| *path == self.path) {
            return UnderUp::Translated(how);
        }
        match self.support {
            Support::Same | Support::More(_) => UnderUp::Unchanged,
            Support::Impossible { .. } if HARMLESS.contains(&self.path) => UnderUp::Harmless,
            Support::Impossible { .. } => UnderUp::Loss,
        }
    }

    /// Returns the last segment of the field's path. Users give this name to accept that the field
    /// is dropped.
    pub fn name(&self) -> &'static str {
        self.path.rsplit('.').next().unwrap_or(self.path)
    }
}

/// Whether a field of this name may lose its meaning under `skep up`.
pub fn is_ignorable(name: &str) -> bool {
    FIELDS.iter().any(|field| field.name() == name && field.under_up() != UnderUp::Unchanged)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_listed_fields_exist() {
        for path in HARMLESS.iter().chain(TRANSLATED.iter().map(|(path, _)| path)) {
            assert!(FIELDS.iter().any(|field| field.path == *path), "{path}");
        }
    }
}
