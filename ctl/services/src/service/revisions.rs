//! `skep service history` and `diff`, and rollbacks to a revision.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use skep_ctl_base::{
    connect::Connection,
    errors::Failure,
    name_arg::NameArg,
    objects::Stored as _,
    output::{Column, Format, ListOptions, column, without_empty_last},
    resolve::resolve,
    session::Session,
};
use skep_ctl_operations::{
    diff::{Difference, HIDDEN_CHANGES, differences},
    dry_run,
    task::without_digest,
};
use skep_deployer::references::container;
use skep_diagnosis::finding::shortened;
use skep_docker_json as shapes;
use skep_docker_json::time;
use skep_objects::service::spec_change::stored_spec;
use skep_proto::{
    skep::{ListRevisionsRequest, RestoreRevisionRequest, ServiceRevision, SpecChange},
    swarmkit::{Service, ServiceSpec},
};

const COLUMNS: &[Column] = &[
    column("ID", "REVISION"),
    column("CreatedAt", "CREATED"),
    column("Status", "STATUS"),
    column("Image", "IMAGE"),
    column("Changes", "CHANGES"),
    column("Author", "AUTHOR"),
];

/// List the last ten revisions of a service
#[derive(Debug, clap::Args)]
pub struct History {
    #[command(flatten)]
    options: ListOptions,
    /// ID, ID prefix or name
    #[arg(add = NameArg::OF_GROUP)]
    service: String,
}

/// Show the differences between two revisions of a service
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  skep service diff web\n  skep service diff web 3 5\n  skep service diff --to 3 web"
)]
pub struct Diff {
    /// Show what a rollback to this revision would change
    #[arg(long = "to", value_name = "NUMBER", conflicts_with = "from")]
    rollback_to: Option<u64>,
    /// ID, ID prefix or name
    #[arg(add = NameArg::OF_GROUP)]
    service: String,
    /// Number of the older revision [default: the one before the current one]
    from: Option<u64>,
    /// Number of the newer revision [default: the current one]
    to: Option<u64>,
}

impl History {
    /// Prints a row for each revision, the newest first.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let service = super::find_service(&session.connection, &self.service).await?;
        let revisions = list(&session.connection, &service).await?;
        let is_table = self.options.format == Format::Table;
        let row = |(at, revision)| row(revision, revisions.get(at + 1), is_table);
        let rows: Vec<Value> = revisions.iter().enumerate().map(row).collect();
        session.output.list(without_empty_last(COLUMNS, &rows), &rows, &self.options)
    }
}

fn row(revision: &ServiceRevision, before: Option<&ServiceRevision>, is_table: bool) -> Value {
    let mut spec = revision.spec.clone();
    let task = spec.as_mut().and_then(|spec| spec.task.as_deref_mut());
    let image =
        task.and_then(container).map(|container| container.image.clone()).unwrap_or_default();

    let changes = match (before.and_then(|before| before.spec.as_ref()), &revision.spec) {
        (_, None) => "too large to keep".to_owned(),
        (None, _) => String::new(),
        (Some(old), Some(new)) => {
            let found = compared(old, new);
            let mut fields: BTreeSet<&str> =
                found.iter().map(|difference| short_name(difference.field())).collect();
            if before.is_some_and(|before| before.hidden_version != revision.hidden_version) {
                fields.insert("(hidden)");
            }
            shortened(&Vec::from_iter(fields))
        }
    };

    json!({
        "ID": revision.number,
        "CreatedAt": time::ago_or_nothing(revision.created_at.as_ref()),
        "Status": match (revision.replaced_at, revision.has_worked) {
            (None, _) => "current",
            (_, true) => "worked",
            (_, false) => "unconfirmed",
        },
        "Image": if is_table { without_digest(&image).to_owned() } else { image },
        "Changes": changes,
        "Author": revision.author,
    })
}

/// Shortens a field's path to the part of the spec that it belongs to, such as `Image`, `Labels` or
/// `UpdateConfig`.
fn short_name(field: &str) -> &str {
    let mut parts =
        field.split('.').skip_while(|part| matches!(*part, "TaskTemplate" | "ContainerSpec"));
    parts.next().unwrap_or(field)
}

fn compared(old: &ServiceSpec, new: &ServiceSpec) -> Vec<Difference> {
    differences(&shapes::inspect::service_spec(old), &shapes::inspect::service_spec(new))
}

impl Diff {
    /// Prints a line for each field that differs.
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        let service: Service = resolve(&session.connection, &self.service).await?;
        let revisions = list(&session.connection, &service).await?;

        let number = |at: usize| revisions.get(at).map(|revision| revision.number);
        let numbers = match self.rollback_to {
            Some(to) => [number(0), Some(to)],
            None => [self.from.or(number(1)), self.to.or(number(0))],
        };
        let [Some(from), Some(to)] = numbers else {
            return Err(Failure::Invalid(format!(
                "service {} has no earlier revision",
                service.name()
            )));
        };

        let (old, new) = (spec_of(&revisions, &service, from)?, spec_of(&revisions, &service, to)?);
        let found = if self.rollback_to.is_some() {
            compared(old, &stored_spec(old, new, SpecChange::Revert))
        } else {
            compared(old, new)
        };

        let hidden = |number| {
            Some(revisions.iter().find(|revision| revision.number == number)?.hidden_version)
        };
        if hidden(from) != hidden(to) {
            session.output.line(HIDDEN_CHANGES)?;
        } else if found.is_empty() {
            session.output.line("No changes.")?;
        }
        found.iter().try_for_each(|difference| session.output.line(difference.line()))
    }
}

/// Shows what a rollback to a revision would change.
pub async fn dry_run(session: &mut Session, service: &Service, number: u64) -> Result<(), Failure> {
    let spec = spec(&session.connection, service, number).await?;
    dry_run::show(session, Some(service), &spec, SpecChange::Revert).await
}

/// Fetches the spec of the service's revision with this number.
pub async fn spec(
    connection: &Connection,
    service: &Service,
    number: u64,
) -> Result<ServiceSpec, Failure> {
    spec_of(&list(connection, service).await?, service, number).cloned()
}

/// Rolls a service back to a revision.
pub async fn restore(
    connection: &Connection,
    service: &Service,
    number: u64,
) -> Result<Service, Failure> {
    let doing = format!("roll {} back", service.name());
    let request =
        connection.request(RestoreRevisionRequest { service_id: service.id.clone(), number });
    let reply = connection
        .workloads()
        .restore_revision(request)
        .await
        .map_err(Failure::call(doing.clone()))?;
    reply.into_inner().service.ok_or(Failure::Incomplete { doing, missing: "service" })
}

async fn list(connection: &Connection, service: &Service) -> Result<Vec<ServiceRevision>, Failure> {
    let request = connection.request(ListRevisionsRequest { service_id: service.id.clone() });
    let reply = connection.workloads().list_revisions(request).await;
    Ok(reply
        .map_err(Failure::call(format!("list the revisions of {}", service.name())))?
        .into_inner()
        .revisions)
}

fn spec_of<'r>(
    revisions: &'r [ServiceRevision],
    service: &Service,
    number: u64,
) -> Result<&'r ServiceSpec, Failure> {
    let revision = revisions.iter().find(|revision| revision.number == number);
    revision.and_then(|revision| revision.spec.as_ref()).ok_or_else(|| {
        let name = service.name();
        Failure::Invalid(format!(
            "revision {number} of service {name} is not kept; see 'skep service history {name}'"
        ))
    })
}
