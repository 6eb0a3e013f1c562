//! Questions about the content of a stack, whose services refer to networks, secrets and configs by
//! name.

use std::collections::{BTreeSet, HashMap};

use skep_objects::service::is_job_spec;
use skep_proto::{
    skep::{DependencyCondition, StackContent, StackService},
    swarmkit::{ServiceSpec, restart_policy::RestartCondition},
};

use crate::{Refused, payload::Kind, references, revision::with_last_good};

/// Returns the service name in a spec, or an empty string if there is none.
pub fn name(spec: Option<&ServiceSpec>) -> &str {
    spec.and_then(|spec| spec.annotations.as_ref()).map_or("", |annotations| &annotations.name)
}

/// Whether a task of the service is not replaced when it exits with code 0.
pub(crate) fn can_complete(spec: &ServiceSpec) -> bool {
    let policy = spec.task.as_ref().and_then(|task| task.restart.as_ref());
    is_job_spec(spec) || policy.is_some_and(|policy| policy.condition() != RestartCondition::Any)
}

/// All specs that a rollback to the content may deploy.
pub(crate) fn specs(content: &StackContent) -> impl Iterator<Item = &ServiceSpec> {
    content.services.iter().flat_map(with_last_good).filter_map(|revision| revision.spec.as_ref())
}

/// Collects the names of the secrets and configs that the content declares or uses.
pub(crate) fn payload_names(content: &StackContent) -> BTreeSet<(Kind, String)> {
    let (mut secrets, mut configs) = (content.secrets.clone(), content.configs.clone());
    for spec in specs(content) {
        let used = references::names_used(spec);
        secrets.extend(used.secrets);
        configs.extend(used.configs);
    }
    let secrets = secrets.into_iter().map(|name| (Kind::Secret, name));
    secrets.chain(configs.into_iter().map(|name| (Kind::Config, name))).collect()
}

/// Maps each service's name to its index in `services`.
pub(crate) fn indexes(services: &[StackService]) -> HashMap<&str, usize> {
    services
        .iter()
        .enumerate()
        .map(|(index, service)| (name(service.spec.as_ref()), index))
        .collect()
}

/// Returns the indexes of the services, each after those that it depends on. Fails if some could
/// never start. A dependency that is not deployed, as when its profile is not active, does not
/// count.
pub(crate) fn start_order(services: &[StackService]) -> Result<Vec<usize>, Refused> {
    let indexes = indexes(services);
    let name_at = |index: usize| name(services[index].spec.as_ref());

    let mut awaited = vec![0_usize; services.len()];
    let mut dependents = vec![Vec::new(); services.len()];
    for (index, service) in services.iter().enumerate() {
        for after in &service.after {
            let Some(&other) = indexes.get(after.service.as_str()) else { continue };
            let completes = services[other].spec.as_ref().is_some_and(can_complete);
            if after.condition() == DependencyCondition::Completed && !completes {
                return Err(Refused(format!(
                    "service {} waits until {1} has completed, but that is no job; give {1} 'deploy: {{mode: replicated-job}}'",
                    name_at(index),
                    after.service
                )));
            }
            awaited[index] += 1;
            dependents[other].push(index);
        }
    }

    // Sort topologically: a service is added once all its dependencies have been.
    let mut order: Vec<usize> = (0..services.len()).filter(|index| awaited[*index] == 0).collect();
    let mut next = 0;
    while let Some(&started) = order.get(next) {
        for &dependent in &dependents[started] {
            awaited[dependent] -= 1;
            if awaited[dependent] == 0 {
                order.push(dependent);
            }
        }
        next += 1;
    }
    if order.len() == services.len() {
        return Ok(order);
    }

    // The remaining services are in a cycle, or wait for one.
    let blocked = (0..services.len()).filter(|index| awaited[*index] > 0);
    let names = listed(blocked.map(|index| name_at(index).to_owned()).collect(), ", ");
    Err(Refused(format!("services wait for each other: {names}; change their depends_on")))
}

/// Joins the first few texts for a message, and appends the number of omitted ones.
pub fn listed(mut texts: Vec<String>, separator: &str) -> String {
    const NAMED_MAX: usize = 5;
    let more = texts.len().saturating_sub(NAMED_MAX);
    texts.truncate(NAMED_MAX);
    if more > 0 {
        texts.push(format!("… and {more} more"));
    }
    texts.join(separator)
}

#[cfg(test)]
mod tests {
    use skep_proto::{
        skep::ServiceDependency,
        swarmkit::{Annotations, service_spec::Mode},
    };

    use super::*;

    fn service(name: &str, names: &[&str]) -> StackService {
        let annotations = Some(Annotations { name: name.into(), ..Annotations::default() });
        let after =
            |name: &&str| ServiceDependency { service: (*name).into(), ..Default::default() };
        StackService {
            spec: Some(ServiceSpec { annotations, ..ServiceSpec::default() }),
            after: names.iter().map(after).collect(),
            ..StackService::default()
        }
    }

    #[test]
    fn services_that_wait_for_each_other_are_found() {
        let fine = [service("web", &["db", "gone"]), service("db", &[])];
        assert_eq!(start_order(&fine), Ok(vec![1, 0]));
        let cycle = [service("a", &["b"]), service("b", &["a"]), service("c", &[])];
        let text = start_order(&cycle).unwrap_err().0;
        assert!(text.starts_with("services wait for each other: a, b;"), "{text}");
    }

    #[test]
    fn a_service_that_always_restarts_cannot_complete() {
        let mut services = [service("web", &["migrate"]), service("migrate", &[])];
        services[0].after[0].set_condition(DependencyCondition::Completed);
        let text = start_order(&services).unwrap_err().0;
        assert!(text.starts_with("service web waits until migrate has completed"), "{text}");
        services[1].spec.as_mut().unwrap().mode = Some(Mode::ReplicatedJob(Default::default()));
        assert_eq!(start_order(&services), Ok(vec![1, 0]));
    }
}
