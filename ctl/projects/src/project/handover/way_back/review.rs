//! Compares the services of a stack with the containers that Compose would create for them.

use std::path::PathBuf;

use skep_compose::{Objects, with_tag};
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    objects::{Selection, Stored as _},
};
use skep_ctl_services::service::registry::is_pinned_from;
use skep_docker_client::optional;
use skep_objects::{
    images::swarm_images::has_registry,
    labels::{self, STACK},
    network::dns_names::attachments,
    task::created_at,
    volumes::{host_paths, mounts},
};
use skep_proto::{
    skep::ListLocalVolumesRequest,
    swarmkit::{Network, Service, ServiceSpec},
};
use skep_records::image_updates::image_of;

use super::{SharedNetwork, WayBack, has_completed};
use crate::project::{
    choice,
    handover::{
        compose_config::Config,
        container::ComposeContainer,
        differences::{Answer, Comparison, Difference, confirm},
        images::Handover,
        neighbours,
        own_files::OwnFiles,
        refusal,
        setup::Setup,
    },
};

const REMEDY: &str =
    "name the files and the env files of the last deployment, or first apply these with 'skep up'";

/// The results of the comparison that the next steps need.
#[derive(Default)]
pub struct Reviewed {
    pub images: Handover,
    /// The containers that will be removed, each with the targets of its configs and secrets.
    pub replaced: Vec<(ComposeContainer, Vec<PathBuf>)>,
    /// The keys of the services whose containers are created, and not started.
    pub unstarted: Vec<String>,
    /// The shared networks that become bridges.
    pub networks: Vec<SharedNetwork>,
}

impl WayBack {
    /// Refuses what would fail after the stack is gone, and asks about each difference.
    pub(super) async fn review(
        &self,
        connection: &Connection,
        is_yes: bool,
        is_dry_run: bool,
    ) -> Result<Reviewed, Failure> {
        let config = self.compose.config().await?;
        let networks = Network::list(connection, Selection::default()).await;
        let networks = networks.map_err(Failure::call("list networks"))?;
        let others = Service::list(connection, Selection::default()).await;
        let mut others = others.map_err(Failure::call("list services"))?;
        others.retain(|service| labels::stack(service) != Some(self.project.name()));
        self.check_external(&config, &networks).await?;
        self.check_own_networks(&networks, &others)?;
        self.check_names(&config)?;
        self.check_named_volumes(connection).await?;
        self.copies.check(connection, &self.machine).await?;

        let mut reviewed = Reviewed { unstarted: self.unstarted(&config), ..Reviewed::default() };
        reviewed.replaced.extend(self.old_containers.iter().map(|old| (old.clone(), Vec::new())));
        let mut differences = Vec::new();
        for key in config.keys() {
            differences.extend(self.of_service(key, &config, &networks, &mut reviewed).await?);
        }
        differences.append(&mut reviewed.images.differences);
        differences.extend(self.of_project(&config));
        differences.extend(self.lost_features(connection, &config).await?);
        reviewed.networks = self.plan_networks(connection, &config, (&networks, &others)).await?;

        confirm(&differences, Answer { is_yes, is_dry_run })?;
        Ok(reviewed)
    }

    /// Refuses if Compose could not use an external object of the file.
    async fn check_external(&self, config: &Config, networks: &[Network]) -> Result<(), Failure> {
        if let Some(name) = config.external("secrets").chain(config.external("configs")).next() {
            return Err(refusal(format!(
                "Compose cannot use {name}, an external secret or config; give it a 'file' instead"
            )));
        }
        // An interrupted command may have removed a network, and not created its bridge yet.
        let replaced = Vec::from_iter(self.interrupted.iter().flat_map(|it| &it.networks));
        for name in config.external("networks") {
            let is_usable = match networks.iter().find(|network| network.name() == name) {
                Some(network) => {
                    name == "host" || network.spec.as_ref().is_some_and(|it| it.attachable)
                }
                None if replaced.iter().any(|shared| shared.name == name) => true,
                None => optional(self.machine.engine.network(name).await)?.is_some(),
            };
            if !is_usable {
                return Err(refusal(format!(
                    "the containers of Compose cannot join the network {name}, which is missing or not attachable; remove it from the file"
                )));
            }
        }
        Ok(())
    }

    /// Refuses if a network of the stack could not be removed. `others` has the services of other
    /// stacks.
    fn check_own_networks(&self, networks: &[Network], others: &[Service]) -> Result<(), Failure> {
        let stack = self.project.name();
        let is_own = |labels: Option<&skep_proto::swarmkit::Annotations>| {
            labels.is_some_and(|it| it.labels.get(STACK).is_some_and(|name| name == stack))
        };
        let others =
            Vec::from_iter(others.iter().filter_map(|it| Some((it.name(), it.spec.as_ref()?))));

        let specs = networks.iter().filter_map(|it| Some((it, it.spec.as_ref()?)));
        for (network, _) in specs.filter(|(_, spec)| is_own(spec.annotations.as_ref())) {
            let name = network.name();
            let service =
                others.iter().find(|(_, spec)| attachments(spec).any(|it| it.target == network.id));
            let mut containers =
                self.machine.containers.iter().filter(|it| it.swarm_service().is_none());
            let container = containers.find(|it| it.is_running() && it.aliases_on(name).is_some());
            if let Some(user) = service.map(|(name, _)| *name).or(container.map(|it| it.name())) {
                return Err(refusal(format!(
                    "Compose replaces the network {name}, but {user} uses it too; first take that off the network"
                )));
            }
        }
        Ok(())
    }

    /// Refuses if another container has a name that one of the project needs.
    fn check_names(&self, config: &Config) -> Result<(), Failure> {
        let stack = self.project.name();
        let names = Vec::from_iter(config.keys().flat_map(|key| config.container_names(key)));
        let mut others = self.machine.containers.iter().filter(|it| it.project() != Some(stack));
        let Some(other) = others.find(|other| names.iter().any(|name| name == other.name())) else {
            return Ok(());
        };
        Err(refusal(format!(
            "Compose needs the name {0}, which another container has; first run 'docker rename {0} {0}-old'",
            other.name()
        )))
    }

    /// Refuses if a named volume has its data on another node. Compose would start it empty.
    async fn check_named_volumes(&self, connection: &Connection) -> Result<(), Failure> {
        let request = connection.request(ListLocalVolumesRequest::default());
        let listed = connection.volumes().list_local_volumes(request).await;
        let listed = listed.map_err(Failure::call("list volumes"))?.into_inner().volumes;

        let here = self.machine.hostname();
        for volume in listed.iter().filter(|volume| volume.pin.is_some() && volume.hostname != here)
        {
            let (name, host) = (&volume.name, &volume.hostname);
            let is_mounted = self.record.mounts.iter().any(|mount| mount.source == *name);
            if is_mounted && !self.copies.names.contains(name) {
                let mut copies = listed.iter().filter(|it| it.name == *name && it.hostname == here);
                let command = if copies.any(|copy| copy.is_old) {
                    format!("'skep volume move --replace --to {here} {name}'")
                } else {
                    format!("'skep volume move --to {here} {name}'")
                };
                return Err(refusal(format!("volume {name} is on {host}; first run {command}")));
            }
        }
        Ok(())
    }

    /// Compares a service of the files with that of the swarm, and plans its image.
    async fn of_service(
        &self,
        key: &str,
        config: &Config,
        networks: &[Network],
        reviewed: &mut Reviewed,
    ) -> Result<Vec<Difference>, Failure> {
        let name = self.project.service_name(key);
        let service = self.services.iter().find(|service| service.name() == name);
        let spec = service.and_then(|service| service.spec.as_ref());
        let mut found = Vec::new();

        let written = config.image(key);
        let wanted = with_tag(&written).unwrap_or(written);
        let recorded = self.record.images.get(&name).map(String::as_str);
        let mut running =
            spec.map(|spec| image_of(spec.task.as_deref())).or(recorded).unwrap_or(&wanted);
        if has_registry(running) && running != wanted && !is_pinned_from(running, &wanted) {
            let own = running.split('@').next().unwrap_or(running);
            found.push(Difference::new(
                key,
                format!("it runs {own}, and would get {wanted}"),
                REMEDY,
            ));
            running = &wanted;
        }
        // Without a deployed build, Compose must build the image instead of pulling it.
        let is_built = !config.0["services"][key]["build"].is_null();
        let image = if is_built && running == wanted && self.machine.image(running).await?.is_none()
        {
            reviewed.images.to_build.push(key.to_owned());
            Default::default()
        } else {
            reviewed.images.add(&self.machine, self.project.name(), key, (&wanted, running)).await?
        };

        let next = config.setup(key).with_image(&image);
        let (Some(service), Some(spec)) = (service, spec) else {
            let starts = next.replicas != Some(0) && reviewed.unstarted.iter().all(|it| it != key);
            if starts && !self.services.is_empty() && self.interrupted.is_none() {
                found.push(Difference::new(key, "it does not run, and would start".into(), REMEDY));
            }
            return Ok(found);
        };
        let now = self.setup_of(spec, networks).with_image(&image);
        found.extend(Comparison { key, now: &now, next: &next, remedy: REMEDY }.differences());
        found.extend(self.of_machine(key, service));

        let payloads = Vec::from_iter(now.payloads.into_keys());
        let containers =
            self.machine.containers.iter().filter(|it| it.is_running() && !it.is_holder());
        for container in containers.filter(|it| it.swarm_service() == Some(&name)) {
            let files = OwnFiles::find(&self.machine, container, &payloads).await?;
            found.extend(files.difference(key, container, "skep up"));
            reviewed.replaced.push((container.clone(), payloads.clone()));
        }
        Ok(found)
    }

    fn setup_of(&self, spec: &ServiceSpec, networks: &[Network]) -> Setup {
        let mut spec = spec.clone();
        for attachment in spec.task.iter_mut().flat_map(|task| &mut task.networks) {
            let network = networks.iter().find(|network| network.id == attachment.target);
            attachment.target =
                network.map(|network| network.name().to_owned()).unwrap_or_default();
            // Compose gives a container the same names again.
            attachment.aliases.clear();
        }
        Setup::of_spec(
            &spec,
            &Objects::default(),
            (self.project.name(), &self.record),
            self.project.folder(),
        )
    }

    /// Describes a service that has a host path or a port of its own on another node.
    fn of_machine(&self, key: &str, service: &Service) -> Option<Difference> {
        let tasks =
            self.tasks.iter().filter(|it| it.service_id == service.id && !it.node_id.is_empty());
        let newest = tasks.max_by_key(|task| created_at(task))?;
        if newest.node_id == self.machine.node.id {
            return None;
        }
        let mut paths = mounts(service.task_spec()).iter().filter_map(host_paths::source);
        let path = paths.find(|path| !host_paths::is_of_system(path))?;
        let what = format!("it runs on another node, and would get this machine's {path}");
        let remedy =
            format!("run the command on the node that 'skep service ps {}' shows", service.name());
        Some(Difference::new(key, what, remedy))
    }

    /// Lists the differences that belong to no service of the files.
    fn of_project(&self, config: &Config) -> Vec<Difference> {
        let stack = self.project.name();
        let mut found = Vec::new();
        for service in self.services.iter().filter(|it| !has_completed(it, &self.tasks)) {
            if config.keys().all(|key| self.project.service_name(key) != service.name()) {
                let what = "it is not in the files, and would be gone".into();
                found.push(Difference::new(choice::key(stack, service.name()), what, REMEDY));
            }
        }

        let paths =
            Vec::from_iter(self.copies.of_paths().into_iter().map(|part| (part.path, true)));
        for (other, path) in neighbours::users_of(&self.machine, stack, &paths) {
            let what = format!("it uses {}, whose files would be replaced", path.display());
            let remedy = format!("first run 'docker stop {}'", other.name());
            found.push(Difference::new(other.name(), what, remedy));
        }
        found
    }
}
