//! The privileges of a container, its secrets and configs, and its log driver.

use skep_objects::{network::ports::KEEPALIVE_SYSCTL, quote::bare};
use skep_proto::swarmkit::{Config, ContainerSpec, Driver, Privileges, config_reference::Target};

use super::{Checked, Checker, never};
use crate::policy::{Exception, Feature, capability};

/// The capabilities that every container has by default. A spec may drop all capabilities and add
/// these back.
const DEFAULT_CAPABILITIES: [&str; 14] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "KILL",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
];

/// Drivers that write on the node, and options that open no file or socket.
const LOG_DRIVERS: [&str; 5] = ["", "none", "json-file", "local", "journald"];
const LOG_OPTIONS: [&str; 10] = [
    "max-size",
    "max-file",
    "compress",
    "tag",
    "labels",
    "labels-regex",
    "env",
    "env-regex",
    "mode",
    "max-buffer-size",
];

impl Checker<'_> {
    pub(super) fn container(&self, container: &ContainerSpec) -> Checked {
        container.privileges.as_ref().map_or(Ok(()), privileges)?;
        for name in container.capability_add.iter().map(|name| capability(name)) {
            if !DEFAULT_CAPABILITIES.contains(&name.as_str()) {
                self.needs(
                    Exception::Capability(name.clone()),
                    &format!("the capability {}", bare(&name)),
                )?;
            }
        }
        // `skep up` sets this one itself, and engines refuse it on the network of the host.
        let has_sysctl = container.sysctls.keys().any(|name| name != KEEPALIVE_SYSCTL);
        self.needs_feature(has_sysctl, Feature::Sysctls, "a sysctl")?;
        self.needs_feature(!container.ulimits.is_empty(), Feature::Sysctls, "a ulimit")?;
        self.needs_feature(container.oom_score_adj < 0, Feature::Sysctls, "a negative OOM score")?;
        self.needs_feature(
            container.isolation != 0,
            Feature::Sysctls,
            "an isolation other than the default",
        )?;
        let selects_devices = container.env.iter().any(|variable| variable.starts_with("NVIDIA_"));
        self.needs_feature(selects_devices, Feature::Devices, "a variable of NVIDIA's runtime")?;
        container.secrets.iter().try_for_each(|secret| self.secret(&secret.secret_id))?;
        container.configs.iter().try_for_each(|config| {
            never(matches!(config.target, Some(Target::Runtime(_))), "a config for the runtime")?;
            self.reference::<Config>(&config.config_id)
        })
    }

    pub(super) fn log_driver(&self, driver: Option<&Driver>) -> Checked {
        let Some(Driver { name, options }) = driver else { return Ok(()) };
        self.needs_feature(
            !LOG_DRIVERS.contains(&name.as_str()),
            Feature::LogDrivers,
            &format!("the log driver {}", bare(name)),
        )?;
        options.keys().try_for_each(|option| {
            self.needs_feature(
                !LOG_OPTIONS.contains(&option.as_str()),
                Feature::LogDrivers,
                &format!("the log option {}", bare(option)),
            )
        })
    }
}

fn privileges(privileges: &Privileges) -> Checked {
    let Privileges { credential_spec, selinux_context, seccomp, apparmor, no_new_privileges: _ } =
        privileges;
    never(credential_spec.as_ref().is_some_and(|spec| spec.source.is_some()), "a credential spec")?;
    never(
        selinux_context.as_ref().is_some_and(|context| *context != Default::default()),
        "an SELinux context",
    )?;
    never(
        seccomp.as_ref().is_some_and(|seccomp| *seccomp != Default::default()),
        "a seccomp profile other than the default",
    )?;
    never(apparmor.is_some_and(|apparmor| apparmor != Default::default()), "turning AppArmor off")
}
