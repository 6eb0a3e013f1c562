//! The container of a service.

use std::{borrow::Cow, collections::BTreeSet};

use skep_docker_json::{ContainerSpec, DNSConfig, Ulimit};

use super::{health, mounts, references, security, stack::Stack};
use crate::{
    Error,
    forms::{Entry, image},
    tree::Value,
};

/// The name for all capabilities.
const ALL: &str = "ALL";

pub fn spec(stack: &Stack, key: &str, service: &Entry) -> Result<ContainerSpec<'static>, Error> {
    let Capabilities { add: capability_add, drop: capability_drop } = capabilities(service)?;
    let (credential_spec, credential_config) = references::credential_spec(stack, service)?;
    let resolved = stack.resolved.get(key);
    let mut labels = resolved.map(|resolved| resolved.labels.clone()).unwrap_or_default();
    labels.extend(stack.labels_of(Some(service))?);

    Ok(ContainerSpec {
        image: image_of(service)?.into(),
        labels: Cow::Owned(labels),
        command: service.read_or_default("entrypoint", Entry::command)?.into(),
        args: service.read_or_default("command", Entry::command)?.into(),
        hostname: service.read_or_default("hostname", Entry::owned)?.into(),
        env: resolved.map(|resolved| resolved.env.clone()).unwrap_or_default().into(),
        dir: service.read_or_default("working_dir", Entry::owned)?.into(),
        user: service.read_or_default("user", Entry::owned)?.into(),
        groups: service.read_or_default("group_add", Entry::texts)?.into(),
        privileges: Some(security::privileges(stack, service, credential_spec)?),
        init: service.read("init", Entry::boolean)?,
        stop_signal: service.read_or_default("stop_signal", Entry::owned)?.into(),
        tty: service.read_or_default("tty", Entry::boolean)?,
        open_stdin: service.read_or_default("stdin_open", Entry::boolean)?,
        read_only: service.read_or_default("read_only", Entry::boolean)?,
        mounts: mounts::of(stack, service)?,
        stop_grace_period: service.read("stop_grace_period", Entry::duration)?,
        healthcheck: service.read("healthcheck", health::check)?,
        hosts: service.read_or_default("extra_hosts", hosts)?.into(),
        dns_config: dns(service)?,
        secrets: references::secrets(stack, service)?,
        configs: references::configs(stack, service, credential_config)?,
        isolation: service.read_or_default("isolation", Entry::owned)?.into(),
        sysctls: Cow::Owned(service.read_or_default("sysctls", Entry::labels)?),
        capability_add: capability_add.into(),
        capability_drop: capability_drop.into(),
        ulimits: service.read_or_default("ulimits", ulimits)?,
        oom_score_adj: service.read_or_default("oom_score_adj", Entry::number)?,
    })
}

fn image_of(service: &Entry) -> Result<String, Error> {
    match service.get("image") {
        Some(image) => image::with_tag(image.text()?).map_err(|cause| image.refuse(cause)),
        None => Err(service.refuse("missing 'image: NAME'")),
    }
}

struct Capabilities {
    add: Vec<String>,
    drop: Vec<String>,
}

/// Reads the capabilities to add and to drop. A capability that is in both lists is added.
fn capabilities(service: &Entry) -> Result<Capabilities, Error> {
    let named = |key: &str| {
        let named = service.read_or_default(key, Entry::texts)?;
        let named: BTreeSet<String> = named.iter().map(|name| capability(name)).collect();
        Ok::<_, Error>(if named.contains(ALL) { [ALL.to_owned()].into() } else { named })
    };
    let (added, dropped) = (named("cap_add")?, named("cap_drop")?);
    Ok(Capabilities {
        add: added.iter().cloned().collect(),
        drop: dropped.difference(&added).cloned().collect(),
    })
}

/// Normalizes `net_admin` to `CAP_NET_ADMIN`.
fn capability(name: &str) -> String {
    let upper = name.trim().to_ascii_uppercase();
    if upper == ALL || upper.starts_with("CAP_") { upper } else { format!("CAP_{upper}") }
}

/// Lines of a hosts file: the address first.
fn hosts(hosts: &Entry) -> Result<Vec<String>, Error> {
    let line = |host: &str, address: &str| {
        let address =
            address.strip_prefix('[').and_then(|a| a.strip_suffix(']')).unwrap_or(address);
        format!("{address} {host}")
    };
    if let Value::Map(_) = hosts.node.value {
        let mut lines = Vec::new();
        for (host, addresses) in hosts.entries()? {
            lines.extend(addresses.texts()?.iter().map(|a| (format!("{host}:{a}"), line(host, a))));
        }
        lines.sort();
        return Ok(lines.into_iter().map(|(_, line)| line).collect());
    }
    let item = |item: Entry| {
        let text = item.text()?;
        let (host, addresses) = text
            .split_once('=')
            .or_else(|| text.split_once(':'))
            .ok_or_else(|| item.refuse(format_args!("'{text}': write HOST=ADDRESS")))?;
        Ok(addresses.split(',').map(|address| line(host, address)).collect::<Vec<_>>())
    };
    Ok(hosts.items()?.map(item).collect::<Result<Vec<_>, Error>>()?.concat())
}

fn dns(service: &Entry) -> Result<Option<DNSConfig<'static>>, Error> {
    let texts = |key: &str| service.read(key, Entry::texts);
    let (servers, search, options) = (texts("dns")?, texts("dns_search")?, texts("dns_opt")?);
    let is_given = [&servers, &search, &options].iter().any(|texts| texts.is_some());
    Ok(is_given.then(|| DNSConfig {
        nameservers: servers.unwrap_or_default().into(),
        search: search.unwrap_or_default().into(),
        options: options.unwrap_or_default().into(),
    }))
}

/// Reads the ulimits, sorted by name. A single number sets both the soft and the hard limit.
fn ulimits(ulimits: &Entry) -> Result<Vec<Ulimit<'static>>, Error> {
    let limit = |(name, limit): (&str, Entry)| {
        let part = |key: &str| {
            let part = limit.get(key);
            part.ok_or_else(|| limit.refuse("write 'soft' and 'hard'"))?.number::<i64>()
        };
        let (soft, hard) = match limit.node.as_map() {
            Some(_) => (part("soft")?, part("hard")?),
            None => (limit.number()?, limit.number()?),
        };
        Ok(Ulimit { name: name.to_owned().into(), hard, soft })
    };
    let mut ulimits = ulimits.entries()?.map(limit).collect::<Result<Vec<_>, Error>>()?;
    ulimits.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(ulimits)
}
