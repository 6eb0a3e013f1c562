//! A deployment runs only as long as its user has the rights for it.
//!
//! The transaction that revokes them cancels it. A credential that expires or signs out does not,
//! because a canary may hold for longer than a pipeline's session lasts.

use rand::{SeedableRng as _, rngs::StdRng};
use skep_access::{Principal, grants_of};
use skep_control::{control::errors::ControlError, origin::Author};
use skep_deployer::history::is_unfinished;
use skep_proto::{
    prost_types::Timestamp,
    roles::Permission,
    skep::{Deployment, DeploymentRequest, DeploymentState, Submitter, deployment_request::Source},
};
use skep_records::{deployment::key, users};
use skep_store::{Tables, Tx};

use crate::apply::{Writer, apply_one, has_room};

/// The user or credential that a revocation has removed in addition to grants, if any.
#[derive(Clone, Copy)]
pub enum Revoked<'r> {
    /// Only grants were removed, and no user or credential.
    Grants,
    /// The user with this name, whose groups may still have grants.
    User(&'r str),
    /// The credential with this ID.
    Credential(&'r str),
}

/// Cancels deployments that have lost their rights, as many as fit into the transaction. Returns a
/// sentence for each.
pub fn cancel(tx: &mut Tx, revoked: Revoked<'_>) -> Result<Vec<String>, ControlError> {
    // No controller starts an unreadable deployment, and it must not prevent a revocation.
    let all = skep_records::list_readable::<Deployment>(tx, &[]).filter(is_unfinished);
    let ended: Vec<Deployment> =
        all.filter(|deployment| has_lost_rights(tx, deployment, revoked)).collect();
    // These writes create nothing, so they draw no IDs.
    let mut notes = Vec::new();
    let mut rng = StdRng::seed_from_u64(0);
    for deployment in ended {
        let Deployment { number, stack, .. } = &deployment;
        let note = format!(
            "deployment {number} of stack {stack} was cancelled; what it has changed stays"
        );
        let why = "it was cancelled, because the rights of its user were revoked";
        let writes = skep_deployer::cancel_one(tx, deployment, why, tx.now())
            .map_err(|error| ControlError::Internal(error.to_string()))?;
        if !notes.is_empty() && !has_room(tx, &writes) {
            break;
        }
        writes.iter().try_for_each(|write| apply_one(tx, write, &Writer::default(), &mut rng))?;
        notes.push(note);
    }
    Ok(notes)
}

fn has_lost_rights(tables: &Tables, deployment: &Deployment, revoked: Revoked<'_>) -> bool {
    let Some(submitter) = &deployment.submitter else {
        // Older managers store only the name.
        return matches!(revoked, Revoked::User(name) if name == deployment.author);
    };
    let permission = if !deployment.is_restricted {
        Permission::Administer
    } else if submitter.is_rollback {
        Permission::Operate
    } else {
        Permission::Deploy
    };
    let grants = grants_of(tables, submitter.groups.iter().chain([&submitter.user]));
    match revoked {
        Revoked::User(name) if name == submitter.user => true,
        Revoked::Credential(id) if id == submitter.credential => true,
        _ => !grants.iter().any(|grant| grant.gives(permission, Some(&deployment.stack))),
    }
}

/// Returns the identity and rights with which the author submits the request, or `None` for root.
pub(crate) fn submitter(
    tables: &Tables,
    author: &Author,
    request: &DeploymentRequest,
    now: Timestamp,
) -> Result<Option<Submitter>, ControlError> {
    let Principal { name, credential, .. } = Principal::of(tables, &author.0, now)?;
    let credentials = users::user(tables, &name)?.unwrap_or_default().credentials;
    let is_rollback = !matches!(request.source, Some(Source::File(_)));
    let used = credentials.into_iter().find(|stored| stored.id == credential);
    Ok(used.map(|used| Submitter { user: name, credential, groups: used.groups, is_rollback }))
}

/// Fails if the author has lost the rights while the deployment was planned.
pub(crate) fn check_author(
    tx: &Tx,
    author: &Author,
    planned: &Deployment,
) -> Result<(), ControlError> {
    Principal::of(tx, &author.0, tx.now())?;
    if has_lost_rights(tx, planned, Revoked::Grants) {
        return Err(ControlError::Denied("a grant of this user was revoked".to_owned()));
    }
    Ok(())
}

/// Fails if the deployment was cancelled since its step was decided. The controller then decides
/// again.
pub(crate) fn check_not_cancelled(tx: &Tx, stack: &str, number: u64) -> Result<(), ControlError> {
    let found = skep_records::get::<Deployment>(tx, &key(stack, number))?;
    if found.is_some_and(|deployment| deployment.state() == DeploymentState::Cancelled) {
        Err(ControlError::Unknown)
    } else {
        Ok(())
    }
}
