//! The steps of `pre_start`: a job for each, which its service waits for.

use skep_objects::{
    service::one_off::{self, Purpose},
    volumes::spec_name,
};
use skep_proto::{
    skep::{OneOffOptions, one_off_options::Entrypoint},
    swarmkit::ServiceSpec,
};

use super::{
    Condition, Dependency, Objects, Service,
    service::{IMAGE, check_name},
    stack::Stack,
};
use crate::{
    Error,
    forms::{Entry, image, template},
};

/// The most steps of a service. Each is a copy of its spec.
const STEPS_MAX: usize = 20;

/// Adds the steps of the services, whose specs must be final.
pub fn add(stack: &Stack, services: &[(&str, Entry)], objects: &mut Objects) -> Result<(), Error> {
    for (key, entry) in services {
        let Some(steps) = entry.get("pre_start") else { continue };
        if steps.items()?.count() > STEPS_MAX {
            return Err(steps.refuse(format_args!("more than {STEPS_MAX} steps: combine them")));
        }
        let name = stack.service_name(key);
        let mut all = objects.services.iter();
        let Some(mut at) = all.position(|service| spec_name(&service.spec) == name) else {
            continue;
        };
        for (number, step) in (1..).zip(steps.items()?) {
            let name = stack.service_name(&format!("{key}-pre-start-{number}"));
            let service = &mut objects.services[at];
            check_name(&name, &step)?;
            let spec = job(stack, &service.spec, name.clone(), &step)?;
            // The step waits for all that its service does, so also for the steps before it.
            let after = service.after.clone();
            service.after.push(Dependency::required(name, Condition::Completed));
            objects.services.insert(at, Service { spec, after });
            at += 1;
        }
    }
    Ok(())
}

fn job(
    stack: &Stack,
    service: &ServiceSpec,
    name: String,
    step: &Entry,
) -> Result<ServiceSpec, Error> {
    if ["command", "entrypoint", "image"].iter().all(|field| step.get(field).is_none()) {
        return Err(step.refuse("missing 'command: COMMAND'"));
    }
    for (field, why) in [
        ("per_replica", "a step runs once for its service: run the command in the entrypoint"),
        (
            "privileged",
            "not supported in swarm mode: list the capabilities in the service's cap_add",
        ),
    ] {
        if let Some(entry) = step.get(field)
            && entry.boolean()?
        {
            return Err(entry.refuse(why));
        }
    }
    let given_image = step.get("image");
    let options = OneOffOptions {
        command: step.read_or_default("command", Entry::command)?,
        // As under Compose, the entrypoint of the service is meant for its own command.
        entrypoint: Some(Entrypoint { words: step.read_or_default("entrypoint", Entry::command)? }),
        env: env(stack, step)?,
        // Another image has other users.
        user: step.read("user", Entry::owned)?.or(given_image.as_ref().map(|_| String::new())),
        working_dir: step.read("working_dir", Entry::owned)?,
        ..Default::default()
    };
    let mut spec = one_off::job(service, Purpose::Step, name, &options);
    let mut written = skep_objects::labels::text(service, IMAGE).unwrap_or_default();
    if let Some(entry) = &given_image
        && let Some(container) = spec.container_mut()
    {
        written = entry.text()?;
        container.image = image::with_tag(written).map_err(|cause| entry.refuse(cause))?;
    }
    spec.annotations.get_or_insert_default().labels.insert(IMAGE.into(), written.into());
    Ok(spec)
}

/// A name without a value takes that of the project's variable.
fn env(stack: &Stack, step: &Entry) -> Result<Vec<String>, Error> {
    let entry = |(name, value): (String, Option<String>)| match value
        .as_deref()
        .or_else(|| stack.variables.get(&name))
    {
        Some(value) if stack.is_compose => format!("{name}={}", template::escaped(value)),
        Some(value) => format!("{name}={value}"),
        None => name,
    };
    Ok(step.read_or_default("environment", Entry::pairs)?.into_iter().map(entry).collect())
}
