//! Compose projects, as `skep up` reads and translates them.

mod addresses;
mod adoption;
mod bind_data;
mod binds;
mod data;
mod edits;
mod fields;
mod histories;
mod holders;
mod inputs;
mod ipvs;
mod kinds;
mod merges;
mod payload_modes;
mod restrictions;
mod search;
mod starts;
mod traefik;

use skep_compose::{Checkout, Context, Note, Search, Source, Translation, load_project};
use skep_objects::{labels, volumes::spec_name};
use skep_proto::{
    skep::{ProjectRecord, VolumeFiles},
    swarmkit::{ServiceSpec, config_reference, secret_reference},
};

use crate::{Files, container};

impl Files {
    /// A search from the folder of the files, as a shell would start it.
    fn search(&self) -> Search {
        let folder = self.path("").components().collect::<std::path::PathBuf>();
        let mut source = Source { files: Vec::new(), ..self.source.clone() };
        source.env.insert("PWD".into(), folder.display().to_string());
        Search { source, name: Some("shop".into()), working_folder: folder }
    }

    fn translate(&self, context: &Context) -> Result<Up, Vec<String>> {
        let shown =
            |notes: &[Note]| notes.iter().map(|note| self.short(&note.to_string())).collect();
        match load_project(&self.search()).unwrap().translate(context) {
            Ok(Translation {
                objects,
                changes,
                notes,
                warnings,
                empty_paths,
                record,
                merges,
                changed_inputs,
                ..
            }) => Ok(Up {
                objects,
                changes: shown(&changes),
                notes: shown(&notes),
                record,
                warnings: shown(&warnings),
                empty_paths,
                changed_inputs,
                lists: merges.into_iter().map(|merge| merge.wanted).collect(),
            }),
            Err(errors) => Err(errors.iter().map(|error| self.short(&error.to_string())).collect()),
        }
    }

    fn up_with(&self, context: &Context) -> Up {
        self.translate(context).unwrap_or_else(|errors| panic!("{errors:#?}"))
    }

    fn up(&self) -> Up {
        self.up_with(&Context::default())
    }

    /// A checkout of these files in which Git tracks some, or does not answer. Each `id` is
    /// another user.
    fn checkout(&self, id: u64, tracked: Option<&[&str]>) -> Checkout {
        Checkout {
            origin: format!("user {id}"),
            tracked: tracked.map(|names| names.iter().map(|name| self.path(name)).collect()),
        }
    }

    fn refusals(&self, context: &Context) -> Vec<String> {
        self.translate(context).err().expect("a refusal")
    }
}

struct Up {
    objects: skep_compose::Objects,
    changes: Vec<String>,
    notes: Vec<String>,
    warnings: Vec<String>,
    record: ProjectRecord,
    empty_paths: Vec<String>,
    changed_inputs: String,
    lists: Vec<VolumeFiles>,
}

impl Up {
    fn service(&self, key: &str) -> &skep_compose::Service {
        let mut services = self.objects.services.iter();
        services.find(|service| spec_name(&service.spec) == format!("shop_{key}")).unwrap()
    }

    fn spec(&self, key: &str) -> &ServiceSpec {
        &self.service(key).spec
    }

    fn label(&self, key: &str, label: &str) -> Option<&str> {
        labels::text(self.spec(key), label)
    }

    /// The mounts, configs and secrets of a service as sorted lines, without digests.
    fn mounts(&self, key: &str) -> Vec<String> {
        let container = container(self.spec(key));
        let mut lines = Vec::new();
        for mount in &container.mounts {
            let subpath = mount.volume_options.as_ref().map_or("", |options| &options.subpath);
            let kind = mount.r#type().as_str_name().to_lowercase();
            let access = if mount.readonly { "ro" } else { "" };
            let words = [&mount.target, &kind, &without_digest(&mount.source), subpath, access];
            lines.push(Vec::from_iter(words.into_iter().filter(|word| !word.is_empty())).join(" "));
        }
        for config in container.configs {
            let Some(config_reference::Target::File(file)) = config.target else { continue };
            lines.push(format!("{} config {:o}", file.name, file.mode));
        }
        for secret in container.secrets {
            let Some(secret_reference::Target::File(file)) = secret.target else { continue };
            lines.push(format!("{} secret {:o}", file.name, file.mode));
        }
        lines.sort();
        lines
    }

    /// The cluster after this deployment, when all its volumes have data.
    fn deployed(&self) -> Context {
        let specs = || self.objects.services.iter().map(|service| &service.spec);
        let mounts = specs().flat_map(|spec| container(spec).mounts);
        Context {
            volumes: mounts.map(|mount| mount.source).collect(),
            running: specs().map(|spec| (spec_name(spec).to_owned(), spec.clone())).collect(),
            record: self.record.clone(),
            ..Context::default()
        }
    }
}

fn without_digest(name: &str) -> String {
    let is_digest = |part: &&str| part.len() == 10 && part.chars().all(|c| c.is_ascii_hexdigit());
    Vec::from_iter(name.split('-').filter(|part| !is_digest(part))).join("-")
}

#[track_caller]
fn assert_lines(found: &[String], parts: &[&str]) {
    let is_same = found.len() == parts.len()
        && found.iter().zip(parts).all(|(line, part)| line.contains(part));
    assert!(is_same, "{found:#?} should have {parts:#?}");
}
