//! The labels of Skep's route to a service. A mistake in one is reported with its line.

use skep_objects::{
    https::{
        htpasswd,
        https_route::{password_secret, set_password_secret},
    },
    labels::{HTTPS, HTTPS_PASSWORD},
    settings::ServiceSettings,
};
use skep_proto::swarmkit::ServiceSpec;

use super::{payloads, stack::Stack};
use crate::{Error, budget::Budget, forms::Entry};

/// Checks the labels, and gives the secret of the password its name in the swarm.
pub fn resolve(stack: &Stack, service: &Entry, spec: &mut ServiceSpec) -> Result<(), Error> {
    let Some(labels) = service.get("deploy").and_then(|deploy| deploy.get("labels")) else {
        return Ok(());
    };
    if let Err(invalid) = ServiceSettings::of(spec).validate()
        && invalid.label.starts_with(HTTPS)
    {
        return Err(match labels.get(invalid.label) {
            Some(entry) => entry.refuse(&invalid.why),
            None => item(&labels, invalid.label).refuse(&invalid),
        });
    }
    if let Some(key) = password_secret(spec) {
        let label = labels.get(HTTPS_PASSWORD).unwrap_or_else(|| item(&labels, HTTPS_PASSWORD));
        let name = secret_name(stack, key, &label)?;
        set_password_secret(spec, &name);
    }
    Ok(())
}

/// Finds the item `KEY=VALUE` in a list of labels, so that an error can name its line. Falls back
/// to the whole list.
fn item<'t>(labels: &Entry<'t>, key: &str) -> Entry<'t> {
    let has_key = |item: &Entry| item.text().is_ok_and(|text| text.split('=').next() == Some(key));
    labels.items().into_iter().flatten().filter(has_key).last().unwrap_or_else(|| labels.clone())
}

fn secret_name(stack: &Stack, written: &str, label: &Entry) -> Result<String, Error> {
    // `docker stack deploy` changes no label, so a file for both tools has the full name.
    let is_declared =
        |key: &str| stack.root.get("secrets").is_some_and(|all| all.node.get(key).is_some());
    let short = written.strip_prefix(&stack.scoped("")).filter(|_| !is_declared(written));
    let key = short.unwrap_or(written);
    let secret = stack.find("secrets", key, label)?;
    let name = stack.name_of(key, secret.as_ref())?;
    if let Some(secret) = secret.filter(|_| !name.is_external) {
        if secret.get("driver").is_some() {
            return Err(
                label.refuse(format_args!("'{key}' has a driver: use a secret with a file"))
            );
        }
        if let Some(data) =
            payloads::secret_data(stack, &name.name, &secret, &mut Budget::default())?
        {
            htpasswd::users(&data).map_err(|why| secret.refuse(why))?;
        }
    }
    Ok(name.name)
}
