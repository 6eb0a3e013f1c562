//! Names anonymous volumes. Compose gives a new container those of the old one, but a task gets
//! empty ones.

use std::path::{Path, PathBuf};

use skep_objects::{service::is_job_spec, volumes::mounts};
use skep_proto::{
    local_data::is_disposable,
    skep::project_record::Place,
    swarmkit::{Mount, mount::Type, service_spec::Mode},
};

use super::{
    AdoptedVolume, Context,
    binds::shell_option,
    draft::{Draft, Mounted},
    record::{Earlier, EarlierMount},
    report::Report,
    volumes::{FIRST_SLOT, SLOT},
};
use crate::{Seed, forms::Entry, names, objects::Stack, source::cleaned};

/// The `VOLUME` of the images of PostgreSQL since version 18.
const POSTGRES_HOME: &str = "/var/lib/postgresql";

/// Gives the anonymous volumes of a service and of its image their names.
pub fn name(
    stack: &Stack,
    draft: &mut Draft,
    earlier: &Earlier,
    context: &Context,
    report: &mut Report,
) {
    let slot = match draft.spec.mode {
        _ if is_disposable(draft.spec.annotations.as_ref()) => return,
        // A job's slots begin at 0, for which engines fill in the node instead.
        Some(Mode::ReplicatedJob(job)) if job.total_completions > 1 => return,
        Some(Mode::Replicated(_)) => SLOT,
        _ => FIRST_SLOT,
    };
    let name = draft.name().to_owned();
    let service =
        Service { stack: stack.name, key: draft.key, name: &name, slot, earlier, context };
    let image = draft.entry.get("image").unwrap_or(draft.entry.clone());
    // A job often runs the client of a database's image, and should not be tied to a node for it.
    let mut declared = if is_job_spec(&draft.spec) { Vec::new() } else { service.declared() };
    // The container of Compose shows them also if the image is unknown. But it has those of
    // `volumes_from` too.
    if draft.entry.get("volumes_from").is_none() {
        declared.extend(service.adopted().map(|volume| volume.target.clone()));
        declared.sort();
    }
    for target in declared {
        if draft.has_mount_at(Path::new(&target)) {
            continue;
        }
        let is_needless = target == POSTGRES_HOME
            && has_mount_for_postgres(draft)
            && !service.has_volume_at(&target);
        let kind = if is_needless { Type::Tmpfs } else { Type::Volume };
        if is_needless {
            report.change(&image, format!("the database has a mount, so {target} is in memory"));
        }
        let mount = Mount { r#type: kind.into(), target, ..Mount::default() };
        draft.mounts.push(Mounted { mount, entry: image.clone() });
    }
    for Mounted { mount, entry } in &mut draft.mounts {
        if mount.r#type() == Type::Volume && mount.source.is_empty() {
            mount.source = service.choose(&mount.target, entry, report);
            mount.volume_options.get_or_insert_default().labels = stack.labels(Default::default());
        }
    }
}

/// Whether a mount has the folder of PostgreSQL's data: that of `PGDATA`, or that of a version.
fn has_mount_for_postgres(draft: &Draft) -> bool {
    let variable = draft.container.env.iter().find_map(|pair| pair.strip_prefix("PGDATA="));
    draft.mounts.iter().any(|Mounted { mount, .. }| match variable {
        Some(folder) => Path::new(folder).starts_with(&mount.target),
        None => {
            let below = Path::new(&mount.target).strip_prefix(POSTGRES_HOME);
            below.is_ok_and(|below| below.components().count() == 2 && below.ends_with("docker"))
        }
    })
}

/// Returns the initial content of the volumes that replace Compose's anonymous volumes.
pub fn adopted_seeds(stack: &str, drafts: &[Draft], context: &Context) -> Vec<Seed> {
    let mut seeds = Vec::<Seed>::new();
    for adopted in context.adopted.iter().flatten() {
        let draft = drafts.iter().find(|draft| draft.name() == adopted.service);
        let mut mounts = draft.into_iter().flat_map(|draft| &draft.mounts);
        let is_here = |here: &&Mounted| Path::new(&here.mount.target) == Path::new(&adopted.target);
        let Some(Mounted { mount, .. }) = mounts.find(is_here) else { continue };
        let volume = mount.source.replace(SLOT, &adopted.slot.to_string());
        // Services may share one by `volumes_from`.
        let is_known = seeds.iter().any(|seed| seed.volume == volume);
        if names::is_anonymous_volume(stack, &volume) && !is_known {
            seeds.push(Seed { volume, source: Some(adopted.folder.clone()), ..Seed::default() });
        }
    }
    seeds
}

struct Service<'s> {
    stack: &'s str,
    key: &'s str,
    name: &'s str,
    slot: &'s str,
    earlier: &'s Earlier,
    context: &'s Context,
}

impl Service<'_> {
    /// Returns the paths that the image declares with `VOLUME`, sorted. If the image is not known,
    /// they are inferred from the running service's mounts.
    fn declared(&self) -> Vec<String> {
        let mut paths = match self.context.image_volumes.get(self.name) {
            Some(paths) => Vec::from_iter(paths.iter().filter(|path| is_target(path)).cloned()),
            None => {
                let named = self.running_mounts().iter().filter(|mount| {
                    mount.source == self.volume(&mount.target)
                        || mount.r#type() == Type::Tmpfs && mount.target == POSTGRES_HOME
                });
                named.map(|mount| mount.target.clone()).collect()
            }
        };
        paths.sort();
        paths
    }

    fn running_mounts(&self) -> &[Mount] {
        mounts(self.context.translated(self.name).and_then(|spec| spec.task.as_deref()))
    }

    /// Returns whether the service has had a volume at this target: the volume has data, or the
    /// running service mounts it.
    fn has_volume_at(&self, target: &str) -> bool {
        let volume = self.volume(target);
        self.has_data(&volume) || self.running_mounts().iter().any(|mount| mount.source == volume)
    }

    fn adopted(&self) -> impl Iterator<Item = &AdoptedVolume> {
        let all = self.context.adopted.iter().flatten();
        all.filter(|volume| volume.service == self.name && is_target(&volume.target))
    }

    /// Chooses the volume for a mount target. That may be the service's volume from before it was
    /// renamed.
    fn choose(&self, target: &str, entry: &Entry, report: &mut Report) -> String {
        let shown = format!("{}:{target}", self.key);
        let is_chosen = |paths: &[PathBuf]| paths.iter().any(|path| path == Path::new(&shown));

        // If a removed service had data at this target, the user must say whether it was renamed.
        let mut volume = self.volume(target);
        match self.left_behind(target).filter(|_| !self.has_data(&volume)) {
            Some(old) if is_chosen(&self.context.renamed) => volume.clone_from(&old.source),
            Some(old) if !is_chosen(&self.context.replaced) => {
                let [renamed, replace] =
                    ["renamed", "replace"].map(|name| shell_option(name, &shown));
                let cause = format!(
                    "{target} would start empty, but {}, which has left the file, has its data \
                     there in the volume {}: if the service was renamed, add {renamed}; to start \
                     empty, add {replace}",
                    old.service,
                    old.source.replace(SLOT, FIRST_SLOT)
                );
                report.refuse(entry, cause);
            }
            _ => {}
        }

        let own = self.own_name(self.key, target);
        if volume != own {
            report.record.renamed.insert(own, Place { volume: volume.clone(), ..Place::default() });
        }

        let becomes =
            format!("the anonymous volume at {target} becomes {}", volume.replace(SLOT, "SLOT"));
        if self.has_data(&volume) {
            report.change(entry, becomes);
        } else if self.adopted().any(|volume| Path::new(&volume.target) == Path::new(target)) {
            report.change(entry, format!("{becomes}, with a copy of its files"));
        } else {
            report.note(entry, format!("{becomes}, and starts empty"), "");
            report.starts_empty(self.key, target);
        }
        volume
    }

    fn volume(&self, target: &str) -> String {
        let own = self.own_name(self.key, target);
        if let Some(place) = self.context.record.renamed.get(&own) {
            return place.volume.clone();
        }
        // A renamed service may have taken the volume along, and the old name is in use again.
        let was_taken = self.context.record.renamed.values().any(|place| place.volume == own)
            && self
                .earlier
                .of_listed()
                .any(|mount| mount.source == own && mount.service != self.name);
        if was_taken { self.own_name(&format!("{} again", self.key), target) } else { own }
    }

    fn own_name(&self, key: &str, target: &str) -> String {
        names::anonymous_volume(self.stack, key, &cleaned(Path::new(target)), self.slot)
    }

    fn has_data(&self, volume: &str) -> bool {
        self.context.volumes.contains(&volume.replace(SLOT, FIRST_SLOT))
    }

    /// Finds the anonymous volume that a service removed from the file had at this target.
    fn left_behind(&self, target: &str) -> Option<&EarlierMount> {
        self.earlier.of_removed(self.name, Path::new(target)).into_iter().find(|old| {
            !old.is_read_only
                && names::is_anonymous_volume(self.stack, &old.source)
                && self.has_data(&old.source)
                && self.earlier.of_listed().all(|other| other.source != old.source)
        })
    }
}

fn is_target(path: &str) -> bool {
    path.starts_with('/') && !path.contains("{{")
}
