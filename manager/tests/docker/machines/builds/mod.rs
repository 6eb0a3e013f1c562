//! Images without a registry, on engines with both image stores.

mod faults;
mod journey;

use std::fs;

use super::machine::Machine;

const DOCKERFILE: &str = r#"FROM scratch
COPY busybox /bin/
COPY large /
COPY hostname /www/
CMD ["/bin/busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]
"#;

/// Writes the project `shop`, with these further fields of its service.
fn write_project(client: &Machine, fields: &str) {
    let folder = client.host().lib_dir().join("shop");
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("Dockerfile"), DOCKERFILE).unwrap();
    let file = format!("services:\n  web:\n    build: .\n    stop_signal: KILL\n{fields}");
    fs::write(folder.join("compose.yaml"), file).unwrap();
    client.host().install_buildx().unwrap();
    client.sh("cd shop; cp /bin/busybox .; head -c 3M /dev/urandom > large; echo one > hostname");
}

/// Makes all machines managers, whose daemons run already.
fn form_swarm(machines: &[Machine]) {
    machines[0].init();
    machines[1..].iter().for_each(|machine| machine.join(&machines[0], "manager"));
}

fn make_leader(machine: &Machine) {
    let (name, nodes) =
        (machine.host().name(), "skep node ls --format '{{.Hostname}} {{.ManagerStatus}}'");
    machine.sh_until(&format!("skep raft transfer {name}; {nodes}"), &format!("{name} Leader"));
}
