//! Sends the files of a path as configs and secrets.

use std::{
    collections::{BTreeMap, HashMap},
    path::Path,
};

use prost::bytes::Bytes;
use skep_objects::plugins::SECRET_BYTES;
use skep_proto::swarmkit::{
    Annotations, ConfigReference, ConfigSpec, Driver, FileTarget, Mount, SecretReference,
    SecretSpec, config_reference,
    mount::{TmpfsOptions, Type},
    secret_reference,
};

use super::{
    Bind, Source,
    content::{BYTES_MAX, Content, FILES_MAX, File, joined},
    decide::seed_option,
    guess,
};
use crate::{
    Error, Objects, names,
    objects::Stack,
    translation::{
        draft::{Draft, Mounted},
        report::Report,
    },
};

/// A swarm stores no empty payload, but this template gives an empty file.
const EMPTY_TEMPLATE: &str = "{{/* an empty file */}}";

/// The content of the files, by the name of the object. Each path has its own, because an engine
/// gives an object one owner and mode in a container.
#[derive(Default)]
pub struct Payloads {
    configs: BTreeMap<String, Bytes>,
    secrets: BTreeMap<String, Bytes>,
    /// By the index of the service.
    counts: HashMap<usize, usize>,
}

impl Payloads {
    /// Gives the services that mount `source` its content.
    pub fn mount<'t>(
        &mut self,
        stack: &Stack,
        source: &Source<'t>,
        content: &Content,
        drafts: &mut [Draft<'t>],
        report: &mut Report,
    ) {
        let shown = source.shown();
        let is_secret = |file: &File| guess::is_secret(&source.relative, file);
        let files = Vec::from_iter(content.files.iter().map(|file| (file, is_secret(file))));
        for bind in &source.binds {
            let draft = &mut drafts[bind.service];
            let (mut configs, mut secrets) = (0, 0);
            for (file, is_secret) in files.iter().filter(|(file, _)| bind.shows(&file.path)) {
                let name = names::payload(stack.name, &joined(&source.relative, &file.path));
                let path = joined(&bind.target, &file.path).display().to_string();
                let target = access_in_container(path, file.uid, file.gid, file.mode);
                if file.is_reused {
                    stack.trace.reuse(*is_secret, &name);
                }
                if !is_secret {
                    configs += 1;
                    self.add_config(draft, name, file, target);
                } else if file.data.len() < SECRET_BYTES {
                    secrets += 1;
                    self.add_secret(draft, name, file, target);
                } else {
                    let cause =
                        format!("{} looks like a key, and is too large for a secret", file.name);
                    report
                        .refuse(&bind.entry, format_args!("{cause}: use {}", seed_option(&shown)));
                }
            }
            let folders = content.empty_folders.iter().filter(|folder| bind.shows(folder));
            let folders = Vec::from_iter(folders.map(|folder| bind.target.join(folder)));
            if !content.is_file {
                draft.mounts.push(empty_folder(bind, &bind.target));
            }
            draft.mounts.extend(folders.iter().map(|folder| empty_folder(bind, folder)));

            let count = self.counts.entry(bind.service).or_default();
            *count += configs + secrets + folders.len();
            if *count > FILES_MAX {
                let advice = format!("put some into the image, or use {}", seed_option(&shown));
                let cause = format!("the service mounts more than {FILES_MAX} files: {advice}");
                report.refuse(&bind.entry, cause);
            }
            report.change(&bind.entry, format!("{shown} becomes {}", counted(configs, secrets)));
            if !bind.is_read_only {
                let instead = format!(
                    "add :ro if that is right, or give it a volume with {}",
                    seed_option(&shown)
                );
                report.note(&bind.entry, format!("{shown} is mounted read-only"), instead);
            }
        }
    }

    fn add_config(&mut self, draft: &mut Draft, name: String, file: &File, target: FileTarget) {
        self.configs.insert(name.clone(), file.data.clone());
        let target = Some(config_reference::Target::File(target));
        let reference = ConfigReference { config_name: name, target, ..Default::default() };
        draft.container.configs.push(reference);
    }

    fn add_secret(&mut self, draft: &mut Draft, name: String, file: &File, target: FileTarget) {
        self.secrets.insert(name.clone(), file.data.clone());
        let target = Some(secret_reference::Target::File(target));
        let reference = SecretReference { secret_name: name, target, ..Default::default() };
        draft.container.secrets.push(reference);
    }

    pub fn add_to(self, stack: &Stack, objects: &mut Objects, report: &mut Report) {
        if self.configs.values().chain(self.secrets.values()).map(Bytes::len).sum::<usize>()
            > BYTES_MAX
        {
            let cause = format!(
                "the mounted files of the project have more than {} MiB: put some into images, or \
                 copy them into volumes with --seed PATH",
                BYTES_MAX >> 20
            );
            report.fail(Error::in_file("", cause));
        }
        let annotations = |name| {
            Some(Annotations { name, labels: stack.labels(BTreeMap::new()), ..Default::default() })
        };
        for (name, data) in self.configs {
            objects.configs.push(ConfigSpec {
                annotations: annotations(name),
                data,
                templating: None,
            });
        }
        for (name, data) in self.secrets {
            let annotations = annotations(name);
            objects.secrets.push(SecretSpec { annotations, data, ..Default::default() });
        }
    }
}

/// The owner and mode of a file that everybody can read depend on the checkout and do not matter.
pub fn access_in_container(name: String, uid: u32, gid: u32, mode: u32) -> FileTarget {
    let (uid, gid, mode) = match (mode & 0o004 != 0, mode & 0o111 != 0) {
        (true, false) => (0, 0, 0o444),
        (true, true) => (0, 0, 0o555),
        (false, _) => (uid, gid, mode & 0o777),
    };
    FileTarget { name, uid: uid.to_string(), gid: gid.to_string(), mode }
}

/// Hides what the image has at a path. The engine mounts files inside it before it makes it
/// read-only.
fn empty_folder<'t>(bind: &Bind<'t>, target: &Path) -> Mounted<'t> {
    let mount = Mount {
        r#type: Type::Tmpfs.into(),
        target: target.display().to_string(),
        readonly: true,
        tmpfs_options: Some(TmpfsOptions { mode: 0o755, ..Default::default() }),
        ..Mount::default()
    };
    Mounted { mount, entry: bind.entry.clone() }
}

fn counted(configs: usize, secrets: usize) -> String {
    let some = |count: usize, noun: &str| match count {
        1 => format!("a {noun}"),
        _ => format!("{count} {noun}s"),
    };
    match (configs, secrets) {
        (0, 0) => "an empty folder".to_owned(),
        (_, 0) => some(configs, "config"),
        (0, _) => some(secrets, "secret"),
        _ => format!("{} and {}", some(configs, "config"), some(secrets, "secret")),
    }
}

/// Lets secrets and configs be empty, as files can.
pub fn allow_empty_payloads(stack: &Stack, objects: &mut Objects) {
    let is_sent = |is_secret: bool, annotations: &Option<Annotations>| {
        annotations.as_ref().is_none_or(|named| !stack.trace.is_reused(is_secret, &named.name))
    };
    let configs = objects.configs.iter_mut().filter(|spec| is_sent(false, &spec.annotations));
    let configs = configs.map(|spec| (&mut spec.data, &mut spec.templating));
    let secrets = objects.secrets.iter_mut().filter(|spec| is_sent(true, &spec.annotations));
    let secrets = secrets.filter(|spec| spec.driver.is_none());
    let secrets = secrets.map(|spec| (&mut spec.data, &mut spec.templating));
    for (data, templating) in configs.chain(secrets).filter(|(data, _)| data.is_empty()) {
        *data = EMPTY_TEMPLATE.into();
        *templating = Some(Driver { name: "golang".into(), ..Driver::default() });
    }
}
