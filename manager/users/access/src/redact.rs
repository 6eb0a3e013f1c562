//! Objects as a user who is no administrator sees them.

use std::mem::{replace, take};

use skep_objects::backups::COMMAND_LABELS;
use skep_proto::{
    interned::Interned,
    prost_types::Any,
    roles::Permission::{Deploy, Discover, View},
    skep::{Autoscaling, Deployment, DeploymentPart, VolumeOperation, VolumePin},
    swarmkit::{
        Annotations, Cluster, Config, Network, Node, Resource, Secret, Service, ServiceSpec, Task,
        TaskSpec, object::Object, task_spec::Runtime,
    },
};
use skep_records::Typed as _;

use crate::{
    Scope,
    scope::{HIDDEN, stack_of, stack_of_task},
};

/// The labels that deployments give a secret. One has a digest of its data.
const DEPLOYMENT_LABELS: &str = "skep.stack.";

/// An object in a reply.
pub(crate) trait Visible {
    /// Removes what the user may not read, and returns whether they may see the object at all.
    fn show(&mut self, scope: &Scope<'_>) -> bool;
}

/// The values that were redacted from a spec, apart from the registry credentials.
#[derive(Default, PartialEq)]
pub(crate) struct Hidden {
    env: Vec<String>,
    command: Vec<String>,
    args: Vec<String>,
    health_check: Vec<String>,
    backup_commands: Vec<(&'static str, String)>,
    /// The options of volumes and of the log driver.
    options: Vec<(String, String)>,
    payload: Option<Any>,
}

/// Removes the registry credentials. Unless the reader may deploy, also what often holds passwords.
pub(crate) fn spec(spec: &mut ServiceSpec, may_deploy: bool) -> Hidden {
    let Some(task) = &mut spec.task else { return Hidden::default() };
    if may_deploy {
        remove_credentials(task);
        return Hidden::default();
    }
    let backup_commands = spec.annotations.as_mut().map(hide_backup_commands).unwrap_or_default();
    Hidden { backup_commands, ..hide(task) }
}

/// Hides the values of the labels with backup commands, and returns the original values. The labels
/// themselves stay, because they also turn backups on.
fn hide_backup_commands(service: &mut Annotations) -> Vec<(&'static str, String)> {
    let hide = |label| Some((label, replace(service.labels.get_mut(label)?, HIDDEN.to_owned())));
    COMMAND_LABELS.into_iter().filter_map(hide).collect()
}

fn remove_credentials(spec: &mut Interned<TaskSpec>) {
    // Changing a shared spec copies it.
    match &spec.runtime {
        Some(Runtime::Container(container)) if container.pull_options.is_none() => {}
        Some(Runtime::Container(_)) => {
            if let Some(container) = spec.container_mut() {
                container.pull_options = None;
            }
        }
        // The spec of a plugin may have them anywhere.
        _ => drop(hide(spec)),
    }
}

fn hide(spec: &mut TaskSpec) -> Hidden {
    let mut hidden = Hidden::default();
    match &mut spec.runtime {
        Some(Runtime::Container(container)) => {
            container.pull_options = None;
            hidden.env = take(&mut container.env);
            hidden.command = take(&mut container.command);
            hidden.args = take(&mut container.args);
            hidden
                .health_check
                .extend(container.healthcheck.iter_mut().flat_map(|check| take(&mut check.test)));
            let volumes = container
                .mounts
                .iter_mut()
                .filter_map(|mount| mount.volume_options.as_mut()?.driver_config.as_mut());
            hidden.options.extend(volumes.flat_map(|driver| take(&mut driver.options)));
        }
        Some(Runtime::Generic(generic)) => hidden.payload = generic.payload.take(),
        Some(Runtime::Attachment(_)) | None => {}
    }
    hidden.options.extend(spec.log_driver.iter_mut().flat_map(|driver| take(&mut driver.options)));
    hidden
}

impl Visible for Service {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        if !scope.may(Discover, stack_of(self)) {
            return false;
        }
        let may_deploy = scope.may(Deploy, stack_of(self));
        for version in self.spec.iter_mut().chain(&mut self.previous_spec) {
            spec(version, may_deploy);
        }
        true
    }
}

/// Redacts tasks, and each spec that they share only once.
#[derive(Default)]
pub(crate) struct Tasks(
    std::collections::HashMap<String, (Interned<TaskSpec>, Interned<TaskSpec>)>,
);

impl Tasks {
    pub fn show(&mut self, task: &mut Task, scope: &Scope<'_>) -> bool {
        if !scope.may(Discover, stack_of_task(task)) {
            return false;
        }
        let may_deploy = scope.may(Deploy, stack_of_task(task));
        // The options may be the defaults of the cluster.
        task.log_driver.iter_mut().for_each(|driver| driver.options.clear());
        if let Some(service) = task.service_annotations.as_mut().filter(|_| !may_deploy) {
            hide_backup_commands(service);
        }
        let Some(spec) = &mut task.spec else { return true };
        match self.0.get(&task.service_id).filter(|(whole, _)| !may_deploy && whole == spec) {
            Some((_, redacted)) => spec.clone_from(redacted),
            None if may_deploy => remove_credentials(spec),
            None => {
                let whole = spec.clone();
                hide(spec);
                self.0.insert(task.service_id.clone(), (whole, spec.clone()));
            }
        }
        true
    }
}

impl Visible for Task {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        Tasks::default().show(self, scope)
    }
}

impl Visible for Network {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        scope.sees_network(self)
    }
}

impl Visible for Node {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        self.attachments.retain(|attachment| {
            attachment.network.as_ref().is_some_and(|network| scope.sees_network(network))
        });
        self.attachment = None;
        true
    }
}

impl Visible for Cluster {
    fn show(&mut self, _: &Scope<'_>) -> bool {
        self.root_ca.iter_mut().for_each(|root| root.join_tokens = None);
        if let Some(spec) = &mut self.spec {
            spec.ca_config.iter_mut().for_each(|config| config.external_cas.clear());
            spec.task_defaults = None;
        }
        true
    }
}

impl Visible for Secret {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        let (is_visible, may_deploy) =
            (scope.sees_payload(self), scope.may(Deploy, stack_of(self)));
        if let Some(spec) = self.spec.as_mut().filter(|_| !may_deploy) {
            spec.driver.iter_mut().for_each(|driver| driver.options.clear());
            spec.annotations.iter_mut().for_each(|annotations| {
                annotations.labels.retain(|key, _| !key.starts_with(DEPLOYMENT_LABELS))
            });
        }
        is_visible
    }
}

impl Visible for Config {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        // A deployer of all stacks cannot use a config outside of them.
        let is_readable = stack_of(self).is_some() && scope.may(Deploy, stack_of(self))
            || scope.is_shared(Deploy, self);
        self.spec.iter_mut().filter(|_| !is_readable).for_each(|spec| spec.data.clear());
        scope.sees_payload(self)
    }
}

impl Visible for Deployment {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        self.credentials.clear();
        self.submitter = None;
        self.file_changes.clear();
        let troubles = self.progress.iter_mut().map(|progress| &mut progress.trouble);
        troubles
            .chain(&mut self.warnings)
            .chain([&mut self.error])
            .for_each(|text| scope.scrub(text));
        scope.may(View, Some(&self.stack))
    }
}

/// Among resources, users see the histories of their own stacks. Volume pins and operations need
/// the right to view all stacks.
impl Visible for Resource {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        if [VolumePin::KIND, VolumeOperation::KIND].contains(&self.kind.as_str()) {
            return scope.may(View, None);
        }
        if self.kind == Autoscaling::KIND {
            return skep_records::decode::<Autoscaling>(self)
                .is_ok_and(|record| scope.may_for_service(View, &record.service_id));
        }
        if self.kind == DeploymentPart::KIND {
            return skep_records::decode::<DeploymentPart>(self)
                .is_ok_and(|part| scope.may(Deploy, Some(&part.stack)));
        }
        let deployment =
            (self.kind == Deployment::KIND).then(|| skep_records::decode::<Deployment>(self).ok());
        let Some(mut deployment) = deployment.flatten() else { return false };
        let is_visible = deployment.show(scope);
        self.payload
            .iter_mut()
            .for_each(|payload| payload.value = prost::Message::encode_to_vec(&deployment));
        is_visible
    }
}

impl Visible for Object {
    fn show(&mut self, scope: &Scope<'_>) -> bool {
        match self {
            Object::Node(node) => node.show(scope),
            Object::Service(service) => service.show(scope),
            Object::Network(network) => network.show(scope),
            Object::Task(task) => task.show(scope),
            Object::Cluster(cluster) => cluster.show(scope),
            Object::Secret(secret) => secret.show(scope),
            Object::Resource(resource) => resource.show(scope),
            Object::Config(config) => config.show(scope),
            Object::Extension(_) | Object::Volume(_) => false,
        }
    }
}
