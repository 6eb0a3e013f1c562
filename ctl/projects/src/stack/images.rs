//! The images of a stack: their digests, and the credentials for pulling them.

use std::collections::{BTreeSet, HashMap};

use clap::ValueEnum;
use skep_compose::{Objects, Service};
use skep_ctl_base::{connect::Connection, errors::Failure};
use skep_ctl_services::service::registry::{
    Credentials, Requester, image_of, is_resolving_by_default, public_images, resolve_images,
};
use skep_deployer::{content::name, names::IMAGE_LABEL, references::container};
use skep_proto::swarmkit::{Platform, ServiceSpec};

use super::list::services;

/// When a registry is asked for the digest of an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ResolveImage {
    Always,
    Changed,
    Never,
}

/// Pins images to their digests.
pub async fn resolve(
    connection: &Connection,
    stack: &str,
    when: Option<ResolveImage>,
    objects: &mut Objects,
) -> Result<(), Failure> {
    let when = when.unwrap_or(if is_resolving_by_default() {
        ResolveImage::Always
    } else {
        ResolveImage::Never
    });
    if when == ResolveImage::Never {
        return Ok(());
    }
    let Some(requester) = Requester::of(connection).await? else { return Ok(()) };
    let live = services(connection, stack).await?;
    let live: HashMap<_, _> = live
        .iter()
        .filter_map(|service| service.spec.as_ref())
        .map(|spec| (name(Some(spec)), spec))
        .collect();
    let mut specs: Vec<(&mut ServiceSpec, Option<&ServiceSpec>)> = Vec::new();
    for Service { spec, .. } in &mut objects.services {
        let live = live.get(name(Some(spec))).copied();
        if when == ResolveImage::Always || live.map(image_of_file) != Some(image_of_file(spec)) {
            // The platform of the file is not the registry's.
            let live = live.filter(|_| platforms(spec).is_empty());
            specs.push((spec, live));
        }
    }
    resolve_images(specs.iter_mut().map(|(spec, _)| &mut **spec), &requester).await;
    for (spec, live) in specs {
        live.inspect(|live| keep_equivalent_platforms(spec, live));
    }
    Ok(())
}

/// Versions of Docker's CLI list the platforms of one image differently, or not at all. That is no
/// reason to restart its tasks.
fn keep_equivalent_platforms(spec: &mut ServiceSpec, live: &ServiceSpec) {
    let known = |spec| -> BTreeSet<(String, String)> {
        let known = platforms(spec).iter().filter(|platform| platform.os != "unknown");
        known.map(|platform| (platform.os.clone(), platform.architecture.clone())).collect()
    };
    let image = |spec: &ServiceSpec| spec.task.as_deref().and_then(image_of).map(str::to_owned);
    let is_equivalent =
        image(spec) == image(live) && (platforms(live).is_empty() || known(spec) == known(live));
    if let Some(placement) =
        spec.task.as_mut().and_then(|task| task.placement.as_mut()).filter(|_| is_equivalent)
    {
        placement.platforms = platforms(live).to_vec();
    }
}

/// Gives services the credentials for their images, where there are any.
pub fn add_credentials(objects: &mut Objects) -> Result<(), Failure> {
    let credentials = Credentials::read()?;
    for service in &mut objects.services {
        let task = service.spec.task.as_deref_mut();
        let Some(container) = task.and_then(container) else { continue };
        if let Some(options) = credentials.of_image(&container.image)? {
            container.pull_options = Some(options);
        }
    }
    Ok(())
}

/// Adds registry credentials like [`add_credentials`], except for public images, whose services
/// also lose the login that they have. Returns the names of the services that get one.
pub async fn add_needed_credentials(
    objects: &mut Objects,
    requester: &Requester,
) -> Result<Vec<String>, Failure> {
    add_credentials(objects)?;
    let containers = objects.services.iter().filter_map(|service| service.spec.container());
    let with_login = containers.filter(|container| container.pull_options.is_some());
    let public =
        public_images(with_login.map(|container| container.image.as_str()).collect(), requester)
            .await;

    let mut names = Vec::new();
    for Service { spec, .. } in &mut objects.services {
        let service = name(Some(spec)).to_owned();
        let Some(container) = spec.task.as_deref_mut().and_then(container) else { continue };
        let Some(options) = &mut container.pull_options else { continue };
        if public.contains(&container.image) {
            options.registry_auth.clear();
        } else {
            names.push(service);
        }
    }
    Ok(names)
}

/// A login that was typed into the dashboard has not passed `docker login`, and would replace the
/// services' working one. So it must have given the digest of an image.
pub fn check_login(objects: &mut Objects) -> Result<(), Failure> {
    let containers = objects
        .services
        .iter_mut()
        .filter_map(|service| container(service.spec.task.as_deref_mut()?));
    let with_login =
        Vec::from_iter(containers.filter(|container| container.pull_options.is_some()));
    let why = if with_login.is_empty() {
        "no image is from the registry of this login; write it as in the image's name"
    } else if is_resolving_by_default()
        && !with_login.iter().any(|container| container.image.contains('@'))
    {
        "the registry has not confirmed this login; correct it, or leave it out"
    } else {
        return Ok(());
    };
    Err(Failure::Invalid(why.into()))
}

fn image_of_file(spec: &ServiceSpec) -> Option<&str> {
    spec.annotations.as_ref()?.labels.get(IMAGE_LABEL).map(String::as_str)
}

/// Returns the platforms that the tasks of a spec may run on. An empty list allows any.
pub fn platforms(spec: &ServiceSpec) -> &[Platform] {
    spec.task
        .as_ref()
        .and_then(|task| task.placement.as_ref())
        .map_or(&[], |placement| &placement.platforms)
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{ContainerSpec, Placement, TaskSpec, task_spec::Runtime};

    use super::*;

    fn spec(image: &str, systems: &[&str]) -> ServiceSpec {
        let container = ContainerSpec { image: image.into(), ..Default::default() };
        let platforms =
            systems.iter().map(|os| Platform { os: (*os).into(), ..Default::default() }).collect();
        let placement = Some(Placement { platforms, ..Default::default() });
        let task = TaskSpec {
            runtime: Some(Runtime::Container(container)),
            placement,
            ..Default::default()
        };
        ServiceSpec { task: Some(task.into()), ..Default::default() }
    }

    #[test]
    fn another_list_of_the_same_platforms_is_no_change() {
        let resolved = spec("a@1", &["linux", "unknown", "windows", "linux"]);
        for (live, is_kept) in [
            (spec("a@1", &["windows", "linux"]), true),
            (spec("a@1", &[]), true),
            (spec("a@1", &["linux"]), false),
            (spec("a@2", &[]), false),
        ] {
            let mut wanted = resolved.clone();
            keep_equivalent_platforms(&mut wanted, &live);
            assert_eq!(&wanted, if is_kept { &live } else { &resolved });
        }
    }
}
