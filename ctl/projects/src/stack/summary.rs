//! Summarizes the changes to the services of a stack, in the terms of a Compose file.

use skep_ctl_operations::diff::differences;
use skep_deployer::{content::name, steps::is_step};
use skep_docker_json::inspect::service_spec;
use skep_objects::labels::FILES_DIGEST;
use skep_proto::{skep::StackService, swarmkit::ServiceSpec};
use skep_records::image_updates::{image_of, short_digest};

use crate::project::choice::key;

/// A part of the path of an inspected field, and its field in the file. The first match counts.
const FIELDS: &[(&str, &str)] = &[
    (".Env", "environment"),
    (".Args", "command"),
    (".Command", "entrypoint"),
    (".Mounts", "volumes"),
    (".Secrets", "secrets"),
    (".Configs", "configs or mounted files"),
    (".Healthcheck", "healthcheck"),
    (FILES_DIGEST, "mounted files"),
    ("Labels", "labels"),
    (".Networks", "networks"),
    (".Resources", "resources"),
    (".Placement", "placement"),
    (".RestartPolicy", "restart"),
    (".LogDriver", "logging"),
    ("EndpointSpec", "ports"),
    ("Mode", "replicas"),
    ("UpdateConfig", "update_config"),
    ("RollbackConfig", "rollback_config"),
];

/// Summarizes the change of a service in one line. Returns `None` for a deployment step, and if
/// nothing has changed.
pub fn line(stack: &str, old: Option<&ServiceSpec>, new: Option<&ServiceSpec>) -> Option<String> {
    let spec = new.or(old).filter(|spec| !is_step(spec))?;
    let what = match (old, new) {
        (Some(old), Some(new)) => {
            Some(changes(old, new).join(", ")).filter(|text| !text.is_empty())?
        }
        (None, _) => format!("new, with image {}", tag(spec)),
        (_, None) => "removed".to_owned(),
    };
    Some(format!("{}: {what}", key(stack, name(Some(spec)))))
}

/// Describes how the services of two deployments differ.
pub fn between(stack: &str, old: &[StackService], new: &[StackService]) -> Vec<String> {
    fn find<'s>(services: &'s [StackService], like: &ServiceSpec) -> Option<&'s ServiceSpec> {
        specs(services).find(|spec| name(Some(spec)) == name(Some(like)))
    }
    let present = specs(new).map(|spec| line(stack, find(old, spec), Some(spec)));
    let removed = specs(old).filter(|spec| find(new, spec).is_none());
    present.chain(removed.map(|spec| line(stack, Some(spec), None))).flatten().collect()
}

fn specs(services: &[StackService]) -> impl Iterator<Item = &ServiceSpec> {
    services.iter().filter_map(|service| service.spec.as_ref())
}

fn changes(old: &ServiceSpec, new: &ServiceSpec) -> Vec<String> {
    let mut found = Vec::new();
    let image = image_of(new.task.as_deref());
    if tag(old) != tag(new) {
        found.push(format!("image {} -> {}", tag(old), tag(new)));
    } else if image_of(old.task.as_deref()) != image {
        found.push(format!("new image {} of {}", short_digest(image), tag(new)));
    }
    for difference in differences(&service_spec(old), &service_spec(new)) {
        let path = difference.field();
        let field = FIELDS.iter().find(|(part, _)| path.contains(part));
        let field = field.map_or("other settings", |(_, field)| field).to_owned();
        let is_of_image = ["ContainerSpec.Image", ".stack.image", ".Platforms"]
            .iter()
            .any(|end| path.ends_with(end));
        if !is_of_image && !found.contains(&field) {
            found.push(field);
        }
    }
    found
}

fn tag(spec: &ServiceSpec) -> &str {
    image_of(spec.task.as_deref()).split('@').next().unwrap_or_default()
}
