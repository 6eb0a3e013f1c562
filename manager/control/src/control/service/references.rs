//! Checks that the objects that a service refers to exist when it is written.

use prost::Message;
use skep_objects::{
    https::{htpasswd, https_route::password_secret},
    network::is_ingress,
    quote::shown,
};
use skep_proto::swarmkit::{
    Config, Network, Secret, ServiceSpec, privileges::credential_spec::Source,
};
use skep_store::{Kind, Object, PROPOSAL_BYTES_MAX, Tables};

use super::super::errors::ControlError;

/// An error message names at most this many missing objects. More would not help the reader.
const MISSING_NAMED_MAX: usize = 5;

/// The most that a task takes: one that ends and the one that takes its place are written together.
/// The rest is for what else a task carries, its ports and its status above all.
const TASK_BYTES_MAX: usize = PROPOSAL_BYTES_MAX / 2 - (96 << 10);

/// Secrets, configs and networks exist, and no network is the ingress network. SwarmKit lets
/// networks through that are not there: the tasks then wait for ever.
pub(super) fn exist(tables: &Tables, spec: &ServiceSpec) -> Result<(), ControlError> {
    if let Some(secret) = password_secret(spec) {
        htpasswd::stored_users(tables, secret)
            .map_err(|invalid| ControlError::argument(invalid.to_string()))?;
    }

    let Some(task) = &spec.task else { return Ok(()) };
    let mut bytes = task.encoded_len();
    for attachment in spec.networks.iter().chain(&task.networks) {
        let Some(target) = tables.get_text::<Network>(&attachment.target) else {
            return Err(ControlError::argument(format!(
                "network not found: {}; create it first, and name it by its id",
                shown(&attachment.target)
            )));
        };
        if is_ingress(target) {
            return Err(ControlError::argument(format!(
                "Service cannot be explicitly attached to the ingress network {}; publish a port instead",
                shown(&target.name().unwrap_or_default())
            )));
        }
        bytes += target.encoded_len();
    }

    if bytes > TASK_BYTES_MAX {
        return Err(ControlError::argument(format!(
            "a task takes {bytes} bytes with the networks that it is on; at most {TASK_BYTES_MAX} are allowed: use fewer \
             networks, or networks with fewer labels and options"
        )));
    }

    let Some(container) = task.container() else { return Ok(()) };
    let secrets = container.secrets.iter().map(|s| (s.secret_id.as_str(), s.secret_name.as_str()));
    all_there::<Secret>(tables, secrets)?;

    let source =
        container.privileges.as_ref().and_then(|p| p.credential_spec.as_ref()?.source.as_ref());
    let credential = match source {
        Some(Source::Config(id)) => Some((id.as_str(), id.as_str())),
        _ => None,
    };
    let configs = container.configs.iter().map(|c| (c.config_id.as_str(), c.config_name.as_str()));
    all_there::<Config>(tables, configs.chain(credential))
}

fn all_there<'a, T: Object>(
    tables: &Tables,
    references: impl Iterator<Item = (&'a str, &'a str)>,
) -> Result<(), ControlError> {
    let missing: Vec<String> = references
        .filter(|(id, _)| tables.get_text::<T>(id).is_none())
        .map(|(_, name)| shown(name))
        .take(MISSING_NAMED_MAX)
        .collect();
    if missing.is_empty() {
        return Ok(());
    }
    let what: Kind = T::KIND;
    Err(ControlError::argument(format!(
        "{what} not found: {}; create it first",
        missing.join(", ")
    )))
}
