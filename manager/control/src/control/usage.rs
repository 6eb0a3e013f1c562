//! Finds the users of a secret, config or network. An object that is in use cannot be removed.

use std::sync::Arc;

use skep_objects::{https::htpasswd, task::is_alive};
use skep_proto::swarmkit::{Service, Task, Volume};
use skep_store::{By, Object as _, Tables};

/// An error message names at most this many users of an object. More would not help the reader.
const USERS_NAMED_MAX: usize = 5;

/// "service web, task web.1.x …" for the services and the living tasks that refer to it, or `None`.
pub(super) fn users(tables: &Tables, reference: By) -> Option<String> {
    let services = services(tables, reference.clone()).map(|name| format!("service {name}"));
    let tasks = tasks(tables, reference).map(|task| format!("task {}", task.id));
    Some(listed(services.chain(tasks))?.1)
}

/// "the following services: web, db …", or the living tasks if no service refers to it, or `None`.
/// Clients match on this text. Tasks of a removed service are about to stop and do not count:
/// `docker stack rm` removes secrets right after services.
pub(super) fn following(tables: &Tables, reference: By) -> Option<String> {
    let services = listed(services(tables, reference.clone()).map(str::to_owned));
    let stays = |task: &&Task| {
        task.service_id.is_empty() || tables.get_text::<Service>(&task.service_id).is_some()
    };
    let volumes = listed(volumes(tables, &reference));
    let tasks = || listed(tasks(tables, reference).filter(stays).map(|task| task.id.clone()));
    let (what, (count, names)) = services
        .map(|found| ("service", found))
        .or(volumes.map(|found| ("volume", found)))
        .or_else(|| Some(("task", tasks()?)))?;
    let plural = if count > 1 { "s" } else { "" };
    Some(format!("the following {what}{plural}: {names}"))
}

/// Returns the names of the services that refer to an object. While canaries run, the stable spec
/// counts too, because tasks restart with it.
fn services(tables: &Tables, reference: By) -> impl Iterator<Item = &str> {
    let current = tables.find::<Service>(reference.clone());
    let of_routes = match &reference {
        By::ReferencedSecret(id) => htpasswd::services(tables, id.as_str()),
        _ => Vec::new(),
    };
    let of_routes =
        Vec::from_iter(of_routes.into_iter().filter(|service| !service.matches(&reference)));
    let is_stable_user = move |service: &&Arc<Service>| {
        let stable = Service { spec: service.previous_spec.clone(), ..Service::default() };
        stable.matches(&reference) && !service.matches(&reference)
    };
    let stable = skep_records::canary::services(tables).filter(is_stable_user);
    current.chain(of_routes).chain(stable).map(|service| {
        let annotations = service.spec.as_ref().and_then(|spec| spec.annotations.as_ref());
        annotations.map_or(service.id.as_str(), |annotations| &annotations.name)
    })
}

/// Returns the names of the cluster volumes whose plugin needs the referenced secret.
fn volumes(tables: &Tables, reference: &By) -> impl Iterator<Item = String> {
    let is_it =
        move |secret: &str| matches!(reference, By::ReferencedSecret(id) if id.as_str() == secret);
    let users = tables.all::<Volume>().filter(move |volume| {
        volume.spec.iter().flat_map(|spec| &spec.secrets).any(|reference| is_it(&reference.secret))
    });
    users.map(|volume| volume.name().unwrap_or_default().into_owned())
}

/// Returns the live tasks that refer to an object.
fn tasks(tables: &Tables, reference: By) -> impl Iterator<Item = &Task> {
    tables.find::<Task>(reference).map(|task| &**task).filter(|task| is_alive(task))
}

/// Counts the users, up to one more than a message names, and joins the first names. Returns `None`
/// if there are no users.
fn listed(users: impl Iterator<Item = String>) -> Option<(usize, String)> {
    let mut named: Vec<String> = users.take(USERS_NAMED_MAX + 1).collect();
    let count = named.len();
    if count > USERS_NAMED_MAX {
        named.truncate(USERS_NAMED_MAX);
        named.push("others".into());
    }
    (count > 0).then(|| (count, named.join(", ")))
}
