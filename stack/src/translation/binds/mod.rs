//! Bind mounts of the project's own files and folders, which no node has.
//!
//! 1. `renamed` finds the volume that each path had, and refuses to leave data behind.
//! 2. `content` reads a path, and `decide` says what it is on the cluster.
//! 3. `files` sends it as configs and secrets, or `volumes` gives it a volume.
//! 4. `scan` lists the files of each volume's paths, `kinds` says which are code and which are
//!    data, and `merges` compares them with the last list.
//!
//! `kept` stands in for the project's folder in an edit.

mod checkout;
mod choices;
mod compare;
mod content;
mod decide;
mod differences;
mod files;
mod guess;
mod kept;
mod kinds;
mod merges;
mod messages;
mod renamed;
mod scan;
mod volumes;

use std::{
    collections::BTreeMap,
    ops::Bound,
    path::{Path, PathBuf},
};

use skep_proto::{
    skep::project_record,
    swarmkit::{config_reference, mount::Type, secret_reference},
};

pub use self::{
    checkout::Checkout,
    choices::{shell_option, shell_word},
    files::{access_in_container, allow_empty_payloads},
    merges::{FileMerge, MergeBase, named},
};
use self::{
    choices::Choices,
    content::{Content, joined},
    decide::Decision,
};
use super::{
    ComposeProject, Context,
    draft::{Draft, Mounted},
    groups::has_opted_out,
    record::{Earlier, PathsOfVolumes},
    report::Report,
};
use crate::{
    Error, Objects,
    forms::Entry,
    names,
    objects::Stack,
    source::{cleaned, relative},
};

/// The first version of Docker Engine that mounts a single file of a volume.
const SUBPATHS_SINCE: u32 = 26;

/// A path of the project, and its mounts.
struct Source<'t> {
    absolute: PathBuf,
    /// From the folder of the project, which makes it the same in each checkout.
    relative: PathBuf,
    /// Not empty.
    binds: Vec<Bind<'t>>,
    /// Its place, if that is not the volume of its name.
    renamed: Option<project_record::Place>,
    /// Whether another path of the project is above or below it.
    is_nested: bool,
}

/// One mount of a [`Source`].
struct Bind<'t> {
    /// The index of the service, and its name in the swarm.
    service: usize,
    service_name: String,
    target: PathBuf,
    is_read_only: bool,
    entry: Entry<'t>,
    /// Whether all tasks of the service can stay on one node.
    can_stay: bool,
    /// The paths below the source that other mounts of the service cover.
    covered: Vec<PathBuf>,
}

impl Source<'_> {
    /// The path as a file would have it.
    fn shown(&self) -> String {
        let start = if self.relative.starts_with("..") { "" } else { "." };
        joined(Path::new(start), &self.relative).display().to_string()
    }

    fn is_read_only(&self) -> bool {
        self.binds.iter().all(|bind| bind.is_read_only)
    }
}

impl Bind<'_> {
    fn shows(&self, below: &Path) -> bool {
        !self.covered.iter().any(|covered| below.starts_with(covered))
    }
}

/// Replaces the bind mounts of the project's paths.
pub fn translate(
    project: &ComposeProject,
    stack: &Stack,
    drafts: &mut [Draft],
    objects: &mut Objects,
    earlier: &Earlier,
    context: &Context,
    report: &mut Report,
) -> PathsOfVolumes {
    let mut sources =
        if context.in_place.is_some() { BTreeMap::new() } else { take_sources(project, drafts) };
    let mut choices = Choices::new(project, &sources, context, report);
    let refused =
        renamed::resolve(stack.name, &mut sources, drafts, &choices, earlier, context, report);
    // The content of a folder depends on what becomes of the paths below it.
    let mut decisions: BTreeMap<&Path, Decision> = BTreeMap::new();
    for source in sources.values().rev() {
        let decision = if refused.contains(&source.absolute) {
            // Advice about its content would lead away from the data.
            Decision::Empty(None)
        } else {
            let decide =
                |is_seeded| decide::decide(project, source, is_seeded, &decisions, context);
            let decision = decide(choices.is_seeded(&source.absolute));
            if context.adopted.is_some() && adoption_copies(source, &decision, context) {
                choices.seed(&source.absolute);
                decide(true)
            } else {
                decision
            }
        };
        kept::note(stack, source, &decision);
        decisions.insert(&source.absolute, decision);
    }
    let places = volumes::places(stack.name, &sources, &decisions, context);
    let mut payloads = files::Payloads::default();
    let mut paths = PathsOfVolumes::new();
    for (source, decision) in sources.values().zip(decisions.values()) {
        let place = places.get(source.absolute.as_path());
        match (place, decision) {
            (Some(place), _) => {
                volumes::mount(stack, source, place, drafts);
                if !refused.contains(&source.absolute) {
                    messages::explain(source, place, drafts, &choices, earlier, context, report);
                }
                paths.insert(
                    (place.volume.clone(), place.subpath.display().to_string()),
                    source.shown(),
                );
                let renamed =
                    source.renamed.clone().filter(|renamed| renamed.volume == place.volume);
                let key = names::folder_volume(stack.name, &source.relative);
                report.record.renamed.extend(renamed.map(|place| (key, place)));
            }
            (None, Decision::Files(content)) => {
                note_inputs(source, content, context, report);
                payloads.mount(stack, source, content, drafts, report);
            }
            (None, _) => {}
        }
        if let Decision::Refused(cause) = decision
            && !place.is_some_and(|place| place.is_chosen)
        {
            let volume = names::folder_volume(stack.name, &source.relative);
            let kept = context.removed_volumes.contains(&volume).then(|| {
                format!("the swarm keeps data of this path that may be newer, and 'skep volume restore --kept {volume}' brings it back. Otherwise: ")
            });
            let cause = kept.unwrap_or_default() + cause;
            source.binds.iter().for_each(|bind| report.refuse(&bind.entry, &cause));
        }
        volumes::mount_nested(stack, source, &places, drafts);
    }
    renamed::keep_unmounted(context, report);
    objects.seeds = volumes::seeds(&sources, &decisions, &places, context);
    if refused.is_empty() {
        report.merges = merges::plan(stack, &sources, &places, &choices, context, report);
    }
    if !report.decided_paths.is_empty() {
        report.note_of_project(kinds::note(&report.decided_paths));
    }
    merges::limit_seeds(&report.merges, &mut objects.seeds);
    merges::label(&report.merges, drafts, context);
    if stack.file_system.edit().is_some() {
        for seed in objects.seeds.extract_if(.., |seed| seed.source.is_some()) {
            let cause = format!("the new volume {} needs files of the project", seed.volume);
            report.fail(Error::in_file("", format!("{cause}: run 'skep up' in its folder")));
        }
    }
    payloads.add_to(stack, objects, report);
    paths
}

/// Adds the files of a path that is sent as configs to the inputs of the deployment.
fn note_inputs(source: &Source, content: &Content, context: &Context, report: &mut Report) {
    let folder = if content.is_file { String::new() } else { source.shown() };
    if !content.is_file {
        report.inputs.add_folder(&folder);
    }
    for file in content.files.iter().filter(|file| !guess::is_junk(&file.path)) {
        let name = if content.is_file { source.shown() } else { file.path.display().to_string() };
        let path = joined(&source.absolute, &file.path);
        report.inputs.add_file((&folder, name, &path), &file.data, context);
    }
}

/// Whether an adoption gives the path a volume, although a new project would not get one. It has
/// stopped the programs that write there, and they must be able to write again.
fn adoption_copies(source: &Source, decision: &Decision, context: &Context) -> bool {
    match decision {
        Decision::Refused(_) => source.absolute.exists(),
        Decision::Files(content) => {
            let can_mount_files =
                context.newest_engine.is_none_or(|version| version >= SUBPATHS_SINCE);
            !source.is_read_only() && (can_mount_files || !content.is_file)
        }
        _ => false,
    }
}

/// Removes the mounts of the project's paths from the services.
fn take_sources<'t>(
    project: &ComposeProject,
    drafts: &mut [Draft<'t>],
) -> BTreeMap<PathBuf, Source<'t>> {
    let mut sources = BTreeMap::<PathBuf, Source>::new();
    for (service, draft) in drafts.iter_mut().enumerate() {
        let targets = targets(draft);
        let can_stay = draft.is_single() && !has_opted_out(draft);
        for Mounted { mount, entry } in std::mem::take(&mut draft.mounts) {
            let absolute = cleaned(Path::new(&mount.source));
            if mount.r#type() != Type::Bind || !project.own_paths.contains(&absolute) {
                draft.mounts.push(Mounted { mount, entry });
                continue;
            }
            let target = cleaned(&Path::new("/").join(&mount.target));
            let below = targets.iter().filter_map(|other| other.strip_prefix(&target).ok());
            let covered =
                below.filter(|below| *below != Path::new("")).map(PathBuf::from).collect();
            let relative = relative(&project.folder, &absolute);
            let source = Source {
                absolute: absolute.clone(),
                relative,
                binds: Vec::new(),
                renamed: None,
                is_nested: false,
            };
            let (service_name, is_read_only) = (draft.name().to_owned(), mount.readonly);
            let bind =
                Bind { service, service_name, target, is_read_only, entry, can_stay, covered };
            sources.entry(absolute).or_insert(source).binds.push(bind);
        }
    }
    for path in Vec::from_iter(sources.keys().cloned()) {
        let outer = path.ancestors().skip(1).find(|above| sources.contains_key(*above));
        for nested in outer.into_iter().flat_map(|outer| [outer, &path]) {
            sources.entry(nested.to_owned()).and_modify(|source| source.is_nested = true);
        }
    }
    sources
}

/// Where a service has mounts, secrets and configs.
fn targets(draft: &Draft) -> Vec<PathBuf> {
    let mounts = draft.mounts.iter().map(|mounted| Path::new("/").join(&mounted.mount.target));
    let secrets = draft.container.secrets.iter().filter_map(|secret| {
        let secret_reference::Target::File(file) = secret.target.as_ref()?;
        Some(Path::new("/run/secrets").join(&file.name))
    });
    let configs = draft.container.configs.iter().filter_map(|config| match &config.target {
        Some(config_reference::Target::File(file)) => Some(Path::new("/").join(&file.name)),
        _ => None,
    });
    mounts.chain(secrets).chain(configs).map(|target| cleaned(&target)).collect()
}

/// The entries strictly below a folder, each with its path from there.
fn below<'m, 'p, T>(
    all: &'m BTreeMap<&'p Path, T>,
    folder: &'m Path,
) -> impl Iterator<Item = (&'p Path, &'m T)> {
    let later = all.range::<Path, _>((Bound::Excluded(folder), Bound::Unbounded));
    later.map_while(move |(path, value)| Some((path.strip_prefix(folder).ok()?, value)))
}
