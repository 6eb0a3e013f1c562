//! The services of the Compose project in the working directory, by their names in its file.

use skep_ctl_base::{connect::Connection, errors::Failure, input::variables, resolve::named};
use skep_objects::labels;
use skep_proto::swarmkit::Service;
use skep_stack::{Search, Source, load_project, project_name};

/// `None` also if there is no project.
pub async fn service(connection: &Connection, key: &str) -> Result<Option<Service>, Failure> {
    let Ok(project) = project_name(&search()) else { return Ok(None) };
    let service = named::<Service>(connection, &format!("{project}_{key}")).await?;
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
