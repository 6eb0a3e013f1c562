//! Networks of a stack, and which services are on them.

use std::borrow::Cow;

use indexmap::IndexMap;
use skep_docker_json::{IPAM, NetworkAttachmentConfig, NetworkCreate, SubnetConfig};
use skep_proto::swarmkit::NetworkSpec;

use super::{
    Declared,
    stack::{Name, Stack},
};
use crate::{Error, forms::Entry, tree::Value};

/// The network of services that specify none.
const DEFAULT: &str = "default";
/// The default network driver.
const DRIVER: &str = "overlay";
/// Networks that are local to each engine. They do not support aliases.
const PREDEFINED: [&str; 4] = ["bridge", "default", "host", "none"];

/// Lists the networks of a service with their keys in the file, or else the default network. A
/// network may have no fields.
fn of_service<'t>(service: &Entry<'t>) -> Result<Vec<(String, Entry<'t>)>, Error> {
    let networks = match service.get("networks") {
        None => Vec::new(),
        Some(networks) => match networks.node.value {
            Value::Map(_) => {
                networks.entries()?.map(|(name, network)| (name.to_owned(), network)).collect()
            }
            _ => {
                let items = networks.items()?;
                items.map(|item| Ok((item.owned()?, item))).collect::<Result<_, Error>>()?
            }
        },
    };
    Ok(if networks.is_empty() { vec![(DEFAULT.to_owned(), service.clone())] } else { networks })
}

/// Resolves the name of the network under `key`. The default network need not be declared.
fn named(stack: &Stack, key: &str, user: &Entry) -> Result<Name, Error> {
    let is_declared = stack.root.get("networks").is_some_and(|all| all.node.get(key).is_some());
    if key == DEFAULT && !is_declared {
        stack.name_of(key, None)
    } else {
        stack.name_of(key, stack.find("networks", key, user)?.as_ref())
    }
}

/// Returns the name in the swarm of the network under `key`.
pub fn name(stack: &Stack, key: &str, user: &Entry) -> Result<String, Error> {
    Ok(named(stack, key, user)?.name)
}

/// Builds the network attachments of a service's tasks, sorted by network name.
pub fn attachments(
    stack: &Stack,
    service_key: &str,
    service: &Entry,
) -> Result<Vec<NetworkAttachmentConfig<'static>>, Error> {
    let mut attachments = Vec::new();
    for (key, own) in of_service(service)? {
        let target = named(stack, &key, &own)?.name;
        // Without networks of its own, `own` is the service, which has no such fields.
        let mut aliases = own.read_or_default("aliases", Entry::texts)?;
        if !PREDEFINED.contains(&target.as_str()) {
            aliases.push(service_key.to_owned());
        }
        let options = own.read_or_default("driver_opts", Entry::labels)?;
        attachments.push(NetworkAttachmentConfig {
            target: target.into(),
            aliases: aliases.into(),
            driver_opts: Cow::Owned(options),
        });
    }
    attachments.sort_by(|a, b| a.target.cmp(&b.target));
    Ok(attachments)
}

/// Builds the specs of the networks that services use, and lists the external ones by name.
pub fn make(stack: &Stack, services: &[(&str, Entry)]) -> Result<Declared<NetworkSpec>, Error> {
    let mut keys = IndexMap::new();
    for (_, service) in services {
        for (key, own) in of_service(service)? {
            keys.entry(key).or_insert(own);
        }
    }
    let (mut made, mut external) = (Vec::new(), Vec::new());
    for (key, user) in keys {
        let Name { name, is_external } = named(stack, &key, &user)?;
        if is_external {
            external.push(name);
        } else {
            let network = stack.root.get("networks").and_then(|all| all.get(&key));
            made.push(spec(stack, name, network.as_ref())?);
        }
    }
    Ok(Declared { specs: made, external })
}

fn spec(stack: &Stack, name: String, network: Option<&Entry>) -> Result<NetworkSpec, Error> {
    let create = NetworkCreate {
        name: name.into(),
        driver: DRIVER.into(),
        labels: Cow::Owned(stack.labels_of(network)?),
        ..NetworkCreate::default()
    };
    let Some(network) = network else { return Ok(create.into()) };
    let flag = |key: &str| network.read(key, Entry::boolean);
    let ipam = network.read("ipam", ipam)?.flatten();
    let driver = network.read("driver", Entry::owned)?.filter(|driver| !driver.is_empty());
    let create = NetworkCreate {
        driver: driver.map_or(create.driver, Into::into),
        enable_ipv6: flag("enable_ipv6")?,
        ipam,
        internal: flag("internal")?.unwrap_or_default(),
        attachable: flag("attachable")?.unwrap_or_default(),
        options: Cow::Owned(network.read_or_default("driver_opts", Entry::labels)?),
        ..create
    };
    Ok(create.into())
}

fn ipam(ipam: &Entry) -> Result<Option<IPAM<'static>>, Error> {
    let text =
        |of: &Entry, key: &str| Ok::<_, Error>(of.read_or_default(key, Entry::owned)?.into());
    let subnet = |config: Entry| {
        Ok(SubnetConfig {
            subnet: text(&config, "subnet")?,
            range: text(&config, "ip_range")?,
            gateway: text(&config, "gateway")?,
            auxiliary_addresses: Cow::Owned(
                config.read_or_default("aux_addresses", Entry::labels)?,
            ),
        })
    };
    let config = match ipam.get("config") {
        Some(config) => config.items()?.map(subnet).collect::<Result<_, Error>>()?,
        None => Vec::new(),
    };
    let made = IPAM {
        driver: text(ipam, "driver")?,
        options: Cow::Owned(ipam.read_or_default("options", Entry::labels)?),
        config,
    };
    Ok((made != IPAM::default()).then_some(made))
}
