//! `skep service explain`: why tasks run where they do, or stay pending.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::{Failure, one_line},
    fields::FieldsError,
    name_arg::NameArg,
    output::Format,
    session::Session,
};
use skep_ctl_operations::{
    placement::{NODES_SHOWN, placement_lines},
    wait::health,
};
use skep_docker_json::{time, words};
use skep_objects::{network::local_ports, volumes::mounts};
use skep_proto::skep::{
    ExplainRequest, ExplainResponse, FilterRejection, PlacementExplanation, ServiceHealth,
    TaskExplanation, explain_request,
};

use super::{Subject, subject};

/// Explain why tasks run where they do, or why they do not run
#[derive(Debug, clap::Args)]
pub struct Explain {
    /// Output format: table (text), json, or a template such as '{{json .Tasks}}'
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
    /// Show all rejected nodes
    #[arg(short, long)]
    verbose: bool,
    /// Service (ID, ID prefix or name) or task (ID or ID prefix)
    #[arg(value_name = "SERVICE|TASK", add = NameArg::SERVICE_OR_TASK)]
    subject: String,
}

impl Explain {
    /// Prints the explanation.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let mut needs_health = false;
        let subject = match subject(&session.connection, &self.subject).await? {
            Subject::Service(service) => {
                needs_health = !local_ports::of_service(&service).is_empty()
                    || !mounts(service.task_spec()).is_empty();
                explain_request::Subject::ServiceId(service.id)
            }
            Subject::Task(task) => explain_request::Subject::TaskId(task.id),
        };
        let request = session.connection.request(ExplainRequest { subject: Some(subject) });
        let reply = session.connection.scheduling().explain(request).await;
        let doing = format!("explain {}", self.subject);
        let mut explained = reply.map_err(Failure::call(doing))?.into_inner();

        crate::container::add_hints(
            &session.connection,
            &explained.service_id,
            &mut explained.tasks,
        )
        .await;

        if needs_health {
            let mut all = health(&session.connection).await?.into_iter();
            let own = all.find(|health| health.service_id == explained.service_id);
            let notes =
                |health: ServiceHealth| [health.closed_ports, health.foreign_writers].concat();
            explained.notes.extend(own.map_or_default(notes));
        }

        let refused = |error: FieldsError| Failure::Usage(format!("--format: {error}"));
        match &self.format {
            Format::Table => {
                let shown = if self.verbose { usize::MAX } else { NODES_SHOWN };
                lines(&explained, shown).iter().try_for_each(|line| session.output.line(line))
            }
            Format::Json => session.output.line(value(&explained).to_string()),
            Format::Template(template) => {
                session.output.line(template.render(&value(&explained)).map_err(refused)?)
            }
            Format::Fields(_) | Format::Columns(_) => {
                let text = "--format: an explanation is not a table; use json or a template";
                Err(Failure::Usage(text.into()))
            }
        }
    }
}

/// Formats the explanation as lines of text.
fn lines(explained: &ExplainResponse, nodes_shown: usize) -> Vec<String> {
    let ExplainResponse { service_name, notes, tasks, tasks_total, placements, .. } = explained;
    let mut lines: Vec<String> =
        notes.iter().map(|note| format!("{service_name}: {}", one_line(note))).collect();
    let mut waiting: BTreeMap<u32, Vec<String>> = BTreeMap::new();
    let placement = |number: u32| {
        let index = usize::try_from(number).ok()?.checked_sub(1)?;
        placements.get(index)
    };
    for task in tasks {
        lines.extend(task_lines(service_name, task, placement(task.placement)));
        if task.placement > 0 {
            waiting.entry(task.placement).or_default().push(name(service_name, task));
        }
    }
    let left = tasks_total.saturating_sub(tasks.len() as u64);
    if left > 0 {
        lines.push(format!("… and {left} more tasks"));
    }
    for (number, names) in &waiting {
        if let Some(placement) = placement(*number) {
            lines.push(String::new());
            lines.extend(placement_lines(placement, names, nodes_shown));
        }
    }
    lines.iter().map(|line| line.trim_end().to_owned()).collect()
}

fn name(service: &str, task: &TaskExplanation) -> String {
    match (task.slot, task.hostname.as_str()) {
        (0, "") => format!("{service}.{}", task.task_id),
        (0, hostname) => format!("{service}.{hostname}"),
        (slot, _) => format!("{service}.{slot}"),
    }
}

/// Formats the explanation of one task. If the nodes' answers are shown, the hints are printed with
/// those instead.
fn task_lines(
    service: &str,
    task: &TaskExplanation,
    placement: Option<&PlacementExplanation>,
) -> Vec<String> {
    let since = task.since.as_ref().map(|t| format!(" since {}", time::ago(t).to_lowercase()));
    let node = match task.hostname.as_str() {
        "" => String::new(),
        hostname => format!(" on {}", one_line(hostname)),
    };
    let mut lines = vec![format!(
        "{} ({}): {}{node}{}: {}",
        name(service, task),
        task.task_id,
        words::task_state(task.state()),
        since.unwrap_or_default(),
        one_line(&task.reason)
    )];
    if !task.err.is_empty() && !task.reason.contains(task.err.as_str()) {
        lines.push(format!("    error: {}", one_line(&task.err)));
    }
    let shown_below = |hint: &String| placement.is_some_and(|p| p.hints.contains(hint));
    let hints = task.hints.iter().filter(|hint| !shown_below(hint));
    lines.extend(hints.map(|hint| format!("    hint: {}", one_line(hint))));
    lines
}

/// Converts the explanation to JSON in the style of `inspect`.
fn value(explained: &ExplainResponse) -> Value {
    let task = |task: &TaskExplanation| {
        json!({
            "ID": task.task_id,
            "Name": name(&explained.service_name, task),
            "Slot": task.slot,
            "NodeID": task.node_id,
            "Hostname": task.hostname,
            "State": words::task_state(task.state()),
            "DesiredState": words::task_state(task.desired_state()),
            "Since": task.since.as_ref().map(ToString::to_string),
            "Reason": task.reason,
            "Hints": task.hints,
            "Message": task.message,
            "Err": task.err,
            "Placement": task.placement,
        })
    };
    json!({
        "ServiceID": explained.service_id,
        "ServiceName": explained.service_name,
        "Notes": explained.notes,
        "Tasks": explained.tasks.iter().map(task).collect::<Vec<_>>(),
        "TasksTotal": explained.tasks_total,
        "Placements": explained.placements.iter().map(placement_value).collect::<Vec<_>>(),
    })
}

/// Converts the filters' results for the nodes to JSON, in the style of inspected objects.
pub fn placement_value(placement: &PlacementExplanation) -> Value {
    let rejection = |rejection: &FilterRejection| {
        let nodes: Vec<Value> = rejection
            .nodes
            .iter()
            .map(|n| json!({ "NodeID": n.node_id, "Hostname": n.hostname, "Detail": n.detail }))
            .collect();
        json!({
            "Filter": rejection.filter,
            "NodesTotal": rejection.nodes_total,
            "NodesOnly": rejection.nodes_only,
            "Nodes": nodes,
            "Hint": rejection.hint,
        })
    };
    json!({
        "NodesTotal": placement.nodes_total,
        "NodesSuitable": placement.nodes_suitable,
        "Summary": placement.summary,
        "Rejections": placement.rejections.iter().map(rejection).collect::<Vec<_>>(),
        "Hints": placement.hints,
    })
}
