//! Shared implementation of `ls`, `inspect` and `rm`.

mod removal_preview;
pub mod rows;

use serde_json::Value;

use crate::{
    concurrent::concurrently,
    errors::Failure,
    input::pairs,
    name_arg::NameArg,
    objects::{Selection, Stored},
    order::natural,
    output::{Column, InspectOptions, ListOptions},
    resolve::resolve,
    session::Session,
};

/// List objects
#[derive(Debug, clap::Args)]
pub struct List {
    /// Filter: id=PREFIX, name=PREFIX or label=KEY[=VALUE]
    #[arg(short, long, value_name = "KEY=VALUE")]
    pub filter: Vec<String>,
    #[command(flatten)]
    pub options: ListOptions,
}

/// Show details of objects
#[derive(Debug, clap::Args)]
pub struct Inspect {
    /// IDs, ID prefixes or names
    #[arg(required = true, add = NameArg::OF_GROUP)]
    pub names: Vec<String>,
    #[command(flatten)]
    pub options: InspectOptions,
}

/// Show details of objects, as JSON or as text
#[derive(Debug, clap::Args)]
pub struct Inspection {
    /// Show the main settings as text
    #[arg(long, conflicts_with = "format")]
    pretty: bool,
    #[command(flatten)]
    inspect: Inspect,
}

/// Remove objects
#[derive(Debug, clap::Args)]
pub struct Remove {
    /// Show what would be removed, and fail for what a service uses
    #[arg(long)]
    pub dry_run: bool,
    /// IDs, ID prefixes or names
    #[arg(required = true, add = NameArg::OF_GROUP)]
    pub names: Vec<String>,
}

impl Remove {
    /// Removes secrets, configs or networks.
    pub async fn run<S: Stored>(&self, session: Session) -> Result<(), Failure> {
        if self.dry_run {
            removal_preview::print::<S>(&self.names, session).await
        } else {
            remove::<S>(&self.names, false, session).await
        }
    }
}

/// A kind of object that can be listed and inspected.
pub trait Shown: Stored {
    /// The columns of a listing.
    const COLUMNS: &'static [Column];

    /// Builds the object's row in a listing: a value for each column, and "ID".
    fn row(&self) -> Value;
    /// Converts the whole object to the format of Docker's API.
    fn inspected(&self) -> Value;
}

/// Lists the objects of a kind, in the order of their names.
pub async fn list<S: Shown>(command: List, mut session: Session) -> Result<(), Failure> {
    let selection = selection(&command.filter)?;
    let found = S::list_brief(&session.connection, selection).await;
    let mut found = found.map_err(Failure::call(format!("list {}s", S::NOUN)))?;
    found.sort_by_cached_key(|object| (natural(object.name()), object.id().to_owned()));
    let rows: Vec<Value> = found.iter().map(S::row).collect();
    session.output.list(S::COLUMNS, &rows, &command.options)
}

/// Prints the named objects. What is found is printed also when others are not.
pub async fn inspect<S: Shown>(command: Inspect, mut session: Session) -> Result<(), Failure> {
    let mut found = Vec::new();
    let mut failures = Vec::new();
    let lookups = command.names.iter().map(|name| resolve::<S>(&session.connection, name));
    for result in concurrently(lookups).await {
        match result {
            Ok(object) => found.push(object.inspected()),
            Err(failure) => failures.push(failure),
        }
    }
    session.output.inspect(&found, &command.options)?;
    all_done(failures)
}

/// Prints the named objects. `lines` formats the text output.
pub async fn inspect_with_pretty<S: Shown>(
    command: Inspection,
    lines: fn(&S) -> Vec<String>,
    mut session: Session,
) -> Result<(), Failure> {
    if !command.pretty {
        return inspect::<S>(command.inspect, session).await;
    }
    let mut failures = Vec::new();
    let mut first = true;
    let lookups = command.inspect.names.iter().map(|name| resolve::<S>(&session.connection, name));
    for result in concurrently(lookups).await {
        match result {
            Ok(object) => {
                if !std::mem::take(&mut first) {
                    session.output.line("")?;
                }
                lines(&object).iter().try_for_each(|line| session.output.line(line))?;
            }
            Err(failure) => failures.push(failure),
        }
    }
    all_done(failures)
}

/// Removes the named objects, and prints each name when it is done. One that fails does not keep
/// the others.
pub async fn remove<S: Stored>(
    names: &[String],
    force: bool,
    mut session: Session,
) -> Result<(), Failure> {
    let mut failures = Vec::new();
    for name in names {
        let removed = async {
            let object: S = resolve(&session.connection, name).await?;
            let doing = format!("remove {} {name}", S::NOUN);
            object
                .remove_named(&session.connection, name, force)
                .await
                .map_err(Failure::call(doing))
        };
        match removed.await {
            Ok(()) => session.output.line(name)?,
            Err(failure) => failures.push(failure),
        }
    }
    all_done(failures)
}

/// Success if nothing failed; one failure as it is; several as a list.
pub fn all_done(mut failures: Vec<Failure>) -> Result<(), Failure> {
    match failures.len() {
        0 => Ok(()),
        1 => Err(failures.remove(0)),
        _ => Err(Failure::Several(failures)),
    }
}

/// Parses the `--filter` options.
pub fn selection(filters: &[String]) -> Result<Selection, Failure> {
    let mut selection = Selection::default();
    for filter in filters {
        let Some((key, value)) = filter.split_once('=') else {
            return Err(Failure::Usage(format!("--filter {filter}: write KEY=VALUE")));
        };
        match key {
            "id" => selection.id_prefixes.push(value.to_owned()),
            "name" => selection.name_prefixes.push(value.to_owned()),
            "label" => selection.labels.extend(pairs(&[value.to_owned()])),
            _ => {
                return Err(Failure::Usage(format!(
                    "--filter {filter}: the keys are id, name and label"
                )));
            }
        }
    }
    Ok(selection)
}
