//! One step of a round in which node2 has its turn.

use std::time::Duration;

use tokio::time::Instant;

use super::*;
use crate::machines::round;

/// The phase, whether node2 has had its turn or is out of service, the commands, and the message.
async fn step(case: &Case) -> String {
    let ago = Duration::from_secs(if case.state.has("just-commanded") { 59 } else { 60 });
    let commanded_at = Mutex::new(Instant::now() - ago);
    let result = round::pass(&case.maintenance, !case.state.has("new-leader"), &commanded_at).await;
    let round = case.round();
    let mut outcome = vec![format!("{:?}", round.phase())];
    if reboots::current(&round).is_none() {
        outcome.push("had turn".into());
    }
    if reboots::is_stopped(&case.maintenance.store.view(), "node2") {
        outcome.push("out".into());
    }
    outcome.extend(case.group.asked());
    outcome.append(&mut case.manager.commands.lock());
    outcome.extend(result.err().map(|_| "error".into()));
    outcome.extend(Some(round.message).filter(|message| !message.is_empty()));
    outcome.join(", ")
}

#[tokio::test(start_paused = true)]
async fn a_machine_is_taken_out_only_if_the_swarm_can_do_without_it() {
    let table = "
        Waiting                  | Emptying, out
        Waiting daemon-only      | Restarting
        Waiting unreachable@3    | Waiting, manager node3 does not answer, or is still joining
        Waiting learner@3        | Waiting, manager node3 does not answer, or is still joining
        Waiting learner          | Emptying, out
        Waiting managers=1,2     | Waiting, of two managers…
        Waiting managers=1,3     | Emptying, out
        Waiting managers=2       | Emptying, out
        Waiting down@3           | Waiting, node node3 is not ready
        Waiting down@3 drained@3 | Emptying, out
        Waiting empty@3          | Waiting, node node3 is not ready
        Waiting locked           | Waiting, the swarm is locked…
        Waiting docker-28@3      | Waiting, manager node3 is a stock manager…
        Waiting skep-0.7@3       | Emptying, out
        Waiting problem          | Waiting, a disk is full
    ";
    check(table, step).await;
}

#[tokio::test(start_paused = true)]
async fn a_reboot_interrupts_no_other_work() {
    let table = "
        Waiting backup                         | Waiting, the backup…
        Waiting meanwhile=backup               | Waiting, the backup…
        Waiting dpkg                           | Waiting, dpkg is running on node2
        Waiting dpkg daemon-only               | Waiting, dpkg is running on node2
        Waiting dpkg@3                         | Emptying, out
        Emptying empty dpkg                    | Waiting, dpkg is running on node2
        Restarting empty dpkg                  | Waiting, dpkg is running on node2
        Waiting move                           | Waiting, a volume is being moved or copied
        Waiting deployment                     | Waiting, stack shop is being deployed
        Waiting image-update                   | Waiting, web is being updated
        Waiting draining@3                     | Waiting, node node3 is being drained
        Waiting task updating                  | Waiting, service web is being updated
        Waiting task rolling-back              | Waiting, service web is being updated
        Waiting task canary                    | Waiting, service web is being updated
        Waiting task failed-update             | Emptying, out
        Waiting job-task                       | Waiting, task…
        Waiting job-task exited                | Emptying, out
        Waiting job-task@3                     | Emptying, out
        Waiting task starting                  | Waiting, service web is starting
        Waiting task@3 starting                | Emptying, out
        Waiting task@3 starting returned@3     | Waiting, service web is starting
        Waiting job-task@3 starting returned@3 | Emptying, out
    ";
    check(table, step).await;
}

#[tokio::test(start_paused = true)]
async fn each_machine_needs_its_own_window_to_be_open_at_its_turn() {
    let table = "
        Waiting@3 automatic had-turn window@3 next window        | Emptying, out
        Waiting@3 automatic had-turn window@3 next closed-window | Postponed
        Waiting automatic                                        | Postponed
        Waiting closed-window                                    | Emptying, out
    ";
    check(table, step).await;
}

#[tokio::test(start_paused = true)]
async fn a_turn_begins_only_if_it_is_still_possible_and_needed() {
    let table = "
        Waiting removed                        | Failed, node node2 was removed
        Waiting silent                         | Waiting, node2: no skepd…
        Waiting old-skepd                      | Waiting, node2: its skepd is too old…
        Waiting no-access                      | Waiting, node2: it is turned off…
        Waiting no-systemd                     | Waiting, node2: its skepd does not run as…
        Waiting meanwhile=Cancelled            | Cancelled
        Waiting rebooted                       | Waiting, had turn
        Waiting restarted                      | Emptying, out
        Waiting daemon-only restarted          | Waiting, had turn
        Waiting daemon-only restarted outdated | Restarting
    ";
    check(table, step).await;
}

#[tokio::test(start_paused = true)]
async fn a_round_waits_for_half_an_hour_or_while_its_window_is_open() {
    let table = "
        Waiting problem 10m                    | Waiting, a disk is full
        Waiting problem 30m                    | Failed, it has waited…
        Waiting problem 30m new-leader         | Waiting, a disk is full
        Waiting problem 30m automatic window   | Waiting, a disk is full
        Waiting problem 30m automatic had-turn | Failed, had turn, it has waited…
        Waiting problem had-turn               | Waiting, had turn, a disk is full
        Waiting had-turn                       | Done, had turn
    ";
    check(table, step).await;
}

#[tokio::test(start_paused = true)]
async fn only_an_empty_machine_of_a_complete_swarm_gets_its_command() {
    let table = "
        Emptying stopping                         | Emptying, out
        Emptying empty                            | Restarting, out
        Emptying empty learner@3                  | Waiting, manager node3…
        Emptying returned                         | Failed, node2 has restarted, or…
        Restarting empty                          | Restarting, out, reboot node2
        Restarting daemon-only                    | Restarting, restart node2
        Restarting empty learner@3                | Waiting, manager node3…
        Restarting empty learner@3 just-commanded | Restarting, out
        Restarting empty deposed                  | Restarting, out, error
        Restarting empty managers=2,1,3           | Restarting, out, transfer
        Restarting empty managers=2               | Restarting, out, reboot node2
        Restarting empty refuses                  | Failed, node2 has refused: no
        Restarting empty disconnects              | Restarting, out, reboot node2
    ";
    check(table, step).await;
}

#[tokio::test(start_paused = true)]
async fn a_turn_ends_when_the_machine_is_back_or_overdue() {
    let table = "
        Restarting empty silent                | Restarting, out
        Restarting empty rebooted              | Restarting, out
        Restarting returned rebooted           | Waiting, had turn
        Restarting returned rebooted 10m       | Waiting, had turn
        Restarting returned restarted          | Failed, skepd or Docker has restarted…
        Restarting daemon-only restarted       | Waiting, had turn
        Restarting daemon-only restarted empty | Waiting, had turn, out
        Restarting empty 10m                   | Failed, node2 has not restarted
        Restarting empty silent 10m            | Failed, out, node2 has not returned…
        Restarting empty silent 10m new-leader | Restarting, out
    ";
    check(table, step).await;
}
