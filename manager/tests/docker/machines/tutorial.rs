//! Runs the commands of the tutorial on three machines, with Traefik, PostgreSQL and restic. Pebble
//! is the CA, and MinIO the storage. Tests pull no images, so an override file runs the machine's
//! own PostgreSQL, and busybox as the web server.

use serde_json::json;
use skep_testkit::{
    examples::{examples_marked, files, lines_match},
    minio::Minio,
};

use super::{
    https::lab::{Lab, TRAEFIK},
    machine::{IMAGE, Machine, eventually},
    over_ssh,
    volumes::{
        host_paths,
        repository::{
            BUCKET, LOGIN, database_service, is_skipped, postgres_programs, start_storage, write,
        },
    },
};

const PAGE: &str = include_str!("../../../../docs/start/tutorial.md");
const WEB_IMAGE: &str = "127.0.0.1:1/whoami";
/// A reader repeats the commands with these words until the swarm has settled, or the database
/// accepts connections.
const REPEATED: [&str; 4] = ["curl ", " ls", "psql ", "doctor"];

/// The page with the names and addresses of the lab.
fn adapted(lab: &Lab, storage: &Minio, receiver_url: &str, release: &str) -> String {
    let psql = format!("{}/psql {LOGIN} -d postgres", postgres_programs(&lab.machines[0]));
    let binds = String::from_iter(host_paths().map(|path| format!(" bind={path}:ro")));
    let mut page = PAGE
        .replace("--email you@example.org", &format!("--image {TRAEFIK} {}", lab.account()))
        .replace("target/packages", release)
        .replace("run on laptop", "run on node-1")
        .replace("curl -s", "curl --cacert root.pem -s")
        .replace("psql -U postgres", &psql)
        .replace("stack allow shop", &format!("stack allow shop{binds}"))
        .replace("s3:s3.example.org/backups", &storage.restic_url(BUCKET))
        .replace("https://ntfy.example.org/swarm", receiver_url);
    for (number, machine) in (1..).zip(&lab.machines) {
        page = page
            .replace(&format!("192.0.2.{number}"), &machine.host().addr().to_string())
            .replace(&format!("node-{number}"), machine.host().name());
    }
    page
}

/// Writes the files that the reader saves, and the override file.
fn write_project(machine: &Machine, storage: &Minio) {
    for (name, content) in files(PAGE) {
        write(machine, &name, &content);
    }
    let web = json!({
        "image": format!("{WEB_IMAGE}:${{VERSION:-v1.10}}"),
        "command": ["sh", "-c", "echo Hostname: $$HOSTNAME > index.html; httpd -f"],
        "stop_signal": "SIGKILL",
    });
    // The tutorial's database has no label.
    let mut database = database_service();
    database["deploy"] = json!({});
    let overrides = json!({ "services": { "web": web, "db": database } });
    write(machine, "compose.override.yaml", &overrides.to_string());
    write(machine, "s3.env", &storage.env_file());
}

/// Starts a server that appends each notification to the file `messages`, and returns its URL.
fn start_receiver(machine: &Machine) -> String {
    machine.sh("mkdir -p receiver/cgi-bin");
    let script = "#!/bin/sh\nhead -c $CONTENT_LENGTH >> /var/lib/messages\n\
                  printf 'Content-Length: 0\\r\\n\\r\\n'\n";
    write(machine, "receiver/cgi-bin/swarm", script);
    machine.sh("chmod +x receiver/cgi-bin/swarm");
    machine.sh("busybox httpd -p 8099 -h receiver > receiver.log 2>&1");
    format!("http://{}:8099/cgi-bin/swarm", machine.host().addr())
}

/// The commands of the page in order, with the variables that they have exported.
struct Reader {
    exports: String,
    token: String,
}

impl Reader {
    fn run(&mut self, machine: &Machine, command: &str, expected: &[String]) {
        let command = command.replace("PASTE-THE-TOKEN", &self.token);
        if command == "poweroff" {
            machine.kill_skepd();
            return machine.host().kill().unwrap();
        }
        if command.starts_with("export ") || command.starts_with("unset ") {
            self.exports += &format!("{command}; ");
            return;
        }

        let attempt = || {
            let line =
                format!("export SKEP_RESOLVE_IMAGE=never no_proxy='*'; {}{command}", self.exports);
            let printed = machine.try_sh(&line).1;
            let has_error = printed.contains("Error:") && !expected.concat().contains("Error:");
            if !has_error && lines_match(expected, &Vec::from_iter(printed.lines())) {
                Ok(printed)
            } else {
                Err(printed)
            }
        };
        let printed = if REPEATED.iter().any(|word| command.contains(word)) {
            eventually(&command, attempt)
        } else {
            attempt().unwrap_or_else(|printed| panic!("$ {command}\n{printed}"))
        };

        println!("$ {command}\n{printed}");
        if command.contains("user token") {
            self.token = printed.lines().find(|line| !line.contains(' ')).unwrap().to_owned();
        }
    }
}

pub async fn the_tutorial_works() {
    if is_skipped() {
        return;
    }
    let Some(lab) = Lab::start(3).await else { return };
    let machines = &lab.machines;
    let storage = start_storage(&machines[0]);
    let Some(ssh) = over_ssh::lab::Lab::new(machines) else { return };
    let release = format!("{}/new", ssh.folder());
    let page = adapted(&lab, &storage, &start_receiver(&machines[0]), &release);
    write_project(&machines[0], &storage);
    for machine in machines {
        // The lab's daemons run already, with its CA.
        machine.sh(&format!("tar -C / --no-overwrite-dir -xzf {release}/*.tar.gz"));
        machine
            .sh(&format!("for tag in v1.10 v1.11; do docker tag {IMAGE} {WEB_IMAGE}:$tag; done"));
    }
    let mut reader = Reader { exports: ssh.laptop_variables(), token: String::new() };
    for block in page.split("```").filter(|block| block.starts_with("console run on")) {
        let mark = block.lines().next().unwrap();
        for machine in machines.iter().filter(|machine| mark.contains(machine.host().name())) {
            for (command, expected) in examples_marked(&format!("```{block}```"), mark) {
                reader.run(machine, &command, &expected);
            }
        }
    }
    assert!(!machines[1].host().answers(), "the database's machine was switched off");
    println!("{}", machines[0].sh_until("cat messages", "This is a test"));
}
