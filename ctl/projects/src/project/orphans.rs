//! Whether a deployment removes the services that are no longer in the file.

use skep_compose::ComposeProject;
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    objects::Stored as _,
};
use skep_deployer::content::listed;

use crate::stack::{files::check_prune, list::services};

const VARIABLE: &str = "COMPOSE_REMOVE_ORPHANS";

/// Compose keeps the services of other profiles, but a deployment would remove them. So the option
/// is refused then, and the variable has no effect.
pub async fn are_removed(
    connection: &Connection,
    project: &ComposeProject,
    has_option: bool,
) -> Result<bool, Failure> {
    if has_option {
        return check(connection, project, "--remove-orphans").await.map(|()| true);
    } else if !project.is_switched_on(VARIABLE) {
        return Ok(false);
    }
    match check(connection, project, VARIABLE).await {
        Err(Failure::Invalid(why)) => {
            eprintln!("Warning: no service is removed: {why}");
            Ok(false)
        }
        checked => checked.map(|()| true),
    }
}

/// Refuses what `cause` asks for, if it could remove services of the file.
pub async fn check(
    connection: &Connection,
    project: &ComposeProject,
    cause: &str,
) -> Result<(), Failure> {
    check_prune(project.files(), cause)?;
    let mut inactive = project.inactive_services();
    if !inactive.is_empty() {
        let running = services(connection, project.name()).await?;
        inactive.retain(|name| running.iter().any(|service| service.name() == name));
    }
    if inactive.is_empty() {
        return Ok(());
    }
    Err(Failure::Invalid(one_line(&format!(
        "{cause} would also remove {}, whose profile is not active; add it with --profile, or use 'skep service rm'",
        listed(Vec::from_iter(inactive), ", ")
    ))))
}
