//! Which machines a new round has, and what a cancellation leaves.

use tokio::time::Instant;

use super::*;
use crate::machines::round;

fn turns(round: &RebootRound) -> String {
    let turns = round.machines.iter().map(|turn| action(&turn.node_id, turn.daemon_only));
    turns.collect::<Vec<_>>().join(", ")
}

fn new_round(case: &Case) -> String {
    let round = case.round();
    if round.number == 0 { "none".into() } else { turns(&round) }
}

#[tokio::test(start_paused = true)]
async fn a_request_takes_the_workers_first_and_only_the_machines_that_it_covers() {
    let table = "
        managers=1                              | reboot node2, reboot node3, reboot node1
        managers=2                              | reboot node1, reboot node3, reboot node2
        --dry-run                               | none
        name=node3                              | reboot node3
        name=node3 --daemon-only needs-reboot@3 | restart node3
        name=daemon paired                      | reboot node2
        name=node2 paired                       | reboot node2
        --if-needed                             | none
        --if-needed needs-reboot outdated@3     | reboot node2, restart node3
        --if-needed --daemon-only needs-reboot  | none
        no-systemd                              | reboot node3, reboot node1
        no-systemd name=node2                   | refused: node2: its skepd…
        old-skepd name=node2                    | refused: node2: its skepd is too old…
        no-access name=node2                    | refused: node2: it is turned off…
        simulated                               | reboot node3, reboot node1
        simulated name=node2                    | refused: node2: it is simulated…
        silent@1 silent@2 silent@3              | refused: node1 is left out…
        name=node9                              | refused: node node9 not found
        managers=1,2                            | refused: of two managers…
        managers=1,2 name=node3                 | reboot node3
        locked                                  | refused: the swarm is locked…
        docker-28                               | refused: manager node2 is a stock manager…
        name=node3 Waiting                      | refused: machines are being rebooted…
        name=node3 Waiting automatic            | reboot node3
        name=node3 Emptying automatic           | refused: machines are being rebooted…
    ";

    check(table, async |case| {
        let request = StartRebootsRequest {
            node_ids: case.state.value("name").into_iter().map(str::to_owned).collect(),
            daemon_only: case.state.has("--daemon-only"),
            if_needed: case.state.has("--if-needed"),
            dry_run: case.state.has("--dry-run"),
        };
        match case.maintenance.start_round(&request).await {
            Ok(_) => new_round(case),
            Err(status) => format!("refused: {}", status.message()),
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_window_has_one_attempt_for_a_machine_that_needs_it() {
    let table = "
        window needs-reboot                      | reboot node2
        window outdated                          | restart node2
        window needs-reboot@3                    | none
        closed-window needs-reboot               | none
        window needs-reboot new-leader           | none
        window needs-reboot no-systemd           | none
        window needs-reboot docker-28@3          | none
        window needs-reboot Failed@3             | none
        window needs-reboot Cancelled@3          | none
        window needs-reboot Failed 24h           | reboot node2
        window needs-reboot Done had-turn        | none
        window needs-reboot Done@3 had-turn next | reboot node2
    ";
    check(table, async |case| {
        let is_settled = !case.state.has("new-leader");
        round::pass(&case.maintenance, is_settled, &Mutex::new(Instant::now())).await.unwrap();
        new_round(case)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_cancellation_undoes_only_what_the_round_has_done_before_its_command() {
    let table = "
        Emptying moving                         | Cancelled, in service, reboot node2
        Waiting moving                          | Cancelled, out, reboot node2
        Restarting@3 had-turn next empty next@1 | Restarting, out, reboot node3, reboot node2
        Failed empty                            | Failed, out, reboot node2
    ";
    check(table, async |case| {
        let round = case.maintenance.cancel_round().await.unwrap();
        let is_out = reboots::is_stopped(&case.maintenance.store.view(), "node2");
        let machine = if is_out { "out" } else { "in service" };
        format!("{:?}, {machine}, {}", round.phase(), turns(&round))
    })
    .await;
}
