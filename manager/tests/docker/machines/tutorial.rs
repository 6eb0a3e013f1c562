//! Runs the commands of the tutorial on three machines. Traefik is the real program, and Pebble
//! the CA. Busybox stands in for the web server and the database, because tests pull no images.

use skep_testkit::examples::{examples_marked, files, lines_match};

use super::{
    https::lab::{Lab, TRAEFIK},
    machine::{IMAGE, Machine, eventually},
};

const PAGE: &str = include_str!("../../../../docs/start/tutorial.md");
const WEB_IMAGE: &str = "127.0.0.1:1/whoami";
/// A reader repeats the commands with these words until the swarm has settled.
const READS: [&str; 3] = ["curl ", " ls", " ps"];

fn adapted(lab: &Lab) -> String {
    let run =
        |script: &str| format!("\n    stop_signal: SIGKILL\n    command: [sh, -c, '{script}']");
    let serve = run("echo Hostname: $$HOSTNAME > index.html; httpd -f");
    let mut page = PAGE
        .replace("--email you@example.org", &format!("--image {TRAEFIK} {}", lab.account()))
        .replace("curl -s", "curl --cacert root.pem -s")
        .replace("postgres:17", &format!("{IMAGE}{}", run("sleep 9999")))
        .replace("${VERSION:?}", &format!("${{VERSION:?}}{serve}"))
        .replace("traefik/whoami", WEB_IMAGE);
    for (number, machine) in (1..).zip(&lab.machines) {
        page = page
            .replace(&format!("192.0.2.{number}"), &machine.host().addr().to_string())
            .replace(&format!("node-{number}"), machine.host().name());
    }
    page
}

/// The commands of the page in order, with the variables that they have exported.
#[derive(Default)]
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
        let printed = if READS.iter().any(|word| command.contains(word)) {
            eventually(&command, attempt)
        } else {
            attempt().unwrap_or_else(|printed| panic!("$ {command}\n{printed}"))
        };
        println!("$ {command}\n{printed}");
        if command.contains("join-token") || command.contains("user token") {
            self.token = printed.lines().find(|line| !line.contains(' ')).unwrap().to_owned();
        }
    }
}

pub async fn the_tutorial_works() {
    let Some(lab) = Lab::start(3).await else { return };
    let (page, machines) = (adapted(&lab), &lab.machines);
    for machine in machines {
        machine
            .sh(&format!("for tag in v1.10 v1.11; do docker tag {IMAGE} {WEB_IMAGE}:$tag; done"));
        for (name, content) in files(&page) {
            std::fs::write(machine.host().lib_dir().join(name), content).unwrap();
        }
    }
    let mut reader = Reader::default();
    for block in page.split("```").filter(|block| block.starts_with("console run on")) {
        let mark = block.lines().next().unwrap();
        for machine in machines.iter().filter(|machine| mark.contains(machine.host().name())) {
            for (command, expected) in examples_marked(&format!("```{block}```"), mark) {
                reader.run(machine, &command, &expected);
            }
        }
    }
    assert!(!machines[2].host().answers(), "the last step has run");
}
