//! Secrets and configs: named data of which only the labels can change. Replies never contain the
//! data of a secret.
//!
//! [`new`], [`update_labels`] and [`remove`] hold the rules, and work within any transaction. The
//! modules `secret` and `config` wrap them as rpcs.

use std::sync::Arc;

use skep_objects::{
    node::plugins::{PluginKind, secret_driver},
    quote::bare,
};
use skep_proto::swarmkit::{Annotations, Config, ConfigSpec, Secret, SecretSpec, Version};
use skep_store::{By, Object, Tx};

use super::{
    ControlService, at_version,
    errors::ControlError,
    id_of, redact, usage,
    validate::{self, Checked},
    wanted,
};

/// The operations in which secrets and configs differ.
pub trait Payload: Object {
    type Spec: Clone;

    /// An object with a valid spec.
    fn validated(id: String, spec: &Option<Self::Spec>) -> Checked<Self>;
    /// Validates the spec of an update, in which the data may be omitted.
    fn validate_update(spec: &Option<Self::Spec>) -> Checked<&Self::Spec>;
    /// Whether the data and the drivers in `spec` are omitted or equal to those of this object.
    fn has_content_of(&self, spec: &Self::Spec) -> bool;
    fn spec_annotations(spec: &Self::Spec) -> Option<&Annotations>;
    fn annotations_mut(&mut self) -> &mut Annotations;
    /// Returns the query for the services and tasks that use the object.
    fn references(id: Self::Id) -> By;
    /// Whether lists include the object.
    fn is_listed(&self) -> bool;

    /// Returns the name of the plugin that holds the data, if any.
    fn driver(&self) -> Option<&str> {
        None
    }
    /// Returns the object as it may appear in replies.
    fn redacted(self) -> Self;
}

impl Payload for Secret {
    type Spec = SecretSpec;

    fn validated(id: String, spec: &Option<SecretSpec>) -> Checked<Secret> {
        Ok(Secret { id, spec: Some(validate::secret_spec(spec)?.clone()), ..Default::default() })
    }

    fn validate_update(spec: &Option<SecretSpec>) -> Checked<&SecretSpec> {
        validate::secret_labels(spec)
    }

    fn has_content_of(&self, spec: &SecretSpec) -> bool {
        self.spec.as_ref().is_some_and(|current| {
            (spec.data.is_empty() || spec.data == current.data)
                && (spec.driver.is_none() || spec.driver == current.driver)
                && (spec.templating.is_none() || spec.templating == current.templating)
        })
    }

    fn spec_annotations(spec: &SecretSpec) -> Option<&Annotations> {
        spec.annotations.as_ref()
    }

    fn annotations_mut(&mut self) -> &mut Annotations {
        self.spec.get_or_insert_default().annotations.get_or_insert_default()
    }

    fn references(id: Self::Id) -> By {
        By::ReferencedSecret(id)
    }

    fn is_listed(&self) -> bool {
        !self.internal
    }

    fn driver(&self) -> Option<&str> {
        secret_driver(self)
    }

    fn redacted(self) -> Secret {
        redact::secret(self)
    }
}

impl Payload for Config {
    type Spec = ConfigSpec;

    fn validated(id: String, spec: &Option<ConfigSpec>) -> Checked<Config> {
        Ok(Config { id, spec: Some(validate::config_spec(spec)?.clone()), ..Default::default() })
    }

    fn validate_update(spec: &Option<ConfigSpec>) -> Checked<&ConfigSpec> {
        validate::config_labels(spec)
    }

    fn has_content_of(&self, spec: &ConfigSpec) -> bool {
        self.spec.as_ref().is_some_and(|current| {
            (spec.data.is_empty() || spec.data == current.data)
                && (spec.templating.is_none() || spec.templating == current.templating)
        })
    }

    fn spec_annotations(spec: &ConfigSpec) -> Option<&Annotations> {
        spec.annotations.as_ref()
    }

    fn annotations_mut(&mut self) -> &mut Annotations {
        self.spec.get_or_insert_default().annotations.get_or_insert_default()
    }

    fn references(id: Self::Id) -> By {
        By::ReferencedConfig(id)
    }

    fn is_listed(&self) -> bool {
        true
    }

    fn redacted(self) -> Config {
        self
    }
}

/// Validates a spec and returns the object for [`Tx::create`], which checks that the name is free.
/// It needs no transaction, so that parsing a large template does not delay other writes.
pub fn new<T: Payload>(id: String, spec: &Option<T::Spec>) -> Result<T, ControlError> {
    Ok(T::validated(id, spec)?)
}

/// Refuses a secret driver that the leader does not have, as stock managers do.
async fn check_driver(control: &ControlService, driver: Option<&str>) -> Result<(), ControlError> {
    let Some(driver) = driver else { return Ok(()) };
    let found = control.shared.plugins.find(PluginKind::SecretProvider, driver).await;
    found.map(drop).map_err(|why| {
        let (driver, why) = (bare(driver), why.message());
        ControlError::argument(format!("error during lookup of plugin {driver}: {why}"))
    })
}

/// Replaces the labels of an object. The name in `spec` must be unchanged; data and drivers must be
/// unchanged or omitted.
pub fn update_labels<T: Payload>(
    tx: &mut Tx,
    id: &str,
    version: Option<Version>,
    spec: &Option<T::Spec>,
) -> Result<Arc<T>, ControlError> {
    let spec = T::validate_update(spec)?;
    let mut object: T = at_version(tx, id, version)?;
    let given = T::spec_annotations(spec);
    let has_same_name =
        object.annotations().map(|annotations| &annotations.name) == given.map(|given| &given.name);
    if !has_same_name || !object.has_content_of(spec) {
        return Err(ControlError::argument("only updates to Labels are allowed"));
    }
    object.annotations_mut().labels = given.map(|given| given.labels.clone()).unwrap_or_default();
    Ok(tx.update(object)?)
}

/// Removes an object that no service or task uses.
pub fn remove<T: Payload>(tx: &mut Tx, id: &str) -> Result<(), ControlError> {
    let object = wanted::<T>(tx, id)?;
    let id = id_of(&**object)?;
    if let Some(users) = usage::following(tx, T::references(id)) {
        let (kind, name) = (T::KIND, object.name().unwrap_or_default());
        return Err(ControlError::argument(format!(
            "{kind} '{name}' is in use by {users}; update or remove these first"
        )));
    }
    tx.remove::<T>(&id)?;
    Ok(())
}

/// Defines the module with the rpcs of one kind. The messages of both kinds differ only in their
/// names.
macro_rules! rpcs {
    (
        $one:ident: $Kind:ident { $many:ident, $id:ident, $version:ident }
        $Get:ident -> $Got:ident, $List:ident -> $Listed:ident, $Create:ident -> $Created:ident,
        $Update:ident -> $Updated:ident, $Remove:ident -> $Removed:ident
    ) => {
        pub(super) mod $one {
            use std::sync::Arc;

            use skep_proto::swarmkit::{self, $Kind};
            use skep_store::Tables;
            use tonic::{Response, Status};

            use super::Payload as _;
            use crate::control::{
                ControlService,
                errors::ControlError,
                filters::{common_filter, own_labels},
                wanted,
            };

            pub async fn get(
                control: &ControlService,
                request: swarmkit::$Get,
            ) -> Result<swarmkit::$Got, ControlError> {
                let view = control.read().await?;
                let found = $Kind::clone(wanted(&view, &request.$id)?);
                Ok(swarmkit::$Got { $one: Some(found.redacted()) })
            }

            pub async fn list(
                control: &ControlService,
                request: swarmkit::$List,
            ) -> Result<Response<swarmkit::$Listed>, Status> {
                let found = find(control, request, |one| $Kind::clone(one).redacted()).await?;
                Ok(found.map(|$many| swarmkit::$Listed { $many }))
            }

            /// Lists the matching objects, and maps each with `take`.
            pub async fn find<R: Send + 'static>(
                control: &ControlService,
                request: swarmkit::$List,
                take: fn(&Arc<$Kind>) -> R,
            ) -> Result<Response<Vec<R>>, Status> {
                let visits = control.visits::<$Kind>(common_filter!(request.filters)?.by());
                let find = move |tables: &Tables| {
                    let filter = common_filter!(request.filters)?.ignoring_case();
                    Ok(filter.list_by(filter.by(), tables, own_labels, $Kind::is_listed, take))
                };
                control.query(visits, find).await
            }

            pub async fn create(
                control: &ControlService,
                request: swarmkit::$Create,
            ) -> Result<swarmkit::$Created, ControlError> {
                let new: $Kind = super::new(control.new_id(), &request.spec)?;
                super::check_driver(control, new.driver()).await?;
                let created = control.write_checked(&request, |tx| Ok(tx.create(new)?)).await?;
                Ok(swarmkit::$Created { $one: Some($Kind::clone(&created).redacted()) })
            }

            pub async fn update(
                control: &ControlService,
                request: swarmkit::$Update,
            ) -> Result<swarmkit::$Updated, ControlError> {
                let (id, version, spec) = (&request.$id, request.$version, &request.spec);
                let updated = control
                    .write_checked(&request, |tx| {
                        super::update_labels::<$Kind>(tx, id, version, spec)
                    })
                    .await?;
                Ok(swarmkit::$Updated { $one: Some($Kind::clone(&updated).redacted()) })
            }

            pub async fn remove(
                control: &ControlService,
                request: swarmkit::$Remove,
            ) -> Result<swarmkit::$Removed, ControlError> {
                control
                    .write_checked(&request, |tx| super::remove::<$Kind>(tx, &request.$id))
                    .await?;
                Ok(swarmkit::$Removed {})
            }
        }
    };
}

rpcs! {
    secret: Secret { secrets, secret_id, secret_version }
    GetSecretRequest -> GetSecretResponse, ListSecretsRequest -> ListSecretsResponse,
    CreateSecretRequest -> CreateSecretResponse, UpdateSecretRequest -> UpdateSecretResponse,
    RemoveSecretRequest -> RemoveSecretResponse
}

rpcs! {
    config: Config { configs, config_id, config_version }
    GetConfigRequest -> GetConfigResponse, ListConfigsRequest -> ListConfigsResponse,
    CreateConfigRequest -> CreateConfigResponse, UpdateConfigRequest -> UpdateConfigResponse,
    RemoveConfigRequest -> RemoveConfigResponse
}
