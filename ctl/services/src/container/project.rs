//! The services of the Compose project in the working directory, by their names in its file.

use skep_ctl_base::{
    connect::Connection, console::is_captured, errors::Failure, input::variables, resolve::named,
};
use skep_objects::labels;
use skep_proto::swarmkit::Service;
use skep_stack::{Search, Source, load_project, project_name, service_name};

/// `None` also if there is no project.
pub async fn service(connection: &Connection, key: &str) -> Result<Option<Service>, Failure> {
    let project = (!is_captured()).then(|| project_name(&search()).ok()).flatten();
    let Some(project) = project else { return Ok(None) };
    let service = named::<Service>(connection, &service_name(&project, key)).await?;
    Ok(service.filter(|service| labels::stack(service) == Some(project.as_str())))
}

/// Whether the file has the service under a profile that is not active.
pub fn is_inactive(key: &str) -> bool {
    load_project(&search()).is_ok_and(|project| {
        project.inactive_services().contains(&format!("{}_{key}", project.name()))
    })
}

fn search() -> Search {
    Search { source: Source { env: variables(), ..Source::default() }, ..Search::default() }
}
