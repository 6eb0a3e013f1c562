//! The swarm, and the requests that initialize and join one. Types with tokens or keys do not
//! implement `Debug`.

use prost::bytes::Bytes;
use serde::{Deserialize, Serialize};
use skep_ca::rotation::target_issuer;
use skep_proto::{
    skep,
    swarmkit::{self, external_ca::CaProtocol},
};

use super::{
    Driver, Meta, Pairs, SpecError, TLSInfo, Text, Texts, annotated, duration, is_empty,
    nanoseconds, pairs,
};

#[derive(Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Swarm<'a> {
    #[serde(flatten)]
    pub info: ClusterInfo<'a>,
    pub join_tokens: JoinTokens<'a>,
}

/// The swarm without its join tokens.
#[derive(Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ClusterInfo<'a> {
    #[serde(rename = "ID")]
    pub id: Text<'a>,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: SwarmSpec<'a>,
    #[serde(rename = "TLSInfo")]
    pub tls_info: TLSInfo<'a>,
    pub root_rotation_in_progress: bool,
    pub default_addr_pool: Texts<'a>,
    pub subnet_size: u32,
    pub data_path_port: u32,
}

#[derive(Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct JoinTokens<'a> {
    pub worker: Text<'a>,
    pub manager: Text<'a>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename = "Spec", rename_all = "PascalCase")]
pub struct SwarmSpec<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub name: Text<'a>,
    pub labels: Option<Pairs<'a>>,
    pub orchestration: OrchestrationConfig,
    pub raft: RaftConfig,
    pub dispatcher: DispatcherConfig,
    #[serde(rename = "CAConfig")]
    pub ca_config: CAConfig<'a>,
    pub task_defaults: TaskDefaults<'a>,
    pub encryption_config: EncryptionConfig,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct OrchestrationConfig {
    #[serde(skip_serializing_if = "is_empty")]
    pub task_history_retention_limit: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct RaftConfig {
    #[serde(skip_serializing_if = "is_empty")]
    pub snapshot_interval: u64,
    #[serde(skip_serializing_if = "is_empty")]
    pub keep_old_snapshots: Option<u64>,
    #[serde(skip_serializing_if = "is_empty")]
    pub log_entries_for_slow_followers: u64,
    pub election_tick: u32,
    pub heartbeat_tick: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DispatcherConfig {
    /// Nanoseconds.
    #[serde(skip_serializing_if = "is_empty")]
    pub heartbeat_period: i64,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct CAConfig<'a> {
    /// Nanoseconds.
    #[serde(rename = "NodeCertExpiry", skip_serializing_if = "is_empty")]
    pub node_cert_expiry: i64,
    #[serde(rename = "ExternalCAs", skip_serializing_if = "is_empty")]
    pub external_cas: Vec<ExternalCA<'a>>,
    /// Imports a root CA. Neither the certificate nor its key is returned.
    #[serde(rename = "SigningCACert", skip_serializing)]
    pub signing_ca_cert: Text<'a>,
    #[serde(rename = "SigningCAKey", skip_serializing)]
    pub signing_ca_key: Text<'a>,
    #[serde(rename = "ForceRotate", skip_serializing_if = "is_empty")]
    pub force_rotate: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ExternalCA<'a> {
    pub protocol: Text<'a>,
    #[serde(rename = "URL")]
    pub url: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub options: Pairs<'a>,
    #[serde(rename = "CACert")]
    pub ca_cert: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct TaskDefaults<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub log_driver: Option<Driver<'a>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct EncryptionConfig {
    /// `None` if a request omits it.
    #[serde(serialize_with = "false_if_absent")]
    pub auto_lock_managers: Option<bool>,
}

fn false_if_absent<S: serde::Serializer>(flag: &Option<bool>, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_bool(flag.unwrap_or(false))
}

/// The body of `POST /swarm/init`.
#[derive(Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct InitRequest<'a> {
    pub listen_addr: Text<'a>,
    pub advertise_addr: Text<'a>,
    pub data_path_addr: Text<'a>,
    pub data_path_port: u32,
    pub force_new_cluster: bool,
    pub spec: SwarmSpec<'a>,
    pub auto_lock_managers: bool,
    pub availability: Text<'a>,
    pub default_addr_pool: Texts<'a>,
    pub subnet_size: u32,
}

/// The body of `POST /swarm/join`.
#[derive(Clone, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct JoinRequest<'a> {
    pub listen_addr: Text<'a>,
    pub advertise_addr: Text<'a>,
    pub data_path_addr: Text<'a>,
    pub remote_addrs: Texts<'a>,
    pub join_token: Text<'a>,
    pub availability: Text<'a>,
}

/// The body of `POST /swarm/unlock`, and the response of `GET /swarm/unlockkey`.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct UnlockRequest<'a> {
    pub unlock_key: Text<'a>,
}

impl<'a> From<&'a swarmkit::Cluster> for Swarm<'a> {
    fn from(cluster: &'a swarmkit::Cluster) -> Swarm<'a> {
        let tokens = cluster.root_ca.as_ref().and_then(|root| root.join_tokens.as_ref());
        let tokens = tokens.map(|tokens| JoinTokens {
            worker: (&tokens.worker).into(),
            manager: (&tokens.manager).into(),
        });
        Swarm { info: cluster.into(), join_tokens: tokens.unwrap_or_default() }
    }
}

impl<'a> From<&'a swarmkit::Cluster> for ClusterInfo<'a> {
    fn from(cluster: &'a swarmkit::Cluster) -> ClusterInfo<'a> {
        let root = cluster.root_ca.as_ref();
        // The issuer stays empty if the certificate cannot be parsed.
        let issuer = root.and_then(|root| target_issuer(root).ok());
        let (subject, public_key) =
            issuer.map(|issuer| (issuer.subject, issuer.public_key)).unwrap_or_default();
        ClusterInfo {
            id: (&cluster.id).into(),
            meta: cluster.meta.into(),
            spec: cluster.spec.as_ref().map(SwarmSpec::from).unwrap_or_else(|| SwarmSpec {
                labels: Some(Pairs::default()),
                ..SwarmSpec::default()
            }),
            tls_info: TLSInfo {
                trust_root: root
                    .map(|root| String::from_utf8_lossy(&root.ca_cert))
                    .unwrap_or_default(),
                cert_issuer_subject: subject,
                cert_issuer_public_key: public_key,
            },
            root_rotation_in_progress: root.is_some_and(|root| root.root_rotation.is_some()),
            default_addr_pool: (&cluster.default_address_pool).into(),
            subnet_size: cluster.subnet_size,
            data_path_port: cluster.vxlanudp_port,
        }
    }
}

impl<'a> From<&'a swarmkit::ClusterSpec> for SwarmSpec<'a> {
    fn from(spec: &'a swarmkit::ClusterSpec) -> SwarmSpec<'a> {
        let (name, labels) = annotated(spec.annotations.as_ref());
        let raft = spec.raft.unwrap_or_default();
        let history = spec.orchestration.unwrap_or_default().task_history_retention_limit;
        let heartbeat = spec.dispatcher.and_then(|dispatcher| dispatcher.heartbeat_period);
        let log_driver =
            spec.task_defaults.as_ref().and_then(|defaults| defaults.log_driver.as_ref());

        SwarmSpec {
            name,
            labels: Some(labels),
            orchestration: OrchestrationConfig { task_history_retention_limit: Some(history) },
            raft: RaftConfig {
                snapshot_interval: raft.snapshot_interval,
                keep_old_snapshots: Some(raft.keep_old_snapshots),
                log_entries_for_slow_followers: raft.log_entries_for_slow_followers,
                election_tick: raft.election_tick,
                heartbeat_tick: raft.heartbeat_tick,
            },
            dispatcher: DispatcherConfig {
                heartbeat_period: heartbeat.as_ref().map(nanoseconds).unwrap_or_default(),
            },
            ca_config: spec.ca_config.as_ref().map(CAConfig::from).unwrap_or_default(),
            task_defaults: TaskDefaults { log_driver: log_driver.map(Driver::from) },
            encryption_config: EncryptionConfig {
                auto_lock_managers: Some(
                    spec.encryption_config.unwrap_or_default().auto_lock_managers,
                ),
            },
        }
    }
}

impl<'a> From<&'a swarmkit::CaConfig> for CAConfig<'a> {
    fn from(config: &'a swarmkit::CaConfig) -> CAConfig<'a> {
        let external = |ca: &'a swarmkit::ExternalCa| ExternalCA {
            protocol: ca.protocol().as_str_name().to_ascii_lowercase().into(),
            url: (&ca.url).into(),
            options: pairs(&ca.options),
            ca_cert: String::from_utf8_lossy(&ca.ca_cert),
        };
        CAConfig {
            node_cert_expiry: config.node_cert_expiry.as_ref().map(nanoseconds).unwrap_or_default(),
            external_cas: config.external_cas.iter().map(external).collect(),
            signing_ca_cert: Text::default(),
            signing_ca_key: Text::default(),
            force_rotate: config.force_rotate,
        }
    }
}

impl TryFrom<SwarmSpec<'_>> for swarmkit::ClusterSpec {
    type Error = SpecError;

    fn try_from(spec: SwarmSpec) -> Result<swarmkit::ClusterSpec, SpecError> {
        spec.merged_into(swarmkit::ClusterSpec::default())
    }
}

impl SwarmSpec<'_> {
    /// Converts this spec into the one that replaces `stored`. The stored labels stay if the client
    /// sends none, not even an empty object.
    pub fn replacing(
        self,
        stored: swarmkit::ClusterSpec,
    ) -> Result<swarmkit::ClusterSpec, SpecError> {
        let labels = self.labels.clone();
        let mut spec = self.merged_into(stored)?;
        if let Some(labels) = labels {
            spec.annotations.get_or_insert_default().labels = labels.into_owned();
        }
        Ok(spec)
    }

    /// `spec` with what this one says. Zeroes and empty fields say nothing, except for the two that
    /// have no such value.
    pub fn merged_into(
        self,
        mut spec: swarmkit::ClusterSpec,
    ) -> Result<swarmkit::ClusterSpec, SpecError> {
        let annotations = spec.annotations.get_or_insert_default();
        set(&mut annotations.name, self.name.into());
        annotations.labels.extend(self.labels.unwrap_or_default().into_owned());
        let orchestration = spec.orchestration.get_or_insert_default();
        if let Some(limit) = self.orchestration.task_history_retention_limit {
            orchestration.task_history_retention_limit = limit;
        }
        let raft = spec.raft.get_or_insert_default();
        set(&mut raft.snapshot_interval, self.raft.snapshot_interval);
        raft.keep_old_snapshots = self.raft.keep_old_snapshots.unwrap_or(raft.keep_old_snapshots);
        set(&mut raft.log_entries_for_slow_followers, self.raft.log_entries_for_slow_followers);
        set(&mut raft.election_tick, self.raft.election_tick);
        set(&mut raft.heartbeat_tick, self.raft.heartbeat_tick);
        let dispatcher = spec.dispatcher.get_or_insert_default();
        set(&mut dispatcher.heartbeat_period, given(self.dispatcher.heartbeat_period));
        self.ca_config.merge_into(spec.ca_config.get_or_insert_default())?;
        let defaults = spec.task_defaults.get_or_insert_default();
        set(&mut defaults.log_driver, self.task_defaults.log_driver.map(Into::into));
        let encryption = spec.encryption_config.get_or_insert_default();
        if let Some(is_locked) = self.encryption_config.auto_lock_managers {
            encryption.auto_lock_managers = is_locked;
        }
        Ok(spec)
    }
}

impl CAConfig<'_> {
    fn merge_into(self, config: &mut swarmkit::CaConfig) -> Result<(), SpecError> {
        let bytes = |text: Text| Bytes::from(text.into_owned());
        let rotates = !self.signing_ca_cert.is_empty()
            || self.force_rotate != 0 && self.force_rotate != config.force_rotate;
        set(&mut config.node_cert_expiry, given(self.node_cert_expiry));
        set(&mut config.signing_ca_cert, bytes(self.signing_ca_cert));
        set(&mut config.signing_ca_key, bytes(self.signing_ca_key));
        set(&mut config.force_rotate, self.force_rotate);

        // Docker's clients omit an empty list. They empty it only when they rotate the root.
        if rotates || !self.external_cas.is_empty() {
            config.external_cas =
                self.external_cas.into_iter().map(TryInto::try_into).collect::<Result<_, _>>()?;
        }
        Ok(())
    }
}

impl TryFrom<ExternalCA<'_>> for swarmkit::ExternalCa {
    type Error = SpecError;

    fn try_from(ca: ExternalCA) -> Result<swarmkit::ExternalCa, SpecError> {
        let Some(protocol) = CaProtocol::from_str_name(&ca.protocol.to_ascii_uppercase()) else {
            return Err(SpecError::ExternalCaProtocol(ca.protocol.into()));
        };
        Ok(swarmkit::ExternalCa {
            protocol: protocol.into(),
            url: ca.url.into(),
            options: ca.options.into_owned(),
            ca_cert: Bytes::from(ca.ca_cert.into_owned()),
        })
    }
}

/// Sets what is given.
fn set<T: Default + PartialEq>(field: &mut T, new: T) {
    if !is_empty(&new) {
        *field = new;
    }
}

/// Returns `None` for zero, which means unset.
fn given(nanoseconds: i64) -> Option<skep_proto::prost_types::Duration> {
    (nanoseconds != 0).then(|| duration(nanoseconds))
}

/// Docker's command line sends this size when its user chose none.
const CLIENTS_SUBNET_SIZE: u32 = 24;

impl From<&InitRequest<'_>> for skep::InitRequest {
    /// Converts the request. The rest of its spec is merged into that of the new swarm.
    fn from(request: &InitRequest) -> skep::InitRequest {
        let spec = &request.spec;
        skep::InitRequest {
            advertise_addr: request.advertise_addr.to_string(),
            listen_addr: request.listen_addr.to_string(),
            force_new_cluster: request.force_new_cluster,
            autolock: request.auto_lock_managers
                || spec.encryption_config.auto_lock_managers == Some(true),
            availability: request.availability.to_string(),
            data_path_addr: request.data_path_addr.to_string(),
            default_address_pool: request.default_addr_pool.to_vec(),
            subnet_size: if request.subnet_size == CLIENTS_SUBNET_SIZE {
                0
            } else {
                request.subnet_size
            },
            node_cert_expiry: given(spec.ca_config.node_cert_expiry),
            heartbeat_period: given(spec.dispatcher.heartbeat_period),
            swarmkit_compatible_raft: false,
            snapshot_interval: spec.raft.snapshot_interval,
            data_path_port: request.data_path_port,
        }
    }
}

impl From<JoinRequest<'_>> for skep::JoinRequest {
    fn from(request: JoinRequest) -> skep::JoinRequest {
        skep::JoinRequest {
            remote_addrs: request.remote_addrs.into(),
            token: request.join_token.into(),
            advertise_addr: request.advertise_addr.into(),
            listen_addr: request.listen_addr.into(),
            availability: request.availability.into(),
            data_path_addr: request.data_path_addr.into(),
        }
    }
}

impl From<UnlockRequest<'_>> for skep::UnlockRequest {
    fn from(request: UnlockRequest) -> skep::UnlockRequest {
        skep::UnlockRequest { unlock_key: request.unlock_key.into() }
    }
}
