//! Options and variables as people set them. Every option of `service create` and `service update`
//! is in the tables of `src/service/spellings`; here the program itself is run with some of them,
//! and with those of other commands.

use std::process::{Command, Output};

use skep_proto::{
    skep::DaemonState,
    swarmkit::{
        ContainerSpec, ServiceSpec, config_reference, secret_reference, task_spec::Runtime,
    },
};

use crate::support::{FakeDaemon, World};

/// Creates a service with these options, and gives its spec, or what the command printed if there
/// is none.
fn created(daemon: &FakeDaemon, options: &[&str]) -> Result<ServiceSpec, String> {
    daemon.world().services.clear();
    let shown = daemon
        .skep(&[&["service", "create", "--detach", "--name", "web"], options, &["nginx"]].concat());
    daemon.world().services.last().map(|service| service.spec.clone().unwrap()).ok_or(shown)
}

#[test]
fn an_option_means_the_same_in_every_ordinary_spelling() {
    let daemon = FakeDaemon::start(World::active());
    daemon.skep_with_input(&["secret", "create", "key", "-"], "x");
    let here = std::env::current_dir().unwrap();
    let absolute = format!("type=bind,source={}/data,target=/data", here.display());
    let table = [
        ("--publish", "8080:80/TCP", "8080:80/tcp"),
        ("--publish", "0:80", "80"),
        ("--publish", "target=80,published=8080,mode=Host", "target=80,published=8080,mode=host"),
        ("--secret", "Source=key", "source=key"),
        ("--host", "db=10.0.0.1", "db:10.0.0.1"),
        ("--mount", "type=bind,source=./data,target=/data", &absolute),
        (
            "--mount",
            "type=volume, source=data, target=/data",
            "type=volume,source=data,target=/data",
        ),
        ("--limit-memory", "512Mi", "512m"),
        ("--mode", "Global", "global"),
        ("--ulimit", "NOFILE=1024", "nofile=1024"),
        // One grammar for durations, wherever there is one.
        ("--restart-delay", "1d", "24h"),
        ("--health-interval", "+5s", "5s"),
    ];
    let mut wrong = Vec::new();
    for (option, typed, plain) in table {
        let (typed_spec, plain) =
            (created(&daemon, &[option, typed]), created(&daemon, &[option, plain]));
        assert!(plain.is_ok(), "{option}: {plain:?}");
        if typed_spec != plain {
            wrong.push((option, typed, typed_spec.err()));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn words_are_taken_in_capitals_by_every_command() {
    let daemon = FakeDaemon::start(World::active());
    created(&daemon, &["--mode", "global"]).unwrap();
    let table: [(&[&str], &str); 6] = [
        (&["node", "update", "--availability", "Pause", "self"], "self\n"),
        (&["node", "update", "--role", "Manager", "self"], "self\n"),
        (&["node", "ls", "--quiet", "--filter", "role=Manager"], "node1\n"),
        (&["node", "ls", "--quiet", "--filter", "membership=Accepted"], "node1\n"),
        (&["service", "ls", "--format", "{{.Name}}", "--filter", "mode=Global"], "web\n"),
        (&["swarm", "join-token", "--quiet", "Worker"], "SWMTKN-1-worker\n"),
    ];
    let shown = table.map(|(arguments, expected)| (arguments, daemon.skep(arguments), expected));
    let wrong: Vec<_> = shown.iter().filter(|(_, shown, expected)| shown != expected).collect();
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_slip_is_refused_and_not_stored() {
    let daemon = FakeDaemon::start(World::active());
    let table = [
        ["--dns", "dns.google"],
        ["--dns", "1.1.1.1,8.8.8.8"],
        ["--ulimit", "nofiles=1024"],
        ["--label", "a = b"],
        ["--env", "A = 1"],
        ["--cap-add", "NET_ADMIN,SYS_TIME"],
        ["--workdir", "app"],
        ["--stop-signal", "x"],
        ["--sysctl", "net.core.somaxconn"],
    ];
    let stored: Vec<_> =
        table.into_iter().filter(|options| created(&daemon, options).is_ok()).collect();
    assert!(stored.is_empty(), "{stored:#?}");
}

#[test]
fn the_swap_of_a_service_can_be_limited() {
    let daemon = FakeDaemon::start(World::active());
    let options = ["--limit-memory=1g", "--memory-swap=2g", "--memory-swappiness=60"];
    let task = created(&daemon, &options).unwrap().task.unwrap();
    let resources = task.resources.clone().unwrap();
    assert_eq!((resources.swap_bytes, resources.memory_swappiness), (Some(2 << 30), Some(60)));
}

/// Some would read `1M` as a minute, and others as a month.
#[test]
fn a_duration_in_m_is_refused_by_every_command() {
    let daemon = FakeDaemon::start(World::active());
    let table: [&[&str]; 6] = [
        &["swarm", "update", "--cert-expiry", "1M"],
        &["swarm", "update", "--dispatcher-heartbeat", "1M"],
        &["node", "ls", "--timeout", "1M"],
        &["status", "--wait", "1M"],
        &["swarm", "ca", "--rotate", "--detach", "--cert-expiry", "1M"],
        &["service", "create", "--detach", "--update-delay", "1M", "nginx"],
    ];
    let shown = table.map(|arguments| (arguments, daemon.skep(arguments)));
    let taken: Vec<_> = shown.iter().filter(|(_, shown)| !shown.ends_with("exit 2\n")).collect();
    assert!(taken.is_empty(), "{taken:#?}");
}

/// Runs a command with one more variable in its environment.
fn with_variable(daemon: &FakeDaemon, variable: (&str, &str), arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_skep"))
        .env_clear()
        .envs(skep_testkit::command::NO_IMAGE_LOOKUPS)
        .env(variable.0, variable.1)
        .args(arguments)
        .arg("--socket")
        .arg(daemon.socket())
        .output()
        .unwrap()
}

#[test]
fn a_time_without_a_zone_is_local() {
    let daemon = FakeDaemon::start(World::active());
    created(&daemon, &[]).unwrap();
    // Two hours east of Greenwich.
    let zone = ("TZ", "EET-2");
    let asked = ["1970-01-01T02:10:00", "1970-01-01T02:10", "1970-01-01"].map(|since| {
        daemon.world().logs_asked.clear();
        let output = with_variable(&daemon, zone, &["service", "logs", "--since", since, "web"]);
        let asked = daemon.world().logs_asked.pop().ok_or(output)?;
        Ok::<_, Output>(asked.options.unwrap().since.unwrap().seconds)
    });
    assert_eq!(asked, [Ok(600), Ok(600), Ok(-7200)]);
}

#[test]
fn an_empty_variable_is_one_that_is_not_set() {
    let daemon = FakeDaemon::start(World::active());
    let mut wrong = Vec::new();
    for name in ["SKEP_SOCKET", "SKEP_TIMEOUT"] {
        let output = with_variable(&daemon, (name, ""), &["status"]);
        if !output.status.success() {
            wrong.push((name, output));
        }
    }
    // Without a token there is nothing to ask the daemon.
    let outside = FakeDaemon::start(World::in_state(DaemonState::Inactive));
    let join = with_variable(&outside, ("SKEP_JOIN_TOKEN", ""), &["swarm", "join", "10.0.0.1"]);
    if join.status.code() != Some(2) {
        wrong.push(("SKEP_JOIN_TOKEN", join));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The files of the secrets and configs in the containers of the only service.
fn files(daemon: &FakeDaemon) -> Vec<String> {
    let spec = daemon.world().services[0].spec.clone().unwrap().task.unwrap();
    let Some(Runtime::Container(ContainerSpec { secrets, configs, .. })) = spec.runtime.clone()
    else {
        panic!("no container but {spec:?}");
    };
    let secrets = secrets.into_iter().map(|secret| match secret.target {
        Some(secret_reference::Target::File(file)) => file.name,
        None => String::new(),
    });
    let configs = configs.into_iter().map(|config| match config.target {
        Some(config_reference::Target::File(file)) => file.name,
        other => format!("{other:?}"),
    });
    secrets.chain(configs).collect()
}

#[test]
fn a_secret_or_config_is_the_same_by_name_by_id_and_by_the_beginning_of_its_id() {
    let daemon = FakeDaemon::start(World::active());
    daemon.skep_with_input(&["secret", "create", "key", "-"], "x");
    daemon.skep_with_input(&["config", "create", "motd", "-"], "x");
    let (secret, config) = (["key", "secret1", "secr"], ["motd", "config2", "conf"]);
    let mut wrong = Vec::new();
    for added in 0..3 {
        for removed in 0..3 {
            created(&daemon, &["--secret", secret[added], "--config", config[added]]).unwrap();
            let named = files(&daemon);
            let removing = ["--secret-rm", secret[removed], "--config-rm", config[removed], "web"];
            daemon.skep(&[&["service", "update", "--detach"], &removing[..]].concat());
            let left = files(&daemon);
            if named != ["key", "motd"] || !left.is_empty() {
                wrong.push((secret[added], named, secret[removed], left));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
