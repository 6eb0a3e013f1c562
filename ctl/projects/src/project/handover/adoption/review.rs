//! Compares the containers of Compose with the services that would replace them.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use skep_compose::{ComposeProject, Context, Translation, shell_word};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
};
use skep_folder_copy::measure;
use skep_objects::{
    images::swarm_images::has_registry,
    network::fixed_addresses,
    node::constraint::Constraints,
    service::{autoscale::replicas, warnings::replicas_on_one_volume},
    volumes::{mounts, spec_name},
};
use skep_proto::{
    skep::{DeploymentPlan, DeploymentRequest},
    swarmkit::{
        Mount, ServiceSpec, mount::bind_options::Propagation, node_spec::Availability,
        port_config::PublishMode,
    },
};
use skep_records::image_updates::image_of;

use super::Adoption;
use crate::{
    project::handover::{
        compose_config::ComposeCommand,
        container::ComposeContainer,
        copies::{Needs, check_root},
        differences::{Answer, Comparison, Difference, ask},
        images, labels, neighbours,
        own_files::OwnFiles,
        refusal,
        setup::{Setup, Source, ports_of, real_path},
        subnets, updaters,
    },
    stack::{RolloutOptions, show},
};

/// The end of the leader's warning about a volume to which another stack writes too.
const SHARED_VOLUME_ADVICE: &str = "stop one of them or mount it read-only";

/// The deployment that an adoption would make.
#[derive(Clone, Copy)]
pub struct Planned<'p> {
    pub project: &'p ComposeProject,
    pub translation: &'p Translation,
    pub context: &'p Context,
    /// Whether the user has asked for new images.
    pub updates_images: bool,
}

impl Adoption {
    /// Refuses what would fail after the containers have stopped, and prints each difference.
    pub async fn review(
        &self,
        connection: &Connection,
        planned: &Planned<'_>,
        rollout: &RolloutOptions,
    ) -> Result<(), Failure> {
        let mut payloads = BTreeMap::new();
        for key in planned.project.profiles().into_keys() {
            let Some((_, setup)) = self.planned_service(planned, &key) else { continue };
            payloads.insert(key, Vec::from_iter(setup.payloads.into_keys()));
        }
        let payloads = self.payloads.get_or_init(|| payloads);
        if self.has_begun() {
            return Ok(());
        }

        let objects = &planned.translation.objects;
        let copied = Vec::from_iter(objects.seeds.iter().filter_map(|seed| seed.source.clone()));
        self.check_node(planned)?;
        neighbours::check_networks(
            connection,
            &self.machine,
            &self.stack,
            &objects.external_networks,
        )
        .await?;
        if !rollout.is_dry_run() {
            self.check_room(&copied)?;
        }

        let mut differences = Vec::new();
        for (key, payloads) in payloads {
            differences.extend(self.of_service(planned, key, payloads).await?);
        }
        differences.extend(self.of_copied_paths(planned));
        differences.extend(self.of_inactive_services(planned).await);
        if !self.was_running() {
            differences.extend(neighbours::writers(&self.machine, planned.project, objects));
        }
        differences.extend(neighbours::jobs(
            &self.stack,
            planned.project.folder(),
            &self.containers,
        ));
        differences.extend(subnets::users_of_gateways(&self.containers, &self.journal.subnets()));
        differences.extend(labels::of_older_manager(connection, &self.machine).await);
        differences.extend(updaters::differences(&self.machine.containers, &self.containers));

        if objects.services.iter().any(|it| fixed_addresses::of(&it.spec).next().is_some()) {
            rollout.messages.note(
                "only containers reach the fixed addresses from now on; a program on the machine itself needs a published port",
            );
        }
        if planned.context.ipvs.nodes > 1 {
            let host = one_line(self.machine.hostname());
            eprintln!(
                "Note: the services are constrained to {host} until the next 'skep up'; run that before you move them"
            );
        }
        if rollout.is_dry_run() {
            eprintln!(
                "Note: with --adopt, this replaces the containers {} of Compose",
                self.names()
            );
        }
        rollout.messages.warn_of_all(differences);
        Ok(())
    }

    /// Prints the warnings of the leader's plan. Fails unless the user accepts all warnings that
    /// the command has printed.
    pub fn confirm(
        request: &DeploymentRequest,
        plan: &DeploymentPlan,
        rollout: &RolloutOptions,
    ) -> Result<(), Failure> {
        // Replicas and projects that share a volume do so under Compose too.
        let specs = plan.services.iter().filter_map(|change| change.new.as_ref());
        let mut unchanged = Vec::from_iter(specs.filter_map(replicas_on_one_volume));
        unchanged.push(SHARED_VOLUME_ADVICE.to_owned());
        for warning in show::warnings(request, plan) {
            if unchanged.iter().any(|text| warning.ends_with(text)) {
                rollout.messages.note(warning);
            } else {
                rollout.messages.warn(warning);
            }
        }

        if !rollout.messages.has_warned() {
            return Ok(());
        }
        ask(Answer { is_yes: rollout.is_yes(), is_dry_run: rollout.is_dry_run() })
    }

    /// Lists the other containers that share a path which the services would get a copy of.
    fn of_copied_paths(&self, planned: &Planned<'_>) -> Vec<Difference> {
        let mounts = Vec::from_iter(self.containers.iter().flat_map(neighbours::paths_of));
        let is_written = |path: &PathBuf| {
            let mut own = mounts.iter().filter(|(source, _)| source == path).peekable();
            own.peek().is_none() || own.any(|(_, writes)| *writes)
        };
        let own = planned.project.own_paths().filter(|_| planned.context.in_place.is_none());
        let anonymous = self.volumes().into_iter().map(|volume| real_path(&volume.folder));
        let paths = own.map(real_path).chain(anonymous);
        let paths = Vec::from_iter(paths.map(|path| (path.clone(), is_written(&path))));

        let difference = |(other, path): (&ComposeContainer, &PathBuf)| {
            let what =
                format!("it shares {} with the project, which would get a copy", path.display());
            let is_volume = path.starts_with(&self.machine.volume_folder);
            let remedy = if is_volume { "give that volume a name" } else { "add --in-place" };
            Difference::new(other.name(), what, remedy)
        };
        neighbours::users_of(&self.machine, &self.stack, &paths).map(difference).collect()
    }

    /// Lists the services of other profiles that write to a path which would be copied. The user
    /// runs such a service now and then, as certbot for a renewal.
    async fn of_inactive_services(&self, planned: &Planned<'_>) -> Vec<Difference> {
        let project = planned.project;
        if planned.context.in_place.is_some() || project.inactive_services().is_empty() {
            return Vec::new();
        }
        let mut everything = self.search.clone();
        everything.source.profiles = vec!["*".into()];
        // Services that Compose cannot read have not run either.
        let Ok(compose) = ComposeCommand::new(&everything, &self.stack) else { return Vec::new() };
        let Ok(config) = compose.config().await else { return Vec::new() };

        let mounted = Vec::from_iter(self.containers.iter().flat_map(neighbours::paths_of));
        let is_copied = |path: &PathBuf| {
            project.own_paths().any(|other| real_path(other) == *path)
                && mounted.iter().any(|(source, _)| neighbours::overlap(source, path))
        };
        let difference = |key: &String| {
            let mut written = config.setup(key).mounts.into_values().filter(|it| !it.is_read_only);
            let path = written.find_map(|mount| match mount.source {
                Source::Path(path) if is_copied(&path) => Some(path),
                _ => None,
            })?;
            let what = format!(
                "it writes to {}, but the other services would get a copy of that",
                path.display()
            );
            Some(Difference::new(key, what, "add --in-place"))
        };
        config.keys().filter(|key| !project.has_service(key)).filter_map(difference).collect()
    }

    fn was_running(&self) -> bool {
        self.containers.iter().any(|container| self.journal.was_running(container))
    }

    fn planned_service<'p>(
        &self,
        planned: &Planned<'p>,
        key: &str,
    ) -> Option<(&'p ServiceSpec, Setup)> {
        let Translation { objects, record, .. } = planned.translation;
        let name = planned.project.service_name(key);
        let mut specs = objects.services.iter().map(|service| &service.spec);
        let spec = specs.find(|spec| spec_name(spec) == name)?;
        Some((spec, Setup::of_spec(spec, objects, (&self.stack, record), planned.project.folder())))
    }

    /// Refuses if a service could not start on this machine.
    fn check_node(&self, planned: &Planned<'_>) -> Result<(), Failure> {
        let (node, host) = (&self.machine.node, self.machine.hostname());
        if node.spec.as_ref().is_some_and(|spec| spec.availability() != Availability::Active) {
            return Err(refusal(format!(
                "{host} takes no tasks; first run 'skep node activate {host}'"
            )));
        }

        let mut services = planned.translation.objects.services.iter();
        match services
            .find_map(|service| Some((spec_name(&service.spec), self.obstacle(&service.spec)?)))
        {
            Some((name, why)) => {
                Err(refusal(format!("{name} cannot start on {host}, which has the project: {why}")))
            }
            None => Ok(()),
        }
    }

    /// Says why the tasks of a service could not start on this machine, and what to do.
    fn obstacle(&self, spec: &ServiceSpec) -> Option<String> {
        let constraints = spec.task.as_deref().map(Constraints::of).unwrap_or_default();
        // Only the leader can tell the role of a machine from that of its engine.
        if let Some(unmet) =
            constraints.iter().find(|it| !it.is_role() && !it.matches(&self.machine.node))
        {
            return Some(format!(
                "remove its constraint on {} until the project is adopted",
                unmet.key()
            ));
        }

        let mut ports = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports);
        let port =
            ports.find(|port| port.publish_mode() == PublishMode::Host && port.published_port != 0);
        if let Some(port) = port.filter(|_| replicas(spec) > Some(1)) {
            let port = port.published_port;
            return Some(format!(
                "each of its replicas would need port {port}; run one replica, or put a proxy before them"
            ));
        }

        let engine_folder = self.machine.volume_folder.parent()?;
        let is_private = |mount: &&Mount| {
            mount.bind_options.is_some_and(|it| it.propagation() == Propagation::Rprivate)
        };
        let mut private = mounts(spec.task.as_deref()).iter().filter(is_private);
        let mount =
            private.find(|mount| neighbours::overlap(Path::new(&mount.source), engine_folder))?;
        Some(format!("the engine mounts {} only with the option rslave; add that", mount.source))
    }

    /// Refuses if the engine's disk cannot take copies of these paths.
    fn check_room(&self, copied: &[PathBuf]) -> Result<(), Failure> {
        if copied.is_empty() {
            return Ok(());
        }
        // After a failure, the copies must return with their owners.
        check_root()?;

        let mut needs = Needs::default();
        for path in copied {
            let size = match path.metadata() {
                Ok(file) if !file.is_dir() => Ok(file.len()),
                _ => measure(&real_path(path)).map(|size| size.bytes),
            };
            let what = path.display().to_string();
            let size = size.map_err(|source| Failure::Input { what, source })?;
            needs.add(&self.machine.volume_folder, size);
        }
        needs.check()
    }

    async fn of_service(
        &self,
        planned: &Planned<'_>,
        key: &str,
        payloads: &[PathBuf],
    ) -> Result<Vec<Difference>, Failure> {
        let Some((spec, next)) = self.planned_service(planned, key) else { return Ok(Vec::new()) };
        let containers = Vec::from_iter(self.containers.iter().filter(|it| it.key() == key));
        let mut found = Vec::from_iter(self.of_state(key, &containers, &next));
        if next.replicas.is_none() && planned.context.ipvs.nodes > 1 {
            let what = "it is global, so it would also run on the other nodes".to_owned();
            found.push(Difference::new(
                key,
                what,
                "remove 'mode: global' until the project is adopted",
            ));
        }

        let running = containers.iter().filter(|it| self.journal.was_running(it)).count();
        let count = if running > 0 { running } else { containers.len() };
        // The replicas share a range of ports.
        let ports =
            BTreeSet::from_iter(containers.iter().flat_map(|container| ports_of(container)));
        for container in containers {
            // The containerd image store can delete an image that a container still runs.
            let image = self.machine.image(&container.image_id).await?;
            let is_gone = image.is_none();
            let image = image.map_or_else(|| container.config.clone(), |image| image.config);
            let now = Setup::of_container(&self.machine, container, count as u64).await?;
            let now = Setup { ports: ports.clone(), ..now };
            let (next, remedy) = (next.clone().with_image(&image), self.remedy(planned, container));
            found.extend(Comparison { key, now: &now, next: &next, remedy: &remedy }.differences());
            found.extend(labels::changed(container, &image, spec, &remedy));
            found.extend(labels::stopped_for_backups(container));
            found.extend(labels::read_by_traefik(&self.machine.containers, container, spec));

            // A built image is that of the container, which the adoption has sent.
            let next_image = image_of(spec.task.as_deref());
            if is_gone {
                let what = "it would get another image, because its own was deleted".to_owned();
                found.push(Difference::new(
                    key,
                    what,
                    "try the new one with 'docker compose up -d'",
                ));
            } else if has_registry(next_image) && !planned.updates_images {
                found.extend(images::difference(&self.machine, container, next_image).await?);
            }
            let files = OwnFiles::find(&self.machine, container, payloads).await?;
            found.extend(files.difference(key, container, "docker compose up -d"));
        }
        Ok(found)
    }

    /// Describes a service that does not run as a swarm would run it.
    fn of_state(
        &self,
        key: &str,
        containers: &[&ComposeContainer],
        next: &Setup,
    ) -> Option<Difference> {
        if containers.iter().any(|container| container.is_failing()) {
            let what = "it is unhealthy or keeps restarting, which would fail the adoption".into();
            return Some(Difference::new(key, what, format!("see 'docker compose logs {key}'")));
        }

        // A container with one of these policies stays stopped only if somebody has stopped it.
        let was_stopped = |container: &&ComposeContainer| {
            let policy = container.host_config.restart_policy.name.as_str();
            !self.journal.was_running(container) && ["always", "unless-stopped"].contains(&policy)
        };
        let would_start =
            next.replicas != Some(0) && self.was_running() && containers.iter().all(was_stopped);
        let remedy = format!("first run 'docker compose up -d {key}', or write 'scale: 0'");
        would_start.then(|| Difference::new(key, "it does not run, and would start".into(), remedy))
    }

    /// Says what to do if the files describe something else than this container.
    fn remedy(&self, planned: &Planned<'_>, container: &ComposeContainer) -> String {
        let folder = container.project_folder();
        if folder.is_dir() && real_path(folder) != real_path(planned.project.folder()) {
            let folder = shell_word(&folder.to_string_lossy());
            return format!(
                "Compose has started it from another folder, so first run 'cd {folder}'"
            );
        }
        "the files or variables differ from those that Compose used; correct them, or first apply them with 'docker compose up -d'".into()
    }
}
