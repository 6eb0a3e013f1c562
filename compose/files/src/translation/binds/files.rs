//! Sends the files of a path as configs and secrets.

use std::{
    collections::{BTreeMap, HashMap},
    path::Path,
};

use prost::bytes::Bytes;
use skep_objects::node::plugins::SECRET_BYTES;
use skep_proto::swarmkit::{
    Annotations, ConfigReference, ConfigSpec, ContainerSpec, Driver, FileTarget, Mount,
    SecretReference, SecretSpec, config_reference,
    mount::{TmpfsOptions, Type},
    secret_reference,
};

use super::{
    content::{BYTES_MAX, Content, FILES_MAX, joined},
    guess, shell_option,
    sources::{Bind, Source},
};
use crate::{
    Objects, names,
    objects::Stack,
    translation::{
        draft::{Draft, Mounted},
        report::Report,
    },
};

/// A swarm stores no empty payload, but this template gives an empty file.
const EMPTY_TEMPLATE: &str = "{{/* an empty file */}}";

/// The content of the files. Each path has an object of its own, because an engine
/// gives an object one owner and mode in a container.
#[derive(Default)]
pub struct Payloads {
    /// By whether the object is a secret, and its name.
    contents: BTreeMap<(bool, String), Bytes>,
    /// The number of files and empty folders that each service mounts so far, by the service's
    /// index.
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
        let (shown, seed) = (source.shown(), shell_option("seed", &source.shown()));
        report.inputs.add_mounted_files(&shown, content);
        for bind in &source.binds {
            let draft = &mut drafts[bind.service];
            let files = Vec::from_iter(content.files.iter().filter(|file| bind.shows(&file.path)));
            let mut secrets = 0;
            for file in &files {
                let is_secret = guess::is_secret(&source.relative, file);
                let name = names::payload(stack.name, &joined(&source.relative, &file.path));
                let path = joined(&bind.target, &file.path).display().to_string();
                if file.is_reused {
                    stack.trace.reuse(is_secret, &name);
                }
                if is_secret && file.data.len() >= SECRET_BYTES {
                    let cause =
                        format!("{} looks like a key, and is too large for a secret", file.name);
                    report.refuse(&bind.entry, format_args!("{cause}: use {seed}"));
                }
                secrets += usize::from(is_secret);
                self.contents.insert((is_secret, name.clone()), file.data.clone());
                refer(
                    draft,
                    is_secret,
                    name,
                    access_in_container(path, file.uid, file.gid, file.mode),
                );
            }

            let folders = content.empty_folders.iter().filter(|folder| bind.shows(folder));
            let folders = Vec::from_iter(folders.map(|folder| bind.target.join(folder)));
            draft.mounts.extend((!content.is_file).then(|| empty_folder(bind, &bind.target)));
            draft.mounts.extend(folders.iter().map(|folder| empty_folder(bind, folder)));

            let count = self.counts.entry(bind.service).or_default();
            *count += files.len() + folders.len();
            if *count > FILES_MAX {
                let cause = format!("the service mounts more than {FILES_MAX} files");
                report.refuse(
                    &bind.entry,
                    format!("{cause}: put some into the image, or use {seed}"),
                );
            }
            report.change(
                &bind.entry,
                format!("{shown} becomes {}", counted(files.len() - secrets, secrets)),
            );
            if !bind.is_read_only {
                let instead = format!("add :ro if that is right, or give it a volume with {seed}");
                report.note(&bind.entry, format!("{shown} is mounted read-only"), instead);
            }
        }
    }

    pub fn add_to(self, stack: &Stack, objects: &mut Objects, report: &mut Report) {
        if self.contents.values().map(Bytes::len).sum::<usize>() > BYTES_MAX {
            report.fail_project(format!(
                "the mounted files of the project have more than {} MiB: put some into images, or \
                 copy them into volumes with --seed PATH",
                BYTES_MAX >> 20
            ));
        }
        for ((is_secret, name), data) in self.contents {
            let labels = stack.labels(BTreeMap::new());
            let annotations = Some(Annotations { name, labels, ..Default::default() });
            if is_secret {
                objects.secrets.push(SecretSpec { annotations, data, ..Default::default() });
            } else {
                objects.configs.push(ConfigSpec { annotations, data, templating: None });
            }
        }
    }
}

/// Gives a service the secret or config of this name.
fn refer(draft: &mut Draft, is_secret: bool, name: String, target: FileTarget) {
    let ContainerSpec { secrets, configs, .. } = &mut draft.container;
    if is_secret {
        let target = Some(secret_reference::Target::File(target));
        secrets.push(SecretReference { secret_name: name, target, ..Default::default() });
    } else {
        let target = Some(config_reference::Target::File(target));
        configs.push(ConfigReference { config_name: name, target, ..Default::default() });
    }
}

/// Chooses a file's owner and mode in the container. A world-readable file gets fixed values,
/// because its own depend on the checkout and do not matter.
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
    let some =
        [(configs, "config"), (secrets, "secret")].into_iter().filter(|(count, _)| *count > 0);
    let some = some.map(
        |(count, noun)| if count == 1 { format!("a {noun}") } else { format!("{count} {noun}s") },
    );
    some.reduce(|one, other| format!("{one} and {other}")).unwrap_or("an empty folder".into())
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
