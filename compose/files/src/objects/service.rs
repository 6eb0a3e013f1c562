//! The spec of a service.

use skep_docker_json::{
    Driver, EndpointSpec, Placement, PlacementPreference, PortConfig, ServiceSpec, SpreadOver,
    TaskSpec,
};
use skep_proto::swarmkit;

use super::{container, deploy, networks, ports, resources, route, stack::Stack};
use crate::{
    Error,
    forms::{Entry, platform},
    names::{DNS_LABEL_LENGTH_MAX, is_dns_label_character},
};

/// The label that holds the image name as written in the file.
pub const IMAGE: &str = "com.docker.stack.image";

/// Builds the spec of the service with the given key.
pub fn spec(stack: &Stack, key: &str, service: &Entry) -> Result<swarmkit::ServiceSpec, Error> {
    let name = stack.service_name(key);
    check_name(&name, service)?;

    let deploy = service.get("deploy");
    let section = |name: &str| deploy.as_ref().and_then(|deploy| deploy.get(name));
    let mut labels = stack.labels_of(deploy.as_ref())?;
    labels.insert(IMAGE.into(), service.read_or_default("image", Entry::owned)?);
    let ports = ports::published(service)?;
    let endpoint_mode = match section("endpoint_mode") {
        Some(mode) => mode.word(&["vip", "dnsrr"])?,
        None => "",
    };

    let spec = ServiceSpec {
        name: name.into(),
        labels: std::borrow::Cow::Owned(labels),
        task_template: TaskSpec {
            container_spec: Some(Box::new(container::spec(stack, key, service)?)),
            resources: Some(resources::of(service)?),
            restart_policy: deploy::restart_policy(service)?,
            placement: Some(placement(service)?),
            networks: networks::attachments(stack, key, service)?,
            log_driver: service.get("logging").map(|logging| driver(&logging)).transpose()?,
            ..TaskSpec::default()
        },
        mode: deploy::mode(service)?,
        update_config: section("update_config")
            .map(|config| deploy::update(&config))
            .transpose()?,
        rollback_config: section("rollback_config")
            .map(|config| deploy::update(&config))
            .transpose()?,
        endpoint_spec: Some(EndpointSpec {
            mode: endpoint_mode.into(),
            ports: ports.iter().map(PortConfig::from).collect(),
        }),
        networks: Vec::new(),
    };

    let mut spec = swarmkit::ServiceSpec::try_from(spec).map_err(|error| service.refuse(error))?;
    route::resolve(stack, service, &mut spec)?;
    Ok(spec)
}

pub fn check_name(name: &str, service: &Entry) -> Result<(), Error> {
    if !name.chars().all(is_dns_label_character) || name.ends_with(['-', '_']) {
        let cause =
            format!("'{name}' is not a valid service name: use letters, digits, '-' and '_'");
        return Err(service.refuse(cause));
    }
    if name.len() > DNS_LABEL_LENGTH_MAX {
        let cause = format!("the name '{name}' has more than {DNS_LABEL_LENGTH_MAX} characters");
        return Err(service.refuse(cause));
    }
    Ok(())
}

fn driver(logging: &Entry) -> Result<Driver<'static>, Error> {
    let options = logging.read_or_default("options", Entry::labels)?;
    let name = logging.read_or_default("driver", Entry::owned)?;
    Ok(Driver { name: name.into(), options: std::borrow::Cow::Owned(options) })
}

fn placement(service: &Entry) -> Result<Placement<'static>, Error> {
    let platform = service.read("platform", Entry::text)?.filter(|text| !text.is_empty());
    let platform = platform.map(platform::parse);
    let platforms = platform.into_iter().collect();
    let Some(placement) = service.get("deploy").and_then(|deploy| deploy.get("placement")) else {
        return Ok(Placement { platforms, ..Placement::default() });
    };
    let spread = |preference: Entry| {
        let spread_descriptor = preference.read_or_default("spread", Entry::owned)?.into();
        Ok(PlacementPreference { spread: Some(SpreadOver { spread_descriptor }) })
    };
    let preferences = match placement.get("preferences") {
        Some(preferences) => preferences.items()?.map(spread).collect::<Result<_, Error>>()?,
        None => Vec::new(),
    };
    Ok(Placement {
        constraints: placement.read_or_default("constraints", Entry::texts)?.into(),
        preferences,
        max_replicas: placement.read_or_default("max_replicas_per_node", Entry::number)?,
        platforms,
    })
}
