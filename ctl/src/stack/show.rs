//! `--dry-run` of a stack: what would change, field by field.

use serde_json::{Value, json};
use skep_proto::swarmkit::NetworkSpec;
use skep_shapes as shapes;

use super::{
    live::Live,
    names::labels_of_file,
    payload::{Kind, Payload},
    plan::{Plan, PlannedService},
    references::{by_id, without_missing},
    versions::{Action, Version},
};
use crate::{
    errors::{Failure, one_line},
    objects::Stored as _,
    service::{
        diff::{Difference, differences},
        plan,
    },
    session::Session,
};

/// Prints what `plan` changes, and where tasks would go.
pub async fn show(session: &mut Session, live: &Live, plan: &Plan) -> Result<(), Failure> {
    warn(plan);
    if plan.is_empty() {
        return session.output.line("No changes.");
    }
    let nothing = json!({});
    for network in &plan.networks {
        let name = network.annotations.as_ref().map_or("", |a| &a.name);
        block(session, '+', "network", name, &differences(&nothing, &network_fields(network)))?;
    }
    for version in &plan.versions {
        let noun = version.payload.kind.noun();
        let fields = payload_fields(&version.payload);
        let name = described(version);
        match &version.action {
            Action::Keep => {}
            Action::Relabel(old) => {
                let found = differences(&payload_fields(&old.payload), &fields);
                block(session, '~', noun, &name, &found)?;
            }
            Action::Create { replaced: None } => {
                block(session, '+', noun, &name, &differences(&nothing, &fields))?;
            }
            Action::Create { replaced: Some(old) } => {
                let found = differences(&payload_fields(&old.payload), &fields);
                block(session, '~', noun, &name, &found)?;
            }
        }
    }
    for service in &plan.removed {
        block(session, '-', "service", service.name(), &[])?;
    }
    let mut has_placement = true;
    for service in plan.services.iter().filter(|service| service.is_sent) {
        show_fields(session, service)?;
        if has_placement {
            has_placement = show_tasks(session, live, service).await?;
        }
    }
    Ok(())
}

/// Says what the deployment cannot change, or does not.
pub fn warn(plan: &Plan) {
    for (is, wanted) in &plan.fixed_networks {
        let name = is.annotations.as_ref().map_or("", |a| &a.name);
        let found = differences(&network_fields(is), &network_fields(wanted));
        let found: Vec<String> = found.iter().map(Difference::line).collect();
        if !found.is_empty() {
            eprintln!(
                "Warning: networks cannot be changed; network {} stays as it is, without: {}",
                one_line(name),
                found.join("; ")
            );
        }
    }
    if !plan.left.is_empty() {
        eprintln!(
            "Warning: not in the file any more, and still running: {}; remove them with --prune",
            one_line(&plan.left.join(", "))
        );
    }
}

fn show_fields(session: &mut Session, service: &PlannedService) -> Result<(), Failure> {
    let old = service.live_spec.as_ref().map_or_else(|| json!({}), shapes::inspect::service_spec);
    let new = shapes::inspect::service_spec(&service.spec);
    let sign = if service.live.is_some() { '~' } else { '+' };
    block(session, sign, "service", &service.name, &differences(&old, &new))
}

/// Prints where the tasks of a service would go. Says whether the daemon can tell.
async fn show_tasks(
    session: &mut Session,
    live: &Live,
    service: &PlannedService,
) -> Result<bool, Failure> {
    let directory = live.directory();
    let spec = by_id(&without_missing(&service.spec, &directory), &directory)?;
    let can_tell = plan::show(session, service.live.as_ref(), &spec).await?;
    if can_tell {
        session.output.line("")?;
    }
    Ok(can_tell)
}

fn block(
    session: &mut Session,
    sign: char,
    noun: &str,
    name: &str,
    found: &[Difference],
) -> Result<(), Failure> {
    session.output.line(format!("{sign} {noun} {}", one_line(name)))?;
    found.iter().try_for_each(|found| session.output.line(format!("    {}", found.line())))
}

/// Its name in the file, and the one that it gets.
fn described(version: &Version) -> String {
    let Version { file_name, payload, .. } = version;
    match payload.name == *file_name {
        true => file_name.clone(),
        false => format!("{file_name}: new content, as {}", payload.name),
    }
}

fn network_fields(spec: &NetworkSpec) -> Value {
    // The shapes have no maps with keys that are no strings, which is all that could fail.
    serde_json::to_value(shapes::NetworkSpec::from(spec)).unwrap_or_default()
}

/// What a person may see of a secret or config: never the data of a secret. Text is compared line by line.
fn payload_fields(payload: &Payload) -> Value {
    let mut fields = json!({ "Labels": labels_of_file(&payload.labels) });
    if let Some(driver) = &payload.driver {
        fields["Driver"] = json!(driver.name);
    }
    if let Some(templating) = &payload.templating {
        fields["Templating"] = json!(templating.name);
    }
    if payload.kind == Kind::Config {
        fields["Data"] = match std::str::from_utf8(&payload.data) {
            Ok(text) => text.lines().collect(),
            Err(_) => json!(format!("{} bytes of binary data", payload.data.len())),
        };
    }
    fields
}
