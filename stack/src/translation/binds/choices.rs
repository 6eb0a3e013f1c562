//! The paths that the user has named in the options of `skep up`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use super::Source;
use crate::{
    ComposeProject, Context, Error,
    source::cleaned,
    translation::{inputs, report::Report},
};

/// Absolute paths.
pub struct Choices {
    seeded: Vec<PathBuf>,
    kept: Vec<PathBuf>,
    replaced: Vec<PathBuf>,
    renamed: Vec<PathBuf>,
    code: Vec<PathBuf>,
    data: Vec<PathBuf>,
}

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
        sources: &BTreeMap<PathBuf, Source>,
        context: &Context,
        report: &mut Report,
    ) -> Choices {
        let mut find = |option: &str, given: &[PathBuf]| {
            let is_seed = option == "seed";
            let is_mounted = |path: &PathBuf| {
                let mut above = path.ancestors().take(if is_seed { 1 } else { usize::MAX });
                above.any(|path| sources.contains_key(path))
            };
            let mut found = Vec::new();
            for path in given {
                let bases = [&project.folder, &project.working_folder];
                match bases.map(|base| cleaned(&base.join(path))).into_iter().find(is_mounted) {
                    Some(path) => found.push(path),
                    // An anonymous volume.
                    None if !is_seed && path.to_string_lossy().contains(":/") => {}
                    None if option == "replace" && inputs::is_variable(project, context, path) => {}
                    None => {
                        let cause =
                            "no service has a relative bind mount of it; write it as in the file";
                        report.fail(Error::in_file(
                            "",
                            format!("--{option} {}: {cause}", path.display()),
                        ));
                    }
                }
            }
            found
        };
        let choices = Choices {
            seeded: find("seed", &context.seeded),
            kept: find("keep", &context.kept),
            replaced: find("replace", &context.replaced),
            renamed: find("renamed", &context.renamed),
            code: find("code", &context.code),
            data: find("data", &context.data),
        };
        for path in context.kept.iter().filter(|path| context.replaced.contains(path)) {
            report.fail(Error::in_file(
                "",
                format!("choose --keep or --replace for {}", path.display()),
            ));
        }
        for path in context.code.iter().filter(|path| context.data.contains(path)) {
            report.fail(Error::in_file(
                "",
                format!("choose --code or --data for {}", path.display()),
            ));
        }
        choices
    }

    /// The paths of `--code` and `--data`, each with whether it is data.
    pub fn kinds(&self) -> impl Iterator<Item = (&Path, bool)> {
        let code = self.code.iter().map(|path| (path.as_path(), false));
        code.chain(self.data.iter().map(|path| (path.as_path(), true)))
    }

    /// Adds a path as `--seed` does.
    pub fn seed(&mut self, path: &Path) {
        self.seeded.push(path.to_owned());
    }

    /// Whether a mounted path must become a volume with a copy. Data can be nowhere else.
    pub fn is_seeded(&self, path: &Path) -> bool {
        if self.seeded.iter().any(|seeded| seeded == path) {
            return true;
        }
        // `--data` names the path or a part of it. A missing path has nothing to copy.
        self.data.iter().any(|data| data.starts_with(path)) && path.exists()
    }

    pub fn is_renamed(&self, path: &Path) -> bool {
        self.renamed.iter().any(|renamed| renamed == path)
    }

    /// The choice for exactly this path.
    pub fn at(&self, path: &Path) -> Option<Side> {
        let has = |paths: &[PathBuf]| paths.iter().any(|named| named == path);
        if has(&self.kept) {
            Some(Side::Swarm)
        } else if has(&self.replaced) {
            Some(Side::Checkout)
        } else {
            None
        }
    }

    /// The choice for this path, or for the nearest folder above it.
    pub fn above(&self, path: &Path) -> Option<Side> {
        path.ancestors().find_map(|path| self.at(path))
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
