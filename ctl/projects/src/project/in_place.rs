//! Whether `skep up` mounts the paths of the project in place, and from which folder.

use skep_compose::ComposeProject;
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::Stored as _,
    resolve::resolve_node,
};
use skep_ctl_operations::task;
use skep_objects::task::containers::is_running;
use skep_proto::{skep::project_record::Folder, swarmkit::list_tasks_request::Filters};

use super::stored_project::StoredProject;
use crate::stack::list::{of_stack, services};

/// Returns the folder in which the project runs in place, if it does. `option` is the value of
/// `--in-place`. Without it, the project keeps its last choice.
pub async fn choose(
    connection: &Connection,
    project: &ComposeProject,
    stored_project: &StoredProject,
    option: Option<bool>,
) -> Result<Option<Folder>, Failure> {
    let remembered = stored_project.in_place();
    if remembered.is_none() && option != Some(true) {
        return Ok(None);
    }

    let mut here = this_folder(project)?;
    if let Some(remembered) = remembered {
        let stack = project.name();
        let services = services(connection, stack).await?;
        let is_here = remembered.path == here.path
            && remembered.hostname.eq_ignore_ascii_case(&here.hostname);
        if !is_here && (option.is_none() || !services.is_empty()) {
            return Err(Failure::Invalid(one_line(&format!(
                "{stack} runs in place, with its files and data in {} on {}; run 'skep up' there. To move it here, run 'skep down', copy that folder, and run 'skep up --in-place'",
                remembered.path, remembered.hostname
            ))));
        }
        if option == Some(false) {
            return check_stopped(connection, stack).await.map(|()| None);
        }
        if is_here {
            return Ok(Some(remembered));
        }
    }

    // The project starts to run in place here, so this machine must be a node.
    if !stored_project.has_only_skep_managers {
        let why =
            "--in-place does not work while the swarm has a stock manager; finish the takeover";
        return Err(Failure::Invalid(why.into()));
    }
    match resolve_node(connection, &here.hostname).await {
        Ok(node) if node.name().eq_ignore_ascii_case(&here.hostname) => {
            node.name().clone_into(&mut here.hostname);
            Ok(Some(here))
        }
        Ok(_) | Err(Failure::NotFound { .. }) => Err(Failure::Invalid(one_line(&format!(
            "--in-place mounts the folders of this machine, but {} is not a node of the swarm; run the command on a node, or leave out the option",
            here.hostname
        )))),
        Err(failure) => Err(failure),
    }
}

/// A copy would lack what the tasks write until they are replaced.
async fn check_stopped(connection: &Connection, stack: &str) -> Result<(), Failure> {
    let labels = of_stack(stack).labels.into_iter().collect();
    let tasks = task::list(connection, Filters { labels, ..Default::default() }).await?;
    if tasks.iter().any(is_running) {
        let why = "the folders cannot be copied while tasks write to them; first run 'skep down'";
        return Err(Failure::Invalid(why.into()));
    }
    Ok(())
}

/// Returns the project's folder and the name of this machine.
pub fn this_folder(project: &ComposeProject) -> Result<Folder, Failure> {
    let unknown = |what: &'static str| move |source| Failure::Input { what: what.into(), source };
    // A link such as `current` may lead to another folder next time.
    let path = project.folder().canonicalize().map_err(unknown("the project's folder"))?;
    let hostname = hostname::get().map_err(unknown("the host name"))?;
    Ok(Folder { path: path.display().to_string(), hostname: hostname.display().to_string() })
}
