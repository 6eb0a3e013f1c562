//! `skep stats`.

use std::{collections::HashSet, time::Duration};

use clap::ValueEnum;
use serde_json::{Value, json};
use skep_ctl_base::{
    console::Stream,
    errors::{Failure, one_line},
    name_arg::NameArg,
    order::natural,
    output::{Column, Format, ListOptions, bytes, column},
    session::Session,
};
use skep_docker_json::time::timestamp;
use skep_proto::skep::{
    GetUsageHistoryRequest, GetUsageRequest, ResourceUsage, UsageGroup, UsageRow,
    get_usage_history_request::Subject,
};

use crate::container::find_all;

/// Nodes report every five seconds, each at its own time.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);
/// Moves the cursor home, and clears the screen.
const CLEAR: &[u8] = b"\x1b[H\x1b[2J";
/// The fields for `ResourceUsage::values`.
const NUMBERS: [&str; 6] = [
    "NanoCPUs",
    "MemoryBytes",
    "ReceiveBytesPerSecond",
    "SendBytesPerSecond",
    "ReadBytesPerSecond",
    "WriteBytesPerSecond",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Group {
    Task,
    Service,
    Stack,
    Node,
}

/// Show the CPU, memory, network and disk I/O that tasks use, beside their reservations and limits
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep stats
  skep stats web db
  skep stats --by node --no-stream --format json")]
pub struct Stats {
    /// Add up the tasks by this [default: service, or task if services are named]
    #[arg(long, value_name = "GROUP")]
    by: Option<Group>,
    /// Count only the tasks of this stack
    #[arg(long, value_name = "STACK")]
    stack: Option<String>,
    /// Count only the tasks on this node
    #[arg(long, value_name = "NODE", add = NameArg::NODE)]
    node: Option<String>,
    /// Print once; without a terminal this is the default
    #[arg(long)]
    no_stream: bool,
    /// Print the last hour of one service or node
    #[arg(long, conflicts_with_all = ["by", "stack"])]
    history: bool,
    /// Output format: table, json, a template such as '{{.Name}} {{.MemoryBytes}}', or fields such
    /// as name,cpu
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    format: Format,
    /// Count only these services, or tasks as SERVICE.SLOT or SERVICE.NODE
    #[arg(value_name = "SERVICE", add = NameArg::SERVICE)]
    services: Vec<String>,
}

impl Stats {
    /// Prints the usage. On a terminal, it is refreshed continuously.
    pub async fn run(self, mut session: Session) -> Result<(), Failure> {
        let options = ListOptions { format: self.format.clone(), quiet: false };
        if self.history {
            return self.print_history(session, &options).await;
        }

        let by =
            self.by.unwrap_or(if self.services.is_empty() { Group::Service } else { Group::Task });
        let names_tasks = self.services.iter().any(|given| given.contains('.'));
        if names_tasks && by != Group::Task {
            return Err(Failure::Usage("--by adds up whole services; name no single task".into()));
        }

        let (group, second) = match by {
            Group::Task => (UsageGroup::Task, column("Node", "NODE")),
            Group::Service => (UsageGroup::Service, column("Tasks", "TASKS")),
            Group::Stack => (UsageGroup::Stack, column("Tasks", "TASKS")),
            Group::Node => (UsageGroup::Node, column("Tasks", "TASKS")),
        };
        let mut columns = vec![
            column("Name", "NAME"),
            second,
            column("CPU", "CPUS"),
            column("CPUBounds", "RESERVED / LIMIT"),
        ];
        columns.extend(
            [column("Memory", "MEMORY"), column("MemoryBounds", "RESERVED / LIMIT")]
                .into_iter()
                .chain(rate_columns()),
        );
        columns.extend((by == Group::Node).then_some(column("DiskFree", "DISK FREE")));

        let request = GetUsageRequest {
            group: group.into(),
            service_ids: self.services.iter().map(|given| service_of(given).to_owned()).collect(),
            stack: self.stack.unwrap_or_default(),
            node: self.node.unwrap_or_default(),
        };
        let is_live = !self.no_stream && Stream::Out.is_terminal() && self.format == Format::Table;

        loop {
            let usage = session
                .connection
                .stats()
                .get_usage(session.connection.request(request.clone()))
                .await;
            let mut usage = usage.map_err(Failure::call("read the usage"))?.into_inner();
            if names_tasks {
                let ids = task_ids(&session, &self.services).await?;
                usage.rows.retain(|row| ids.contains(&row.id));
            }
            usage.rows.sort_by_cached_key(|row| natural(&row.name));

            if is_live {
                session.output.raw(CLEAR)?;
            }
            session.output.list(&columns, &Vec::from_iter(usage.rows.iter().map(row)), &options)?;
            usage.warnings.iter().for_each(|warning| eprintln!("Warning: {}", one_line(warning)));
            if !is_live {
                return Ok(());
            }
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    }

    async fn print_history(
        self,
        mut session: Session,
        options: &ListOptions,
    ) -> Result<(), Failure> {
        let subject = match (&self.services[..], self.node) {
            ([service], None) if !service.contains('.') => Subject::ServiceId(service.clone()),
            ([], Some(node)) => Subject::Node(node),
            _ => return Err(Failure::Usage("--history needs one service, or --node".into())),
        };
        let request = session.connection.request(GetUsageHistoryRequest { subject: Some(subject) });
        let history = session
            .connection
            .stats()
            .get_usage_history(request)
            .await
            .map_err(Failure::call("read the usage"))?
            .into_inner();
        let rows = history.points.into_iter().map(|point| {
            let time = point.time.unwrap_or_default();
            with_usage(json!({ "Time": if options.format == Format::Table { timestamp(time.seconds) } else { time.to_string() } }), point.usage)
        });
        let columns = [column("Time", "TIME"), column("CPU", "CPUS"), column("Memory", "MEMORY")];
        session.output.list(
            &Vec::from_iter(columns.into_iter().chain(rate_columns())),
            &Vec::from_iter(rows),
            options,
        )
    }
}

fn service_of(given: &str) -> &str {
    given.split_once('.').map_or(given, |(service, _)| service)
}

async fn task_ids(session: &Session, subjects: &[String]) -> Result<HashSet<String>, Failure> {
    let mut ids = HashSet::new();
    for given in subjects {
        let found = find_all(&session.connection, given).await?;
        ids.extend(found.into_iter().map(|container| container.task_id));
    }
    Ok(ids)
}

fn rate_columns() -> [Column; 2] {
    [column("NetIO", "NET IN / OUT"), column("DiskIO", "DISK READ / WRITE")]
}

fn cpus(nano_cpus: u64) -> String {
    format!("{:.2}", nano_cpus as f64 / 1e9)
}

fn row(row: &UsageRow) -> Value {
    let bounds = |values: [u64; 2], text: fn(u64) -> String| {
        values.map(|value| if value == 0 { "-".to_owned() } else { text(value) }).join(" / ")
    };
    let tasks = if row.sampled_tasks == row.tasks {
        row.tasks.to_string()
    } else {
        format!("{} of {}", row.sampled_tasks, row.tasks)
    };
    let fields = json!({
        "ID": row.id,
        "Name": if row.name.is_empty() { "(none)" } else { &row.name },
        "Stack": row.stack,
        "Node": row.hostname,
        "Tasks": tasks,
        "RunningTasks": row.tasks,
        "SampledTasks": row.sampled_tasks,
        "CPUBounds": bounds([row.reserved_nano_cpus, row.limit_nano_cpus], cpus),
        "MemoryBounds": bounds([row.reserved_memory_bytes, row.limit_memory_bytes], bytes),
        "ReservedNanoCPUs": row.reserved_nano_cpus,
        "LimitNanoCPUs": row.limit_nano_cpus,
        "ReservedMemoryBytes": row.reserved_memory_bytes,
        "LimitMemoryBytes": row.limit_memory_bytes,
        "DiskFree": row.disk.as_ref().map_or("-".to_owned(), |disk| format!("{} of {}", bytes(disk.free_bytes), bytes(disk.total_bytes))),
        "DiskFreeBytes": row.disk.as_ref().map(|disk| disk.free_bytes),
    });
    with_usage(fields, row.usage)
}

/// Adds the usage as text and as numbers. Without a sample they are `-` and null, never 0.
fn with_usage(mut fields: Value, usage: Option<ResourceUsage>) -> Value {
    let rates = |one, other| format!("{}/s / {}/s", bytes(one), bytes(other));
    let texts = usage.map(|usage| {
        [
            cpus(usage.nano_cpus),
            bytes(usage.memory_bytes),
            rates(usage.receive_rate, usage.send_rate),
            rates(usage.read_rate, usage.write_rate),
        ]
    });
    for (index, name) in ["CPU", "Memory", "NetIO", "DiskIO"].into_iter().enumerate() {
        fields[name] = json!(texts.as_ref().map_or("-", |texts| &texts[index]));
    }
    for (index, name) in NUMBERS.into_iter().enumerate() {
        fields[name] = json!(usage.map(|usage| usage.values()[index]));
    }
    fields
}
