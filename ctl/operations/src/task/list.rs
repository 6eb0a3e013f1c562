//! Tasks as a listing shows them, in Docker's columns.

use futures::TryStreamExt as _;
use skep_ctl_base::{
    errors::Failure,
    output::{Column, Format, ListOptions, column, short_id},
    ports,
    session::Session,
};
use skep_docker_json::{time, words};
use skep_proto::{
    moves::TaskMove,
    swarmkit::{Task, list_tasks_request::Filters},
};

use super::{
    filter::TaskFilter,
    history::History,
    names::{Names, name},
    query::brief_pages,
    row::Row,
};

const COLUMNS: &[Column] = &[
    column("ID", "ID"),
    column("Name", "NAME"),
    column("Image", "IMAGE"),
    column("Node", "NODE"),
    column("DesiredState", "DESIRED STATE"),
    column("CurrentState", "CURRENT STATE"),
    column("Error", "ERROR"),
    column("Ports", "PORTS"),
];

const NAME_COLUMN: usize = 1;

/// The most characters of an error that a table shows; --no-trunc shows all.
const ERROR_CHARS_MAX: usize = 60;

/// Options of every command that lists tasks.
#[derive(Debug, clap::Args)]
pub struct Listing {
    /// Filter: id=PREFIX, name=PREFIX, node=NODE, service=SERVICE,
    /// desired-state=running|ready|complete|shutdown|remove or state=STATE
    #[arg(short, long, value_name = "KEY=VALUE")]
    pub filter: Vec<String>,
    /// Show IDs of services and nodes instead of names
    #[arg(long)]
    pub no_resolve: bool,
    /// Do not truncate IDs, images and errors
    #[arg(long)]
    pub no_trunc: bool,
    #[command(flatten)]
    pub options: ListOptions,
}

/// Lists the tasks that `asked` and the filters of `listing` name.
pub async fn print(asked: Filters, listing: Listing, mut session: Session) -> Result<(), Failure> {
    let Session { connection, output } = &mut session;
    let filter = TaskFilter::new(connection, asked, &listing.filter).await?;
    // Only tables are truncated; scripts get whole values.
    let is_table = listing.options.format == Format::Table && !listing.options.quiet;
    let cut = is_table && !listing.no_trunc;
    let mut pages = brief_pages(connection, filter.asked.clone()).await?;
    let mut names = Names::default();
    let mut history = History::new();
    while let Some(page) = pages.try_next().await? {
        if !listing.no_resolve {
            names.add(connection, &page).await?;
        }
        for task in page.into_iter().filter(|task| filter.admits(task, &names)) {
            let row = row(&task, &names, is_table, cut);
            history.add(task, row);
        }
    }
    let rows = history.sorted(&names, |row| {
        if is_table {
            row.prefix(NAME_COLUMN, " \\_ ");
        }
    });
    output.list_texts(COLUMNS, rows.iter().map(Row::cells), &listing.options)
}

fn row(task: &Task, names: &Names, is_table: bool, cut: bool) -> Row<{ COLUMNS.len() }> {
    let image = task.container().map_or("", |container| container.image.as_str());
    let status = task.status.clone().unwrap_or_default();
    let mut state = words::capitalized(words::task_state(status.state()));
    if let Some(since) = &status.timestamp {
        state = [state, time::ago(since)].join(" ");
    }
    if let Some(planned) = TaskMove::planned(task).filter(|_| is_table) {
        state = format!("{state} (moved: {})", planned.reason);
    }
    let ports = status.port_status.as_ref().map(|s| s.ports.as_slice()).unwrap_or_default();
    Row::new([
        if cut { short_id(&task.id) } else { &task.id },
        &name(task, names),
        if cut { without_digest(image) } else { image },
        names.of(&task.node_id),
        &words::capitalized(words::task_state(task.desired_state())),
        &state,
        &if cut { cut_error(&status.err) } else { status.err },
        &ports::shown(ports),
    ])
}

/// An image without the digest behind its tag, which is as long as a line.
pub fn without_digest(image: &str) -> &str {
    match image.split_once('@') {
        Some((name, _)) if !name.is_empty() => name,
        _ => image,
    }
}

fn cut_error(text: &str) -> String {
    match text.char_indices().nth(ERROR_CHARS_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
