//! `skep audit`.

use std::time::SystemTime;

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::{Failure, one_line},
    output::{Column, Format, ListOptions, column},
    session::Session,
};
use skep_docker_json::{
    time::timestamp,
    time_arg::{self, TimeArg},
};
use skep_proto::skep::{AuditRecord, ListAuditRecordsRequest};

const COLUMNS: &[Column] = &[
    column("Time", "TIME"),
    column("User", "USER"),
    column("Source", "FROM"),
    column("Action", "ACTION"),
    column("Object", "OBJECT"),
    column("Result", "RESULT"),
    column("Reason", "REASON"),
];

/// Show who changed what, who was refused, and who signed in, from the logs of all managers
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep audit --since 24h --stack shop
  skep audit --refused --user ci --format json")]
pub struct Audit {
    /// Show records since a time (2026-01-02T15:04:05Z) or duration (10m)
    #[arg(long, value_name = "TIME", value_parser = time_arg::parse, allow_hyphen_values = true)]
    since: Option<TimeArg>,
    /// Show records until a time or duration
    #[arg(long, value_name = "TIME", value_parser = time_arg::parse, allow_hyphen_values = true)]
    until: Option<TimeArg>,
    /// Show the records of this user
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Show the records about this stack
    #[arg(long, value_name = "STACK")]
    stack: Option<String>,
    /// Show the records whose object contains this text
    #[arg(long, value_name = "TEXT")]
    object: Option<String>,
    /// Show only refusals
    #[arg(long)]
    refused: bool,
    /// Show at most this number of the newest records
    #[arg(long, value_name = "NUMBER", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    limit: u32,
    /// Output format: table, json, a template such as '{{.User}} {{.Action}}', or fields such as
    /// time,manager,user
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
}

impl Audit {
    /// Prints a row for each record, the oldest first.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let now = SystemTime::now();
        let request = session.connection.request(ListAuditRecordsRequest {
            since: self.since.map(|since| since.timestamp(now)),
            until: self.until.map(|until| until.timestamp(now)),
            user: self.user.unwrap_or_default(),
            stack: self.stack.unwrap_or_default(),
            object: self.object.unwrap_or_default(),
            only_refused: self.refused,
            limit: self.limit,
            is_local: false,
        });
        let found = session
            .connection
            .audit()
            .list_audit_records(request)
            .await
            .map_err(Failure::call("read the audit log"))?
            .into_inner();

        let is_table = self.format == Format::Table;
        let rows: Vec<Value> = found.records.iter().map(|record| row(record, is_table)).collect();
        session.output.list(COLUMNS, &rows, &ListOptions { format: self.format, quiet: false })?;

        found.warnings.iter().for_each(|warning| eprintln!("Warning: {}", one_line(warning)));
        if !found.is_enabled {
            eprintln!(
                "Warning: changes are not recorded until the swarm has a user; see 'skep user create --help'"
            );
        } else if is_table && rows.len() == self.limit as usize {
            eprintln!("There may be older records; raise --limit, or set --until.");
        }
        Ok(())
    }
}

fn row(record: &AuditRecord, is_table: bool) -> Value {
    let time = record.time.unwrap_or_default();
    json!({
        "Time": if is_table { timestamp(time.seconds) } else { time.to_string() },
        "Manager": record.manager,
        "User": record.user,
        "Credential": record.credential,
        "Source": record.source,
        "Action": record.action,
        "Object": record.object,
        "Stack": record.stack,
        "Result": record.result,
        "Reason": record.reason,
    })
}
