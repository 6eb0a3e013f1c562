//! The paths that the user has named in the options of `skep up`.

use std::path::{Path, PathBuf};

use super::sources::Sources;
use crate::translation::{inputs, report::Report};
use crate::{ComposeProject, Context, cleaned};

/// The options by their names, each with an absolute path.
pub struct Choices(Vec<(&'static str, PathBuf)>);

/// Which side the user wants where the checkout and the swarm differ.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// `--keep`: the volume keeps what it has.
    Swarm,
    /// `--replace`: the volume gets what the checkout has.
    Checkout,
}

impl Choices {
    /// A path may start at the project's folder or at the working directory.
    pub fn new(
        project: &ComposeProject,
        sources: &Sources,
        context: &Context,
        report: &mut Report,
    ) -> Choices {
        let Context { seeded, kept, replaced, renamed, code, data, .. } = context;
        let options = ["seed", "keep", "replace", "renamed", "code", "data"];
        let given = options.into_iter().zip([seeded, kept, replaced, renamed, code, data]);

        let mut choices = Choices(Vec::new());
        for (option, path) in given.flat_map(|(option, all)| all.iter().map(move |it| (option, it)))
        {
            // Only a whole mount can be seeded.
            let levels = if option == "seed" { 1 } else { usize::MAX };
            let is_mounted =
                |it: &PathBuf| it.ancestors().take(levels).any(|it| sources.contains_key(it));
            let bases = [&project.folder, &project.working_folder];
            match bases.map(|base| cleaned(&base.join(path))).into_iter().find(is_mounted) {
                Some(path) => choices.0.push((option, path)),
                // An anonymous volume.
                None if option != "seed" && path.to_string_lossy().contains(":/") => {}
                None if option == "replace" && inputs::is_variable(project, context, path) => {}
                None => report.fail_project(format!(
                    "--{option} {}: no service has a relative bind mount of it; write it as in the file",
                    path.display()
                )),
            }
        }

        let opposed = [("--keep or --replace", kept, replaced), ("--code or --data", code, data)];
        for (options, one, other) in opposed {
            for path in one.iter().filter(|path| other.contains(path)) {
                report.fail_project(format!("choose {options} for {}", path.display()));
            }
        }
        choices
    }

    /// Returns the paths that were given to an option of `skep up`, such as `keep`.
    pub fn of(&self, option: &str) -> impl Iterator<Item = &Path> {
        self.0.iter().filter(move |(name, _)| *name == option).map(|(_, path)| path.as_path())
    }

    /// Whether an option names exactly this path.
    pub fn has(&self, option: &str, path: &Path) -> bool {
        self.of(option).any(|named| named == path)
    }

    /// Whether a mounted path must become a volume with a copy. Data can be nowhere else, but a
    /// missing path has nothing to copy.
    pub fn is_seeded(&self, path: &Path) -> bool {
        self.has("seed", path)
            || self.of("data").any(|data| data.starts_with(path)) && path.exists()
    }

    /// Returns the choice for this path or for the nearest folder above it, and the path that it
    /// names.
    pub fn above<'p>(&self, path: &'p Path) -> Option<(Side, &'p Path)> {
        let named = path.ancestors().find(|it| self.has("keep", it) || self.has("replace", it))?;
        Some((if self.has("keep", named) { Side::Swarm } else { Side::Checkout }, named))
    }

    /// Returns whether `--replace` applies to this path. Of the path and the folders above it, the
    /// nearest that `--keep` or `--replace` names decides.
    pub fn replaces(&self, path: &Path) -> bool {
        matches!(self.above(path), Some((Side::Checkout, _)))
    }
}

/// An option with a path, as it can be pasted into a shell.
pub fn shell_option(name: &str, path: &str) -> String {
    format!("--{name} {}", shell_word(path))
}

/// Quotes a path or a name, so that a shell reads it as one word.
pub fn shell_word(text: &str) -> String {
    // A NUL is all that quoting cannot express, and no path has one.
    shlex::Quoter::new().allow_nul(true).quote(text).unwrap_or_default().into_owned()
}
