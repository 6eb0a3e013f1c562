//! Refuses to take a file out of a folder of configs, unless somebody has deleted it.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use skep_proto::swarmkit::{config_reference, secret_reference};

use super::{
    Source,
    checkout::IN_GIT,
    choices::{Choices, Side, shell_option},
    content::{Content, File, joined},
    guess,
    merges::named,
};
use crate::{Context, names, translation::report::Report};

/// A later version of a config has a suffix, which may replace the end of a long name.
const NAME_START_LENGTH: usize = 48;

/// Checks the files that a folder has lost, and records those that other checkouts may lack.
pub fn check(
    stack: &str,
    source: &Source,
    content: &Content,
    choices: &Choices,
    context: &Context,
    report: &mut Report,
) {
    if content.is_file {
        return;
    }
    let earlier = earlier_files(stack, source, context);
    let (mut missing, mut renamed) = (Vec::new(), Vec::new());
    for path in &earlier {
        let absolute = source.absolute.join(path);
        let is_present = absolute.symlink_metadata().is_ok();
        if is_present || guess::is_junk(path) {
            continue;
        }
        // The user has asked for a deployment without it.
        if choices.above(&absolute) == Some(Side::Checkout) {
            continue;
        }
        if context.checkout.absence_is_deletion(&absolute, origin(source, path, context)) {
            continue;
        }
        let mut new_files = content.files.iter().filter(|file| !earlier.contains(&file.path));
        if new_files.any(|file| is_successor(file, path, source, context)) {
            renamed.push(shown(source, path));
        } else {
            missing.push(shown(source, path));
        }
    }
    let entry = &source.binds[0].entry;
    if !missing.is_empty() {
        let cause = format!(
            "the last deployment had files that this checkout lacks, and Git does not show their \
             deletion: {}. Supply them, or deploy without them with {}",
            named(&missing),
            shell_option("replace", &source.shown())
        );
        report.refuse(entry, cause);
    }
    if !renamed.is_empty() {
        let what =
            format!("new files take the place of {}, which this checkout lacks", named(&renamed));
        report.warn(entry, what, "");
    }
    record_untracked(source, content, context, report);
}

/// Whether a new file probably takes the place of a lost one. A build gives its files other names
/// each time, but they stay untracked, in the same folder and of the same type.
fn is_successor(new: &File, lost: &Path, source: &Source, context: &Context) -> bool {
    !context.checkout.tracks(&source.absolute.join(&new.path))
        && !guess::is_secret(&source.relative, new)
        && new.path.parent() == lost.parent()
        && new.path.extension() == lost.extension()
}

/// Keeps the origins of the folders that this deployment has not read.
pub fn keep_others(read: &[String], context: &Context, report: &mut Report) {
    for (path, origin) in &context.record.untracked_files {
        if !read.iter().any(|folder| Path::new(path).starts_with(folder)) {
            report.record.untracked_files.entry(path.clone()).or_insert(*origin);
        }
    }
}

fn shown(source: &Source, path: &Path) -> String {
    joined(source.shown().as_ref(), path).display().to_string()
}

/// The files that the services have from this folder, and the untracked ones that they had.
fn earlier_files(stack: &str, source: &Source, context: &Context) -> BTreeSet<PathBuf> {
    let folder = source.shown();
    let recorded = context.record.untracked_files.keys();
    let mut files: BTreeSet<PathBuf> = recorded
        .filter_map(|path| Some(Path::new(path).strip_prefix(&folder).ok()?.into()))
        .collect();
    for bind in &source.binds {
        let Some(container) = context.container(&bind.service_name) else { continue };
        let configs = container.configs.iter().filter_map(|config| match &config.target {
            Some(config_reference::Target::File(file)) => Some((&config.config_name, &file.name)),
            _ => None,
        });
        let secrets = container.secrets.iter().filter_map(|secret| {
            let secret_reference::Target::File(file) = secret.target.as_ref()?;
            Some((&secret.secret_name, &file.name))
        });
        for (name, target) in configs.chain(secrets) {
            let Ok(path) = Path::new(target).strip_prefix(&bind.target) else { continue };
            let expected = names::payload(stack, &joined(&source.relative, path));
            if name.starts_with(expected.get(..NAME_START_LENGTH).unwrap_or(&expected)) {
                files.insert(path.to_owned());
            }
        }
    }
    files.retain(|path| path != Path::new("") && source.binds.iter().any(|bind| bind.shows(path)));
    files
}

/// The checkout that a deployed file came from, or [`IN_GIT`].
fn origin(source: &Source, path: &Path, context: &Context) -> u64 {
    let (record, checkout) = (&context.record, &context.checkout);
    let recorded =
        path.ancestors().find_map(|above| record.untracked_files.get(&shown(source, above)));
    // Without Git, a client before 0.7 has recorded nothing but the folder that it ran in.
    let is_from_here = record.checkout == 0
        && checkout.tracked.is_none()
        && record.folder_id == format!("{:x}", checkout.id);
    recorded.copied().unwrap_or(if is_from_here { checkout.id } else { IN_GIT })
}

fn record_untracked(source: &Source, content: &Content, context: &Context, report: &mut Report) {
    let (checkout, recorded) = (&context.checkout, &mut report.record.untracked_files);
    if !checkout.tracks(&source.absolute) {
        recorded.insert(source.shown(), checkout.id);
        return;
    }
    for File { path, .. } in &content.files {
        if !guess::is_junk(path) && !checkout.tracks(&source.absolute.join(path)) {
            recorded.insert(shown(source, path), checkout.id);
        }
    }
}
