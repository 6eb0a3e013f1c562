//! `skep events`: changes of the swarm, from the past and live.

use std::{collections::HashMap, time::SystemTime};

use serde_json::json;
use skep_client::{
    backend::Backend,
    events::{EventError, EventStream, KINDS, ObjectEvent, Query},
};
use skep_ctl_base::{
    errors::{Failure, one_line},
    objects::Stored as _,
    output::Format,
    resolve::resolve,
    session::Session,
};
use skep_docker_json::time_arg::{self, TimeArg};
use skep_proto::swarmkit::Service;

/// Show changes of the swarm as they are committed
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep events --type node --type service
  skep events --since 10m --until 5m --format json")]
pub struct Events {
    /// Kind of object to show changes of; can be repeated
    #[arg(long = "type", value_name = "KIND", value_parser = clap::builder::PossibleValuesParser::new(KINDS))]
    kinds: Vec<String>,
    /// Output format: table (text), json, or a template such as '{{.Type}} {{.Action}}
    /// {{.Actor.ID}}'
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
    /// Exit after this number of changes
    #[arg(long, value_name = "NUMBER")]
    limit: Option<u64>,
    /// Show changes since a time (2026-01-02T15:04:05Z) or duration (10m), as far as the manager
    /// still holds them
    #[arg(long, value_name = "TIME", value_parser = time_arg::parse, allow_hyphen_values = true)]
    since: Option<TimeArg>,
    /// Show changes until a time or duration, then exit
    #[arg(long, value_name = "TIME", value_parser = time_arg::parse, allow_hyphen_values = true)]
    until: Option<TimeArg>,
}

impl Events {
    /// Prints a line for each change.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        if matches!(self.format, Format::Fields(_) | Format::Columns(_)) {
            let text = "--format: events are lines, not a table; write a template";
            return Err(Failure::Usage(text.into()));
        }
        let now = SystemTime::now();
        let all = || KINDS.map(str::to_owned).into();
        let query = Query {
            kinds: if self.kinds.is_empty() { all() } else { self.kinds.clone() },
            since: self.since.map(|since| since.timestamp(now)),
            until: self.until.map(|until| until.timestamp(now)),
        };
        let backend = Backend::new(session.connection.channel());
        let mut events =
            EventStream::open(&backend, query).await.map_err(Failure::call("watch the swarm"))?;
        if !events.is_complete() {
            eprintln!(
                "Warning: the manager no longer holds all changes since then; the first ones are missing"
            );
        }
        let mut names = HashMap::new();
        for _ in 0..self.limit.unwrap_or(u64::MAX) {
            let Some(mut event) = events.next().await.map_err(end)? else { break };
            add_service_name(&session, &mut names, &mut event).await;
            session.output.line(self.line(&event)?)?;
        }
        Ok(())
    }

    fn line(&self, event: &ObjectEvent) -> Result<String, Failure> {
        match &self.format {
            Format::Template(template) => template
                .render(&json!(event))
                .map_err(|error| Failure::Usage(format!("--format: {error}"))),
            Format::Json => Ok(json!(event).to_string()),
            Format::Table | Format::Fields(_) | Format::Columns(_) => Ok(text(event)),
        }
    }
}

/// Adds the service's name to a revision, run or autoscaling event, whose record has only the
/// service's ID.
async fn add_service_name(
    session: &Session,
    names: &mut HashMap<String, String>,
    event: &mut ObjectEvent,
) {
    if !["revision", "run", "autoscale"].contains(&event.kind) {
        return;
    }
    if !names.contains_key(&event.id)
        && let Ok(service) = resolve::<Service>(&session.connection, &event.id).await
    {
        names.insert(event.id.clone(), service.name().to_owned());
    }
    event.attributes.extend(names.get(&event.id).map(|name| ("name".to_owned(), name.clone())));
}

fn end(error: EventError) -> Failure {
    match error {
        EventError::Closed => Failure::StreamEnded(error),
        EventError::Broken(status) => Failure::call("watch the swarm")(status),
    }
}

/// Formats an event as one line of text.
fn text(event: &ObjectEvent) -> String {
    let attributes: Vec<String> =
        event.attributes.iter().map(|(k, v)| format!("{k}={}", one_line(v))).collect();
    let ObjectEvent { kind, action, id, .. } = event;
    let at = event.at.unwrap_or_default();
    let attributes =
        if attributes.is_empty() { String::new() } else { format!(" ({})", attributes.join(", ")) };
    format!("{at} {kind} {action} {id}{attributes}")
}
