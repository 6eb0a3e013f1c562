//! Limits and reservations, under `deploy.resources` or as the older fields of a service.

use skep_docker_json::{
    DiscreteGenericResource, GenericResource, Limit, ResourceRequirements, Resources,
};

use crate::{Error, forms::Entry};

pub fn of(service: &Entry) -> Result<ResourceRequirements<'static>, Error> {
    let resources = service.get("deploy").and_then(|deploy| deploy.get("resources"));
    let section = |name: &str| resources.as_ref().and_then(|resources| resources.get(name));
    let (limits, reservations) = (section("limits"), section("reservations"));

    let cpus = either(&limits, "cpus", service, "cpus");
    let memory = either(&limits, "memory", service, "mem_limit");
    let pids = either(&limits, "pids", service, "pids_limit");
    let limit = Limit {
        nano_cpus: read(&cpus, Entry::nano_cpus)?,
        memory_bytes: read(&memory, Entry::bytes)?,
        pids: read(&pids, Entry::number)?,
    };
    let has_limits = limits.is_some() || cpus.is_some() || memory.is_some() || pids.is_some();

    let reserved_memory = either(&reservations, "memory", service, "mem_reservation");
    let reserved_cpus = reservations.as_ref().and_then(|section| section.get("cpus"));
    let generic = reservations.as_ref().and_then(|section| section.get("generic_resources"));
    let has_reservations = reservations.is_some() || reserved_memory.is_some();
    let reserved = Resources {
        nano_cpus: read(&reserved_cpus, Entry::nano_cpus)?,
        memory_bytes: read(&reserved_memory, Entry::bytes)?,
        generic_resources: read(&generic, generic_resources)?,
    };

    Ok(ResourceRequirements {
        limits: has_limits.then_some(limit),
        reservations: has_reservations.then_some(reserved),
        swap_bytes: service
            .read_or_default("memswap_limit", |total| swap(total, limit.memory_bytes))?,
        memory_swappiness: service.read("mem_swappiness", Entry::number)?,
    })
}

/// Returns the field `new` of `section`, or else the service's legacy field `old`.
fn either<'t>(
    section: &Option<Entry<'t>>,
    new: &str,
    service: &Entry<'t>,
    old: &str,
) -> Option<Entry<'t>> {
    section.as_ref().and_then(|section| section.get(new)).or_else(|| service.get(old))
}

fn read<'t, T: Default>(
    entry: &Option<Entry<'t>>,
    read: impl FnOnce(&Entry<'t>) -> Result<T, Error>,
) -> Result<T, Error> {
    entry.as_ref().map(read).transpose().map(Option::unwrap_or_default)
}

/// Compose limits the sum of memory and swap, but a swarm limits each. -1 means unlimited, and 0
/// means unset.
fn swap(total: &Entry, memory_bytes: i64) -> Result<Option<i64>, Error> {
    match total.text()? {
        "-1" => return Ok(Some(-1)),
        "0" => return Ok(None),
        _ => {}
    }
    if memory_bytes == 0 {
        return Err(total.refuse("requires a memory limit: set deploy.resources.limits.memory"));
    }
    let swap = total.bytes()? - memory_bytes;
    if swap < 0 {
        return Err(total.refuse("must be at least the memory limit, which it includes"));
    }
    Ok(Some(swap))
}

fn generic_resources(list: &Entry) -> Result<Vec<GenericResource<'static>>, Error> {
    let resource = |item: Entry| {
        let spec = item.get("discrete_resource_spec");
        let spec = spec.ok_or_else(|| item.refuse("missing 'discrete_resource_spec'"))?;
        let spec = DiscreteGenericResource {
            kind: spec.read_or_default("kind", Entry::owned)?.into(),
            value: spec.read_or_default("value", Entry::number)?,
        };
        Ok(GenericResource { discrete_resource_spec: Some(spec), named_resource_spec: None })
    };
    list.items()?.map(resource).collect()
}
