//! Tests that projects behave the same under `docker compose` on one engine and under `skep up` on
//! three machines. The Compose files ask for `dnsrr`, so that they run alike on any kernel.

mod adoption;
mod applications;
mod databases;
mod defaults;
mod direct_stops;
mod dumps;
mod foreign_writers;
pub mod histories;
mod holders;
mod image;
mod ipvs;
mod later;
mod local_ports;
mod local_ports_in_kernel;
mod migration;
mod pipeline;
mod ports;
mod probes;
mod releases;
mod rolling_upgrade;
mod strays;

use std::{path::Path, thread};

use skep_testkit::requirements::{missing_programs, skipped};
use tokio::task::block_in_place;

use self::probes::{Command, PROBES, PROJECTS, WRITES};
use super::{
    machine::{Machine, eventually},
    volumes::form_swarm,
};

const ARCHIVE: &str = "mkdir archive && echo from before > archive/old.txt";

/// A copy of all projects on one machine, and the tool that deploys them.
struct Projects<'a> {
    machine: &'a Machine,
    is_skep: bool,
}

impl Projects<'_> {
    fn copy(machine: &Machine, is_skep: bool) -> Projects<'_> {
        let source =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/docker/machines/compose/projects");
        machine.sh(&format!("cp -r {} projects && chmod -R a+rX projects", source.display()));
        Projects { machine, is_skep }
    }

    fn line(&self, project: &str, arguments: &str) -> String {
        let tool = if self.is_skep {
            "SKEP_RESOLVE_IMAGE=never skep"
        } else {
            "env -u DOCKER_HOST docker-compose"
        };
        format!("cd projects/{project} && {tool} {arguments}")
    }

    fn up(&self, release: u32) {
        self.machine.sh(&format!(
            "for project in projects/*; do printf 'IMAGE=%s\\nRELEASE=%s\\n' {} {release} > $project/.env; done
             echo release {release} > projects/site/html/index.html",
            image::IMAGE
        ));
        let arguments = if self.is_skep { "up --quiet" } else { "up --detach" };
        block_in_place(|| {
            thread::scope(|scope| {
                for project in PROJECTS {
                    scope.spawn(move || self.machine.sh(&self.line(project, arguments)));
                }
            });
        });
    }

    fn run(&self, Command { project, service, line }: &Command) -> Result<String, String> {
        let target =
            if self.is_skep { format!("{project}_{service}") } else { format!("-T {service}") };
        let line = line.replace('\'', r"'\''");
        match self.machine.try_sh(&self.line(project, &format!("exec {target} sh -c '{line}'"))) {
            (0, answer) => Ok(answer),
            (_, error) => Err(error),
        }
    }

    fn write(&self) {
        for write in &WRITES {
            eventually(write.line, || self.run(write));
        }
    }

    fn answers(&self) -> Vec<String> {
        let answer = |(probe, part): &(Command, &str)| {
            eventually(probe.line, || match self.run(probe)? {
                answer if answer.contains(part) => Ok(answer),
                answer => Err(answer),
            })
        };
        PROBES.iter().map(answer).collect()
    }

    #[track_caller]
    fn check(&self, expected: &[String]) {
        assert_eq!(self.answers(), expected);
    }
}

/// The answers of the first and of the second release.
fn answers_under_compose(machine: &Machine) -> [Vec<String>; 2] {
    machine.sh(ARCHIVE);
    let projects = Projects::copy(machine, false);
    projects.up(1);
    projects.write();
    let first = projects.answers();
    projects.up(2);
    let second = projects.answers();
    assert_ne!(first, second);
    for project in PROJECTS {
        machine.sh(&projects.line(project, "down --volumes --timeout 0"));
    }
    machine.sh("rm -r projects archive");
    [first, second]
}

fn containers(machines: &[Machine]) -> Vec<String> {
    Vec::from_iter(machines.iter().map(|machine| machine.engine_docker(&["ps", "-aq"]).unwrap()))
}

fn reboot(machines: &[Machine]) {
    for machine in machines {
        machine.stop_skepd();
        block_in_place(|| machine.host().stop()).unwrap();
        machine.host().kill().unwrap();
    }
    for machine in machines {
        block_in_place(|| machine.host().start()).unwrap();
        machine.start_skepd(&[]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn projects_answer_as_under_docker_compose_through_updates_reboots_and_drains() {
    let programs = [&image::PROGRAMS[..], &["docker-compose"]].concat();
    if skipped(missing_programs("the comparison with Docker Compose", &programs)) {
        return;
    }
    let Some(machines) = Machine::start(3).await else { return };
    let [manager, worker, last] = &machines[..] else { unreachable!() };
    image::import(&machines);
    let [first, second] = answers_under_compose(manager);

    last.sh(ARCHIVE);
    form_swarm(&machines);
    let projects = Projects::copy(manager, true);
    projects.up(1);
    projects.write();
    projects.check(&first);
    let ports = "skep service inspect --format '{{json .Endpoint}}' database_db";
    assert!(!manager.sh(ports).contains("5432"));

    let before = containers(&machines);
    projects.up(1);
    assert_eq!(containers(&machines), before);

    projects.up(2);
    projects.check(&second);

    reboot(&machines);
    projects.check(&second);

    for machine in [worker, manager] {
        let drain = format!("skep node drain --move-volumes {}", machine.host().name());
        manager.sh(&drain);
        machine.sh_until("env -u DOCKER_HOST docker ps --quiet | grep . || echo empty", "empty");
    }
    projects.check(&second);
}
