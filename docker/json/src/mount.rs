//! The mounts of a container.

use serde::{Deserialize, Serialize};
use serde_json::json;
use skep_proto::swarmkit::{
    self,
    mount::{Consistency, Type, bind_options::Propagation},
};

use super::{Driver, Pairs, SpecError, Text, is_empty, pairs, words};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename = "mount.Mount", rename_all = "PascalCase")]
pub struct Mount<'a> {
    #[serde(rename = "Type", skip_serializing_if = "is_empty")]
    pub kind: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub source: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub target: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub read_only: bool,
    #[serde(skip_serializing_if = "is_empty")]
    pub consistency: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub bind_options: Option<BindOptions<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub volume_options: Option<VolumeOptions<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub tmpfs_options: Option<TmpfsOptions>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename = "mount.BindOptions", rename_all = "PascalCase")]
pub struct BindOptions<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub propagation: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub non_recursive: bool,
    /// Since 1.42.
    #[serde(skip_serializing_if = "is_empty")]
    pub create_mountpoint: bool,
    /// Since 1.44.
    #[serde(skip_serializing_if = "is_empty")]
    pub read_only_non_recursive: bool,
    /// Since 1.44.
    #[serde(skip_serializing_if = "is_empty")]
    pub read_only_force_recursive: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename = "mount.VolumeOptions", rename_all = "PascalCase")]
pub struct VolumeOptions<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub no_copy: bool,
    #[serde(skip_serializing_if = "is_empty")]
    pub labels: Pairs<'a>,
    /// Since 1.45.
    #[serde(skip_serializing_if = "is_empty")]
    pub subpath: Text<'a>,
    #[serde(skip_serializing_if = "is_empty")]
    pub driver_config: Option<Driver<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename = "mount.TmpfsOptions", rename_all = "PascalCase")]
pub struct TmpfsOptions {
    #[serde(skip_serializing_if = "is_empty")]
    pub size_bytes: i64,
    #[serde(skip_serializing_if = "is_empty")]
    pub mode: u32,
    /// Each a name, or a name and its value. Since 1.46.
    #[serde(skip_serializing_if = "is_empty")]
    pub options: Vec<Vec<String>>,
}

/// Converts the name of a protocol enum value to Docker's word, which is the same in lower case.
fn word(name: &'static str) -> Text<'static> {
    name.to_ascii_lowercase().into()
}

impl<'a> From<&'a swarmkit::Mount> for Mount<'a> {
    fn from(mount: &'a swarmkit::Mount) -> Mount<'a> {
        let consistency = match mount.consistency() {
            Consistency::Default => Text::default(),
            other => word(other.as_str_name()),
        };
        Mount {
            kind: words::mount_type(mount.r#type()).into(),
            source: (&mount.source).into(),
            target: (&mount.target).into(),
            read_only: mount.readonly,
            consistency,
            bind_options: mount.bind_options.map(BindOptions::from),
            volume_options: mount.volume_options.as_ref().map(VolumeOptions::from),
            tmpfs_options: mount.tmpfs_options.as_ref().map(TmpfsOptions::from),
        }
    }
}

impl From<swarmkit::mount::BindOptions> for BindOptions<'_> {
    fn from(bind: swarmkit::mount::BindOptions) -> Self {
        BindOptions {
            propagation: word(bind.propagation().as_str_name()),
            non_recursive: bind.nonrecursive,
            create_mountpoint: bind.createmountpoint,
            read_only_non_recursive: bind.readonlynonrecursive,
            read_only_force_recursive: bind.readonlyforcerecursive,
        }
    }
}

impl<'a> From<&'a swarmkit::mount::VolumeOptions> for VolumeOptions<'a> {
    fn from(volume: &'a swarmkit::mount::VolumeOptions) -> VolumeOptions<'a> {
        VolumeOptions {
            no_copy: volume.nocopy,
            labels: pairs(&volume.labels),
            subpath: (&volume.subpath).into(),
            driver_config: volume.driver_config.as_ref().map(Driver::from),
        }
    }
}

impl From<&swarmkit::mount::TmpfsOptions> for TmpfsOptions {
    fn from(tmpfs: &swarmkit::mount::TmpfsOptions) -> TmpfsOptions {
        TmpfsOptions {
            size_bytes: tmpfs.size_bytes,
            mode: tmpfs.mode,
            options: options(&tmpfs.options),
        }
    }
}

/// Docker stores the list as JSON, which may be `null`; others may have stored `noexec,uid=1`.
fn options(stored: &str) -> Vec<Vec<String>> {
    serde_json::from_str::<Option<_>>(stored).map(Option::unwrap_or_default).unwrap_or_else(|_| {
        let options = stored.split(',').filter(|option| !option.is_empty());
        options.map(|option| option.splitn(2, '=').map(str::to_owned).collect()).collect()
    })
}

impl TryFrom<Mount<'_>> for swarmkit::Mount {
    type Error = SpecError;

    fn try_from(mount: Mount) -> Result<swarmkit::Mount, SpecError> {
        let kind = match Type::from_str_name(&mount.kind.to_ascii_uppercase()) {
            None if !mount.kind.is_empty() => return Err(SpecError::MountType(mount.kind.into())),
            kind => kind.unwrap_or_default(),
        };
        let consistency = Consistency::from_str_name(&mount.consistency.to_ascii_uppercase());
        Ok(swarmkit::Mount {
            r#type: kind.into(),
            source: mount.source.into(),
            target: mount.target.into(),
            readonly: mount.read_only,
            consistency: consistency.unwrap_or_default().into(),
            // Empty options count as absent, as in the stock engine.
            bind_options: match mount.bind_options.filter(|bind| !is_empty(bind)) {
                Some(bind) => Some(bind.try_into()?),
                None => None,
            },
            volume_options: mount.volume_options.map(|volume| swarmkit::mount::VolumeOptions {
                nocopy: volume.no_copy,
                labels: volume.labels.into_owned(),
                driver_config: volume.driver_config.map(Into::into),
                subpath: volume.subpath.into(),
            }),
            tmpfs_options: mount.tmpfs_options.map(Into::into),
        })
    }
}

impl TryFrom<BindOptions<'_>> for swarmkit::mount::BindOptions {
    type Error = SpecError;

    fn try_from(bind: BindOptions) -> Result<swarmkit::mount::BindOptions, SpecError> {
        let propagation = match Propagation::from_str_name(&bind.propagation.to_ascii_uppercase()) {
            None if !bind.propagation.is_empty() => {
                return Err(SpecError::MountPropagation(bind.propagation.into()));
            }
            propagation => propagation.unwrap_or_default(),
        };
        Ok(swarmkit::mount::BindOptions {
            propagation: propagation.into(),
            nonrecursive: bind.non_recursive,
            createmountpoint: bind.create_mountpoint,
            readonlynonrecursive: bind.read_only_non_recursive,
            readonlyforcerecursive: bind.read_only_force_recursive,
        })
    }
}

impl From<TmpfsOptions> for swarmkit::mount::TmpfsOptions {
    fn from(tmpfs: TmpfsOptions) -> swarmkit::mount::TmpfsOptions {
        let options = match tmpfs.options.as_slice() {
            [] => String::new(),
            options => json!(options).to_string(),
        };
        swarmkit::mount::TmpfsOptions { size_bytes: tmpfs.size_bytes, mode: tmpfs.mode, options }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_of_tmpfs_are_listed_however_they_are_stored() {
        let listed = vec![vec!["noexec".to_owned()], vec!["uid".to_owned(), "1".to_owned()]];
        for (stored, expected) in [
            (r#"[["noexec"],["uid","1"]]"#, &listed),
            ("noexec,uid=1", &listed),
            ("null", &vec![]),
            ("", &vec![]),
        ] {
            assert_eq!(options(stored), *expected, "{stored}");
        }
    }
}
