//! The privileges of a container.

use prost::bytes::Bytes;
use serde::{Deserialize, Serialize};
use skep_proto::swarmkit::{
    self,
    privileges::{
        self, app_armor_opts::AppArmorMode, credential_spec::Source, seccomp_opts::SeccompMode,
    },
};

use super::{SpecError, Text, is_empty};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct Privileges<'a> {
    pub credential_spec: Option<CredentialSpec<'a>>,
    #[serde(rename = "SELinuxContext")]
    pub selinux_context: Option<SELinuxContext<'a>>,
    /// Since 1.44.
    #[serde(skip_serializing_if = "is_empty")]
    pub seccomp: Option<SeccompOpts<'a>>,
    /// Since 1.44.
    #[serde(skip_serializing_if = "is_empty")]
    pub app_armor: Option<AppArmorOpts<'a>>,
    /// Since 1.44.
    #[serde(skip_serializing_if = "is_empty")]
    pub no_new_privileges: Option<bool>,
}

/// Where the credentials of a managed service account (Windows) are: one of the three.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct CredentialSpec<'a> {
    pub config: Text<'a>,
    pub file: Text<'a>,
    pub registry: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SELinuxContext<'a> {
    pub disable: bool,
    pub user: Text<'a>,
    pub role: Text<'a>,
    #[serde(rename = "Type")]
    pub kind: Text<'a>,
    pub level: Text<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SeccompOpts<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub mode: Text<'a>,
    #[serde(with = "super::base64", skip_serializing_if = "is_empty")]
    pub profile: Bytes,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct AppArmorOpts<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub mode: Text<'a>,
}

impl<'a> From<&'a swarmkit::Privileges> for Privileges<'a> {
    fn from(privileges: &'a swarmkit::Privileges) -> Privileges<'a> {
        let selinux = |context: &'a privileges::SeLinuxContext| SELinuxContext {
            disable: context.disable,
            user: (&context.user).into(),
            role: (&context.role).into(),
            kind: (&context.r#type).into(),
            level: (&context.level).into(),
        };
        let mode = |name: &str| name.to_ascii_lowercase().into();
        Privileges {
            credential_spec: privileges.credential_spec.as_ref().map(CredentialSpec::from),
            selinux_context: privileges.selinux_context.as_ref().map(selinux),
            seccomp: privileges.seccomp.as_ref().map(|seccomp| SeccompOpts {
                mode: mode(seccomp.mode().as_str_name()),
                profile: seccomp.profile.clone(),
            }),
            app_armor: privileges
                .apparmor
                .as_ref()
                .map(|armor| AppArmorOpts { mode: mode(armor.mode().as_str_name()) }),
            no_new_privileges: Some(privileges.no_new_privileges),
        }
    }
}

impl<'a> From<&'a privileges::CredentialSpec> for CredentialSpec<'a> {
    fn from(spec: &'a privileges::CredentialSpec) -> CredentialSpec<'a> {
        let none = CredentialSpec::default();
        match &spec.source {
            Some(Source::Config(id)) => CredentialSpec { config: id.into(), ..none },
            Some(Source::File(name)) => CredentialSpec { file: name.into(), ..none },
            Some(Source::Registry(name)) => CredentialSpec { registry: name.into(), ..none },
            None => none,
        }
    }
}

impl TryFrom<Privileges<'_>> for swarmkit::Privileges {
    type Error = SpecError;

    fn try_from(privileges: Privileges) -> Result<swarmkit::Privileges, SpecError> {
        let seccomp = |seccomp: SeccompOpts| {
            let mode = SeccompMode::from_str_name(&seccomp.mode.to_ascii_uppercase());
            privileges::SeccompOpts {
                mode: mode.unwrap_or_default().into(),
                profile: seccomp.profile,
            }
        };
        let apparmor = |armor: AppArmorOpts| {
            let mode = AppArmorMode::from_str_name(&armor.mode.to_ascii_uppercase());
            privileges::AppArmorOpts { mode: mode.unwrap_or_default().into() }
        };
        Ok(swarmkit::Privileges {
            credential_spec: privileges.credential_spec.map(TryInto::try_into).transpose()?,
            selinux_context: privileges.selinux_context.map(|context| privileges::SeLinuxContext {
                disable: context.disable,
                user: context.user.into(),
                role: context.role.into(),
                r#type: context.kind.into(),
                level: context.level.into(),
            }),
            seccomp: privileges.seccomp.map(seccomp),
            apparmor: privileges.app_armor.map(apparmor),
            no_new_privileges: privileges.no_new_privileges.unwrap_or_default(),
        })
    }
}

impl TryFrom<CredentialSpec<'_>> for privileges::CredentialSpec {
    type Error = SpecError;

    fn try_from(spec: CredentialSpec) -> Result<privileges::CredentialSpec, SpecError> {
        let all = [
            (r#""config""#, Source::Config(spec.config.into())),
            (r#""file""#, Source::File(spec.file.into())),
            (r#""registry""#, Source::Registry(spec.registry.into())),
        ];
        let is_given = |source: &Source| match source {
            Source::Config(name) | Source::File(name) | Source::Registry(name) => !name.is_empty(),
        };
        let mut given: Vec<_> = all.into_iter().filter(|(_, source)| is_given(source)).collect();
        let names: Vec<&str> = given.iter().map(|(name, _)| *name).collect();
        match names.as_slice() {
            [] => Err(SpecError::NoCredentialSpec),
            [_] => {
                let source = given.pop().map(|(_, source)| source);
                Ok(privileges::CredentialSpec { source })
            }
            [one, other] => Err(SpecError::SeveralCredentialSpecs(format!("{one} and {other}"))),
            [rest @ .., last] => {
                let names = format!("{}, and {last}", rest.join(", "));
                Err(SpecError::SeveralCredentialSpecs(names))
            }
        }
    }
}
