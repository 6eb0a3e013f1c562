//! Reads a repository with restic on this machine, for when there is no swarm.

use futures::StreamExt as _;
use skep_ctl_base::{
    errors::{Failure, one_line},
    output::bytes,
};
use skep_diagnosis::finding::shortened;
use skep_docker_json::time::timestamp;
use skep_proto::skep::{Backup, backup::Kind};
use skep_restic::{
    Restic, ResticError,
    catalog::{Catalog, SWARM_FILE},
};

/// Lists the backups of all swarms in the repository.
pub async fn catalog(restic: &Restic) -> Result<Catalog, Failure> {
    Ok(Catalog::new(&restic.all_snapshots(&[]).await.map_err(unreadable)?))
}

/// Finds the backup of a swarm's state with this ID, or else the newest one, and downloads its
/// encrypted file.
pub async fn swarm_state(
    restic: &Restic,
    catalog: &Catalog,
    id: Option<&str>,
) -> Result<(Backup, Vec<u8>), Failure> {
    let state = match id {
        Some(id) => state_with_id(catalog, id)?,
        None => newest_state(catalog)?,
    };
    let (mut parts, mut file) = (restic.read(&state.id, SWARM_FILE), Vec::new());
    while let Some(part) = parts.next().await {
        file.extend_from_slice(&part.map_err(unreadable)?);
    }
    Ok((state.clone(), file))
}

fn state_with_id<'c>(catalog: &'c Catalog, id: &str) -> Result<&'c Backup, Failure> {
    let why = match catalog.find(id) {
        Some(state) if state.kind() == Kind::Swarm => return Ok(state),
        Some(backup) => format!(
            "backup {id} has the volume {}, not the state of a swarm; use 'skep volume restore'",
            backup.volume
        ),
        None => format!(
            "no single backup has the ID {id}; see 'skep backup ls' with the same --repository"
        ),
    };
    Err(Failure::Invalid(one_line(&why)))
}

fn newest_state(catalog: &Catalog) -> Result<&Backup, Failure> {
    let states = catalog.newest_states();
    match states.as_slice() {
        [] => Err(Failure::Invalid(
            "the repository has no backup of a swarm's state; check the URL".into(),
        )),
        [only] => Ok(*only),
        several => {
            for state in several {
                let Backup { swarm, created_at, size_bytes, .. } = state;
                let line = format!(
                    "{}: swarm {swarm}, saved at {}, {}{}",
                    state.short_id(),
                    timestamp(*created_at),
                    bytes(*size_bytes),
                    machines(catalog, state)
                );
                eprintln!("{}", one_line(&line));
            }
            Err(Failure::Invalid(
                "several swarms, or copies of one, use this repository; choose one of these backups with --id".into(),
            ))
        }
    }
}

/// Formats a message suffix that names the machines whose data a swarm has backed up.
pub fn machines(catalog: &Catalog, state: &Backup) -> String {
    let names = Vec::from_iter(catalog.machines(state));
    if names.is_empty() { String::new() } else { format!(", with data of {}", shortened(&names)) }
}

fn unreadable(error: ResticError) -> Failure {
    Failure::Invalid(one_line(&format!("cannot read the repository: {error}")))
}
