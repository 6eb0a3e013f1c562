//! Cluster volumes, from version 1.42 of the API.

use serde::{Deserialize, Serialize};
use skep_proto::swarmkit::{
    self,
    volume_access_mode::{self as access, AccessType, Scope, Sharing},
    volume_publish_status::State,
    volume_spec::VolumeAvailability,
};

use super::{
    Empty, Meta, Pairs, SpecError, Text, Texts, Topology, annotated, annotations, is_empty, pairs,
    time::Time,
};

/// The API's word for each access scope. In this table and the following ones, the first word is
/// the default.
const SCOPES: [(Scope, &str); 2] = [(Scope::SingleNode, "single"), (Scope::MultiNode, "multi")];
const SHARINGS: [(Sharing, &str); 4] = [
    (Sharing::None, "none"),
    (Sharing::ReadOnly, "readonly"),
    (Sharing::OneWriter, "onewriter"),
    (Sharing::All, "all"),
];
const AVAILABILITIES: [(VolumeAvailability, &str); 3] = [
    (VolumeAvailability::Active, "active"),
    (VolumeAvailability::Pause, "pause"),
    (VolumeAvailability::Drain, "drain"),
];
const STATES: [(State, &str); 4] = [
    (State::PendingPublish, "pending-publish"),
    (State::Published, "published"),
    (State::PendingNodeUnpublish, "pending-node-unpublish"),
    (State::PendingUnpublish, "pending-controller-unpublish"),
];

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Volume<'a> {
    cluster_volume: ClusterVolume<'a>,
    created_at: Time,
    pub driver: Text<'a>,
    pub labels: Pairs<'a>,
    mountpoint: &'static str,
    pub name: Text<'a>,
    options: Pairs<'a>,
    scope: &'static str,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ClusterVolume<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    #[serde(flatten)]
    meta: Meta,
    spec: ClusterVolumeSpec<'a>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    publish_status: Vec<PublishStatus<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    info: Option<Info<'a>>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct PublishStatus<'a> {
    #[serde(rename = "NodeID")]
    node_id: &'a str,
    state: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    publish_context: Pairs<'a>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Info<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    capacity_bytes: i64,
    #[serde(skip_serializing_if = "is_empty")]
    volume_context: Pairs<'a>,
    #[serde(rename = "VolumeID")]
    volume_id: &'a str,
    #[serde(skip_serializing_if = "is_empty")]
    accessible_topology: Vec<Topology<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct VolumeCreate<'a> {
    /// `None` for a volume of one engine.
    pub cluster_volume_spec: Option<ClusterVolumeSpec<'a>>,
    pub driver: Text<'a>,
    driver_opts: Pairs<'a>,
    labels: Pairs<'a>,
    name: Text<'a>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct VolumeUpdate<'a> {
    pub spec: ClusterVolumeSpec<'a>,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ClusterVolumeSpec<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    group: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    access_mode: Option<AccessMode<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    accessibility_requirements: Option<TopologyRequirement<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    capacity_range: Option<CapacityRange>,
    #[serde(skip_serializing_if = "is_empty")]
    secrets: Vec<VolumeSecret<'a>>,
    availability: Text<'a>,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct AccessMode<'a> {
    scope: Text<'a>,
    sharing: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    mount_volume: Option<MountVolume<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    block_volume: Option<Empty>,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct MountVolume<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    fs_type: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    mount_flags: Texts<'a>,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct TopologyRequirement<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    requisite: Vec<Topology<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    preferred: Vec<Topology<'a>>,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct CapacityRange {
    required_bytes: i64,
    limit_bytes: i64,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct VolumeSecret<'a> {
    key: Text<'a>,
    secret: Text<'a>,
}

impl<'a> From<&'a swarmkit::Volume> for Volume<'a> {
    fn from(volume: &'a swarmkit::Volume) -> Volume<'a> {
        let (spec, meta) = (volume.spec.as_ref(), Meta::from(volume.meta));
        let (name, labels) = annotated(spec.and_then(|spec| spec.annotations.as_ref()));
        let driver =
            spec.and_then(|spec| spec.driver.as_ref()).map(super::Driver::from).unwrap_or_default();
        let statuses = volume.publish_status.iter().map(|status| PublishStatus {
            node_id: &status.node_id,
            state: word(&STATES, status.state()),
            publish_context: pairs(&status.publish_context),
        });
        let info = volume.volume_info.as_ref().map(|info| Info {
            capacity_bytes: info.capacity_bytes,
            volume_context: pairs(&info.volume_context),
            volume_id: &info.volume_id,
            accessible_topology: topologies(&info.accessible_topology),
        });
        let spec = spec.map(ClusterVolumeSpec::from).unwrap_or_default();

        Volume {
            cluster_volume: ClusterVolume {
                id: &volume.id,
                meta,
                spec,
                publish_status: statuses.collect(),
                info,
            },
            created_at: meta.created_at,
            driver: driver.name,
            labels,
            mountpoint: "",
            name,
            options: driver.options,
            scope: "global",
        }
    }
}

impl<'a> From<&'a swarmkit::VolumeSpec> for ClusterVolumeSpec<'a> {
    fn from(spec: &'a swarmkit::VolumeSpec) -> ClusterVolumeSpec<'a> {
        let secrets = spec.secrets.iter().map(|secret| VolumeSecret {
            key: (&secret.key).into(),
            secret: (&secret.secret).into(),
        });
        ClusterVolumeSpec {
            group: (&spec.group).into(),
            access_mode: spec.access_mode.as_ref().map(|mode| AccessMode {
                scope: word(&SCOPES, mode.scope()),
                sharing: word(&SHARINGS, mode.sharing()),
                mount_volume: match &mode.access_type {
                    Some(AccessType::Mount(mount)) => Some(MountVolume {
                        fs_type: (&mount.fs_type).into(),
                        mount_flags: (&mount.mount_flags).into(),
                    }),
                    _ => None,
                },
                block_volume: matches!(mode.access_type, Some(AccessType::Block(_)))
                    .then_some(Empty {}),
            }),
            accessibility_requirements: spec.accessibility_requirements.as_ref().map(
                |requirement| TopologyRequirement {
                    requisite: topologies(&requirement.requisite),
                    preferred: topologies(&requirement.preferred),
                },
            ),
            capacity_range: spec.capacity_range.map(|range| CapacityRange {
                required_bytes: range.required_bytes,
                limit_bytes: range.limit_bytes,
            }),
            secrets: secrets.collect(),
            availability: word(&AVAILABILITIES, spec.availability()),
        }
    }
}

impl ClusterVolumeSpec<'_> {
    /// `None` if it is left out.
    pub fn availability(&self) -> Result<Option<VolumeAvailability>, SpecError> {
        let value = meaning(&AVAILABILITIES, &self.availability, SpecError::Availability)?;
        Ok((!self.availability.is_empty()).then_some(value))
    }
}

impl TryFrom<VolumeCreate<'_>> for swarmkit::VolumeSpec {
    type Error = SpecError;

    fn try_from(asked: VolumeCreate) -> Result<swarmkit::VolumeSpec, SpecError> {
        let spec = asked.cluster_volume_spec.unwrap_or_default();
        let messages = |all: Vec<Topology>| {
            all.into_iter()
                .map(|topology| swarmkit::Topology { segments: topology.segments.into_owned() })
                .collect()
        };
        let secret = |secret: VolumeSecret| swarmkit::VolumeSecret {
            key: secret.key.into(),
            secret: secret.secret.into(),
        };

        Ok(swarmkit::VolumeSpec {
            availability: spec.availability()?.unwrap_or_default().into(),
            annotations: Some(annotations(asked.name, asked.labels)),
            group: spec.group.into(),
            driver: Some(super::Driver { name: asked.driver, options: asked.driver_opts }.into()),
            access_mode: spec.access_mode.map(AccessMode::into_message).transpose()?,
            secrets: spec.secrets.into_iter().map(secret).collect(),
            accessibility_requirements: spec.accessibility_requirements.map(|requirement| {
                swarmkit::TopologyRequirement {
                    requisite: messages(requirement.requisite),
                    preferred: messages(requirement.preferred),
                }
            }),
            capacity_range: spec.capacity_range.map(|range| swarmkit::CapacityRange {
                required_bytes: range.required_bytes,
                limit_bytes: range.limit_bytes,
            }),
        })
    }
}

impl AccessMode<'_> {
    fn into_message(self) -> Result<swarmkit::VolumeAccessMode, SpecError> {
        let mount = self.mount_volume.map(|mount| access::MountVolume {
            fs_type: mount.fs_type.into(),
            mount_flags: mount.mount_flags.into(),
        });
        let block = self.block_volume.map(|_| AccessType::Block(access::BlockVolume {}));
        Ok(swarmkit::VolumeAccessMode {
            scope: meaning(&SCOPES, &self.scope, SpecError::Scope)?.into(),
            sharing: meaning(&SHARINGS, &self.sharing, SpecError::Sharing)?.into(),
            access_type: mount.map(AccessType::Mount).or(block),
        })
    }
}

fn topologies(all: &[swarmkit::Topology]) -> Vec<Topology<'_>> {
    all.iter().map(|topology| Topology { segments: pairs(&topology.segments) }).collect()
}

fn word<T: PartialEq>(table: &[(T, &'static str)], value: T) -> Text<'static> {
    table.iter().find(|(known, _)| *known == value).map_or("", |(_, word)| word).into()
}

fn meaning<T: Copy>(
    table: &[(T, &str)],
    word: &str,
    error: fn(String) -> SpecError,
) -> Result<T, SpecError> {
    let found = table.iter().find(|(_, known)| word.is_empty() || known.eq_ignore_ascii_case(word));
    found.map(|(value, _)| *value).ok_or_else(|| error(word.to_owned()))
}
