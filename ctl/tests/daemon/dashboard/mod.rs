//! `skep dashboard` with a real daemon, in a real browser.

mod swarm;

use std::{
    cell::RefCell,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use skep_testkit::{
    dashboard_process::Dashboard,
    skepd_process::{Skepd, SkepdOptions},
};

use self::swarm::Swarm;
use crate::daemon::skepd::{Daemon, SKEP, programs};

/// Time for a change to arrive, on a busy machine.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// A dashboard for this socket, and the command that uses it in a browser; `None` if the test is
/// skipped.
fn in_browser(script: &str, socket: &Path) -> Option<(Dashboard, Command)> {
    Dashboard::with_script(Path::new(SKEP), socket, Path::new(env!("CARGO_TARGET_TMPDIR")), script)
        .unwrap()
}

/// The URL of a server that accepts every request. A script cannot have one: it runs in a network
/// that the daemon does not reach.
fn start_webhook() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            lines.find(String::is_empty);
            let _ = (&stream).write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n");
            // Closing with an unread body would reset the connection.
            lines.for_each(drop);
        }
    });
    url
}

fn check_with_workers(script: &str, workers: u32) {
    let daemon = Daemon::with_workers(workers);
    let Some((_dashboard, mut command)) = in_browser(script, daemon.socket()) else { return };
    let used = command.env("WEBHOOK", start_webhook()).output().unwrap();
    print!("{}", String::from_utf8_lossy(&used.stdout));
    let error = String::from_utf8_lossy(&used.stderr);
    assert!(used.status.success(), "{error}\nThe daemon's log:\n{}", daemon.log());
}

#[test]
fn a_person_uses_it_in_a_browser() {
    check_with_workers("pages.js", 5);
}

#[test]
fn every_page_shows_a_thousand_workers() {
    check_with_workers("large.js", 1_000);
}

#[test]
fn windows_keep_their_text_and_say_why_they_refuse() {
    check_with_workers("forms.js", 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_tells_of_outages_and_recovers() {
    Swarm::start().await.run("outages.js").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn managers_are_added_promoted_demoted_and_removed() {
    Swarm::start().await.run("membership.js").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_commands_and_metrics_agree_in_random_states() {
    Swarm::start().await.run("agreement.js").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn it_goes_on_when_the_daemon_is_back() {
    let options = SkepdOptions::new(programs().join("skepd"), "manager-1").argument("--init");
    let mut skepd = Skepd::start(options).await.unwrap();
    let mut dashboard = Dashboard::start(Path::new(SKEP), &skepd.control()).unwrap();
    let mut changes = dashboard.changes().unwrap().lines();
    // There is a sign of life every five seconds, so reading alone never times out.
    let mut until = |what: &str| {
        let deadline = Instant::now() + ARRIVAL_TIMEOUT;
        let mut lines = changes.by_ref().take_while(|_| Instant::now() < deadline);
        assert!(lines.any(|line| line.unwrap().contains(what)), "{what}");
    };

    until("\"state\":\"active\"");
    skepd.kill();
    until("cannot connect to its socket");
    skepd.restart().await.unwrap();
    until("\"state\":\"active\"");
    let create = "echo x | \"$0\" config create later -";
    let created =
        Command::new("sh").args(["-c", create, SKEP]).env("SKEP_SOCKET", skepd.control()).output();
    assert!(created.unwrap().status.success());
    until("\"name\":\"later\"");
}

#[tokio::test(flavor = "multi_thread")]
async fn commands_run_in_the_dashboards_process_as_its_own_calls() {
    let options = SkepdOptions::new(programs().join("skepd"), "manager-1");
    let options = options.argument("--log-level=info,skep_node=debug");
    let skepd = Skepd::start(options).await.unwrap();
    skepd.init().await.unwrap();
    let mut dashboard = Dashboard::start(Path::new(SKEP), &skepd.control()).unwrap();
    for (line, code, out, err) in [
        ("service create --detach --name=web --replicas=0 registry.invalid/web", 0, "", ""),
        ("service inspect --format={{.Spec.Name}} web", 0, "web\n", ""),
        ("service inspect nothing", 1, "", "Error: "),
        ("service scale --detach web", 2, "", "web"),
        // Without --detach it waits, and a command of its own would handle Ctrl-C.
        ("node drain manager-1", 0, "manager-1", ""),
    ] {
        let printed = dashboard.run(&line.split(' ').collect::<Vec<_>>()).unwrap();
        let has = |stream: &str, text| printed[stream].as_str().unwrap().contains(text);
        assert!(printed["code"] == code && has("out", out) && has("err", err), "{line}: {printed}");
    }
    let logged = skepd.wait_for("its log line", ARRIVAL_TIMEOUT, async |skepd| {
        let is_own = |line: &str| line.contains("\"dashboard\"") && line.contains("/CreateService");
        skepd.log().lines().any(is_own).then_some(()).ok_or("there is none")
    });
    logged.await.unwrap();
    let dashboard = RefCell::new(dashboard);
    let ended = skepd.wait_for("the dashboard to end", ARRIVAL_TIMEOUT, async |_| {
        dashboard.borrow_mut().interrupt().unwrap().ok_or("it ignores Ctrl-C")
    });
    assert!(!ended.await.unwrap().success());
}

#[test]
fn only_with_tls_and_a_password_others_can_reach_it() {
    let refused = Command::new(SKEP).args(["dashboard", "--listen", "0.0.0.0:0"]).output().unwrap();
    assert_eq!(refused.status.code(), Some(2));
    let error = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(error.contains("add --tls-cert, --tls-key and --password-file"), "{error}");
}

#[test]
#[ignore = "rewrites docs/images: cargo test --workspace --test processes screenshots -- --ignored"]
fn screenshots() {
    let daemon = Daemon::dev(4, &["--demo"]);
    let (_dashboard, mut command) = in_browser("screenshots.js", daemon.socket()).unwrap();
    assert!(command.status().unwrap().success());
}
