//! Changes of a stack's exceptions, within a transaction.

use skep_access::{policy::Exception, spec::Checker, withdrawal};
use skep_control::control::errors::ControlError;
use skep_diagnosis::finding::shortened;
use skep_objects::{names, quote::bare};
use skep_proto::{
    skep::{self, BlockedSpecs, StackPolicy},
    swarmkit::Service,
};
use skep_records::users;
use skep_store::{By, Tables, Tx};

use super::accounts::save;

/// The maximum number of exceptions of a stack. Each check of a spec reads them.
const EXCEPTIONS_MAX: usize = 1_000;

/// Stores the new policy with the specs that it blocks, and returns it with warnings.
pub(super) fn update(
    tx: &mut Tx,
    request: &skep::UpdatePolicyRequest,
) -> Result<StackPolicy, ControlError> {
    let old = users::policy(tx, &request.stack)?;
    let check = |tables: &Tables| Checker::new(tables, &old.stack).with_names().stored_services();
    let checked_before = check(tx);
    let mut policy = updated(old.clone(), request)?;
    save(tx, &policy)?;

    let blocked = withdrawal::blocked_specs(tx, &old);
    skep_records::delete_damaged::<BlockedSpecs>(tx, &[&old.stack])?;
    if blocked.specs.is_empty() {
        skep_records::delete::<BlockedSpecs>(tx, &[&old.stack])?;
    } else {
        save(tx, &blocked)?;
    }

    policy
        .warnings
        .extend(request.add.iter().filter_map(|text| text.parse::<Exception>().ok()?.warning()));
    policy.warnings.extend(blocked_warning(tx, &blocked));
    if !request.remove.is_empty()
        && let Err(refusal) = check(tx)
        && checked_before.as_ref() != Err(&refusal)
    {
        policy.warnings.push(format!(
            "services keep what they have, but deployers cannot change them: {refusal}"
        ));
    }
    Ok(policy)
}

fn blocked_warning(tables: &Tables, blocked: &BlockedSpecs) -> Option<String> {
    let services = blocked
        .specs
        .iter()
        .filter_map(|spec| tables.find_one::<Service>(By::Name(spec.service_name.clone())));
    let services =
        services.filter(|service| !withdrawal::withdrawn_from(tables, service).is_empty());
    let mut names: Vec<&str> = services.map(|service| names::service(service)).collect();
    names.sort_unstable();
    names.dedup();
    (!names.is_empty()).then(|| format!(
            "these services need a withdrawn exception, so their tasks keep running, but no new one \
             starts, not even after a failure: {}",
  shortened(&names)))
}

fn updated(
    mut policy: StackPolicy,
    request: &skep::UpdatePolicyRequest,
) -> Result<StackPolicy, ControlError> {
    let too_many =
        || ControlError::argument(format!("a stack can have at most {EXCEPTIONS_MAX} exceptions"));
    if request.add.len().max(request.remove.len()) > EXCEPTIONS_MAX {
        return Err(too_many());
    }

    let parse = |text: &String| {
        text.parse::<Exception>()
            .map_err(|why| ControlError::argument(format!("exception {}: {why}", bare(text))))
    };
    let remove = |policy: &mut StackPolicy, exception: &Exception| {
        policy
            .exceptions
            .extract_if(.., |stored| stored.parse().is_ok_and(|stored| exception.replaces(&stored)))
            .count()
    };

    for text in &request.remove {
        if remove(&mut policy, &parse(text)?) == 0 {
            let stack = &request.stack;
            return Err(ControlError::Absent(format!(
                "stack {stack} has no exception {} (see 'skep stack allow {stack}')",
                bare(text)
            )));
        }
    }
    for text in &request.add {
        let exception = parse(text)?;
        remove(&mut policy, &exception);
        policy.exceptions.push(exception.to_string());
    }

    policy.exceptions.sort();
    if policy.exceptions.len() > EXCEPTIONS_MAX { Err(too_many()) } else { Ok(policy) }
}
