//! Shell completion: the offered values, and how shells insert them.

use std::{
    io::Write as _,
    os::unix::net::UnixListener,
    path::Path,
    process::{Command, Stdio},
};

use skep_proto::swarmkit::{
    Annotations, Config, ConfigSpec, Network, NetworkSpec, Secret, SecretSpec, Service,
    ServiceSpec, Task,
};
use skep_testkit::requirements::{missing_programs, skipped};

use crate::support::{FakeDaemon, World, transcript, worker};

/// Names with special characters for shells.
const HOSTILE: [&str; 4] = ["my web", "$(touch broken)", "it's; touch broken", "*"];

fn named(name: &str) -> Option<Annotations> {
    Some(Annotations { name: name.into(), ..Annotations::default() })
}

fn service(id: &str, name: &str) -> Service {
    let spec = Some(ServiceSpec { annotations: named(name), ..ServiceSpec::default() });
    Service { id: id.into(), spec, ..Service::default() }
}

fn daemon() -> FakeDaemon {
    let mut world = World::active();
    world.nodes.push(worker("worker2", "w2"));
    world.services =
        vec![service("1abc", "web"), service("2abc", "web-db"), service("1xyz", "api")];
    let of_stack = world.services[2].spec.as_mut().unwrap().annotations.as_mut().unwrap();
    of_stack.labels.insert("com.docker.stack.namespace".into(), "shop".into());
    world.tasks = [("t1", "1abc"), ("t2", "2abc")]
        .map(|(id, service)| Task {
            id: id.into(),
            service_id: service.into(),
            slot: 1,
            ..Task::default()
        })
        .into();
    let spec = Some(NetworkSpec { annotations: named("back"), ..NetworkSpec::default() });
    world.networks.push(Network { id: "n1".into(), spec, ..Network::default() });
    let spec = Some(SecretSpec { annotations: named("key"), ..SecretSpec::default() });
    world.secrets.push(Secret { id: "s1".into(), spec, ..Secret::default() });
    let spec = Some(ConfigSpec { annotations: named("motd"), ..ConfigSpec::default() });
    world.configs.push(Config { id: "c1".into(), spec, ..Config::default() });
    FakeDaemon::start(world)
}

/// The values offered for the last word of a command line.
fn offered(socket: &Path, line: &str) -> Vec<String> {
    let words: Vec<&str> = line.split(' ').collect();
    let shown = transcript(socket, &[&["__complete", "zsh"], words.as_slice()].concat(), "");
    let value = |line: &str| line.split('\t').next().unwrap_or_default().to_owned();
    shown.lines().map(value).collect()
}

#[test]
fn names_are_completed_where_a_name_is_expected() {
    let daemon = daemon();
    for (line, expected) in [
        ("skep service rm ", &["api", "web", "web-db"][..]),
        ("skep service rm we", &["web", "web-db"]),
        ("skep service rm web ap", &["api"]),
        ("skep service update --detach ap", &["api"]),
        ("skep service scale web", &["web=", "web-db="]),
        ("skep service logs ap", &["api"]),
        ("skep node update --role worker ", &["m1", "w2"]),
        ("skep raft transfer m", &["m1"]),
        ("skep network inspect ", &["back"]),
        ("skep secret rm ", &["key"]),
        ("skep config inspect ", &["motd"]),
        ("skep service create --network ", &["back"]),
        ("skep service create --network=", &["--network=back"]),
        ("skep service create --secret source=", &["source=key"]),
        ("skep service update --secret-rm ", &["key"]),
        ("skep service update --config-add mo", &["motd"]),
        ("skep service update --network-rm b", &["back"]),
        ("skep stack rollback --to 3 ", &["shop"]),
        // IDs, if no name matches.
        ("skep service rm 1", &["1abc", "1xyz"]),
        ("skep task inspect ", &["t1", "t2"]),
        ("skep service logs t", &["t1", "t2"]),
        // Fixed values.
        ("skep service create --mode g", &["global", "global-job"]),
        ("skep service update --restart-condition ", &["none", "on-failure", "any"]),
        ("skep service sc", &["scale"]),
        ("skep service scale --wa", &["--wait"]),
    ] {
        assert_eq!(offered(&daemon.socket(), line), expected, "{line}");
    }
}

#[test]
fn completion_uses_the_socket_on_the_command_line() {
    let daemon = daemon();
    let nowhere = Path::new("/nowhere/control.sock");
    let socket = daemon.socket();
    for option in
        [format!("--socket {}", socket.display()), format!("--socket={}", socket.display())]
    {
        assert_eq!(offered(nowhere, &format!("skep {option} service rm a")), ["api"]);
        assert_eq!(offered(nowhere, &format!("skep service rm {option} a")), ["api"]);
    }
}

#[test]
fn completion_prints_nothing_without_an_answer() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("control.sock");
    assert_eq!(transcript(&socket, &["__complete", "zsh", "skep", "node", "rm", ""], ""), "");
    // A frozen daemon: accepts connections and never answers.
    let _frozen = UnixListener::bind(&socket).unwrap();
    assert_eq!(transcript(&socket, &["__complete", "zsh", "skep", "node", "rm", ""], ""), "");
    // Completing commands needs no daemon.
    assert!(offered(&socket, "skep swarm ").contains(&"join-token".to_owned()));
    // Not a command line.
    assert_eq!(transcript(&socket, &["__complete", "bash"], ""), "");
}

/// Types `keys` into a shell with the completion script, in a folder where no file may appear.
/// Returns the output of the commands.
fn typed(daemon: &FakeDaemon, mut shell: Command, keys: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    let programs = Path::new(env!("CARGO_BIN_EXE_skep")).parent().unwrap();
    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default());
    let mut shell = shell
        .env("PATH", path)
        .env("HOME", folder.path())
        .env("SKEP_SOCKET", daemon.socket())
        .current_dir(folder.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    shell.stdin.take().unwrap().write_all(keys.as_bytes()).unwrap();
    let output = shell.wait_with_output().unwrap();
    assert!(!folder.path().join("broken").exists(), "a name was run as a command");
    String::from_utf8(output.stdout).unwrap()
}

fn with_hostile_names() -> FakeDaemon {
    let daemon = daemon();
    let services = (0..).zip(HOSTILE).map(|(number, name)| service(&format!("s{number}"), name));
    daemon.world().services = services.collect();
    daemon
}

#[test]
fn bash_quotes_special_characters_in_names() {
    let daemon = with_hostile_names();
    let mut bash = Command::new("bash");
    bash.args(["--noprofile", "--norc", "-i"]);
    let inspect = "skep service inspect --format '{{.Spec.Name}}'";
    let mut keys = "source <(skep completion bash)\n".to_owned();
    // Without quotes, in double quotes, and in single quotes.
    for beginning in [r"my", r"\$", r"it", r"\*", "\"my", "\"$", "\"it", "'my", "'$", "'*"] {
        keys.push_str(&format!("{inspect} {beginning}\t\n"));
    }
    keys.push_str("skep service update --detach --label-add=a=b my\t\n");
    let [my, dollar, it, star] = HOSTILE;
    assert_eq!(
        typed(&daemon, bash, &keys).lines().collect::<Vec<_>>(),
        [my, dollar, it, star, my, dollar, it, my, dollar, star, my]
    );
}

/// The command for a shell; `None` if it is not installed and not required.
fn installed(shell: &str) -> Option<Command> {
    (!skipped(missing_programs("tests of completion", &[shell]))).then(|| Command::new(shell))
}

#[test]
fn fish_gets_names_unquoted() {
    let daemon = with_hostile_names();
    let Some(mut fish) = installed("fish") else { return };
    let ask = |line: &str| format!("complete --do-complete \"{line}\"\n");
    let script = [
        "skep completion fish | source\n".to_owned(),
        ask("skep service inspect "),
        ask(r"skep service inspect my\\ w"),
        ask("skep service inspect 'it"),
        ask("skep service create --network=ba"),
    ];
    fish.args(["--no-config", "--command", &script.concat()]);
    let [my, dollar, it, star] = HOSTILE;
    let shown = typed(&daemon, fish, "");
    assert_eq!(shown.lines().collect::<Vec<_>>(), [dollar, star, it, my, my, it, "--network=back"]);
}

#[test]
fn zsh_quotes_special_characters_in_names() {
    let daemon = with_hostile_names();
    let Some(mut zsh) = installed("zsh") else { return };
    // Completion needs a terminal, which one zsh provides for another.
    let mut script = "zmodload zsh/zpty; zpty shell zsh -f -i\n".to_owned();
    script.push_str(
        "zpty -w shell 'autoload -Uz compinit; compinit -u -D; source <(skep completion zsh)'\n",
    );
    for beginning in ["my", r"\\$", r"\\*", "\"it", r"\'my"] {
        script.push_str(&format!(
            "zpty -w shell $'skep service inspect --format \"{{{{.Spec.Name}}}}\" {beginning}\\t >> names'\n"
        ));
    }
    script.push_str("zpty -w shell exit; while zpty -r shell line; do :; done; cat names\n");
    zsh.args(["-f", "-c", &script]);
    let [my, dollar, it, star] = HOSTILE;
    assert_eq!(typed(&daemon, zsh, "").lines().collect::<Vec<_>>(), [my, dollar, star, it, my]);
}
