//! Decides what a path of the project is on the cluster, without regard to the folders above it.

use std::{
    collections::BTreeMap,
    io::ErrorKind,
    path::{Path, PathBuf},
};

use skep_objects::volumes::mounts;
use skep_proto::swarmkit::{config_reference, mount::Type, secret_reference};

use super::{
    Bind, Source, below,
    choices::shell_option,
    content::{Content, Request, Unreadable},
    guess::{self, Purpose},
    kept,
};
use crate::{ComposeProject, Context, names, tree::Node};

pub enum Decision {
    /// Its content is sent with each deployment.
    Files(Content),
    /// It is a volume already.
    Existing {
        is_file: bool,
        has_content: bool,
    },
    /// It becomes an empty volume. The content has only folders.
    Empty(Option<Content>),
    /// It becomes a volume with a copy of the content.
    Copied {
        is_file: bool,
        reason: CopyReason,
    },
    Refused(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum CopyReason {
    /// The user has asked for the copy, as with `--seed`.
    Asked,
    /// It looks like the first state of something that the application writes.
    Written,
    /// It has code or configuration, and is mounted without `:ro`.
    Writable,
}

/// Decides about one path. `decided` must have the paths below it.
///
/// 1. A path that has a volume keeps it.
/// 2. In an edit, a path stays what the last deployment has made of it.
/// 3. A seeded path becomes a volume with a copy.
/// 4. Otherwise its content and its mounts decide.
pub fn decide(
    project: &ComposeProject,
    source: &Source,
    is_seeded: bool,
    decided: &BTreeMap<&Path, Decision>,
    context: &Context,
) -> Decision {
    let shown = source.shown();
    let skipped = skipped(source, decided);
    let mut bases = project.folder.ancestors();
    let root = bases.find(|base| source.absolute.starts_with(base)).unwrap_or(&project.folder);
    let request =
        Request { path: &source.absolute, shown: shown.as_ref(), root, skipped: &skipped };

    let exists = |name: fn(&str, &Path) -> String| match &source.renamed {
        Some(place) => context.volumes.contains(&place.volume),
        None => context.volumes.contains(&name(&project.name, &source.relative)),
    };
    let file_system = &project.project.file_system;
    let edit = file_system.edit();
    let is_file = || match edit {
        Some(edit) => edit.bound_path(&source.relative).is_some_and(|bound| bound.is_file),
        None => source.absolute.is_file(),
    };
    // A forgotten file has become a folder's volume, which cannot take the place of the file.
    let is_folder = exists(names::folder_volume) && !is_file();
    if is_folder || exists(names::file_volume) {
        let has_files = |content: Content| !content.files.is_empty();
        let has_content =
            edit.is_none() && request.read().map_or(true, |content| content.is_some_and(has_files));
        // If the service runs with configs, the volume is left from an earlier path of this name.
        let runs_without_volume = source.binds.iter().any(|bind| runs_with_files(bind, context));
        // A read-only folder has its volume only until it gets its first files.
        let has_first_files = has_content && is_placeholder(&project.name, source, context);
        let ignores_volume = runs_without_volume || has_first_files;
        if is_seeded || !ignores_volume {
            return Decision::Existing { is_file: !is_folder, has_content };
        }
    }
    if let Some(edit) = edit {
        return kept::decide(edit, file_system, source);
    }
    let outcome = if is_seeded {
        request.is_file().map(|is_file| match is_file {
            Some(is_file) => Decision::Copied { is_file, reason: CopyReason::Asked },
            None => Decision::Refused(format!("--seed {shown}: it does not exist")),
        })
    } else {
        request.read().map(|content| by_content(source, content, context))
    };
    outcome.unwrap_or_else(|cause| Decision::Refused(refusal(source, is_seeded, &cause)))
}

/// Says why a path cannot be sent to the nodes, and what the user can do.
fn refusal(source: &Source, is_seeded: bool, cause: &Unreadable) -> String {
    let shown = source.shown();
    if !is_seeded && guess::is_database_folder(&source.absolute) {
        return format!("{shown} is a database: {}", advice_for_data(&shown));
    }
    let advice = match cause {
        Unreadable::LinkOut(_) | Unreadable::BrokenLink(_) | Unreadable::Special(_) => {
            "use --in-place on a node, mount an absolute host path, or replace that".to_owned()
        }
        Unreadable::Name(_) => "rename it".to_owned(),
        Unreadable::Io(_, error) if error.kind() == ErrorKind::PermissionDenied => {
            "run the command as a user who can read it".to_owned()
        }
        _ if source.is_read_only() => {
            let option = seed_option(&shown);
            format!("put it into the image, or copy it into a volume once with {option}")
        }
        _ => advice_for_data(&shown),
    };
    format!("{shown} cannot be sent to the nodes, because {cause}: {advice}")
}

/// The paths below a folder that no service gets as files.
fn skipped(source: &Source, decided: &BTreeMap<&Path, Decision>) -> Vec<PathBuf> {
    let apart = below(decided, &source.absolute)
        .filter(|(_, decision)| !matches!(decision, Decision::Files(_)))
        .map(|(path, _)| path.to_owned());
    let covered = source.binds.iter().flat_map(|bind| &bind.covered);
    let covered = covered.filter(|path| source.binds.iter().all(|bind| !bind.shows(path)));
    apart.chain(covered.cloned()).collect()
}

/// Decides about a path that has no volume and is not seeded. `content` is `None` if it is missing.
fn by_content(source: &Source, content: Option<Content>, context: &Context) -> Decision {
    let shown = source.shown();
    // A path that a service has as configs does not become a volume by itself.
    let with_files = source.binds.iter().find(|bind| runs_with_files(bind, context));
    let Some(content) = content else {
        return match with_files {
            // Git removes a folder with its last file.
            Some(bind) if runs_with_folder(bind, context) => Decision::Files(Content::default()),
            Some(Bind { service_name, .. }) => Decision::Refused(format!(
                "{shown} is missing, and {service_name} runs with its files: bring it back, or remove the mount"
            )),
            None if source.binds.iter().any(must_exist) => {
                Decision::Refused(format!("{shown} is missing, and 'create_host_path' is false"))
            }
            None => Decision::Empty(None),
        };
    };
    if content.files.is_empty() && with_files.is_none() {
        return Decision::Empty(Some(content));
    }
    if source.is_read_only() {
        return Decision::Files(content);
    }
    let written = source.binds.iter().filter(|bind| !bind.is_read_only);
    let targets: Vec<_> = written.map(|bind| bind.target.as_path()).collect();
    match guess::purpose(&content, &source.relative, &targets) {
        Purpose::Data(_) if guess::is_database_folder(&source.absolute) => {
            Decision::Refused(format!("{shown} is a database: {}", advice_for_data(&shown)))
        }
        Purpose::Data(name) => Decision::Refused(format!(
            "{shown} has data, such as {name}: {}; if it is only read, add :ro",
            advice_for_data(&shown)
        )),
        Purpose::Written if with_files.is_none() => {
            Decision::Copied { is_file: content.is_file, reason: CopyReason::Written }
        }
        Purpose::Read
            if with_files.is_none() && !content.is_file && can_stay_writable(source, context) =>
        {
            Decision::Copied { is_file: false, reason: CopyReason::Writable }
        }
        Purpose::Written | Purpose::Read => Decision::Files(content),
    }
}

/// Whether a volume for this folder works wherever configs would. It ties its services to one node,
/// and a path within another needs a newer engine.
fn can_stay_writable(source: &Source, context: &Context) -> bool {
    context.volume_files.is_some()
        && !context.has_plain_workers
        && !source.is_nested
        && source.binds.iter().all(|bind| bind.can_stay)
}

/// Whether the path's volume only stands for a read-only folder that had no files yet.
fn is_placeholder(stack: &str, source: &Source, context: &Context) -> bool {
    let volume = names::folder_volume(stack, &source.relative);
    let list = context.volume_files.as_ref().and_then(|lists| lists.get(&volume));
    source.is_read_only()
        && source.renamed.is_none()
        && !source.is_nested
        && list.is_some_and(|list| list.is_unwritten)
}

fn advice_for_data(shown: &str) -> String {
    format!(
        "copy it into a volume once with {}, or move it away to start empty",
        seed_option(shown)
    )
}

pub fn seed_option(path: &str) -> String {
    shell_option("seed", path)
}

fn must_exist(bind: &Bind) -> bool {
    let option = bind.entry.node.get("bind").and_then(|options| options.get("create_host_path"));
    option.and_then(Node::as_text) == Some("false")
}

/// Whether the running service has a file or a folder of files at the target of this mount.
fn runs_with_files(bind: &Bind, context: &Context) -> bool {
    let task = context.translated(&bind.service_name).and_then(|spec| spec.task.as_deref());
    let Some(container) = task.and_then(|task| task.container()) else {
        return false;
    };
    let is_here = |target: &str| Path::new(target) == bind.target;
    runs_with_folder(bind, context)
        || container.configs.iter().any(|config| {
            matches!(&config.target, Some(config_reference::Target::File(file)) if is_here(&file.name))
        })
        || container.secrets.iter().any(|secret| {
            matches!(&secret.target, Some(secret_reference::Target::File(file)) if is_here(&file.name))
        })
}

/// Whether the running service has a folder of configs at the target of this mount.
fn runs_with_folder(bind: &Bind, context: &Context) -> bool {
    let task = context.translated(&bind.service_name).and_then(|spec| spec.task.as_deref());
    let mut in_memory = mounts(task).iter().filter(|mount| mount.r#type() == Type::Tmpfs);
    in_memory.any(|mount| mount.readonly && Path::new(&mount.target) == bind.target)
}
