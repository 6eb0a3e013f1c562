//! Secrets and configs. The data of a secret is accepted, but never returned.

use prost::bytes::Bytes;
use serde::{Deserialize, Serialize};
use skep_proto::swarmkit;

use super::{Driver, Meta, Pairs, Text, annotated, annotations, is_empty};

#[derive(Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Secret<'a> {
    #[serde(rename = "ID")]
    pub id: Text<'a>,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: SecretSpec<'a>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct SecretSpec<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub name: Text<'a>,
    pub labels: Pairs<'a>,
    #[serde(deserialize_with = "super::base64::deserialize", skip_serializing)]
    pub data: Bytes,
    #[serde(skip_serializing_if = "is_empty")]
    pub driver: Option<Driver<'a>>,
    #[serde(skip_serializing_if = "is_empty")]
    pub templating: Option<Driver<'a>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Config<'a> {
    #[serde(rename = "ID")]
    pub id: Text<'a>,
    #[serde(flatten)]
    pub meta: Meta,
    pub spec: ConfigSpec<'a>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ConfigSpec<'a> {
    #[serde(skip_serializing_if = "is_empty")]
    pub name: Text<'a>,
    pub labels: Pairs<'a>,
    #[serde(with = "super::base64", skip_serializing_if = "is_empty")]
    pub data: Bytes,
    #[serde(skip_serializing_if = "is_empty")]
    pub templating: Option<Driver<'a>>,
}

impl<'a> From<&'a swarmkit::Secret> for Secret<'a> {
    fn from(secret: &'a swarmkit::Secret) -> Secret<'a> {
        Secret {
            id: (&secret.id).into(),
            meta: secret.meta.into(),
            spec: secret.spec.as_ref().map(SecretSpec::from).unwrap_or_default(),
        }
    }
}

impl<'a> From<&'a swarmkit::SecretSpec> for SecretSpec<'a> {
    fn from(spec: &'a swarmkit::SecretSpec) -> SecretSpec<'a> {
        let (name, labels) = annotated(spec.annotations.as_ref());
        SecretSpec {
            name,
            labels,
            data: Bytes::new(),
            driver: spec.driver.as_ref().map(Driver::from),
            templating: spec.templating.as_ref().map(Driver::from),
        }
    }
}

impl<'a> From<&'a swarmkit::Config> for Config<'a> {
    fn from(config: &'a swarmkit::Config) -> Config<'a> {
        Config {
            id: (&config.id).into(),
            meta: config.meta.into(),
            spec: config.spec.as_ref().map(ConfigSpec::from).unwrap_or_default(),
        }
    }
}

impl<'a> From<&'a swarmkit::ConfigSpec> for ConfigSpec<'a> {
    fn from(spec: &'a swarmkit::ConfigSpec) -> ConfigSpec<'a> {
        let (name, labels) = annotated(spec.annotations.as_ref());
        let templating = spec.templating.as_ref().map(Driver::from);
        ConfigSpec { name, labels, data: spec.data.clone(), templating }
    }
}

impl From<SecretSpec<'_>> for swarmkit::SecretSpec {
    fn from(spec: SecretSpec) -> swarmkit::SecretSpec {
        swarmkit::SecretSpec {
            annotations: Some(annotations(spec.name, spec.labels)),
            data: spec.data,
            templating: spec.templating.map(Into::into),
            driver: spec.driver.map(Into::into),
        }
    }
}

impl From<ConfigSpec<'_>> for swarmkit::ConfigSpec {
    fn from(spec: ConfigSpec) -> swarmkit::ConfigSpec {
        swarmkit::ConfigSpec {
            annotations: Some(annotations(spec.name, spec.labels)),
            data: spec.data,
            templating: spec.templating.map(Into::into),
        }
    }
}
