//! The container of a task.

use serde::{Deserialize, Serialize};
use skep_proto::swarmkit::{
    self, config_reference,
    container_spec::{self, Isolation},
    secret_reference,
};

use super::{
    Empty, Mount, Pairs, Privileges, SpecError, Text, Texts, duration, is_empty, nanoseconds,
    pairs, words,
};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ContainerSpec<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub image: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub labels: Pairs<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub command: Texts<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub args: Texts<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub hostname: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub env: Texts<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub dir: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub user: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub groups: Texts<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub privileges: Option<Privileges<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub init: Option<bool>,
    #[serde(skip_serializing_if = "is_empty")]
    pub stop_signal: Text<'a>,
    #[serde(rename = "TTY", skip_serializing_if = "is_empty")]
    pub tty: bool,
    #[serde(skip_serializing_if = "is_empty")]
    pub open_stdin: bool,
    #[serde(skip_serializing_if = "is_empty")]
    pub read_only: bool,
    #[serde(skip_serializing_if = "is_empty")]
    pub mounts: Vec<Mount<'a>>,
    /// Nanoseconds.
    #[serde(skip_serializing_if = "is_empty")]
    pub stop_grace_period: Option<i64>,
    #[serde(skip_serializing_if = "is_empty")]
    pub healthcheck: Option<HealthConfig<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub hosts: Texts<'a>,
    #[serde(rename = "DNSConfig", skip_serializing_if = "is_empty")]
    pub dns_config: Option<DNSConfig<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub secrets: Vec<SecretReference<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub configs: Vec<ConfigReference<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub isolation: Text<'a>,
    /// Since 1.40.
    #[serde(skip_serializing_if = "is_empty")]
    pub sysctls: Pairs<'a>,
    /// Since 1.41.
    #[serde(skip_serializing_if = "is_empty")]
    pub capability_add: Texts<'a>,
    /// Since 1.41.
    #[serde(skip_serializing_if = "is_empty")]
    pub capability_drop: Texts<'a>,
    /// Since 1.41.
    #[serde(skip_serializing_if = "is_empty")]
    pub ulimits: Vec<Ulimit<'a>>,
    /// Since 1.46.
    #[serde(skip_serializing_if = "is_empty")]
    pub oom_score_adj: i64,
}

/// Durations are in nanoseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename = "container.HealthConfig", rename_all = "PascalCase")]
pub struct HealthConfig<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub test: Texts<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub interval: i64,
    #[serde(skip_serializing_if = "is_empty")]
    pub timeout: i64,
    #[serde(skip_serializing_if = "is_empty")]
    pub start_period: i64,
    /// Since 1.44.
    #[serde(skip_serializing_if = "is_empty")]
    pub start_interval: i64,
    #[serde(skip_serializing_if = "is_empty")]
    pub retries: i32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DNSConfig<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub nameservers: Texts<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub search: Texts<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub options: Texts<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SecretReference<'a> {
    pub file: Option<FileTarget<'a>>,
    #[serde(rename = "SecretID")]
    pub secret_id: Text<'a>,
    pub secret_name: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ConfigReference<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub file: Option<FileTarget<'a>>,
    /// Set if the config is for the engine itself, as a credential specification. Since 1.40.
    #[serde(skip_serializing_if = "is_empty")]
    pub runtime: Option<Empty>,
    #[serde(rename = "ConfigID")]
    pub config_id: Text<'a>,
    pub config_name: Text<'a>,
}

/// Docker's SecretReferenceFileTarget and ConfigReferenceFileTarget.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct FileTarget<'a> {
    pub name: Text<'a>,
    #[serde(rename = "UID")]
    pub uid: Text<'a>,
    #[serde(rename = "GID")]
    pub gid: Text<'a>,
    pub mode: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename = "container.Ulimit", rename_all = "PascalCase")]
pub struct Ulimit<'a> {
    pub name: Text<'a>,
    pub hard: i64,
    pub soft: i64,
}

impl<'a> From<&'a swarmkit::ContainerSpec> for ContainerSpec<'a> {
    fn from(spec: &'a swarmkit::ContainerSpec) -> ContainerSpec<'a> {
        let ulimit = |limit: &'a container_spec::Ulimit| Ulimit {
            name: (&limit.name).into(),
            hard: limit.hard,
            soft: limit.soft,
        };
        ContainerSpec {
            image: (&spec.image).into(),
            labels: pairs(&spec.labels),
            command: (&spec.command).into(),
            args: (&spec.args).into(),
            hostname: (&spec.hostname).into(),
            env: (&spec.env).into(),
            dir: (&spec.dir).into(),
            user: (&spec.user).into(),
            groups: (&spec.groups).into(),
            privileges: spec.privileges.as_ref().map(Privileges::from),
            init: spec.init,
            stop_signal: (&spec.stop_signal).into(),
            tty: spec.tty,
            open_stdin: spec.open_stdin,
            read_only: spec.read_only,
            mounts: spec.mounts.iter().map(Mount::from).collect(),
            stop_grace_period: spec.stop_grace_period.as_ref().map(nanoseconds),
            healthcheck: spec.healthcheck.as_ref().map(HealthConfig::from),
            hosts: (&spec.hosts).into(),
            dns_config: spec.dns_config.as_ref().map(|dns| DNSConfig {
                nameservers: (&dns.nameservers).into(),
                search: (&dns.search).into(),
                options: (&dns.options).into(),
            }),
            secrets: spec.secrets.iter().map(SecretReference::from).collect(),
            configs: spec.configs.iter().map(ConfigReference::from).collect(),
            isolation: words::isolation(spec.isolation()).into(),
            sysctls: pairs(&spec.sysctls),
            capability_add: (&spec.capability_add).into(),
            capability_drop: (&spec.capability_drop).into(),
            ulimits: spec.ulimits.iter().map(ulimit).collect(),
            oom_score_adj: spec.oom_score_adj,
        }
    }
}

impl<'a> From<&'a swarmkit::HealthConfig> for HealthConfig<'a> {
    fn from(health: &'a swarmkit::HealthConfig) -> HealthConfig<'a> {
        HealthConfig {
            test: (&health.test).into(),
            interval: health.interval.as_ref().map(nanoseconds).unwrap_or_default(),
            timeout: health.timeout.as_ref().map(nanoseconds).unwrap_or_default(),
            start_period: health.start_period.as_ref().map(nanoseconds).unwrap_or_default(),
            start_interval: health.start_interval.as_ref().map(nanoseconds).unwrap_or_default(),
            retries: health.retries,
        }
    }
}

impl<'a> From<&'a swarmkit::FileTarget> for FileTarget<'a> {
    fn from(file: &'a swarmkit::FileTarget) -> FileTarget<'a> {
        FileTarget {
            name: (&file.name).into(),
            uid: (&file.uid).into(),
            gid: (&file.gid).into(),
            mode: file.mode,
        }
    }
}

impl<'a> From<&'a swarmkit::SecretReference> for SecretReference<'a> {
    fn from(secret: &'a swarmkit::SecretReference) -> SecretReference<'a> {
        let file = secret.target.as_ref();
        SecretReference {
            file: file.map(|secret_reference::Target::File(file)| file.into()),
            secret_id: (&secret.secret_id).into(),
            secret_name: (&secret.secret_name).into(),
        }
    }
}

impl<'a> From<&'a swarmkit::ConfigReference> for ConfigReference<'a> {
    fn from(config: &'a swarmkit::ConfigReference) -> ConfigReference<'a> {
        let (file, runtime) = match &config.target {
            Some(config_reference::Target::File(file)) => (Some(file.into()), None),
            Some(config_reference::Target::Runtime(_)) => (None, Some(Empty {})),
            None => (None, None),
        };
        ConfigReference {
            file,
            runtime,
            config_id: (&config.config_id).into(),
            config_name: (&config.config_name).into(),
        }
    }
}

impl TryFrom<ContainerSpec<'_>> for swarmkit::ContainerSpec {
    type Error = SpecError;

    fn try_from(spec: ContainerSpec) -> Result<swarmkit::ContainerSpec, SpecError> {
        let all = [Isolation::Default, Isolation::Process, Isolation::Hyperv];
        let isolation = spec.isolation.to_ascii_lowercase();
        let isolation = words::meaning(&isolation, all, words::isolation).unwrap_or_default();
        let ulimit = |limit: Ulimit| container_spec::Ulimit {
            name: limit.name.into(),
            soft: limit.soft,
            hard: limit.hard,
        };
        Ok(swarmkit::ContainerSpec {
            image: spec.image.into(),
            labels: spec.labels.into_owned(),
            command: spec.command.into(),
            args: spec.args.into(),
            hostname: spec.hostname.into(),
            env: spec.env.into(),
            dir: spec.dir.into(),
            user: spec.user.into(),
            groups: spec.groups.into(),
            privileges: spec.privileges.map(TryInto::try_into).transpose()?,
            init: spec.init,
            tty: spec.tty,
            open_stdin: spec.open_stdin,
            read_only: spec.read_only,
            stop_signal: spec.stop_signal.into(),
            mounts: spec.mounts.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            stop_grace_period: spec.stop_grace_period.map(duration),
            // Credentials come in a header.
            pull_options: None,
            secrets: spec.secrets.into_iter().map(Into::into).collect(),
            configs: spec.configs.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?,
            hosts: spec.hosts.into(),
            dns_config: spec.dns_config.map(|dns| container_spec::DnsConfig {
                nameservers: dns.nameservers.into(),
                search: dns.search.into(),
                options: dns.options.into(),
            }),
            healthcheck: spec.healthcheck.map(Into::into),
            isolation: isolation.into(),
            // Docker has it in the resource limits of the task.
            pids_limit: 0,
            sysctls: spec.sysctls.into_owned(),
            capability_add: spec.capability_add.into(),
            capability_drop: spec.capability_drop.into(),
            ulimits: spec.ulimits.into_iter().map(ulimit).collect(),
            oom_score_adj: spec.oom_score_adj,
        })
    }
}

impl From<HealthConfig<'_>> for swarmkit::HealthConfig {
    fn from(health: HealthConfig) -> swarmkit::HealthConfig {
        swarmkit::HealthConfig {
            test: health.test.into(),
            interval: Some(duration(health.interval)),
            timeout: Some(duration(health.timeout)),
            retries: health.retries,
            start_period: Some(duration(health.start_period)),
            // Engines that are older than this field do not set it.
            start_interval: (health.start_interval != 0).then(|| duration(health.start_interval)),
        }
    }
}

impl From<FileTarget<'_>> for swarmkit::FileTarget {
    fn from(file: FileTarget) -> swarmkit::FileTarget {
        swarmkit::FileTarget {
            name: file.name.into(),
            uid: file.uid.into(),
            gid: file.gid.into(),
            mode: file.mode,
        }
    }
}

impl From<SecretReference<'_>> for swarmkit::SecretReference {
    fn from(secret: SecretReference) -> swarmkit::SecretReference {
        swarmkit::SecretReference {
            secret_id: secret.secret_id.into(),
            secret_name: secret.secret_name.into(),
            target: secret.file.map(|file| secret_reference::Target::File(file.into())),
        }
    }
}

impl TryFrom<ConfigReference<'_>> for swarmkit::ConfigReference {
    type Error = SpecError;

    fn try_from(config: ConfigReference) -> Result<swarmkit::ConfigReference, SpecError> {
        let target = match (config.file, config.runtime) {
            (Some(file), None) => config_reference::Target::File(file.into()),
            (None, Some(_)) => config_reference::Target::Runtime(swarmkit::RuntimeTarget {}),
            (None, None) => return Err(SpecError::ConfigWithoutTarget),
            (Some(_), Some(_)) => return Err(SpecError::ConfigWithTwoTargets),
        };
        Ok(swarmkit::ConfigReference {
            config_id: config.config_id.into(),
            config_name: config.config_name.into(),
            target: Some(target),
        })
    }
}
