//! Secrets, configs and networks that a service uses, as the operator names them.
//!
//! What is added and what is removed is looked up in the same way: by id, by name, by the beginning
//! of an id.

use std::collections::HashMap;

use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    input::{label, pairs},
    objects::Stored,
    resolve::resolve,
};
use skep_input::InvalidValue;
use skep_proto::swarmkit::{
    ConfigReference, ContainerSpec, FileTarget, NetworkAttachmentConfig, RuntimeTarget,
    SecretReference, config_reference,
    privileges::{CredentialSpec, credential_spec},
    secret_reference,
};

use super::{super::parse::key_values, keyed::Change};

/// A secret or config that a container gets, and as which file.
#[derive(Clone, Debug, PartialEq)]
pub struct FileReference {
    /// The object's id, its beginning, or its name.
    pub source: String,
    /// The file in the container; without a name it is called as the object is.
    pub file: FileTarget,
    /// The mode as it was typed, where other programs read it as another number.
    pub ambiguous_mode: Option<String>,
}

/// Parses a reference to a secret or config: only a name, or
/// `source=…,target=…,uid=…,gid=…,mode=…`.
pub fn file_reference(text: &str) -> Result<FileReference, InvalidValue> {
    let mut source = String::new();
    let mut ambiguous_mode = None;
    let mut file =
        FileTarget { uid: "0".into(), gid: "0".into(), mode: 0o444, ..FileTarget::default() };

    if !text.contains(['=', ',']) {
        source = text.trim().to_owned();
    } else {
        for field in key_values(text)? {
            match field.key.as_str() {
                "source" | "src" => source = field.value()?.into(),
                "target" => file.name = field.value()?.into(),
                "uid" => file.uid = field.value()?.into(),
                "gid" => file.gid = field.value()?.into(),
                "mode" => {
                    let value = field.value()?;
                    let digits = value.trim_start_matches("0o");
                    let mode = u32::from_str_radix(digits, 8).ok().filter(|mode| *mode <= 0o7777);
                    file.mode = mode.ok_or_else(|| {
                        InvalidValue::new(format!(
                            "invalid mode '{value}': write an octal mode such as 0400"
                        ))
                    })?;
                    ambiguous_mode = (!value.starts_with('0')).then(|| value.to_owned());
                }
                _ => {
                    let text = field.text();
                    return Err(InvalidValue::new(format!(
                        "unknown field '{text}': use source, target, uid, gid or mode"
                    )));
                }
            }
        }
    }

    if source.is_empty() {
        return Err(InvalidValue::new("missing source=NAME"));
    }
    Ok(FileReference { source, file, ambiguous_mode })
}

/// A network from its text: a name alone, or `name=…,alias=…,driver-opt=KEY=VALUE`. What is named
/// is looked up later.
pub fn network(text: &str) -> Result<NetworkAttachmentConfig, InvalidValue> {
    let mut attachment = NetworkAttachmentConfig::default();
    if !text.contains(['=', ',']) {
        attachment.target = text.trim().to_owned();
    } else {
        for field in key_values(text)? {
            match (field.key.as_str(), field.value()?.trim()) {
                ("name", value) => attachment.target = value.into(),
                ("alias", "") => return Err(InvalidValue::new("missing name in alias=NAME")),
                // Host names are the same in any case, and engines compare them in lower case.
                ("alias", value) => attachment.aliases.push(value.to_ascii_lowercase()),
                ("driver-opt", value) if value.contains('=') => {
                    attachment.driver_attachment_opts.extend(pairs(&[label(value)?]));
                }
                ("driver-opt", _) => return Err(InvalidValue::new("write driver-opt=KEY=VALUE")),
                _ => {
                    return Err(InvalidValue::new(format!(
                        "unknown field '{}': use name, alias or driver-opt",
                        field.text()
                    )));
                }
            }
        }
    }
    if attachment.target.is_empty() {
        Err(InvalidValue::new("missing name=NETWORK"))
    } else {
        Ok(attachment)
    }
}

/// An object of the swarm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    pub id: String,
    pub name: String,
}

/// The objects of one kind, by what an operator called them.
pub type Objects = HashMap<String, Object>;

/// Looks up what is to be added, which has to be there, and what is to be removed, which need not
/// be.
pub async fn look_up<S: Stored>(
    connection: &Connection,
    added: impl Iterator<Item = &String>,
    removed: &[String],
) -> Result<Objects, Failure> {
    let mut objects = Objects::new();
    for (given, is_needed) in added.map(|g| (g, true)).chain(removed.iter().map(|g| (g, false))) {
        match resolve::<S>(connection, given).await {
            Ok(found) => {
                let object = Object { id: found.id().to_owned(), name: found.name().to_owned() };
                objects.insert(given.clone(), object);
            }
            Err(Failure::NotFound { .. }) if !is_needed => {}
            Err(failure) => return Err(failure),
        }
    }
    Ok(objects)
}

fn found<'o>(objects: &'o Objects, noun: &'static str, given: &str) -> Result<&'o Object, Failure> {
    objects.get(given).ok_or_else(|| Failure::NotFound { noun, name: given.to_owned() })
}

/// Whether the object of this id and name is one of those to be removed.
fn is_removed(objects: &Objects, removed: &[String], id: &str, name: &str) -> bool {
    removed.iter().any(|given| match objects.get(given) {
        Some(object) => object.id == id,
        // Gone from the swarm already.
        None => given == id || given == name,
    })
}

/// Builds the target file of a secret or config, named after the object by default. Fails if
/// another object has the same target.
fn file_of(
    given: &FileReference,
    object: &Object,
    others: &[(Object, String)],
) -> Result<FileTarget, Failure> {
    let mut file = given.file.clone();
    if file.name.is_empty() {
        file.name.clone_from(&object.name);
    }
    match others.iter().find(|(other, name)| *name == file.name && other != object) {
        None => Ok(file),
        Some((other, name)) => Err(Failure::Usage(format!(
            "{} and {} have the same target file {name}; set another target=",
            other.name, object.name
        ))),
    }
}

macro_rules! change_references {
    ($(#[$doc:meta])* $function:ident, $noun:literal, $reference:ident { $id:ident, $name:ident }, $target:ident) => {
        $(#[$doc])*
        pub fn $function(
            objects: &Objects,
            change: &Change<FileReference>,
            references: &mut Vec<$reference>,
        ) -> Result<(), Failure> {
            references.retain(|reference| !is_removed(objects, &change.remove, &reference.$id, &reference.$name));
            let mut added = Vec::new();
            for given in &change.add {
                let object = found(objects, $noun, &given.source)?;
                let file = file_of(given, object, &added)?;
                added.push((object.clone(), file.name.clone()));
                references.retain(|reference| {
                    !matches!(&reference.target, Some($target::Target::File(f)) if f.name == file.name)
                });
                references.push($reference {
                    $id: object.id.clone(),
                    $name: object.name.clone(),
                    target: Some($target::Target::File(file)),
                });
            }
            Ok(())
        }
    };
}

change_references!(
    /// Changes the secrets of a container; one that goes to the same file replaces what went there.
    secrets,
    "secret",
    SecretReference { secret_id, secret_name },
    secret_reference
);
change_references!(
    /// Changes the configs of a container; one that goes to the same file replaces what went there.
    configs,
    "config",
    ConfigReference { config_id, config_name },
    config_reference
);

/// Changes the networks of a task.
pub fn networks(
    objects: &Objects,
    change: &Change<NetworkAttachmentConfig>,
    attachments: &mut Vec<NetworkAttachmentConfig>,
) -> Result<(), Failure> {
    let is_known = |given: &String| {
        objects.contains_key(given) || attachments.iter().any(|a| a.target == *given)
    };
    if let Some(unknown) = change.remove.iter().find(|given| !is_known(given)) {
        return Err(Failure::NotFound { noun: "network", name: unknown.clone() });
    }
    attachments.retain(|attachment| {
        !is_removed(objects, &change.remove, &attachment.target, &attachment.target)
    });
    let mut added = Change::default();
    for given in &change.add {
        let target = found(objects, "network", &given.target)?.id.clone();
        added.add.push(NetworkAttachmentConfig { target, ..given.clone() });
    }
    added.apply(attachments, |attachment| attachment.target.clone());
    Ok(())
}

/// Takes the credentials of the container's user from a config, which is no file in the container
/// then.
pub fn credentials(
    objects: &Objects,
    given: &str,
    container: &mut ContainerSpec,
) -> Result<(), Failure> {
    let config = found(objects, "config", given)?;
    let source = credential_spec::Source::Config(config.id.clone());
    container.privileges.get_or_insert_default().credential_spec =
        Some(CredentialSpec { source: Some(source) });
    let is_file = |reference: &ConfigReference| {
        !matches!(reference.target, Some(config_reference::Target::Runtime(_)))
    };
    container.configs.retain(is_file);
    container.configs.push(ConfigReference {
        config_id: config.id.clone(),
        config_name: config.name.clone(),
        target: Some(config_reference::Target::Runtime(RuntimeTarget {})),
    });
    Ok(())
}

/// Says on the standard error which modes other programs read as another number.
pub fn warn_about_modes<'g>(all: impl Iterator<Item = &'g FileReference>) {
    for (given, mode) in all.filter_map(|g| Some((g, g.ambiguous_mode.as_ref()?))) {
        eprintln!(
            "Warning: mode={mode} of {} is read as octal 0{mode}; docker reads it as decimal",
            given.source
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(name: &str) -> Object {
        Object { id: format!("id-{name}"), name: name.to_owned() }
    }

    #[test]
    fn what_goes_is_named_as_what_came() {
        let objects: Objects =
            ["key", "id-key", "id-k"].map(|given| (given.to_owned(), object("key"))).into();
        for given_as in ["key", "id-key", "id-k"] {
            let mut secrets_of = Vec::new();
            let add = Change::adding(vec![file_reference(given_as).unwrap()]);
            secrets(&objects, &add, &mut secrets_of).unwrap();
            let Some(secret_reference::Target::File(file)) = &secrets_of[0].target else {
                panic!()
            };
            assert_eq!((secrets_of[0].secret_name.as_str(), file.name.as_str()), ("key", "key"));
            let remove = Change { add: Vec::new(), remove: vec![given_as.to_owned()] };
            secrets(&objects, &remove, &mut secrets_of).unwrap();
            assert_eq!(secrets_of, [], "{given_as}");
        }
    }

    #[test]
    fn two_secrets_in_one_file_are_refused() {
        let objects = ["a", "b"].map(|name| (name.to_owned(), object(name))).into();
        let add =
            ["source=a,target=x", "source=b,target=x"].map(|text| file_reference(text).unwrap());
        let refused = secrets(&objects, &Change::adding(add.into()), &mut Vec::new()).unwrap_err();
        assert_eq!(refused.to_string(), "a and b have the same target file x; set another target=");
    }

    #[test]
    fn a_secret_is_a_file_of_its_name_unless_told_otherwise() {
        let plain = file_reference("key").unwrap();
        assert_eq!((plain.source.as_str(), plain.file.name.as_str()), ("key", ""));
        assert_eq!(plain.file.mode, 0o444);
        let long = file_reference("source=key,target=/run/k,mode=0400,uid=7").unwrap();
        assert_eq!((long.file.name.as_str(), long.file.mode), ("/run/k", 0o400));
        for text in ["target=/a", "source=a,mode=999", "source=a,junk"] {
            assert!(file_reference(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_network_has_aliases_and_options() {
        assert_eq!(network("back").unwrap().target, "back");
        let long = network("name=back,alias=db,alias=pg,driver-opt=a=b").unwrap();
        assert_eq!((long.target.as_str(), long.aliases.len()), ("back", 2));
        assert_eq!(long.driver_attachment_opts["a"], "b");
        assert!(network("alias=x").is_err() && network("name=x,junk").is_err());
    }
}
