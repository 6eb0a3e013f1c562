//! Secrets and configs that a service uses.

use skep_docker_json::{ConfigReference, CredentialSpec, Empty, FileTarget, SecretReference};

use super::stack::Stack;
use crate::{Error, forms::Entry};

/// The default file mode.
const MODE: u32 = 0o444;
const ROOT: &str = "0";

/// Builds the secret references of a service, sorted by name.
pub fn secrets(stack: &Stack, service: &Entry) -> Result<Vec<SecretReference<'static>>, Error> {
    let mut all = Vec::new();
    for (name, file) in files(stack, service, "secrets")? {
        all.push(SecretReference {
            file: Some(file),
            secret_id: "".into(),
            secret_name: name.into(),
        });
    }
    all.sort_by(|a, b| a.secret_name.cmp(&b.secret_name));
    Ok(all)
}

/// Builds the config references of a service, sorted by name. `credential_config` is read by the
/// engine and is not mounted.
pub fn configs(
    stack: &Stack,
    service: &Entry,
    credential_config: Option<String>,
) -> Result<Vec<ConfigReference<'static>>, Error> {
    let mut all = Vec::new();
    for (name, file) in files(stack, service, "configs")? {
        all.push(ConfigReference {
            file: Some(file),
            config_name: name.into(),
            ..ConfigReference::default()
        });
    }
    all.extend(credential_config.map(|name| ConfigReference {
        runtime: Some(Empty {}),
        config_name: name.into(),
        ..ConfigReference::default()
    }));
    all.sort_by(|a, b| a.config_name.cmp(&b.config_name));
    Ok(all)
}

/// Returns the name and the target file of each secret or config that a service lists in `section`.
fn files(
    stack: &Stack,
    service: &Entry,
    section: &str,
) -> Result<Vec<(String, FileTarget<'static>)>, Error> {
    let Some(references) = service.get(section) else { return Ok(Vec::new()) };
    let file = |reference: Entry| {
        let key = match reference.node.as_map() {
            Some(_) => reference.get("source"),
            None => Some(reference.clone()),
        };
        let key = key.ok_or_else(|| reference.refuse("missing 'source: NAME'"))?.text()?;
        let name = stack.name_of(key, stack.find(section, key, &reference)?.as_ref())?.name;
        let text = |field: &str, default: &str| {
            let given = reference.read(field, Entry::owned)?.filter(|text| !text.is_empty());
            Ok::<_, Error>(given.unwrap_or_else(|| default.to_owned()).into())
        };
        let file = FileTarget {
            name: text("target", key)?,
            uid: text("uid", ROOT)?,
            gid: text("gid", ROOT)?,
            mode: reference.read("mode", Entry::mode)?.unwrap_or(MODE),
        };
        Ok((name, file))
    };
    references.items()?.map(file).collect()
}

/// Reads the credential spec of a Windows service account. Also returns the name of the config that
/// holds it, if any.
pub fn credential_spec(
    stack: &Stack,
    service: &Entry,
) -> Result<(Option<CredentialSpec<'static>>, Option<String>), Error> {
    let Some(spec) = service.get("credential_spec") else { return Ok((None, None)) };
    let text = |key: &str| Ok::<_, Error>(spec.read_or_default(key, Entry::owned)?.into());
    let config = match spec.get("config") {
        Some(config) => {
            let key = config.text()?;
            Some(stack.name_of(key, stack.find("configs", key, &config)?.as_ref())?.name)
        }
        None => None,
    };
    let credentials = CredentialSpec {
        config: config.clone().unwrap_or_default().into(),
        file: text("file")?,
        registry: text("registry")?,
    };
    Ok((Some(credentials), config))
}
