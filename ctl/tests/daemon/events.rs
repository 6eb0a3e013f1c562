//! `skep events` against a real daemon, during writes.

use std::thread;

use crate::daemon::skepd::{Daemon, text};

/// Creates configs with these names, one after the other.
fn create(daemon: &Daemon, names: &[String]) {
    for name in names {
        let created = daemon.run(&format!("echo x | skep config create {name} -"));
        assert!(created.status.success(), "{}", text(&created));
    }
}

fn names(prefix: &str, count: u32) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number}")).collect()
}

/// The time of the last change of a config, according to its events.
fn time_of(daemon: &Daemon, config: &str) -> String {
    let format = "{{.UpdatedAt}}";
    text(&daemon.run(&format!("skep config inspect {config} --format '{format}'")))
        .trim()
        .to_owned()
}

const EVENTS: &str =
    "skep events --type config --format '{{.Action}} {{index .Actor.Attributes \"name\"}}'";

#[test]
fn no_event_is_lost_or_repeated_between_history_and_new_events() {
    let daemon = Daemon::init();
    let (past, present) = (names("past", 5), names("present", 40));
    create(&daemon, &past);
    let since = time_of(&daemon, &past[0]);
    // The stream starts while configs are created, and ends when all of them were received, or much
    // too late.
    let command = format!("{EVENTS} --since {since} --until -60s --limit 45");
    let shown = thread::scope(|scope| {
        scope.spawn(|| create(&daemon, &present));
        text(&daemon.run(&command))
    });
    let expected: String =
        past.iter().chain(&present).map(|name| format!("create {name}\n")).collect();
    assert_eq!(shown, expected);
}

#[test]
fn a_stream_with_an_end_in_the_past_ends() {
    let daemon = Daemon::init();
    let all = names("c", 4);
    create(&daemon, &all);
    assert!(daemon.run("skep config rm c1").status.success());
    create(&daemon, &["last".to_owned()]);
    let (since, until) = (time_of(&daemon, &all[2]), time_of(&daemon, "last"));
    assert_eq!(
        text(&daemon.run(&format!("{EVENTS} --since {since} --until {until}"))),
        "create c2\ncreate c3\nremove c1\ncreate last\n"
    );
    assert_eq!(text(&daemon.run(&format!("{EVENTS} --until {until}"))), "");
}
