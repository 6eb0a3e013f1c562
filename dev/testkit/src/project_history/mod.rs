//! Seeded histories of a Compose project, which run under Compose and under `skep up` side by side.
//!
//! The user edits files, renames paths and the service, clones afresh, follows each piece of
//! advice, and runs `up`, `down` and rollbacks. The container writes files. After each `up`, both
//! containers see the same files, or Skep has refused and its container sees what it saw before.
//!
//! The user declares each path as code, because data gets no edits.
//!
//! These differences are meant, and the histories allow for them:
//! - An edit reaches Skep's container with the next `up`, not at once.
//! - What Skep's container writes does not appear in the checkout.
//! - A fresh clone keeps the data, as if Compose still ran in the first folder.
//! - A folder that has lost all its files looks like a fresh clone, so the user leaves it one.
//! - The user deletes no file whose content in the volume is the container's.

mod project;

use std::{collections::BTreeMap, fs, path::Path};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

pub use self::project::{Mount, Project, put, read};

/// The content of files, by their paths in the container.
pub type Files = BTreeMap<String, String>;

/// The targets of the mounts.
pub const TARGETS: [&str; 4] = [CONFIG, RULES, DATA, FILE];
const CONFIG: &str = "/etc/app";
const RULES: &str = "/etc/rules";
/// The mount target of the data folder, which Git ignores.
const DATA: &str = "/data";
const FILE: &str = "/config/app.yml";
const FOLDER_NAMES: [&str; 5] = ["conf", "rules", "data", "store", "more"];
const FILE_NAMES: [&str; 2] = ["app.yml", "settings.yml"];
/// Each refusal must be answered by its own advice, and a history has few causes at once.
const REFUSALS_MAX: usize = 4;

/// The output of an `up` that has failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Refused(pub String);

/// Compose or Skep, real or as a model.
pub trait Tool {
    /// Deploys the project, and removes a service that has left it.
    fn up(&mut self, project: &Project, options: &[String]) -> Result<(), Refused>;
    /// Removes the service, and keeps its data.
    fn down(&mut self, project: &Project);
    /// Returns to the deployment before the last one. The folder has its files again.
    fn roll_back(&mut self, project: &Project);
    /// Returns the files that the container sees.
    fn files(&self) -> Files;
    /// Writes or removes a file from within the container.
    fn write(&mut self, target: &str, content: Option<&str>);
}

/// Counts of the situations that a history has covered, so that a test can check that it was not
/// trivial.
#[derive(Debug, Default)]
pub struct Counts {
    /// The deployments that were compared.
    pub comparisons: usize,
    /// The number of deployments that were refused.
    pub refusals: usize,
}

struct History<'t> {
    random: StdRng,
    /// The two tools that are compared. In this and the other pairs, Compose's entry is first and
    /// Skep's second.
    tools: [&'t mut dyn Tool; 2],
    projects: [Project; 2],
    is_running: bool,
    steps: Vec<String>,
    counts: Counts,
}

/// Runs a history with its projects in `folder`. Panics at the first difference, with the steps.
pub fn run(seed: u64, rounds: usize, folder: &Path, tools: [&mut dyn Tool; 2]) -> Counts {
    let mut random = StdRng::seed_from_u64(seed);
    let paths = ["conf", "rules", "data", "app.yml"].into_iter().zip(TARGETS);
    let mounts = Vec::from_iter(paths.map(|(path, target)| {
        let is_read_only = target == RULES || target != DATA && random.random_ratio(1, 4);
        Mount { path, target, is_read_only }
    }));
    let project =
        |name: &str| Project { folder: folder.join(name), service: "app", mounts: mounts.clone() };
    let projects = ["compose", "skep"].map(project);
    let steps = vec![format!("seed {seed}: {mounts:?}")];
    let mut history =
        History { random, tools, projects, is_running: false, steps, counts: Counts::default() };
    history.begin();
    (0..rounds).for_each(|_| history.round());
    history.down();
    history.counts
}

impl History<'_> {
    fn begin(&mut self) {
        self.edit(FILE, true);
        self.edit(&format!("{CONFIG}/a.conf"), true);
        for folder in [CONFIG, RULES, DATA] {
            if self.random.random() {
                self.edit(&format!("{folder}/b.conf"), true);
            }
        }
        self.up();
    }

    fn round(&mut self) {
        self.sometimes(2, |history| history.write(true));
        self.sometimes(2, |history| history.write(true));
        self.sometimes(5, History::clone_afresh);
        let count = self.random.random_range(0..3);
        for (target, mount) in BTreeMap::from_iter((0..count).map(|_| self.any_file())) {
            self.edit_or_delete(&target, &mount);
        }
        self.sometimes(3, |history| history.write(false));
        self.sometimes(6, History::down);
        self.sometimes(3, History::rename_path);
        self.sometimes(6, History::rename_service);
        self.sometimes(6, History::add_read_only);
        self.up();
        self.sometimes(4, History::bad_release);
    }

    fn sometimes(&mut self, one_in: u32, step: fn(&mut Self)) {
        if self.random.random_ratio(1, one_in) {
            step(self);
        }
    }

    fn any_file(&mut self) -> (String, Mount) {
        let mount = self.projects[1].mounts.choose(&mut self.random).unwrap().clone();
        let name = ["/a.conf", "/b.conf", "/sub/c.conf"].choose(&mut self.random).unwrap();
        (format!("{}{}", mount.target, if mount.target == FILE { "" } else { name }), mount)
    }

    /// Notes a step, and returns a content that no other step has.
    fn step(&mut self, text: String) -> String {
        self.steps.push(text);
        format!("content {}", self.steps.len())
    }

    fn edit(&mut self, target: &str, has_content: bool) {
        let content =
            self.step(format!("user {} {target}", if has_content { "writes" } else { "deletes" }));
        for project in &self.projects {
            put(&project.file(target), has_content.then_some(&content));
        }
    }

    fn edit_or_delete(&mut self, target: &str, mount: &Mount) {
        let [compose, checkout] = self.projects.each_ref().map(Project::files);
        let others = checkout.keys().filter(|path| path.starts_with(mount.target)).count() > 1;
        let may_delete =
            others && checkout.get(target).is_some_and(|text| compose.get(target) == Some(text));
        let is_deleted = may_delete && self.random.random();
        self.edit(target, !is_deleted);
    }

    fn write(&mut self, may_delete: bool) {
        let (target, mount) = self.any_file();
        if !mount.is_read_only {
            let is_deleted = may_delete && target != FILE && self.random.random_ratio(1, 4);
            let content = self.step(format!(
                "container {} {target}",
                if is_deleted { "deletes" } else { "writes" }
            ));
            self.tools
                .iter_mut()
                .for_each(|tool| tool.write(&target, (!is_deleted).then_some(&content)));
        }
    }

    fn clone_afresh(&mut self) {
        self.step("clone".into());
        let files = self.projects[1].files();
        self.projects[1].folder.set_file_name(format!("clone-{}", self.steps.len()));
        // A build writes the files that Git does not track.
        for (target, content) in &files {
            put(&self.projects[1].file(target), Some(content));
        }
    }

    fn rename_path(&mut self) {
        let mounts = self.projects[1].mounts.clone();
        let index = self.random.random_range(0..mounts.len());
        let names = if mounts[index].target == FILE { &FILE_NAMES[..] } else { &FOLDER_NAMES };
        let free = Vec::from_iter(
            names.iter().filter(|name| mounts.iter().all(|mount| mount.path != **name)),
        );
        let (old, new) = (mounts[index].path, **free.choose(&mut self.random).unwrap());
        self.step(format!("rename ./{old} to ./{new}"));
        for project in &mut self.projects {
            project.mounts[index].path = new;
            if project.folder.join(old).exists() {
                fs::rename(project.folder.join(old), project.folder.join(new)).unwrap();
            }
        }
    }

    fn rename_service(&mut self) {
        let service = if self.projects[1].service == "app" { "web" } else { "app" };
        self.step(format!("rename the service to {service}"));
        self.projects.iter_mut().for_each(|project| project.service = service);
    }

    fn add_read_only(&mut self) {
        let target = *[CONFIG, FILE].choose(&mut self.random).unwrap();
        self.set_read_only(target);
    }

    fn set_read_only(&mut self, target: &str) {
        self.step(format!("add :ro to {target}"));
        let mounts = self.projects.iter_mut().flat_map(|project| &mut project.mounts);
        mounts.filter(|mount| mount.target == target).for_each(|mount| mount.is_read_only = true);
    }

    fn down(&mut self) {
        self.step("down".into());
        self.tools.iter_mut().zip(&self.projects).for_each(|(tool, project)| tool.down(project));
        self.is_running = false;
    }

    /// Deploys an edit of a file that the container has not changed, and takes it back.
    fn bad_release(&mut self) {
        let [compose, checkout] = self.projects.each_ref().map(Project::files);
        let unchanged =
            Vec::from_iter(checkout.iter().filter(|(path, text)| compose.get(*path) == Some(text)));
        let Some((target, content)) = unchanged.choose(&mut self.random) else { return };
        self.edit(target, true);
        self.up();
        self.step("roll back".into());
        for (tool, project) in self.tools.iter_mut().zip(&self.projects) {
            put(&project.file(target), Some(content));
            tool.roll_back(project);
        }
        self.compare();
    }

    fn up(&mut self) {
        let before = self.is_running.then(|| self.tools[1].files());
        let as_code = |mount: &Mount| ["--code".to_owned(), format!("./{}", mount.path)];
        let mut options: Vec<String> = self.projects[1].mounts.iter().flat_map(as_code).collect();
        for attempt in 0.. {
            self.step(format!("up {}", options.join(" ")));
            let Err(Refused(said)) = self.tools[1].up(&self.projects[1], &options) else { break };
            self.step(format!("  {said}"));
            self.counts.refusals += 1;
            assert!(attempt < REFUSALS_MAX, "the advice does not help:\n{}", self.steps.join("\n"));
            assert_eq!(
                self.is_running.then(|| self.tools[1].files()),
                before,
                "{}",
                self.steps.join("\n")
            );
            options.extend(self.follow(&said));
        }
        self.tools[0].up(&self.projects[0], &[]).unwrap();
        self.is_running = true;
        self.compare();
    }

    /// Follows the advice in a refusal. Returns those of the advised options that a user would
    /// choose who knows what the files should be.
    fn follow(&mut self, said: &str) -> Vec<String> {
        if said.contains("needs :ro") {
            self.set_read_only(FILE);
        }
        let content = |path: &str| {
            self.projects.each_ref().map(|project| read(&project.folder.join(path), ""))
        };
        let words =
            Vec::from_iter(said.split_whitespace().map(|word| word.trim_end_matches([';', ','])));
        let mut options = Vec::new();
        for pair in words.windows(2).filter(|pair| ["--keep", "--renamed"].contains(&pair[0])) {
            let [compose, checkout] = content(pair[1]);
            let replaces = pair[0] == "--keep" && compose == checkout;
            options
                .extend([if replaces { "--replace" } else { pair[0] }, pair[1]].map(str::to_owned));
        }
        options
    }

    fn compare(&mut self) {
        self.counts.comparisons += 1;
        assert_eq!(self.tools[1].files(), self.tools[0].files(), "\n{}", self.steps.join("\n"));
    }
}
