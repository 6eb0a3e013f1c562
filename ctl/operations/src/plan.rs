//! Predicted placement of the tasks of a spec.

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    output::{Column, column},
    session::Session,
};
use skep_proto::{
    skep::{PlanRequest, PlanResponse, PlannedAction, PlannedTask, SpecChange},
    swarmkit::{Service, ServiceSpec},
};
use tonic::Code;

use crate::placement::waiting_lines;

const COLUMNS: &[Column] = &[
    column("Action", "ACTION"),
    column("Task", "TASK"),
    column("From", "FROM"),
    column("To", "TO"),
];

/// Maximum number of tasks that are listed. The counts still cover all tasks.
const TASKS_SHOWN: usize = 100;

/// Prints what would become of the tasks if `spec` took effect.
pub async fn show(
    session: &mut Session,
    service: Option<&Service>,
    spec: &ServiceSpec,
    change: SpecChange,
) -> Result<(), Failure> {
    let plan = predict(&session.connection, service, spec, change).await?;
    print(session, spec.annotations.as_ref().map_or("", |a| &a.name), plan.as_ref())
}

/// Asks the leader for the plan of the tasks. Returns `None` if a stock manager leads.
pub async fn predict(
    connection: &Connection,
    service: Option<&Service>,
    spec: &ServiceSpec,
    change: SpecChange,
) -> Result<Option<PlanResponse>, Failure> {
    let request = connection.request(PlanRequest {
        service_id: service.map(|s| s.id.clone()).unwrap_or_default(),
        spec: Some(spec.clone()),
        service_version: service.and_then(|s| s.meta).and_then(|m| m.version),
        change: change.into(),
    });
    match connection.scheduling().plan(request).await {
        Ok(reply) => Ok(Some(reply.into_inner())),
        Err(status) if status.code() == Code::Unimplemented => Ok(None),
        Err(status) => Err(Failure::call("plan the tasks")(status)),
    }
}

/// Prints the result of [`predict`] for the service with this name.
pub fn print(
    session: &mut Session,
    name: &str,
    plan: Option<&PlanResponse>,
) -> Result<(), Failure> {
    let Some(plan) = plan else {
        eprintln!("Task placement is not supported by this daemon.");
        return Ok(());
    };
    session.output.line("")?;
    summary(plan).iter().try_for_each(|line| session.output.line(line))?;
    let moving = |task: &&PlannedTask| task.action() != PlannedAction::Keep;
    let rows: Vec<Value> =
        plan.tasks.iter().filter(moving).take(TASKS_SHOWN).map(|task| row(name, task)).collect();
    if !rows.is_empty() {
        session.output.line("")?;
        session.output.table(COLUMNS, &rows)?;
    }
    Ok(())
}

/// Summarizes the plan in a few lines.
fn summary(plan: &PlanResponse) -> Vec<String> {
    let PlanResponse { created, replaced, stopped, kept, waiting, .. } = plan;
    let mut lines = vec![format!(
        "Tasks: {created} created, {replaced} replaced, {stopped} stopped, {kept} kept"
    )];
    if *waiting > 0 {
        lines.push(format!("{waiting} of the new tasks would stay pending:"));
    }
    lines.extend(plan.placement.iter().flat_map(waiting_lines).map(|line| format!("  {line}")));
    lines.extend(plan.notes.iter().map(|note| one_line(note)));
    lines
}

fn row(service: &str, task: &PlannedTask) -> Value {
    let named = |hostname: &String, id: &String| {
        if hostname.is_empty() { id.clone() } else { hostname.clone() }
    };
    let from = named(&task.from_hostname, &task.from_node_id);
    let to = named(&task.hostname, &task.node_id);

    // A task of a global service has no slot, and is named after its node.
    let place = match task.slot {
        0 => {
            if to.is_empty() {
                from.clone()
            } else {
                to.clone()
            }
        }
        slot => slot.to_string(),
    };

    let starts = matches!(task.action(), PlannedAction::Create | PlannedAction::Replace);
    json!({
        "Action": match task.action() {
            PlannedAction::Unspecified => "",
            PlannedAction::Keep => "keep",
            PlannedAction::Create => "create",
            PlannedAction::Replace => "replace",
            PlannedAction::Stop => "stop",
        },
        "Task": format!("{service}.{place}"),
        "From": from,
        "To": if to.is_empty() && starts { "(pending)".to_owned() } else { to },
    })
}
