//! A project without a name is named after its folder. So a renamed folder or another clone would
//! make a second stack, without the data of the first.

use std::collections::{BTreeMap, BTreeSet};

use skep_compose::ComposeProject;
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::{Selection, Stored as _},
};
use skep_objects::{
    labels::{self, COMPOSE, STACK},
    service::one_off,
};
use skep_proto::{local_data::needs_local_data, swarmkit::Service};

use super::stored_project::StoredProject;
use crate::stack::files::invalid;

/// Refuses the first deployment of a folder that was deployed under another name.
pub fn check_renamed(stored_project: &StoredProject, name: &str) -> Result<(), Failure> {
    let Some(old) = stored_project.stack_of_folder() else { return Ok(()) };
    Err(Failure::Invalid(one_line(&format!(
        "this folder was deployed as {old}, and its new name would make a second stack without that data: write 'name: {old}' into the file, or add -p {old}. For a second stack, add -p {name}"
    ))))
}

/// Warns if a stack with data has the services of a new project.
pub async fn warn_of_same_services(
    connection: &Connection,
    project: &ComposeProject,
) -> Result<(), Failure> {
    let images = project.images().map_err(invalid)?;
    let key = |service: &str, stack: &str| service.get(stack.len()..).map(str::to_owned);
    let builds = project.files().builds(project.name()).map_err(invalid)?;
    let built = builds.iter().map(|build| project.service_name(&build.key));
    let names = images.into_iter().map(|image| image.service).chain(built);
    let own = BTreeSet::from_iter(names.map(|name| key(&name, project.name())));

    let labels = [(COMPOSE.to_owned(), String::new())].into();
    let all = Service::list(connection, Selection { labels, ..Selection::default() }).await;
    let all = all.map_err(Failure::call("list services"))?;
    let mut stacks = BTreeMap::<&str, Vec<&Service>>::new();
    for service in
        all.iter().filter(|service| service.spec.as_ref().and_then(one_off::purpose).is_none())
    {
        stacks
            .entry(
                service
                    .spec
                    .as_ref()
                    .and_then(|spec| labels::text(spec, STACK))
                    .unwrap_or_default(),
            )
            .or_default()
            .push(service);
    }
    let same = stacks.into_iter().find(|(stack, services)| {
        services.iter().any(|service| needs_local_data(service))
            && own == services.iter().map(|service| key(service.name(), stack)).collect()
    });
    if let Some((stack, _)) = same {
        let text = format!(
            "the name of this folder makes a new stack {}, without the data of {stack}, which has the same services; if it is the same project, write 'name: {stack}' into the file",
            project.name()
        );
        eprintln!("Warning: {}", one_line(&text));
    }
    Ok(())
}
