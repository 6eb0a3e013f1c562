//! The images of a project: which are looked up, their digests, and the volumes that they declare.
//!
//! As on a single engine, a name means one image for the whole project.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use clap::ValueEnum;
use skep_compose::{Context, Image, Objects, Pull, START_PERIOD, common_platforms};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
};
use skep_ctl_services::service::registry::{
    Lookup, Pinned, Requester, image_of, is_pinned_from, is_resolving_by_default, look_up,
    look_up_configs, warning,
};
use skep_deployer::{
    content::{listed, name},
    references::container,
};
use skep_docker_json::image::ImageReference;
use skep_objects::{
    images::swarm_images::{Name, has_registry},
    labels::{self, DATA_GROUP},
    service::is_job_spec,
    volumes::mounts,
};
use skep_proto::{
    local_data::is_disposable,
    swarmkit::{Platform, ServiceSpec},
};

use super::volumes;
use crate::stack::images::platforms;

/// The values of `--pull`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum PullPolicy {
    Always,
    Missing,
    Never,
    Policy,
}

pub struct Images {
    /// The pull policy from the command line, which overrules those in the file.
    pub pull: Option<Pull>,
    pub requester: Requester,
    /// Whether to look up `latest` again. False in an edit, where a new digest would restart
    /// services unexpectedly.
    pub renews_latest: bool,
    pub of_services: Vec<Image>,
    /// The result of looking up each image name for this deployment.
    pub lookups: BTreeMap<String, Lookup>,
    /// The volumes of images that run without a digest, by the name of the service. Naming them
    /// would restart it.
    unnamed: BTreeMap<String, BTreeSet<String>>,
}

impl Images {
    pub fn new(policy: Option<PullPolicy>, of_services: Vec<Image>) -> Images {
        let pull = match policy {
            Some(PullPolicy::Always) => Some(Pull::Always),
            Some(PullPolicy::Missing) => Some(Pull::Missing),
            Some(PullPolicy::Never) => Some(Pull::Never),
            None if !is_resolving_by_default() => Some(Pull::Never),
            Some(PullPolicy::Policy) | None => None,
        };
        Images {
            pull,
            requester: Requester::Owner,
            renews_latest: true,
            of_services,
            lookups: BTreeMap::new(),
            unnamed: BTreeMap::new(),
        }
    }

    /// Looks up the images of the services.
    pub async fn look_up(&mut self, context: &Context) {
        let images = self.of_services.iter();
        let due = images.filter(|image| self.is_due(&image.name, image.pull, context));
        self.lookups =
            look_up(due.map(|image| &*image.name).collect(), &self.requester, None).await;
    }

    /// Gives the context the volumes and health checks of the images that are new to their
    /// services.
    pub async fn read_configs(
        &mut self,
        connection: &Connection,
        stack: &str,
        context: &mut Context,
    ) -> Result<(), Failure> {
        // Choose the images whose configs must be read.
        let mut changed = BTreeMap::new();
        let mut unpinned = BTreeMap::new();
        for Image { service, name, pull } in &self.of_services {
            let Some(pinned) = self.pinned(service, name, context) else {
                let is_held = self.pull.unwrap_or(*pull) == Pull::Never;
                if !has_registry(name) || is_held || self.lookups.contains_key(name) {
                    continue;
                }
                if context.running.get(service).is_some_and(|spec| runs(spec, name)) {
                    unpinned.insert(service, name.clone());
                } else {
                    changed.insert(service, name.clone());
                }
                continue;
            };
            let is_new = context.translated(service).and_then(image) != Some(&pinned.image);
            if self.pull == Some(Pull::Always)
                || is_new && self.pull.unwrap_or(*pull) != Pull::Never
            {
                changed.insert(service, pinned.image);
            }
        }

        let asked = changed.values().chain(unpinned.values());
        let found = look_up_configs(asked.map(String::as_str).collect(), &self.requester).await;
        let config = |(service, image): (&String, String)| {
            Some((service.clone(), found.get(&image)?.as_ref().ok()?))
        };

        let unpinned = unpinned.into_iter().filter_map(config);
        self.unnamed =
            unpinned.map(|(service, config)| (service, config.volumes.clone())).collect();
        for (service, config) in changed.into_iter().filter_map(config) {
            let has_check = config.start_period.is_some_and(|time| time < START_PERIOD);
            context.image_checks.insert(service.clone(), has_check);
            context.image_volumes.insert(service, config.volumes.clone());
        }

        context.image_volumes.extend(self.volumes_in_swarm(connection).await?);
        self.read_volumes_on_nodes(connection, stack, context).await
    }

    /// Asks the nodes' engines about the new images for which no registry has answered. Fails if
    /// they lack one too, because a `VOLUME` without a name would lose its files at a restart.
    async fn read_volumes_on_nodes(
        &self,
        connection: &Connection,
        stack: &str,
        context: &mut Context,
    ) -> Result<(), Failure> {
        let unread =
            Vec::from_iter(self.of_services.iter().filter(|Image { service, name, .. }| {
                has_registry(name)
                    && !context.image_volumes.contains_key(service)
                    && !context.translated(service).is_some_and(|spec| runs(spec, name))
            }));
        let names = BTreeSet::from_iter(unread.iter().map(|image| image.name.clone()));
        let found = volumes::declared_on_nodes(connection, stack, Vec::from_iter(names)).await?;

        let mut unknown = BTreeSet::new();
        for Image { service, name, pull } in unread {
            if let Some(paths) = found.get(name) {
                context.image_volumes.insert(service.clone(), paths.iter().cloned().collect());
            } else if self.pull.unwrap_or(*pull) != Pull::Never && context.adopted.is_none() {
                unknown.insert(name.clone());
            }
        }
        if unknown.is_empty() {
            return Ok(());
        }
        let cause = warning(&self.lookups).map(|text| format!(" ({text})")).unwrap_or_default();
        Err(Failure::Invalid(one_line(&format!(
            "neither its registry nor a node has shown {}{cause}, so its VOLUMEs are unknown and \
             could lose their files; check the name and 'docker login', or run 'docker pull' on a \
             node. If it has no VOLUME without a mount, add --pull never",
            listed(Vec::from_iter(unknown), ", ")
        ))))
    }

    /// Fetches the `VOLUME` paths of the images that the managers store, by service name.
    async fn volumes_in_swarm(
        &self,
        connection: &Connection,
    ) -> Result<BTreeMap<String, BTreeSet<String>>, Failure> {
        let names = self.of_services.iter().map(|image| image.name.as_str());
        let names = Vec::from_iter(names.filter(|name| Name::of(name).is_some()));
        let found = skep_ctl_images::declared_volumes(connection, &names).await?;
        let volumes = |image: &Image| {
            Some((image.service.clone(), found.get(&image.name)?.iter().cloned().collect()))
        };
        Ok(self.of_services.iter().filter_map(volumes).collect())
    }

    /// Writes the digests and platforms into the specs.
    pub async fn pin(&mut self, objects: &mut Objects, context: &Context) {
        // Steps may have images of their own.
        let known = BTreeSet::from_iter(self.of_services.iter().map(|image| image.name.as_str()));
        let all = objects.services.iter().filter_map(|service| image(&service.spec));
        let due = all.filter(|name| {
            !known.contains(name)
                && !self.lookups.contains_key(*name)
                && self.is_due(name, Pull::Missing, context)
        });
        let lookups = look_up(due.collect(), &self.requester, None).await;
        self.lookups.extend(lookups);

        let mut renewed = Vec::new();
        for (index, service) in objects.services.iter_mut().enumerate() {
            let spec = &mut service.spec;
            let service = name(Some(spec));
            let pinned = image(spec).and_then(|image| self.pinned(service, image, context));
            let Some(Pinned { image: pinned, platforms: mut allowed }) = pinned else { continue };
            // Other platforms would restart the tasks, which need none.
            let unchanged =
                context.running.get(service).filter(|spec| image(spec) == Some(&pinned));
            if platforms(spec).is_empty() {
                match unchanged {
                    Some(running) => allowed = platforms(running).to_vec(),
                    None => renewed.push(index),
                }
                set_platforms(spec, allowed);
            }
            if let Some(container) = spec.task.as_deref_mut().and_then(container) {
                container.image = pinned;
            }
        }
        narrow_platforms(objects, &renewed);
    }

    /// Returns a warning about the lookups that have failed.
    pub fn lookup_warning(&self) -> Option<String> {
        warning(&self.lookups)
    }

    /// Returns a warning for each service whose image has volumes that lose their files.
    pub fn volume_warnings(&self, objects: &Objects) -> Vec<String> {
        objects.services.iter().filter_map(|service| self.unnamed_warning(&service.spec)).collect()
    }

    /// Returns the image digests to record, by service. Those of inactive profiles are kept.
    pub fn record(&self, objects: &Objects, context: &Context) -> BTreeMap<String, String> {
        let mut images = context.record.images.clone();
        images.retain(|service, _| context.running.contains_key(service));
        for skep_compose::Service { spec, .. } in &objects.services {
            images.insert(name(Some(spec)).to_owned(), image(spec).unwrap_or_default().to_owned());
        }
        images.retain(|_, image| image.contains('@'));
        images
    }

    /// Returns whether the service's pull policy is `never`. It then keeps its image, even if the
    /// same image name is looked up for another service.
    pub fn is_held(&self, service: &str) -> bool {
        let own = self.of_services.iter().find(|image| image.service == service);
        own.is_some_and(|image| self.pull.unwrap_or(image.pull) == Pull::Never)
    }

    fn unnamed_warning(&self, spec: &ServiceSpec) -> Option<String> {
        let service = name(Some(spec));
        let mounts = mounts(spec.task.as_deref());
        let mut paths = self.unnamed.get(service)?.clone();
        paths.retain(|path| mounts.iter().all(|mount| Path::new(&mount.target) != Path::new(path)));
        if paths.is_empty() || is_job_spec(spec) || is_disposable(spec.annotations.as_ref()) {
            return None;
        }
        Some(format!(
            "the image of {service} has a VOLUME at {}, which loses its files at each restart; \
             'skep up --pull always' restarts the service with a named volume",
            listed(Vec::from_iter(paths), ", ")
        ))
    }

    fn is_due(&self, name: &str, pull: Pull, context: &Context) -> bool {
        let is_latest = ImageReference::parse(name).is_some_and(|image| {
            image.digest.is_none() && image.tag.is_none_or(|tag| tag == "latest")
        });
        match self.pull.unwrap_or(pull) {
            Pull::Always => true,
            Pull::Missing => {
                is_latest && self.renews_latest
                    || !context.running.values().any(|spec| runs(spec, name))
            }
            Pull::Never => false,
        }
    }

    /// Resolves an image name to a digest: by its lookup, or else from this or another service that
    /// runs the image.
    fn pinned(&self, service: &str, name: &str, context: &Context) -> Option<Pinned> {
        if !has_registry(name) {
            return None;
        }
        let own = previous(service, name, context).filter(|pinned| pinned.image.contains('@'));
        match (self.lookups.get(name), own) {
            (_, Some(own)) if self.is_held(service) => return Some(own),
            (Some(Ok(pinned)), _) => return Some(pinned.clone()),
            _ => {}
        }
        let mut specs = context.running.get(service).into_iter().chain(context.running.values());
        let spec = specs.find(|spec| runs(spec, name))?;
        let image = image(spec).filter(|image| image.contains('@'))?.to_owned();
        Some(Pinned { image, platforms: platforms(spec).to_vec() })
    }
}

/// Returns the image that a name resolved to for a running service, or before that service was
/// removed.
pub fn previous(service: &str, name: &str, context: &Context) -> Option<Pinned> {
    let Some(spec) = context.running.get(service) else {
        let image =
            context.record.images.get(service).filter(|image| is_pinned_from(image, name))?;
        return Some(Pinned { image: image.clone(), platforms: Vec::new() });
    };
    let image = image(spec).filter(|_| runs(spec, name))?.to_owned();
    Some(Pinned { image, platforms: platforms(spec).to_vec() })
}

/// Restricts the services of a data group to the platforms that all their images support. The first
/// service chooses the node, which must suit the others too.
fn narrow_platforms(objects: &mut Objects, renewed: &[usize]) {
    let mut groups: BTreeMap<&str, Vec<&[Platform]>> = BTreeMap::new();
    for service in &objects.services {
        if let Some(group) = labels::text(&service.spec, DATA_GROUP) {
            groups.entry(group).or_default().push(platforms(&service.spec));
        }
    }
    let shared = groups.into_iter().filter(|(_, lists)| lists.len() > 1);
    let common: BTreeMap<String, Vec<Platform>> = shared
        .filter_map(|(group, lists)| Some((group.to_owned(), common_platforms(lists.into_iter())?)))
        .collect();
    for index in renewed {
        let spec = &mut objects.services[*index].spec;
        if let Some(allowed) = labels::text(spec, DATA_GROUP).and_then(|group| common.get(group)) {
            set_platforms(spec, allowed.clone());
        }
    }
}

fn set_platforms(spec: &mut ServiceSpec, platforms: Vec<Platform>) {
    spec.task.get_or_insert_default().placement.get_or_insert_default().platforms = platforms;
}

fn image(spec: &ServiceSpec) -> Option<&str> {
    spec.task.as_deref().and_then(image_of)
}

fn runs(spec: &ServiceSpec, name: &str) -> bool {
    image(spec).is_some_and(|running| running == name || is_pinned_from(running, name))
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Annotations, ContainerSpec, TaskSpec, task_spec::Runtime};

    use super::*;

    fn spec(name: &str, image: &str, architectures: &[&str]) -> ServiceSpec {
        let container = ContainerSpec { image: image.into(), ..Default::default() };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        let labels = [(DATA_GROUP.to_owned(), "data".to_owned())].into();
        let annotations = Some(Annotations { name: name.into(), labels, ..Default::default() });
        let mut spec = ServiceSpec { annotations, task: Some(task.into()), ..Default::default() };
        set_platforms(&mut spec, linux(architectures));
        spec
    }

    fn linux(architectures: &[&str]) -> Vec<Platform> {
        let platform = |name: &&str| Platform { os: "linux".into(), architecture: (*name).into() };
        architectures.iter().map(platform).collect()
    }

    fn with_digest(name: &str) -> String {
        format!("{name}@sha256:{}", "0".repeat(64))
    }

    fn running(specs: &[ServiceSpec]) -> Context {
        let running = specs.iter().map(|spec| (name(Some(spec)).to_owned(), spec.clone()));
        Context { running: running.collect(), ..Context::default() }
    }

    #[test]
    fn by_default_only_latest_and_new_names_are_looked_up() {
        let context = running(&[
            spec("a", &with_digest("app:1"), &[]),
            spec("b", &with_digest("app:latest"), &[]),
        ]);
        for (policy, pull, name, is_due) in [
            (PullPolicy::Policy, Pull::Missing, "app:1", false),
            (PullPolicy::Policy, Pull::Missing, "app:2", true),
            (PullPolicy::Policy, Pull::Missing, "app:latest", true),
            (PullPolicy::Policy, Pull::Always, "app:1", true),
            (PullPolicy::Policy, Pull::Never, "app:2", false),
            (PullPolicy::Always, Pull::Never, "app:1", true),
            (PullPolicy::Never, Pull::Always, "app:latest", false),
        ] {
            let images = Images::new(Some(policy), Vec::new());
            assert_eq!(images.is_due(name, pull, &context), is_due, "{policy:?} {pull:?} {name}");
        }
    }

    #[test]
    fn a_volume_of_an_image_without_a_mount_is_warned_of() {
        let mut images = Images::new(None, Vec::new());
        images.unnamed.insert("db".into(), ["/data".to_owned()].into());
        let warning = |service| images.unnamed_warning(&spec(service, "db:1", &[]));
        assert!(warning("db").unwrap().contains("VOLUME at /data"));
        assert_eq!(warning("web"), None);
    }

    #[tokio::test]
    async fn a_group_narrows_the_platforms_of_new_images_only() {
        let db = spec("db", &with_digest("db:1"), &["amd64", "arm64"]);
        let context = running(std::slice::from_ref(&db));
        let mut images = Images::new(Some(PullPolicy::Never), Vec::new());
        let app = Pinned { image: with_digest("app:1"), platforms: linux(&["amd64", "s390x"]) };
        images.lookups.insert("app:1".into(), Ok(app));
        let specs = [spec("db", "db:1", &[]), spec("app", "app:1", &[]), spec("dump", "db:1", &[])];
        let services = specs.map(|spec| skep_compose::Service { spec, after: Vec::new() });
        let mut objects = Objects { services: services.into(), ..Objects::default() };
        images.pin(&mut objects, &context).await;
        let expected = [
            db,
            spec("app", &with_digest("app:1"), &["amd64"]),
            spec("dump", &with_digest("db:1"), &["amd64"]),
        ];
        assert_eq!(
            Vec::from_iter(objects.services.into_iter().map(|service| service.spec)),
            expected
        );
    }
}
