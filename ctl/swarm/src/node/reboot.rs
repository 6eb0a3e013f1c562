//! `skep node reboot`.

use serde_json::json;
use skep_ctl_base::{
    errors::{Failure, one_line},
    name_arg::NameArg,
    output::{Column, column},
    resolve::resolve_nodes,
    session::Session,
};
use skep_ctl_operations::wait::WaitOptions;
use skep_proto::skep::{
    CancelRebootsRequest, GetRebootsRequest, RebootRound, RebootedMachine, StartRebootsRequest,
    reboot_round::Phase,
};
use skep_records::reboots::{current, has_ended};
use tonic::{Code, Status};

const COLUMNS: &[Column] = &[column("Node", "NODE"), column("Action", "ACTION")];

/// Reboot machines, one at a time
///
/// Each machine waits for a healthy swarm. Its tasks move, or stop with their full time; those with
/// data wait for it. The leader runs the round, so it continues if this machine reboots too.
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("machines").required(true).args(["nodes", "all", "cancel"]),
    after_help = "Examples:
  skep node reboot worker-1
  skep node reboot --all --if-needed
  skep node reboot --all --daemon-only"
)]
pub struct Reboot {
    /// All machines that run skepd.service
    #[arg(long)]
    all: bool,
    /// Only where updates ask for it; restart just skepd where that is enough
    #[arg(long)]
    if_needed: bool,
    /// Restart skepd instead; containers keep running
    #[arg(long)]
    daemon_only: bool,
    /// Print the machines in their order; change nothing
    #[arg(long)]
    dry_run: bool,
    /// End the round that is in progress
    #[arg(long, conflicts_with_all = ["if_needed", "daemon_only", "dry_run"])]
    cancel: bool,
    #[command(flatten)]
    wait: WaitOptions,
    /// IDs, ID prefixes, host names, or 'self'
    #[arg(add = NameArg::NODE)]
    nodes: Vec<String>,
}

impl Reboot {
    pub(crate) async fn run(self, mut session: Session) -> Result<(), Failure> {
        if self.cancel {
            return cancel(session).await;
        }

        let round = self.start(&session).await?;
        for warning in &round.warnings {
            eprintln!("Warning: {}", one_line(warning));
        }
        if round.machines.is_empty() {
            let what = if self.daemon_only {
                "a restart of skepd"
            } else {
                "a reboot or a restart of skepd"
            };
            return session.output.line(format!("No machine needs {what}"));
        }

        if self.dry_run {
            let row = |machine: &RebootedMachine| {
                let action = if machine.daemon_only { "restart skepd" } else { "reboot" };
                json!({ "Node": machine.hostname, "Action": action })
            };
            return session.output.table(COLUMNS, round.machines.iter().map(row));
        }

        if !self.wait.is_detached() {
            self.follow(&session, &round).await?;
        }
        round
            .machines
            .iter()
            .try_for_each(|machine| session.output.line(one_line(&machine.hostname)))
    }

    async fn start(&self, session: &Session) -> Result<RebootRound, Failure> {
        let connection = &session.connection;
        let nodes = resolve_nodes(connection, &self.nodes).await?;
        let node_ids = nodes.into_iter().map(|node| node.id).collect();
        let Reboot { daemon_only, if_needed, dry_run, .. } = *self;
        let request = StartRebootsRequest { node_ids, daemon_only, if_needed, dry_run };
        let started = connection.maintenance().start_reboots(connection.request(request)).await;
        Ok(started.map_err(failure("reboot"))?.into_inner())
    }

    async fn follow(&self, session: &Session, started: &RebootRound) -> Result<(), Failure> {
        let texts = ("the round", "see 'skep doctor', or run 'skep node reboot --cancel'");
        let list = async || Ok(vec![last_round(session).await?]);
        let round =
            self.wait.until_ended(vec![started.clone()], texts, list, step).await?.remove(0);

        let done = round.machines.iter().filter(|machine| machine.is_done).count();
        let total = started.machines.len();
        let why = match round.phase() {
            Phase::Done if done == total => return Ok(()),
            Phase::Done | Phase::Cancelled => "it was cancelled".to_owned(),
            _ => one_line(&round.message),
        };
        Err(Failure::Rollout(format!(
            "the round has stopped after {done} of {total} machines: {why}"
        )))
    }
}

async fn last_round(session: &Session) -> Result<RebootRound, Failure> {
    let request = session.connection.request(GetRebootsRequest {});
    let round = session.connection.maintenance().get_reboots(request).await;
    Ok(round.map_err(failure("follow the round"))?.into_inner())
}

async fn cancel(mut session: Session) -> Result<(), Failure> {
    if has_ended(&last_round(&session).await?) {
        return session.output.line("No round is in progress");
    }
    let request = session.connection.request(CancelRebootsRequest {});
    let round = session.connection.maintenance().cancel_reboots(request).await;
    let round = round.map_err(failure("cancel the round"))?.into_inner();
    session.output.line(match current(&round).filter(|_| !has_ended(&round)) {
        Some(last) => {
            format!("The round ends after {}, which is restarting", one_line(&last.hostname))
        }
        None => "The round has ended".to_owned(),
    })
}

fn failure(doing: &'static str) -> impl FnOnce(Status) -> Failure {
    move |status| match status.code() {
        Code::Unimplemented => {
            Failure::Invalid("the leader is a stock manager; finish the takeover".into())
        }
        _ => Failure::call(doing)(status),
    }
}

/// Describes the current step of a round of reboots.
fn step(round: &RebootRound) -> String {
    match (round.phase(), current(round)) {
        (Phase::Emptying, Some(machine)) => {
            format!("{}: moving and stopping its tasks", machine.hostname)
        }
        (Phase::Restarting, Some(machine)) if machine.daemon_only => {
            format!("{}: restarting skepd", machine.hostname)
        }
        (Phase::Restarting, Some(machine)) => format!("{}: rebooting", machine.hostname),
        _ if round.message.is_empty() => String::new(),
        _ => format!("waiting: {}", round.message),
    }
}
