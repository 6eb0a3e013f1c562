//! `skep swarm upgrade`.

use std::time::Duration;

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    findings,
    output::Output,
    question,
    remote::ssh_script::{Script, ScriptError},
    target::Target,
};
use skep_diagnosis::{Finding, Severity};
use skep_proto::{
    skep::{DiagnoseRequest, GetRaftStatusRequest},
    swarmkit::raft_member_status::Reachability,
    version::{self, CURRENT},
};
use zeroize::Zeroizing;

use super::{
    machine::{Machine, failed},
    members::{self, Member, SSH_LABEL, wait_for},
    notes, obstacles, refuse,
    release::{Release, numbers},
    until_interrupted,
};
use crate::swarm::unlock_key;

/// Writes a backup to the path `$1`, sealed with the line of the input unless that is empty. With
/// `keep` in `$2`, a file that exists stays.
const BACK_UP: &str = r#"IFS= read -r key; mkdir -p "${1%/*}"
if [ "$2" = keep ] && [ -e "$1" ]; then exit; fi
echo "$key" | skep backup create --force ${key:+--passphrase-file /dev/stdin} "$1""#;
/// The exit codes of `restart.sh` if the new version has not started.
const EXIT_WENT_BACK: u8 = 3;
const EXIT_STAYS_DOWN: u8 = 4;

/// Install a release on all machines over SSH, one at a time
///
/// First reaches every machine, runs 'skep doctor', shows the upgrade notes and saves a backup. No
/// container restarts. A machine whose new skepd does not start gets its old one back, and the
/// upgrade stops there. After an interruption, run it again.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  skep swarm upgrade target/packages
  skep swarm upgrade --dry-run https://files.example.org/skep")]
pub struct Upgrade {
    /// Folder or HTTPS address of the release, which must be that of this skep
    release: String,
    /// Only examine the machines, and print the notes and the plan
    #[arg(long)]
    dry_run: bool,
    /// Continue although 'skep doctor' finds problems
    #[arg(long)]
    force: bool,
    /// Do not ask
    #[arg(short, long)]
    yes: bool,
}

/// A machine with `skepd`.
struct Turn {
    machine: Machine,
    name: String,
    /// The ID of its daemon's node.
    node_id: String,
    is_manager: bool,
    /// The version that it runs.
    running: String,
    /// The version that it gets.
    wanted: String,
}

impl Turn {
    fn is_done(&self) -> bool {
        self.running == self.wanted && self.machine.facts.skepd == self.wanted
    }
}

impl Upgrade {
    /// Upgrades the swarm of `target`.
    pub async fn run(self, target: &Target, timeout: Duration) -> Result<(), Failure> {
        let release = Release::open(&self.release)?;
        let swarm = target.open_any_version(timeout).await?;
        until_interrupted(self.upgrade(target, &swarm, &release)).await
    }

    async fn upgrade(
        &self,
        target: &Target,
        swarm: &Connection,
        release: &Release,
    ) -> Result<(), Failure> {
        let mut output = Output::stdout();
        let turns = plan(target, swarm, release).await?;
        let due = Vec::from_iter(turns.iter().filter(|turn| !turn.is_done()));
        // A repeat must find the backup again, whichever manager leads then.
        let keeper = turns.iter().filter(|turn| turn.is_manager).min_by_key(|turn| &turn.node_id);
        let (Some(keeper), Some(oldest)) =
            (keeper, due.iter().min_by_key(|turn| numbers(&turn.running)))
        else {
            return output.line("All machines run this release already.");
        };
        let has_begun = turns.iter().any(|turn| turn.is_manager && turn.running == turn.wanted);
        // The new version has checks that the old one lacked. They must not keep the swarm mixed.
        if has_problems(swarm).await? && !self.force && !has_begun {
            return Err(Failure::Invalid(
                "the swarm has problems, and nothing was changed; resolve them, or add --force"
                    .into(),
            ));
        }

        notes::after(&oldest.running).iter().try_for_each(|line| output.line(line))?;
        output.line("The machines in their order:")?;
        for Turn { name, running, wanted, .. } in &due {
            output.line(one_line(&format!("  {name}: {running} to {wanted}")))?;
        }
        if self.dry_run {
            return Ok(());
        }
        if !self.yes {
            question::confirm("Upgrade these machines?", "nothing was changed")?;
        }

        let key = Zeroizing::new(format!("{}\n", *unlock_key::current(swarm).await?));
        let backup = back_up(keeper, &key, has_begun).await?;
        for turn in due {
            upgrade_machine(swarm, turn, release, &key, &backup).await?;
        }
        output.line(format!(
            "All machines with skepd run {}. The state from before is in {backup}.\n\
             Upgrade skep on other laptops and in pipelines, and run 'skep doctor'.",
            keeper.wanted
        ))
    }
}

/// Prints the problems that `skep doctor` finds, and returns whether there are any.
async fn has_problems(swarm: &Connection) -> Result<bool, Failure> {
    eprintln!("Checking the swarm");
    let reply = swarm.diagnosis().diagnose(swarm.request(DiagnoseRequest::default())).await;
    let found = reply.map_err(Failure::call("check the swarm"))?.into_inner().findings;
    let problems = Vec::from_iter(found.into_iter().map(Finding::from).filter(Finding::is_problem));
    for line in problems.iter().flat_map(|problem| findings::lines(problem, Severity::as_str)) {
        eprintln!("{line}");
    }
    Ok(!problems.is_empty())
}

/// Examines all machines with `skepd`, and returns them in their order: followers, the leader, and
/// workers. Fails with the obstacles of all of them.
async fn plan(
    target: &Target,
    swarm: &Connection,
    release: &Release,
) -> Result<Vec<Turn>, Failure> {
    let status = swarm.status().await?;
    if let Err(old) = version::check(&status.version) {
        return Err(Failure::Invalid(format!(
            "the swarm {old}. By hand, {}; see 'From an older release' in docs/operations/upgrade.md",
            version::upgrade_step()
        )));
    }
    let mut members = members::list(swarm).await?;
    members.sort_by_key(|member| member.manager().map_or(2, |manager| u8::from(manager.leader)));

    let (mut turns, mut obstacles) = (Vec::new(), Vec::new());
    for member in &members {
        let name = one_line(member.name());
        if member.daemon.is_none() {
            eprintln!("{name}: it has no skepd, and stays as it is");
            continue;
        }
        let host = member.host(target, &status.node_id)?;
        let advice = format!(
            "If {} is not its address, run 'skep node update --label-add {SSH_LABEL}=ssh://USER@HOST {name}'. If it has left, run {}",
            host.url,
            member.removal()
        );
        match Machine::examine(host, Some(release), swarm.timeout()).await {
            Ok(machine) => match turn(member, machine, release, &advice) {
                Ok(turn) => turns.push(turn),
                Err(found) => obstacles.extend(found.iter().map(|text| format!("{name}: {text}"))),
            },
            Err(failure) => obstacles.push(format!("{failure}. {advice}")),
        }
    }
    refuse(&obstacles).map(|()| turns)
}

/// Returns the turn of a machine, or its obstacles. `advice` says how to correct its address.
fn turn(
    member: &Member,
    machine: Machine,
    release: &Release,
    advice: &str,
) -> Result<Turn, Vec<String>> {
    let mut found = obstacles::of_system(&machine.facts);
    let wanted =
        release.version_for(&machine.facts).map_err(|why| found.push(why.to_string())).ok();
    let status = match machine.membership() {
        Ok(Some(status)) if member.has_id(&status.node_id) => Some(status),
        _ if machine.facts.lack_of_root.is_some() => None,
        Ok(_) => return Err(vec![format!("another machine answers. {advice}")]),
        Err(why) => return Err(vec![why.to_string()]),
    };

    let Some((status, wanted)) = status.zip(wanted) else { return Err(found) };
    found.extend(why_not(&status.version, &wanted));
    if !found.is_empty() {
        return Err(found);
    }
    let (node_id, running) = (status.node_id.clone(), status.version.clone());
    let (name, is_manager) = (member.name().to_owned(), member.manager().is_some());
    Ok(Turn { machine, name, node_id, is_manager, running, wanted })
}

/// Returns why a daemon of one version cannot be upgraded to another.
fn why_not(running: &str, wanted: &str) -> Option<String> {
    if numbers(wanted) < numbers(running) {
        return Some(format!("it runs {running}, and the release is the older {wanted}"));
    }
    // Only the client of a release has its notes, and knows what it works with.
    if numbers(wanted).iter().take(2).ne(numbers(CURRENT).iter().take(2)) {
        let advice = if numbers(wanted) < numbers(CURRENT) {
            "name the newer release"
        } else {
            "first install its client, with 'sh install.sh --client'"
        };
        return Some(format!("the release is {wanted}, and this skep is {CURRENT}; {advice}"));
    }
    let old = version::check(running).err()?;
    Some(format!("it {old}; upgrade it by hand, as in docs/operations/upgrade.md"))
}

/// Saves the swarm's state on a manager, and returns where. A locked swarm's backup is sealed with
/// its unlock key. An upgrade that has begun keeps the backup from before.
async fn back_up(manager: &Turn, key: &str, has_begun: bool) -> Result<String, Failure> {
    let host = &manager.machine.host;
    let path = format!("/var/backups/skep-before-{}.backup", manager.wanted);
    if !has_begun {
        manager.machine.report("saving a backup of the swarm's state");
    }
    let arguments = &[path.as_str(), if has_begun { "keep" } else { "replace" }];
    let script = Script { text: BACK_UP, arguments, input: key.as_bytes(), needs_root: true };
    host.run(script).await.map_err(failed(host, "save a backup"))?;

    let seal = if key.trim().is_empty() { "" } else { ", with the unlock key as its passphrase" };
    Ok(format!("{path} on {}{seal}", one_line(&manager.name)))
}

async fn upgrade_machine(
    swarm: &Connection,
    turn: &Turn,
    release: &Release,
    key: &str,
    backup: &str,
) -> Result<(), Failure> {
    let Turn { machine, running, wanted, .. } = turn;
    machine.install(release, false).await?;
    wait_for(machine, "the swarm did not become ready for its restart", async || {
        check_members(swarm, turn).await
    })
    .await?;

    machine.report("restarting skepd");
    let script = Script {
        text: include_str!("restart.sh"),
        arguments: &[],
        input: key.as_bytes(),
        needs_root: true,
    };
    let stopped = |output: &str, result: String| {
        Failure::Invalid(format!(
            "{}: Skep {wanted} did not start:\n{output}\n{result}",
            machine.host.host
        ))
    };
    match machine.host.run(script).await {
        Ok(_) => {}
        Err(ScriptError::Failed { code: EXIT_WENT_BACK, output }) => {
            return Err(stopped(
                &output,
                format!(
                    "It runs {running} again, and the upgrade has stopped. The two versions work together. Run the command again when the cause is fixed"
                ),
            ));
        }
        Err(ScriptError::Failed { code: EXIT_STAYS_DOWN, output }) => {
            return Err(stopped(
                &output,
                format!(
                    "{running} is installed again, but does not start either; see 'journalctl -u skepd' there. The upgrade has stopped. To go back without a quorum, see docs/guides/restores.md; the backup is {backup}"
                ),
            ));
        }
        Err(error) => return Err(failed(&machine.host, "restart skepd")(error)),
    }

    let daemon = machine.connect().await?;
    wait_for(machine, "it did not return to the swarm", async || {
        has_returned(swarm, &daemon, turn).await
    })
    .await?;
    machine.report(format_args!("runs {wanted}"));
    Ok(())
}

/// Fails unless all managers work, and the machine's daemon is ready.
async fn check_members(connection: &Connection, turn: &Turn) -> Result<(), Failure> {
    for member in members::list(connection).await? {
        let is_lost =
            member.manager().is_some_and(|it| it.reachability() != Reachability::Reachable);
        let is_away =
            member.daemon.as_ref().is_some_and(|node| node.id == turn.node_id && !node.is_ready());
        if is_lost || is_away {
            return Err(Failure::Invalid(one_line(&format!("{} is not ready", member.name()))));
        }
    }
    Ok(())
}

/// Fails unless the machine runs the new version, and counts for the quorum again if it did before.
async fn has_returned(swarm: &Connection, daemon: &Connection, turn: &Turn) -> Result<(), Failure> {
    let running = daemon.status().await?.version;
    if running != turn.wanted {
        return Err(Failure::Invalid(one_line(&format!(
            "it runs {running}; see 'systemctl cat skepd' there"
        ))));
    }
    if !turn.is_manager {
        return check_members(swarm, turn).await;
    }

    // The leader answers this, so the manager is connected to it again.
    check_members(daemon, turn).await?;
    let raft = daemon.raft().get_raft_status(daemon.request(GetRaftStatusRequest {})).await;
    let raft = raft.map_err(Failure::call("read its raft status"))?.into_inner();
    let is_stalled = raft.members.iter().any(|member| member.unreachable_seconds > 0);
    if raft.leader_raft_id == 0 || raft.applied_index < raft.commit_index || is_stalled {
        return Err(Failure::Invalid("its log has not caught up".to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_previous_release_is_upgraded_and_only_to_that_of_this_client() {
        let previous = format!("{}.0", version::OLDEST_SUPPORTED);
        for (running, wanted, expected) in [
            (previous.as_str(), CURRENT, ""),
            (CURRENT, CURRENT, ""),
            (CURRENT, &previous, "the older"),
            (&previous, &previous, "name the newer release"),
            (CURRENT, "99.0.0", "install its client"),
            ("0.7.0", CURRENT, "upgrade it by hand"),
        ] {
            let found = why_not(running, wanted).unwrap_or_default();
            assert!(
                found.contains(expected) && found.is_empty() == expected.is_empty(),
                "{running} to {wanted}: {found}"
            );
        }
    }
}
