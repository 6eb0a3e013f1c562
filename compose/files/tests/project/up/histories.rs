//! Seeded histories against models of Compose and of a swarm. The translation and the merges of
//! files are the real ones. `SKEP_HISTORIES=N` runs N of them.

use std::{collections::BTreeMap, fs, path::PathBuf};

use skep_compose::{Checkout, Context, FileMerge, MergeBase, Objects, Search, load_project};
use skep_folder_copy::merge::{Merge, Outcome};
use skep_objects::volumes::spec_name;
use skep_proto::{
    skep::VolumeFiles,
    swarmkit::{config_reference, mount::Type},
};
use skep_records::volume_files::changes;
use skep_testkit::project_history::{self, Files, Project, Refused, Tool, put, read};

use crate::container;

const HISTORIES: u64 = 200;
const ROUNDS: usize = 8;

#[test]
fn a_container_sees_what_it_sees_under_compose_or_nothing_changes() {
    check_histories(40);
}

fn check_histories(count: u64) {
    let (mut comparisons, mut refusals) = (0, 0);
    for seed in 0..count {
        let memory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()).unwrap();
        let newest_engine = Some(if seed % 5 == 0 { 20 } else { 28 });
        let context =
            Context { volume_files: Some(BTreeMap::new()), newest_engine, ..Context::default() };
        let mut swarm = Swarm {
            folder: memory.path().join("node"),
            context,
            has_git: seed % 2 == 0,
            deployments: Vec::new(),
        };
        let counts =
            project_history::run(seed, ROUNDS, memory.path(), [&mut Compose(None), &mut swarm]);
        (comparisons, refusals) = (comparisons + counts.comparisons, refusals + counts.refusals);
    }
    println!("{count} histories, {comparisons} comparisons, {refusals} refusals");
    assert!(refusals > count as usize && comparisons > 2 * refusals);
}

/// Its container has bind mounts.
struct Compose(Option<Project>);

impl Tool for Compose {
    fn up(&mut self, project: &Project, _: &[String]) -> Result<(), Refused> {
        self.0 = Some(project.clone());
        Ok(())
    }

    fn down(&mut self, _: &Project) {
        self.0 = None;
    }

    fn roll_back(&mut self, _: &Project) {}

    fn files(&self) -> Files {
        self.0.as_ref().unwrap().files()
    }

    fn write(&mut self, target: &str, content: Option<&str>) {
        put(&self.0.as_ref().unwrap().file(target), content);
    }
}

/// One node, whose volumes are folders.
struct Swarm {
    folder: PathBuf,
    context: Context,
    has_git: bool,
    deployments: Vec<(Objects, Vec<VolumeFiles>)>,
}

impl Swarm {
    fn lists(&mut self) -> &mut BTreeMap<String, VolumeFiles> {
        self.context.volume_files.as_mut().unwrap()
    }

    fn apply(&self, volume: &str, merge: Merge) -> Outcome {
        merge
            .apply(&self.folder.join(volume), &self.folder.join(format!("{volume}.store")))
            .unwrap()
    }

    fn merge(&self, merge: &FileMerge, dry_run: bool) -> Outcome {
        let MergeBase::Known(base) = &merge.base else { return Outcome::default() };
        let mut changes = changes(&base.files, &merge.wanted.files, &merge.forced);
        changes.iter_mut().for_each(|change| change.data = merge.read(&change.path).ok());
        self.apply(&base.volume, Merge { changes, dry_run, ..Merge::default() })
    }

    fn start(&mut self, objects: Objects, lists: Vec<VolumeFiles>) {
        let spec = &objects.services[0].spec;
        for mount in container(spec).mounts.iter().filter(|mount| mount.r#type() == Type::Volume) {
            fs::create_dir_all(self.folder.join(&mount.source)).unwrap();
            self.context.volumes.insert(mount.source.clone());
        }
        self.context.running = [(spec_name(spec).to_owned(), spec.clone())].into();
        self.lists().extend(lists.iter().map(|list| (list.volume.clone(), list.clone())));
        self.deployments.push((objects, lists));
    }

    /// The targets of the volumes, each with its path on the node.
    fn mounts(&self) -> Vec<(String, PathBuf)> {
        let mounts = container(self.context.running.values().next().unwrap()).mounts.into_iter();
        let volumes = mounts.filter_map(|mount| {
            let mut path = self.folder.join(mount.source);
            path.extend(Some(mount.volume_options?.subpath).filter(|subpath| !subpath.is_empty()));
            Some((mount.target, path))
        });
        volumes.collect()
    }
}

impl Tool for Swarm {
    fn up(&mut self, project: &Project, options: &[String]) -> Result<(), Refused> {
        project.save("image: app");
        let paths = |option: &str| {
            options
                .chunks(2)
                .filter(|pair| pair[0] == option)
                .map(|pair| (&pair[1]).into())
                .collect()
        };
        let files = project.files().into_keys().filter(|target| !target.starts_with("/data"));
        let tracked = self.has_git.then(|| files.map(|target| project.file(&target)).collect());
        let context = Context {
            checkout: Checkout { origin: "a pipeline".into(), tracked },
            code: paths("--code"),
            kept: paths("--keep"),
            replaced: paths("--replace"),
            renamed: paths("--renamed"),
            ..self.context.clone()
        };

        let search = Search {
            name: Some("shop".into()),
            working_folder: project.folder.clone(),
            ..Search::default()
        };
        let translation = load_project(&search).unwrap().translate(&context);
        let translation = translation.map_err(|all| {
            Refused(String::from_iter(all.iter().map(|error| format!("{error}\n"))))
        })?;

        // Check all merges for conflicts before any volume changes.
        let conflicts = translation
            .merges
            .iter()
            .map(|merge| merge.describe(&self.merge(merge, true).conflicts, "keep").1);
        let conflicts = Vec::from_iter(conflicts).join(" ");
        if !conflicts.trim().is_empty() {
            return Err(Refused(conflicts));
        }

        for merge in &translation.merges {
            assert_eq!(self.merge(merge, false).unavailable, [""; 0]);
        }
        for seed in &translation.objects.seeds {
            let Some(source) = &seed.source else { continue };
            let name = source.file_name().filter(|_| source.is_file()).unwrap_or_default();
            for (path, content) in read(source, &format!("{}/{}", seed.volume, name.display())) {
                put(&self.folder.join(path), Some(&content));
            }
        }

        self.context.record = translation.record;
        self.start(
            translation.objects,
            translation.merges.into_iter().map(|merge| merge.wanted).collect(),
        );
        Ok(())
    }

    fn down(&mut self, _: &Project) {
        self.context.running.clear();
    }

    fn roll_back(&mut self, _: &Project) {
        let (objects, lists) = self.deployments.swap_remove(self.deployments.len() - 2);
        for list in &lists {
            let changes = changes(&self.lists()[&list.volume].files, &list.files, &[]);
            self.apply(&list.volume, Merge { changes, is_partial: true, ..Merge::default() });
        }
        self.start(objects, lists);
    }

    fn files(&self) -> Files {
        let mut files =
            Files::from_iter(self.mounts().iter().flat_map(|(target, path)| read(path, target)));
        let (objects, _) = self.deployments.last().unwrap();
        for config in container(&objects.services[0].spec).configs {
            let Some(config_reference::Target::File(file)) = config.target else { continue };
            let mut specs = objects.configs.iter();
            let spec =
                specs.find(|spec| spec.annotations.as_ref().unwrap().name == config.config_name);
            files.insert(file.name, String::from_utf8(spec.unwrap().data.to_vec()).unwrap());
        }
        files
    }

    fn write(&mut self, target: &str, content: Option<&str>) {
        let below = |(mounted, path): &(String, PathBuf)| {
            Some(format!("{}{}", path.display(), target.strip_prefix(mounted)?))
        };
        let path = self.mounts().iter().find_map(below);
        put(path.unwrap_or_else(|| panic!("{target} is read-only")).as_ref(), content);
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_container_sees_what_it_sees_under_compose_or_nothing_changes() {
        let count =
            std::env::var("SKEP_HISTORIES").map_or(HISTORIES, |count| count.parse().unwrap());
        check_histories(count);
    }
}
