//! Decides what a path of the project is on the cluster, without regard to the folders above it.

use std::{io::ErrorKind, path::Path};

use skep_proto::swarmkit::{Mount, mount::Type};

use super::{
    Binds,
    content::{Content, Request, Unreadable, files_in},
    guess::{self, Purpose},
    kept, shell_option,
    sources::{Bind, Source, payload_targets, within},
    volumes::Start,
};

/// The first version of Docker Engine that mounts a single file of a volume.
const SUBPATHS_SINCE: u32 = 26;

#[derive(Default)]
pub enum Decision {
    /// The path does not exist, and becomes an empty volume.
    #[default]
    Missing,
    /// The path contains only folders, and becomes an empty volume.
    Empty(Content),
    /// The path's content is sent with each deployment.
    Files(Content),
    /// The path is a volume already, or becomes one with a copy. The flag is set for a single file.
    Volume(Start, bool),
    Refused(String),
}

impl Binds<'_, '_> {
    /// Decides about each path. The content of a folder depends on the paths below it.
    pub fn decide_all(&mut self) {
        for path in Vec::from_iter(self.sources.keys().rev().cloned()) {
            let source = &self.sources[&path];
            let mut decision = self.decide(source, self.choices.is_seeded(&path));
            if self.context.adopted.is_some() && self.adoption_copies(source, &decision) {
                decision = self.decide(source, true);
            }
            self.sources.entry(path).or_default().decision = decision;
        }
    }

    /// Whether an adoption gives the path a volume, although a new project would not get one. It
    /// has stopped the programs that write there, and they must be able to write again.
    fn adoption_copies(&self, source: &Source, decision: &Decision) -> bool {
        match decision {
            Decision::Refused(_) => source.absolute.exists(),
            Decision::Files(content) => !source.is_read_only() && self.can_mount(content),
            _ => false,
        }
    }

    /// Decides about one path.
    ///
    /// 1. A path that has a volume keeps it.
    /// 2. In an edit, a path stays what the last deployment has made of it.
    /// 3. A seeded path becomes a volume with a copy.
    /// 4. Otherwise its content and its mounts decide.
    fn decide(&self, source: &Source, is_seeded: bool) -> Decision {
        let (path, shown, folder) = (&source.absolute, source.shown(), &self.project.folder);
        if let Some(is_file) = self.existing_volume(source, is_seeded) {
            return Decision::Volume(Start::Existing, is_file);
        }
        if let Some(edit) = self.stack.file_system.edit() {
            return kept::decide(edit, self.stack.file_system, source);
        }

        // No link may leave the project's folder, or the one above it that has this path.
        let root = folder.ancestors().find(|base| path.starts_with(base)).unwrap_or(folder);
        let root = &root.canonicalize().unwrap_or(root.to_owned());
        let below = within(&self.sources, path).into_iter().skip(1).map(|(_, it)| it);
        let apart = below.filter(|it| !matches!(it.decision, Decision::Files(_)));
        let skipped = &Vec::from_iter(apart.map(|it| it.absolute.clone()).chain(source.hidden()));
        let request = Request { path, shown: shown.as_ref(), root, skipped };

        let outcome = request.is_file().and_then(|is_file| match is_file {
            Some(is_file) if is_seeded => Ok(Decision::Volume(Start::Seed, is_file)),
            Some(_) => self.by_content(source, request.read()?),
            None if is_seeded => {
                Ok(Decision::Refused(format!("--seed {shown}: it does not exist")))
            }
            None => Ok(self.for_missing(source)),
        });
        outcome.unwrap_or_else(|cause| Decision::Refused(refusal(source, &cause)))
    }

    /// Returns whether the volume that a path keeps is that of a file; `None` if it keeps none.
    fn existing_volume(&self, source: &Source, is_seeded: bool) -> Option<bool> {
        let Source { absolute, relative, renamed, .. } = source;
        let own = self.own_volumes(relative);
        let exists =
            |name| self.context.volumes.contains(renamed.as_ref().map_or(name, |it| &it.volume));
        let edit = self.stack.file_system.edit();
        let is_file_in =
            |edit: &crate::Edit| edit.bound_path(relative).is_some_and(|it| it.is_file);
        // A forgotten file has become a folder's volume, which cannot take the place of the file.
        let is_folder = exists(&own[0]) && !edit.map_or_else(|| absolute.is_file(), is_file_in);

        // A read-only folder has its volume only while its files cannot be configs.
        let is_unwritten = self.context.files_of(&own[0]).is_some_and(|list| list.is_unwritten);
        let is_plain = source.is_read_only() && renamed.is_none() && !self.is_nested(source);
        let has_files = || edit.is_none() && files_in(absolute).next().is_some();
        // If the service runs with configs, the volume is left from an earlier path of this name.
        let is_given_up =
            self.with_files(source).is_some() || is_unwritten && is_plain && has_files();
        ((is_folder || exists(&own[1])) && (is_seeded || !is_given_up)).then_some(!is_folder)
    }

    /// Decides about a path that exists, has no volume and is not seeded.
    fn by_content(&self, source: &Source, content: Content) -> Result<Decision, Unreadable> {
        // A path that a service has as configs becomes a volume only when it outgrows them.
        let (shown, is_new) = (source.shown(), self.with_files(source).is_none());
        let fits = content.excess.is_none() && content.obstacle.is_none();
        let written = source.binds.iter().filter(|bind| !bind.is_read_only);
        let targets = Vec::from_iter(written.map(|bind| bind.target.as_path()));
        let is_database = !targets.is_empty() && guess::is_database_folder(&source.absolute);
        let is_writable_folder = !targets.is_empty() && !content.is_file;
        let needs_volume = content.excess.is_some() || is_new && is_writable_folder;

        let refuse =
            |what| Decision::Refused(format!("{shown} {what}: {}", advice_for_data(&shown)));
        let start = match guess::purpose(&content, &source.relative, &targets) {
            _ if is_new && fits && content.files.is_empty() => return Ok(Decision::Empty(content)),
            _ if is_database => return Ok(refuse("is a database".into())),
            Purpose::Data(name) => {
                return Ok(refuse(format!("has data, such as {name}, and is writable")));
            }
            Purpose::Written if is_new && fits => Start::Written,
            Purpose::Read if needs_volume && self.can_have_volume(source, &content) => Start::Code,
            _ if fits => return Ok(Decision::Files(content)),
            _ => return Err(content.obstacle.or(content.excess).unwrap_or(Unreadable::TooMuch)),
        };
        Ok(Decision::Volume(start, content.is_file))
    }

    fn for_missing(&self, source: &Source) -> Decision {
        let must_exist = |bind: &Bind| {
            let option = bind.entry.node.get("bind").and_then(|all| all.get("create_host_path"));
            option.and_then(|option| option.as_text()) == Some("false")
        };
        let cause = match self.with_files(source) {
            // Git removes a folder with its last file.
            Some((_, true)) => return Decision::Files(Content::default()),
            Some((name, _)) => {
                format!("{name} runs with its files: bring it back, or remove the mount")
            }
            None if source.binds.iter().any(must_exist) => "'create_host_path' is false".into(),
            None => return Decision::Missing,
        };
        Decision::Refused(format!("{} is missing, and {cause}", source.shown()))
    }

    /// Whether a volume for this code works wherever configs would. It ties its services to one
    /// node, and a single file or a path within another needs a newer engine.
    fn can_have_volume(&self, source: &Source, content: &Content) -> bool {
        let can_merge = self.context.volume_files.is_some() && !self.context.has_plain_workers;
        let can_stay = source.binds.iter().all(|bind| bind.can_stay);
        can_merge && can_stay && !self.is_nested(source) && self.can_mount(content)
    }

    fn can_mount(&self, content: &Content) -> bool {
        !content.is_file || self.context.newest_engine.is_none_or(|it| it >= SUBPATHS_SINCE)
    }

    /// Whether another path of the project is above or below this one.
    fn is_nested(&self, source: &Source) -> bool {
        source.absolute.ancestors().skip(1).any(|above| self.sources.contains_key(above))
            || within(&self.sources, &source.absolute).len() > 1
    }

    /// Returns a service that runs with the path as configs, and whether they are a folder.
    fn with_files<'s>(&self, source: &'s Source) -> Option<(&'s str, bool)> {
        source.binds.iter().find_map(|Bind { service_name, target, .. }| {
            let container = self.context.container(service_name)?;
            let is_here = |it: &&Mount| it.readonly && Path::new(&it.target) == target;
            let is_folder =
                container.mounts.iter().filter(is_here).any(|it| it.r#type() == Type::Tmpfs);
            let has_files = is_folder || payload_targets(container).any(|it| it == *target);
            has_files.then_some((service_name.as_str(), is_folder))
        })
    }
}

/// Says why a path cannot be sent to the nodes, and what the user can do.
fn refusal(source: &Source, cause: &Unreadable) -> String {
    let (shown, seed) = (source.shown(), shell_option("seed", &source.shown()));
    let into_image = format!("put it into the image, or copy it into a volume once with {seed}");
    let advice = match cause {
        Unreadable::LinkOut(_) | Unreadable::BrokenLink(_) | Unreadable::Special(_) => {
            "use --in-place on a node, mount an absolute host path, or replace that".to_owned()
        }
        Unreadable::Name(_) => "rename it".to_owned(),
        Unreadable::Io(_, error) if error.kind() == ErrorKind::PermissionDenied => {
            "run the command as a user who can read it".to_owned()
        }
        _ if source.is_read_only() => into_image,
        _ => advice_for_data(&shown),
    };
    format!("{shown} cannot be sent to the nodes, because {cause}: {advice}")
}

fn advice_for_data(shown: &str) -> String {
    let seed = shell_option("seed", shown);
    format!("copy it into a volume once with {seed}, or move it away to start empty")
}
