//! `--dry-run` of a stack: what would change, field by field.

use std::collections::HashMap;

use serde_json::{Value, json};
use skep_ctl_base::{
    concurrent::concurrently,
    connect::Connection,
    errors::{Failure, one_line},
    objects::Stored as _,
    session::Session,
};
use skep_ctl_operations::{
    diff::{Difference, HIDDEN_CHANGES, differences},
    directory::directory,
    plan,
};
use skep_ctl_services::service::registry::image_of;
use skep_deployer::{
    content::listed,
    payload::Kind,
    references::{Directory, by_id, without_missing},
    steps::is_step,
};
use skep_docker_json as shapes;
use skep_objects::volumes::host_paths::removal_option;
use skep_proto::{
    skep::{
        ChangeAction, DeploymentPlan, DeploymentRequest, NetworkChange, PayloadChange,
        PayloadSummary, PlanResponse, ServiceChange, SpecChange, deployment_request::Source,
    },
    swarmkit::{NetworkSpec, Service, ServiceSpec},
};
use tonic::Code;

use super::{list::services, messages::Messages, private_values::Written, summary};
use crate::project::choice::key;

/// The most services whose tasks are predicted. Each prediction reads the whole swarm.
const PREDICTED_MAX: usize = 100;

/// The values of variables, commands and labels that a dry run prints.
#[derive(Clone, Copy)]
pub enum Values {
    All,
    /// Only the values that are written in the Compose files.
    OfFiles,
}

/// Prints one line for each service that would change. The details follow on standard output.
pub fn summarize(stack: &str, plan: &DeploymentPlan) {
    let changed = plan.services.iter().filter(|change| change.action() != ChangeAction::Keep);
    let lines = changed.filter_map(|change| match change.action() {
        ChangeAction::Remove => Some(format!("{}: removed", key(stack, &change.name))),
        _ => summary::line(stack, change.old.as_ref(), change.new.as_ref()),
    });
    let lines = String::from_iter(lines.map(|line| format!("  {}\n", one_line(&line))));
    if !lines.is_empty() && plan.rollback_to == 0 {
        eprintln!("Summary:\n{lines}");
    }
}

/// Prints what a request would change, and where tasks would go. Fails with [`Failure::Changes`] if
/// there are changes.
pub async fn dry_run(
    session: &mut Session,
    request: &DeploymentRequest,
    plan: DeploymentPlan,
    values: Values,
) -> Result<(), Failure> {
    if plan.rollback_to != 0 {
        eprintln!("{}", one_line(&rollback_summary(&plan)));
    }
    warn(request, &plan);
    if plan.waits_for != 0 {
        eprintln!(
            "Warning: deployment {} has not ended yet, so the changes may differ",
            plan.waits_for
        );
    }
    let networks: Vec<_> =
        plan.networks.iter().filter(|change| change.action() != ChangeAction::Keep).collect();
    let mut changed: Vec<_> =
        plan.services.iter().filter(|change| change.action() != ChangeAction::Keep).collect();
    if networks.is_empty() && plan.payloads.is_empty() && changed.is_empty() {
        return session.output.line("No changes.");
    }
    for change in networks {
        let found = change.new.as_ref().map(|new| differences(&json!({}), &network_fields(new)));
        block(
            session,
            change.action(),
            "network",
            network_name(change),
            &found.unwrap_or_default(),
        )?;
    }
    let written = match values {
        Values::All => None,
        Values::OfFiles => Some(Written::of(&session.connection, request, plan.rollback_to).await),
    };
    let mut has_hidden = false;
    let mut hide = |object: &str, found: &mut [Difference]| {
        has_hidden |= written.as_ref().is_some_and(|written| written.hide_others(object, found));
    };
    plan.payloads.iter().try_for_each(|change| show_payload(session, change, &mut hide))?;
    changed.sort_by_key(|change| change.action() != ChangeAction::Remove);
    let directory = directory(&session.connection).await?;
    let live = services(&session.connection, &request.stack).await?;
    let live: HashMap<&str, &Service> =
        live.iter().map(|service| (service.name(), service)).collect();
    let kind = skep_deployer::spec_change(&plan);
    let predictions = changed.iter().take(PREDICTED_MAX).map(|change| {
        let live = live.get(change.name.as_str()).copied();
        predict_tasks(&session.connection, &directory, live, change, kind)
    });
    let mut predictions = concurrently(predictions).await.into_iter();

    let mut has_placement = true;
    for change in changed {
        let prediction = predictions.next().filter(|_| has_placement);
        if prediction.is_none() && std::mem::take(&mut has_placement) {
            eprintln!(
                "Tasks are predicted only for the first {PREDICTED_MAX} services that change."
            );
        }
        show_service(session, change, &mut hide)?;
        match prediction.transpose()? {
            None | Some(Prediction::NotForThisService) => {}
            Some(Prediction::Tasks(tasks)) => {
                plan::print(session, &change.name, Some(&tasks))?;
                session.output.line("")?;
            }
            Some(Prediction::Unsupported) => {
                plan::print(session, &change.name, None)?;
                has_placement = false;
            }
            Some(Prediction::Denied) => has_placement = false,
        }
    }
    if has_hidden {
        eprintln!(
            "Values that are not in the Compose files are hidden. A deployment's dry run prints them with --show-values."
        );
    }
    Err(Failure::Changes)
}

/// Names the deployment and the images that a rollback returns to. After a change by hand, that is
/// the last deployment, which may have the same images. The dashboard reads the number from it.
fn rollback_summary(plan: &DeploymentPlan) -> String {
    fn image(spec: Option<&ServiceSpec>) -> Option<&str> {
        image_of(spec?.task.as_deref()?)
    }
    let changed = plan.services.iter().filter_map(|change| {
        let (old, new) = (image(change.old.as_ref())?, image(change.new.as_ref())?);
        let tag = new.split_once('@').map_or(new, |(tag, _)| tag);
        (old != new).then(|| format!("{} to {tag}", change.name))
    });
    let changed: Vec<String> = changed.collect();
    let images = if changed.is_empty() {
        "no image".to_owned()
    } else {
        format!("the image of {}", listed(changed, ", of "))
    };
    format!("This returns to deployment {}, and changes {images}.", plan.rollback_to)
}

fn first_spec(request: &DeploymentRequest) -> Option<&ServiceSpec> {
    let Some(Source::File(file)) = &request.source else { return None };
    file.services.first()?.spec.as_ref()
}

/// Prints the [`warnings`] of a plan.
pub fn warn(request: &DeploymentRequest, plan: &DeploymentPlan) {
    Messages::default().warn_of_all(warnings(request, plan));
}

/// Says what the deployment cannot change, or does not, and what the leader warns of.
pub fn warnings(request: &DeploymentRequest, plan: &DeploymentPlan) -> Vec<String> {
    let mut warnings = Vec::new();
    for change in &plan.networks {
        let (Some(old), Some(new)) = (&change.old, &change.new) else { continue };
        let found: Vec<String> = differences(&network_fields(old), &network_fields(new))
            .iter()
            .map(Difference::line)
            .collect();
        if !found.is_empty() {
            let (name, found) = (network_name(change), found.join("; "));
            warnings.push(format!("network {name} stays as it is, without: {found}"));
        }
    }
    if !plan.left.is_empty() {
        warnings.push(format!(
            "not in the file any more, and still running: {}; remove them with {}",
            plan.left.join(", "),
            removal_option(first_spec(request).unwrap_or(&ServiceSpec::default()))
        ));
    }
    warnings.extend(plan.warnings.iter().cloned());
    warnings
}

/// Returns the name of the network that a change is about.
pub fn network_name(change: &NetworkChange) -> &str {
    let spec = change.new.as_ref().or(change.old.as_ref());
    spec.and_then(|spec| spec.annotations.as_ref()).map_or("", |annotations| &annotations.name)
}

/// "secret" or "config".
pub fn noun(change: &PayloadChange) -> &'static str {
    if change.is_secret { Kind::Secret.noun() } else { Kind::Config.noun() }
}

fn show_payload(
    session: &mut Session,
    change: &PayloadChange,
    hide: impl FnOnce(&str, &mut [Difference]),
) -> Result<(), Failure> {
    let Some(new) = &change.new else {
        let name = change.old.as_ref().map_or("", |old| &old.name);
        return block(session, ChangeAction::Remove, noun(change), name, &[]);
    };
    let fields = |payload: &PayloadSummary| payload_fields(payload, change.is_secret);
    let mut found =
        differences(&change.old.as_ref().map_or_else(|| json!({}), fields), &fields(new));
    hide(&change.file_name, &mut found);
    let name = if new.name == change.file_name || change.action() == ChangeAction::Update {
        new.name.clone()
    } else {
        format!("{}: new content, as {}", change.file_name, new.name)
    };
    block(session, change.action(), noun(change), &name, &found)
}

fn show_service(
    session: &mut Session,
    change: &ServiceChange,
    hide: impl FnOnce(&str, &mut [Difference]),
) -> Result<(), Failure> {
    let fields = |spec: Option<_>| spec.map_or_else(|| json!({}), shapes::inspect::service_spec);
    let mut found = differences(&fields(change.old.as_ref()), &fields(change.new.as_ref()));
    hide(&change.name, &mut found);
    let name = match change.action() {
        ChangeAction::Replace => format!("{}: removed and created again", change.name),
        _ if change.new.as_ref().is_some_and(is_step) => {
            format!("{}: runs before its service", change.name)
        }
        ChangeAction::Update if change.old == change.new && !change.has_hidden_changes => {
            format!("{}: another attempt, or new credentials", change.name)
        }
        _ => change.name.clone(),
    };
    block(session, change.action(), "service", &name, &found)?;
    if change.has_hidden_changes {
        session.output.line(format!("    {HIDDEN_CHANGES}"))?;
    }
    Ok(())
}

/// Where the tasks of a service would go, or why that is not known.
enum Prediction {
    Tasks(PlanResponse),
    NotForThisService,
    /// A stock manager leads.
    Unsupported,
    /// An operator may see what a rollback changes, but not plan other specs.
    Denied,
}

async fn predict_tasks(
    connection: &Connection,
    directory: &Directory,
    live: Option<&Service>,
    change: &ServiceChange,
    kind: SpecChange,
) -> Result<Prediction, Failure> {
    let Some(spec) = change.new.as_ref().filter(|_| change.action() != ChangeAction::Replace)
    else {
        return Ok(Prediction::NotForThisService);
    };
    let spec = by_id(&without_missing(spec, directory), directory)?;
    match plan::predict(connection, live, &spec, kind).await {
        Ok(tasks) => Ok(tasks.map_or(Prediction::Unsupported, Prediction::Tasks)),
        // The plan is valid as a whole; alone, this service may need a port that another one still
        // has.
        Err(failure) if failure.code() == Some(Code::InvalidArgument) => {
            Ok(Prediction::NotForThisService)
        }
        Err(failure) if failure.code() == Some(Code::PermissionDenied) => Ok(Prediction::Denied),
        Err(failure) => Err(failure),
    }
}

fn block(
    session: &mut Session,
    action: ChangeAction,
    noun: &str,
    name: &str,
    found: &[Difference],
) -> Result<(), Failure> {
    let sign = match action {
        ChangeAction::Create => '+',
        ChangeAction::Remove => '-',
        _ => '~',
    };
    session.output.line(format!("{sign} {noun} {}", one_line(name)))?;
    found.iter().try_for_each(|found| session.output.line(format!("    {}", found.line())))
}

fn network_fields(spec: &NetworkSpec) -> Value {
    // The shapes have no maps with keys that are no strings, which is all that could fail.
    serde_json::to_value(shapes::NetworkSpec::from(spec)).unwrap_or_default()
}

/// Converts a secret or config to JSON for comparison. Text is split, so that it is compared line
/// by line.
fn payload_fields(payload: &PayloadSummary, is_secret: bool) -> Value {
    let mut fields = json!({ "Labels": payload.labels });
    for (field, name) in [("Driver", &payload.driver), ("Templating", &payload.templating)] {
        if !name.is_empty() {
            fields[field] = json!(name);
        }
    }
    if !is_secret {
        fields["Data"] = match std::str::from_utf8(&payload.data) {
            Ok(text) => text.lines().collect(),
            Err(_) => json!(format!("{} bytes of binary data", payload.data.len())),
        };
    }
    fields
}
