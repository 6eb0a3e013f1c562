//! Transcripts of `skep service logs`.

use skep_proto::{
    log_notice,
    prost_types::Timestamp,
    swarmkit::{LogAttr, LogContext, LogMessage, LogStream, SubscribeLogsMessage},
};
use tonic::Status;

use crate::support::{FakeDaemon, World, worker};

fn daemon() -> FakeDaemon {
    let mut world = World::active();
    world.nodes.push(worker("worker2", "w2"));
    let daemon = FakeDaemon::start(world);
    daemon.skep(&["service", "create", "-d", "--name", "web", "--replicas", "2", "nginx"]);
    daemon
}

fn line(
    slot: u32,
    seconds: i64,
    stream: LogStream,
    text: &str,
) -> Result<SubscribeLogsMessage, Status> {
    let message = LogMessage {
        context: Some(LogContext {
            service_id: "service1".into(),
            node_id: "worker2".into(),
            task_id: format!("service1-task{slot}"),
        }),
        timestamp: Some(Timestamp { seconds, nanos: 0 }),
        stream: stream.into(),
        data: text.to_owned().into(),
        attrs: vec![LogAttr { key: "tag".into(), value: "x".into() }],
    };
    Ok(SubscribeLogsMessage { messages: vec![message] })
}

fn out(slot: u32, seconds: i64, text: &str) -> Result<SubscribeLogsMessage, Status> {
    line(slot, seconds, LogStream::Stdout, text)
}

#[test]
fn each_log_line_names_its_source() {
    let daemon = daemon();
    let lines = || vec![out(1, 60, "one\n"), line(2, 61, LogStream::Stderr, "two\n")];
    daemon.world().logs = vec![lines(), lines(), lines(), lines()];
    assert_eq!(
        daemon.skep(&["service", "logs", "web"]),
        "web.1.service1-tas@w2    | one\n! web.2.service1-tas@w2    | two\n"
    );
    let arguments = ["service", "logs", "-t", "--no-trunc", "--details", "service1-task1"];
    assert_eq!(
        daemon.skep(&arguments),
        "1970-01-01T00:01:00Z web.1.service1-task1@w2    | tag=x one\n\
         ! 1970-01-01T00:01:01Z web.2.service1-task2@w2    | tag=x two\n"
    );
    assert_eq!(daemon.skep(&["service", "logs", "--raw", "web"]), "one\n! two\n");
    let ids = ["service", "logs", "--no-resolve", "--no-task-ids", "web"];
    assert_eq!(daemon.skep(&ids), "service1.1@worker2    | one\n! service1.2@worker2    | two\n");
    let asked = &daemon.world().logs_asked;
    assert_eq!(asked[0].selector.as_ref().unwrap().service_ids, ["service1"]);
    assert_eq!(asked[1].selector.as_ref().unwrap().task_ids, ["service1-task1"]);
}

#[test]
fn the_pieces_of_a_long_line_are_joined_also_across_a_change_of_leader() {
    let daemon = daemon();
    let [a, b] = ["a", "b"].map(|letter| letter.repeat(16 * 1024));
    let interrupted = vec![out(1, 60, "one\n"), out(1, 61, &a), Err(Status::unavailable(""))];
    let mixed = vec![out(1, 61, &a), out(2, 62, &b), out(1, 61, &a), out(1, 61, "end\n")];
    daemon.world().logs = vec![interrupted, mixed];

    let printed = daemon.skep(&["service", "logs", "--raw", "--follow", "web"]);

    assert!(printed == format!("one\n{a}{a}end\n{b}\n"), "{} bytes", printed.len());
}

#[test]
fn until_leaves_out_later_lines() {
    let daemon = daemon();
    daemon.world().logs = vec![vec![out(1, 60, "one"), out(1, 61, "two")]];
    let until = ["service", "logs", "--raw", "--until", "1970-01-01T00:01:00Z", "web"];
    assert_eq!(daemon.skep(&until), "one\n");
}

#[test]
fn tail_since_and_follow_are_sent_to_the_daemon() {
    let daemon = daemon();
    daemon.skep(&["service", "logs", "--tail", "10", "--since", "1970-01-01T00:10:00Z", "web"]);
    daemon.skep(&["service", "logs", "web"]);
    let asked = &daemon.world().logs_asked;
    let options = asked[0].options.as_ref().unwrap();
    assert_eq!((options.tail, options.follow), (-11, false));
    assert_eq!(options.since.unwrap().seconds, 600);
    assert_eq!(asked[1].options.as_ref().unwrap().tail, 0);
}

#[test]
fn incomplete_logs_end_with_an_error() {
    let daemon = daemon();
    let why = "warning: incomplete log stream. some logs could not be retrieved for the following \
               reasons: node worker2 is not available, task t9 has not been scheduled";
    daemon.world().logs = vec![vec![out(1, 60, "one"), Err(Status::unavailable(why))]];
    assert_eq!(
        daemon.skep(&["service", "logs", "web"]),
        "web.1.service1-tas@w2    | one\n! Error: the logs of web are incomplete: node w2 is not \
         available, task t9 has not been scheduled\nexit 1\n"
    );
}

#[test]
fn followed_logs_continue_when_a_node_is_lost() {
    let daemon = daemon();
    let notice = |text: &str| {
        let mut notice = line(1, 61, LogStream::Stderr, text);
        let attribute = LogAttr { key: log_notice::ATTRIBUTE.into(), value: "manager".into() };
        notice.as_mut().unwrap().messages[0].attrs = vec![attribute];
        notice
    };
    let gone = || notice("node worker2 is not available");
    // After a node is back, its lines are sent again.
    let stream =
        || vec![out(1, 60, "one"), gone(), out(1, 60, "one"), out(1, 61, "two"), out(2, 59, "new")];
    daemon.world().logs = vec![stream(), stream()];
    assert_eq!(
        daemon.skep(&["service", "logs", "--follow", "--no-task-ids", "web"]),
        "web.1@w2    | one\nweb.1@w2    | two\nweb.2@w2    | new\n! Warning: node w2 is not available\n"
    );
    assert_eq!(
        daemon.skep(&["service", "logs", "--follow", "--raw", "web"]),
        "one\ntwo\nnew\n! Warning: node worker2 is not available\n"
    );
}

#[test]
fn followed_logs_continue_after_a_leader_change() {
    let daemon = daemon();
    let lost = || Err(Status::unavailable("the leader was lost"));
    daemon.world().logs = vec![
        vec![out(1, 60, "one"), out(2, 62, "two"), lost()],
        vec![out(1, 60, "one"), out(1, 61, "more"), out(2, 62, "two"), out(2, 63, "end")],
    ];
    assert_eq!(
        daemon.skep(&["service", "logs", "--follow", "--no-task-ids", "--tail", "5", "web"]),
        "web.1@w2    | one\nweb.2@w2    | two\nweb.1@w2    | more\nweb.2@w2    | end\n"
    );
    let world = daemon.world();
    let again = world.logs_asked[1].options.as_ref().unwrap();
    assert_eq!((again.since.unwrap().seconds, again.tail), (60, 0));

    drop(world);
    daemon.world().logs = vec![vec![out(1, 60, "one"), lost()]];
    assert_eq!(
        daemon.skep(&["service", "logs", "--no-task-ids", "web"]),
        "web.1@w2    | one\n! Error: cannot read the logs of web: the leader was lost\nexit 1\n"
    );
}
