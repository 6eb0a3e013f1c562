//! Differences between versions of the API.

use skep_proto::swarmkit;

use super::{
    ContainerSpec, Mount, Node, Service, ServiceSpec, SpecError, Task, TaskSpec, nameserver,
};

/// The first minor version with `SwapBytes` and `MemorySwappiness`.
const SWAP_SINCE: u32 = 52;

impl Service<'_> {
    /// Drops what version `1.minor` of the API does not have.
    pub fn for_version(&mut self, minor: u32) {
        self.spec.for_version(minor);
        if let Some(previous) = &mut self.previous_spec {
            previous.for_version(minor);
        }
        if minor < 41 {
            self.service_status = None;
            self.job_status = None;
        }
    }
}

impl Task<'_> {
    /// Drops what version `1.minor` of the API does not have, except from the spec, which other
    /// tasks share.
    pub(super) fn for_version(&mut self, minor: u32) {
        if minor < 42 {
            self.volumes.clear();
        }
        if minor < 41 {
            self.job_iteration = None;
        }
    }
}

impl Node<'_> {
    /// Drops what version `1.minor` of the API does not have.
    pub fn for_version(&mut self, minor: u32) {
        if minor < 42 {
            self.description.csi_info.clear();
        }
    }
}

impl ServiceSpec<'_> {
    /// Drops what version `1.minor` of the API does not have, from what its clients send as from
    /// what they are shown.
    pub fn for_version(&mut self, minor: u32) {
        if minor < 41 {
            self.mode.replicated_job = None;
            self.mode.global_job = None;
        }
        self.task_template.for_version(minor);
    }

    /// Converts the spec like [`replacing`](Self::replacing), for a client that was shown `stored`
    /// in version `1.minor`. A task template that it left unchanged keeps all newer settings. A
    /// changed one keeps the swap settings, as with a stock engine.
    pub fn replacing_for_version(
        self,
        stored: &swarmkit::ServiceSpec,
        minor: u32,
    ) -> Result<swarmkit::ServiceSpec, SpecError> {
        let mut spec = self.replacing(stored)?;
        let [sent, shown] = [&spec, stored].map(|spec| {
            let mut template = ServiceSpec::from(spec).task_template;
            template.for_version(minor);
            template
        });
        if sent == shown {
            spec.task.clone_from(&stored.task);
        } else if minor < SWAP_SINCE
            && let Some(old) = stored.task.as_ref().and_then(|task| task.resources.as_ref())
            && let Some(new) = spec.task.as_mut().and_then(|task| task.resources.as_mut())
        {
            let has_memory_limit =
                new.limits.as_ref().is_some_and(|limits| limits.memory_bytes > 0);
            new.swap_bytes = old.swap_bytes.filter(|_| has_memory_limit);
            new.memory_swappiness = old.memory_swappiness;
        }
        Ok(spec)
    }
}

impl TaskSpec<'_> {
    /// Drops what version `1.minor` of the API does not have.
    pub fn for_version(&mut self, minor: u32) {
        if let Some(resources) = &mut self.resources {
            if minor < SWAP_SINCE {
                resources.swap_bytes = None;
                resources.memory_swappiness = None;
            }
            if minor < 41
                && let Some(limits) = &mut resources.limits
            {
                limits.pids = 0;
            }
        }
        if minor < 40
            && let Some(placement) = &mut self.placement
        {
            placement.max_replicas = 0;
        }
        if let Some(container) = &mut self.container_spec {
            container.for_version(minor);
        }
    }
}

impl ContainerSpec<'_> {
    fn for_version(&mut self, minor: u32) {
        self.mounts.iter_mut().for_each(|mount| mount.for_version(minor));
        // Older managers have stored any text, and new clients also use old versions of the API.
        if let Some(dns) = &mut self.dns_config {
            dns.nameservers.to_mut().retain(|text| nameserver::check(text).is_ok());
        }
        if minor < 46 {
            self.oom_score_adj = 0;
        }
        if minor < 44 {
            if let Some(privileges) = &mut self.privileges {
                privileges.seccomp = None;
                privileges.app_armor = None;
                privileges.no_new_privileges = None;
            }
            if let Some(health) = &mut self.healthcheck {
                health.start_interval = 0;
            }
        }
        if minor < 41 {
            self.capability_add = Default::default();
            self.capability_drop = Default::default();
            self.ulimits.clear();
        }
        if minor < 40 {
            self.sysctls = Default::default();
            if let Some(credentials) =
                self.privileges.as_mut().and_then(|all| all.credential_spec.as_mut())
            {
                credentials.config = Default::default();
            }
            self.configs.iter_mut().for_each(|config| config.runtime = None);
        }
    }
}

impl Mount<'_> {
    fn for_version(&mut self, minor: u32) {
        if minor < 46
            && let Some(tmpfs) = &mut self.tmpfs_options
        {
            tmpfs.options.clear();
        }
        if minor < 45
            && let Some(volume) = &mut self.volume_options
        {
            volume.subpath = Default::default();
        }
        let Some(bind) = &mut self.bind_options else { return };
        if minor < 44 {
            bind.read_only_non_recursive = false;
            bind.read_only_force_recursive = false;
        }
        if minor < 42 {
            bind.create_mountpoint = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_old_version_lacks_what_came_later() {
        let sent = json!({
            "Name": "web",
            "TaskTemplate": {
                "ContainerSpec": {
                    "Image": "nginx",
                    "Sysctls": { "a.b": "1" },
                    "CapabilityAdd": ["CAP_CHOWN"],
                    "OomScoreAdj": 5,
                    "Privileges": { "NoNewPrivileges": true },
                },
                "Resources": { "Limits": { "Pids": 9 }, "SwapBytes": 1 },
                "Placement": { "MaxReplicas": 2 },
            },
            "Mode": { "GlobalJob": {} },
        })
        .to_string();

        let shown = |minor| {
            let mut spec: ServiceSpec = crate::json::read(sent.as_bytes()).unwrap();
            spec.for_version(minor);
            let value = serde_json::to_value(&spec).unwrap();
            let present =
                |path: &&str| value.pointer(path).is_some_and(|found| *found != json!(false));
            [
                "/TaskTemplate/Resources/SwapBytes",
                "/TaskTemplate/ContainerSpec/OomScoreAdj",
                "/TaskTemplate/ContainerSpec/Privileges/NoNewPrivileges",
                "/TaskTemplate/ContainerSpec/CapabilityAdd",
                "/TaskTemplate/Resources/Limits/Pids",
                "/Mode/GlobalJob",
                "/TaskTemplate/ContainerSpec/Sysctls",
                "/TaskTemplate/Placement/MaxReplicas",
            ]
            .iter()
            .filter(|path| present(path))
            .count()
        };

        for (minor, fields) in [(52, 8), (51, 7), (45, 6), (43, 5), (40, 2), (39, 0)] {
            assert_eq!(shown(minor), fields, "1.{minor}");
        }
    }
}
