//! Texts that commands read from files and from standard input, as editors and shells save them.

use std::process::Command;

use skep_proto::{skep::DaemonState, swarmkit::task_spec::Runtime};

use crate::support::{FakeDaemon, World};

/// A text in each encoding that editors offer.
fn saved(text: &str) -> [(&'static str, Vec<u8>); 4] {
    let wide = |mark: &[u8], order: fn(u16) -> [u8; 2]| -> Vec<u8> {
        mark.iter().copied().chain(text.encode_utf16().flat_map(order)).collect()
    };
    [
        ("UTF-8", text.as_bytes().to_vec()),
        ("UTF-8 with a byte-order mark", [b"\xEF\xBB\xBF", text.as_bytes()].concat()),
        ("UTF-16, little-endian", wide(b"\xFF\xFE", u16::to_le_bytes)),
        ("UTF-16, big-endian", wide(b"\xFE\xFF", u16::to_be_bytes)),
    ]
}

/// Creates a service with an env file, and gives its environment, or what the command printed if
/// there is no service.
fn environment(daemon: &FakeDaemon, file: &str, content: &[u8]) -> Result<Vec<String>, String> {
    std::fs::write(file, content).unwrap();
    daemon.world().services.clear();
    let shown = daemon.skep(&["service", "create", "--detach", "--env-file", file, "nginx"]);
    let created = daemon.world().services.pop().ok_or(shown)?;
    match created.spec.unwrap().task.unwrap().runtime.clone() {
        Some(Runtime::Container(container)) => Ok(container.env),
        other => panic!("no container but {other:?}"),
    }
}

#[test]
fn an_env_file_is_the_same_however_it_was_saved() {
    let daemon = FakeDaemon::start(World::active());
    let file = daemon.file("app.env", "");
    let mut files = saved("A=1\r\n# ours\r\n\r\nB=\u{FC}\r\n").to_vec();
    files.push(("line ends of old systems", "A=1\rB=\u{FC}".into()));
    let read = files.iter().map(|(how, bytes)| (how, environment(&daemon, &file, bytes)));
    let wrong: Vec<_> =
        read.filter(|(_, read)| *read != Ok(vec!["A=1".into(), "B=\u{FC}".into()])).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_line_that_is_no_variable_is_refused_with_its_number() {
    let daemon = FakeDaemon::start(World::active());
    let file = daemon.file("app.env", "");
    let lines: [&[u8]; 5] = [b"export B=2", b"B = 2", b"B: 2", b"B=M\xFCller", b"B=\0"];
    let read = lines.map(|line| environment(&daemon, &file, &[b"A=1\n", line, b"\n"].concat()));
    let explained = |shown: &String| shown.contains(&file) && shown.contains("line 2");
    let wrong: Vec<_> = read.iter().filter(|read| !read.as_ref().is_err_and(explained)).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The limit is processor time, which other load on the machine does not use up.
#[test]
fn an_env_file_of_thousands_of_lines_is_read_within_seconds() {
    let daemon = FakeDaemon::start(World::active());
    let lines: String = (0..20_000).map(|number| format!("NAME{number}=1\n")).collect();
    let output = Command::new("sh")
        .args(["-c", r#"ulimit -t 5; exec "$0" service create --detach --env-file "$1" nginx"#])
        .args([env!("CARGO_BIN_EXE_skep"), &daemon.file("app.env", &lines)])
        .env("SKEP_SOCKET", daemon.socket())
        .envs(skep_testkit::command::NO_IMAGE_LOOKUPS)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn a_token_or_key_is_found_in_a_pipe_however_it_was_saved() {
    let daemon = FakeDaemon::start(World::in_state(DaemonState::Inactive));
    let mut wrong = Vec::new();
    for (how, token) in saved("# for workers\r\n\r\nSWMTKN-1-worker\r\n") {
        let shown = daemon.skep_with_input(&["swarm", "join", "--token", "-", "10.0.0.1"], token);
        if shown != "This node joined a swarm as a worker.\n" {
            wrong.push((how, shown));
        }
    }
    for (how, key) in saved("\"SWMKEY-1-key\"\r\n") {
        let shown = daemon.skep_with_input(&["swarm", "unlock"], key);
        if !shown.is_empty() {
            wrong.push((how, shown));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_certificate_is_the_same_however_it_was_saved() {
    const PEM: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let daemon = FakeDaemon::start(World::active());
    let file = daemon.file("root.pem", "");
    let mut wrong = Vec::new();
    for (how, bytes) in saved(PEM) {
        std::fs::write(&file, bytes).unwrap();
        let rotate = ["swarm", "ca", "--rotate", "--detach", "--ca-cert", &file, "--ca-key", &file];
        let shown = daemon.skep(&rotate);
        let config = daemon.world().cluster.spec.clone().unwrap().ca_config.unwrap_or_default();
        if config.signing_ca_cert != PEM || config.signing_ca_key != PEM {
            wrong.push((how, shown, config));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
