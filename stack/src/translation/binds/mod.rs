//! Bind mounts of the project's own files and folders, which no node has.
//!
//! `content` reads a path, and `decide` says what it is on the cluster. `files` then sends it as
//! configs and secrets, or `volumes` gives it a volume. `kept` stands in for the project's folder
//! in an edit.

mod content;
mod decide;
mod files;
mod guess;
mod kept;
mod volumes;

use std::{
    collections::BTreeMap,
    ops::Bound,
    path::{Path, PathBuf},
};

use skep_proto::swarmkit::{config_reference, mount::Type, secret_reference};

pub use self::files::allow_empty_payloads;
use self::{content::joined, decide::Decision};
use super::{
    ComposeProject, Context,
    draft::{Draft, Mounted},
    report::Report,
};
use crate::{
    Error, Objects,
    forms::Entry,
    objects::Stack,
    source::{cleaned, relative},
};

/// A path of the project, and its mounts.
struct Source<'t> {
    absolute: PathBuf,
    /// From the folder of the project, which makes it the same in each checkout.
    relative: PathBuf,
    /// Not empty.
    binds: Vec<Bind<'t>>,
}

/// One mount of a [`Source`].
struct Bind<'t> {
    /// The index of the service, and its name in the swarm.
    service: usize,
    service_name: String,
    target: PathBuf,
    is_read_only: bool,
    entry: Entry<'t>,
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
    context: &Context,
    report: &mut Report,
) {
    let sources = take_sources(project, drafts);
    let seeded = seeded(project, &sources, context, report);
    // The content of a folder depends on what becomes of the paths below it.
    let mut decisions: BTreeMap<&Path, Decision> = BTreeMap::new();
    for source in sources.values().rev() {
        let is_seeded = seeded.contains(&source.absolute);
        let decision = decide::decide(project, source, is_seeded, &decisions, context);
        kept::note(stack, source, &decision);
        decisions.insert(&source.absolute, decision);
    }
    let places = volumes::places(stack.name, &sources, &decisions, context);
    let mut payloads = files::Payloads::default();
    for (source, decision) in sources.values().zip(decisions.values()) {
        match (places.get(source.absolute.as_path()), decision) {
            (Some(place), _) => {
                let is_seeded = seeded.contains(&source.absolute);
                volumes::mount(stack, source, place, is_seeded, drafts, context, report)
            }
            (None, Decision::Files(content)) => {
                payloads.mount(stack, source, content, drafts, report)
            }
            (None, _) => {}
        }
        if let Decision::Refused(cause) = decision
            && !places.get(source.absolute.as_path()).is_some_and(|place| place.is_chosen)
        {
            source.binds.iter().for_each(|bind| report.refuse(&bind.entry, cause));
        }
        volumes::mount_nested(stack, source, &places, drafts);
    }
    objects.seeds = volumes::seeds(&sources, &decisions, &places, context);
    if stack.file_system.edit().is_some() {
        for seed in objects.seeds.extract_if(.., |seed| seed.source.is_some()) {
            let cause = format!("the new volume {} needs files of the project", seed.volume);
            report.fail(Error::in_file("", format!("{cause}: run 'skep up' in its folder")));
        }
    }
    payloads.add_to(stack, objects, report);
}

/// Removes the mounts of the project's paths from the services.
fn take_sources<'t>(
    project: &ComposeProject,
    drafts: &mut [Draft<'t>],
) -> BTreeMap<PathBuf, Source<'t>> {
    let mut sources = BTreeMap::new();
    for (service, draft) in drafts.iter_mut().enumerate() {
        let targets = targets(draft);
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
            let source = Source { absolute: absolute.clone(), relative, binds: Vec::new() };
            let (service_name, is_read_only) = (draft.name().to_owned(), mount.readonly);
            let bind = Bind { service, service_name, target, is_read_only, entry, covered };
            sources.entry(absolute).or_insert(source).binds.push(bind);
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

/// The sources that the user has named, from the project's folder or from the working directory.
fn seeded(
    project: &ComposeProject,
    sources: &BTreeMap<PathBuf, Source>,
    context: &Context,
    report: &mut Report,
) -> Vec<PathBuf> {
    let mut seeded = Vec::new();
    for path in &context.seeded {
        let paths =
            [&project.folder, &project.working_folder].map(|base| cleaned(&base.join(path)));
        match paths.into_iter().find(|path| sources.contains_key(path)) {
            Some(path) => seeded.push(path),
            None => {
                let cause = "no service has a relative bind mount of it; write it as in the file";
                report.fail(Error::in_file("", format!("--seed {}: {cause}", path.display())));
            }
        }
    }
    seeded
}

/// The entries strictly below a folder, each with its path from there.
fn below<'m, 'p, T>(
    all: &'m BTreeMap<&'p Path, T>,
    folder: &'m Path,
) -> impl Iterator<Item = (&'p Path, &'m T)> {
    let later = all.range::<Path, _>((Bound::Excluded(folder), Bound::Unbounded));
    later.map_while(move |(path, value)| Some((path.strip_prefix(folder).ok()?, value)))
}
