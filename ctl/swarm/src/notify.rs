//! `skep notify`.

use serde_json::{Value, json};
use skep_ctl_base::{
    errors::{Failure, one_line},
    input,
    output::{Column, ListOptions, column, without_empty_last},
    session::Session,
    stored::all_done,
};
use skep_proto::{
    prost_types::Timestamp,
    skep::{AddReceiverRequest, NotificationFormat, ReceiverRequest, ReceiverSummary},
};

const COLUMNS: &[Column] = &[
    column("Name", "NAME"),
    column("Type", "TYPE"),
    column("Host", "HOST"),
    column("LastDelivery", "LAST DELIVERY"),
    column("Queued", "QUEUED"),
    column("Error", "ERROR"),
];

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    Add(Add),
    /// List receivers, without their URLs
    #[command(name = "ls", visible_alias = "list")]
    List(ListOptions),
    /// Let the leader send a test message
    Test(Names),
    /// Remove receivers, with the messages that wait for them
    #[command(name = "rm", visible_alias = "remove")]
    Remove(Names),
}

/// Add a receiver, and send it a test message
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep notify add phone https://ntfy.example.org/swarm
  skep notify add mail 'smtp://USER:PASSWORD@mail.example.org?to=you@example.org'
  skep notify add --type heartbeat alive https://status.example.org/api/push/TOKEN")]
pub struct Add {
    /// Format of the messages [default: by the URL, or json]
    #[arg(long = "type", alias = "format", value_name = "TYPE", ignore_case = true)]
    kind: Option<Kind>,
    /// Beginning of each title, to tell swarms apart
    #[arg(long, value_name = "TEXT", default_value = "Skep")]
    title: String,
    /// Send no warnings
    #[arg(long)]
    problems_only: bool,
    /// Send the last log line of a failed task, which can contain secrets
    #[arg(long)]
    with_log_line: bool,
    /// Add it without a test message
    #[arg(long)]
    no_test: bool,
    /// Name of the receiver
    name: String,
    /// Its URL; '-' reads standard input, which keeps it out of the shell's history
    #[arg(value_name = "URL|-")]
    url: String,
}

#[derive(Debug, clap::Args)]
pub struct Names {
    /// Names of receivers
    #[arg(required = true)]
    names: Vec<String>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Kind {
    Json,
    Slack,
    Discord,
    Ntfy,
    Heartbeat,
    Email,
}

/// Runs a command of this group.
pub async fn run(command: Command, mut session: Session) -> Result<(), Failure> {
    let mut failures = Vec::new();
    match command {
        Command::Add(add) => add.run(&mut session).await?,
        Command::List(options) => list(&mut session, &options).await?,
        Command::Test(Names { names }) => {
            for name in names {
                let tested = test(&session, &name).await;
                failures.extend(tested.and_then(|line| session.output.line(line)).err());
            }
        }
        Command::Remove(Names { names }) => {
            for name in names {
                let removed = remove(&session, &name).await;
                failures.extend(removed.and_then(|()| session.output.line(name)).err());
            }
        }
    }
    all_done(failures)
}

impl Add {
    async fn run(self, session: &mut Session) -> Result<(), Failure> {
        let Add { kind, title, problems_only, with_log_line, no_test, name, mut url } = self;
        if url == "-" {
            url = input::url("URL: ")?.to_string();
        }

        let format = match kind {
            None => NotificationFormat::Unspecified,
            Some(Kind::Json) => NotificationFormat::Json,
            Some(Kind::Slack) => NotificationFormat::Slack,
            Some(Kind::Discord) => NotificationFormat::Discord,
            Some(Kind::Ntfy) => NotificationFormat::Ntfy,
            Some(Kind::Heartbeat) => NotificationFormat::Heartbeat,
            Some(Kind::Email) => NotificationFormat::Email,
        };
        let request = AddReceiverRequest {
            name: name.clone(),
            url,
            format: format.into(),
            title,
            problems_only,
            with_log_line,
        };
        let request = session.connection.request(request);
        let added = session.connection.notifications().add_receiver(request).await;
        added.map_err(Failure::call("add the receiver"))?;
        if no_test {
            return session.output.line(name);
        }

        // A receiver whose test message fails is removed again.
        match test(session, &name).await {
            Ok(line) => session.output.line(line),
            Err(failure) => {
                remove(session, &name).await?;
                let advice = "it was not added: check the URL and --type, or use --no-test";
                Err(Failure::Invalid(format!("{failure}; {advice}")))
            }
        }
    }
}

/// Returns the line that reports the success.
async fn test(session: &Session, name: &str) -> Result<String, Failure> {
    let request = session.connection.request(ReceiverRequest { name: name.to_owned() });
    let reply = session.connection.notifications().test_receiver(request).await;
    let receiver = reply.map_err(Failure::call(format!("notify {}", one_line(name))))?.into_inner();
    Ok(format!("{name}: {} accepted a test of type {}", receiver.host, kind(&receiver)))
}

async fn remove(session: &Session, name: &str) -> Result<(), Failure> {
    let request = session.connection.request(ReceiverRequest { name: name.to_owned() });
    let reply = session.connection.notifications().remove_receiver(request).await;
    reply.map(drop).map_err(Failure::call(format!("remove receiver {}", one_line(name))))
}

async fn list(session: &mut Session, options: &ListOptions) -> Result<(), Failure> {
    let request = session.connection.request(Default::default());
    let reply = session.connection.notifications().list_receivers(request).await;
    let receivers = reply.map_err(Failure::call("list receivers"))?.into_inner().receivers;
    let rows = Vec::from_iter(receivers.iter().map(row));
    session.output.list(without_empty_last(COLUMNS, &rows), &rows, options)
}

fn kind(receiver: &ReceiverSummary) -> String {
    format!("{:?}", receiver.format()).to_lowercase()
}

fn row(receiver: &ReceiverSummary) -> Value {
    let seconds = receiver.delivered_at;
    let delivered_at = (seconds != 0).then_some(Timestamp { seconds, nanos: 0 });
    json!({
        "ID": receiver.name,
        "Name": receiver.name,
        "Type": kind(receiver),
        "Host": receiver.host,
        "ProblemsOnly": receiver.problems_only,
        "LastDelivery": skep_docker_json::time::ago_or_nothing(delivered_at.as_ref()),
        "Queued": receiver.queued,
        "Error": receiver.error,
    })
}
