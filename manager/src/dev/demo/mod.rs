//! What `skepd dev --demo` starts: a Compose `project`, and two other `services`.

mod project;
mod services;

use std::path::{Path, PathBuf};

use skep_client::backend::Backend;

/// The suggested commands that are printed once the demo runs.
pub const NEXT_STEPS: &str = "\
The Compose project 'shop' is deployed:

    skep dashboard                  see all of it in the browser
    skep ps                         list what runs, and its site
    skep logs --tail 2              read the logs of all its services
    skep stack history shop         list its two deployments
    skep volume ls                  find the node with the database's data
    skep service runs shop_report   list the runs of a scheduled job
    skep stats                      see the load by which shop_api is scaled

Change an image in the file $COMPOSE_FILE, and then:

    skep up --dry-run               see what would change
    skep up                         deploy it
    skep stack rollback shop        go back

Two other services wait for you:

    skep service explain mailer     find out why this one fails
    skep service promote search     finish an update that has one canary

Containers are simulated, with their logs and their load: the site answers no request, and the
volume has no files. 'skep exec' and backups of volumes need real engines.
";

/// Deploys the project and the other services. Returns the project's Compose file, which is below
/// `folder`.
pub async fn start(backend: &Backend, folder: &Path) -> anyhow::Result<PathBuf> {
    let (file, ()) = tokio::try_join!(project::deploy(backend, folder), services::start(backend))?;
    Ok(file)
}
