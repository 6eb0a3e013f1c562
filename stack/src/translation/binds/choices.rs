//! The paths that the user has named in `--seed`, `--keep`, `--replace` and `--renamed`.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use super::Source;
use crate::{ComposeProject, Context, Error, source::cleaned, translation::report::Report};

/// Absolute paths.
pub struct Choices {
    seeded: Vec<PathBuf>,
    kept: Vec<PathBuf>,
    replaced: Vec<PathBuf>,
    renamed: Vec<PathBuf>,
}

/// Which side the user wants where the checkout and the swarm differ.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Side {
    Swarm,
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
        };
        for path in context.kept.iter().filter(|path| context.replaced.contains(path)) {
            report.fail(Error::in_file(
                "",
                format!("choose --keep or --replace for {}", path.display()),
            ));
        }
        choices
    }

    pub fn is_seeded(&self, path: &Path) -> bool {
        self.seeded.iter().any(|seeded| seeded == path)
    }

    pub fn is_renamed(&self, path: &Path) -> bool {
        self.renamed.iter().any(|renamed| renamed == path)
    }

    /// The choice for exactly this path.
    pub fn at(&self, path: &Path) -> Option<Side> {
        let has = |paths: &[PathBuf]| paths.iter().any(|named| named == path);
        has(&self.kept).then_some(Side::Swarm).or(has(&self.replaced).then_some(Side::Checkout))
    }

    /// The choice for this path, or for the nearest folder above it.
    pub fn above(&self, path: &Path) -> Option<Side> {
        path.ancestors().find_map(|path| self.at(path))
    }
}

/// An option with a path, as it can be pasted into a shell.
pub fn shell_option(name: &str, path: &str) -> String {
    // A NUL is all that quoting cannot express, and no path has one.
    format!("--{name} {}", shlex::Quoter::new().allow_nul(true).quote(path).unwrap_or_default())
}
