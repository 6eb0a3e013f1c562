//! The inputs that the tests give to the projects, and the commands that probe their behaviour.

/// A shell command in the container of a service.
pub struct Command {
    pub project: &'static str,
    pub service: &'static str,
    pub line: &'static str,
}

const fn command(project: &'static str, service: &'static str, line: &'static str) -> Command {
    Command { project, service, line }
}

pub const PROJECTS: [&str; 6] = ["site", "database", "shop", "cache", "queue", "archive"];

/// They run once, after the first deployment.
pub const WRITES: [Command; 4] = [
    command("database", "client", r#"psql -h postgres -c "insert into cities values ('Oslo')""#),
    command("shop", "worker", "echo kitten | curl -fsST - http://web/photo"),
    command("cache", "redis", "redis-cli set colour green"),
    command("queue", "redis", "redis-cli config set maxclients 600 && redis-cli config rewrite"),
];

/// Each with a part of its answer, so that two equal errors do not pass.
pub const PROBES: [(Command, &str); 14] = [
    (command("site", "visitor", "curl -sS http://homepage/"), "release"),
    (command("site", "visitor", "curl -sSI http://web/default.html | head -n 1"), "404"),
    (command("site", "visitor", "curl -sSI http://web/empty.txt | grep Length"), ": 0"),
    (command("site", "visitor", "curl -sSI http://web/private/ | head -n 1"), "401"),
    (command("site", "visitor", "curl -sS -u guest:welcome http://web/private/"), "for guests"),
    (command("database", "client", "psql -h postgres -Atc 'table cities'"), "Lima\nOslo"),
    (command("shop", "web", "psql -h db -Atc 'table migrations'"), "1"),
    (command("shop", "worker", "curl -sS http://web/thumbnail"), "KITTEN"),
    (command("cache", "redis", "redis-cli get colour"), "green"),
    (command("cache", "redis", "echo $GREETING, $RELEASE"), "hello there, "),
    (command("queue", "redis", "redis-cli config get maxclients"), "600"),
    (command("archive", "web", "curl -sS http://127.0.0.1:8090/old.txt"), "from before"),
    (command("archive", "web", "curl -sS http://127.0.0.1:8090/"), "release 1"),
    (command("archive", "web", "ip link show docker0 | grep -o docker0"), "docker0"),
];
