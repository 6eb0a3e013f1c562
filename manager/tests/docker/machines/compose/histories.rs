//! Seeded histories of a project under the real `docker compose` and under `skep up`.

use std::thread;

use skep_testkit::{
    project_history::{self, Files, Project, Refused, TARGETS, Tool},
    requirements::{missing_programs, skipped},
};
use tokio::task::block_in_place;

use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::form_swarm,
};

/// Each version of the engine gets other seeds.
const HISTORIES: u64 = 5;
const ROUNDS: usize = 4;

pub async fn seeded_histories_give_both_containers_the_same_files() {
    if skipped(missing_programs("the comparison with Docker Compose", &["docker-compose"])) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    form_swarm(&machines);
    let version = machine.engine_docker(&["version", "--format", "{{.Server.Version}}"]).unwrap();
    let first = version.split('.').next().unwrap().parse::<u64>().unwrap() * HISTORIES;
    let run = |seed: u64| {
        let [mut compose, mut skep] = [("compose", false), ("skep", true)]
            .map(|(tool, is_skep)| Real { machine, name: format!("{tool}{seed}x"), is_skep });
        let folder = machine.host().lib_dir().join(format!("history-{seed}"));
        println!(
            "seed {seed}: {:?}",
            project_history::run(seed, ROUNDS, &folder, [&mut compose, &mut skep])
        );
    };
    block_in_place(|| {
        thread::scope(|scope| {
            for seed in first..first + HISTORIES {
                scope.spawn(move || run(seed));
            }
        });
    });
}

struct Real<'m> {
    machine: &'m Machine,
    name: String,
    is_skep: bool,
}

impl Real<'_> {
    fn run(&self, project: &Project, skep: &str, compose: &str) -> Result<(), Refused> {
        project.save(&format!(
            "image: '{IMAGE}', pull_policy: never, command: [sleep, '9999'], stop_signal: KILL, \
             network_mode: host, deploy: {{update_config: {{monitor: 100ms}}, rollback_config: {{monitor: 100ms}}}}"
        ));
        let folder = project.folder.strip_prefix(self.machine.host().lib_dir()).unwrap().display();
        let line = if self.is_skep {
            format!("skep {skep}")
        } else {
            format!("env -u DOCKER_HOST docker-compose {compose}")
        };
        match self
            .machine
            .try_sh(&format!("cd {folder} && COMPOSE_PROJECT_NAME={} {line}", self.name))
        {
            (0, _) => Ok(()),
            (_, said) => Err(Refused(said)),
        }
    }

    /// A removed service's container may need a moment to stop.
    fn inside(&self, line: &str) -> String {
        let list = format!("env -u DOCKER_HOST docker ps --quiet --filter name={}", self.name);
        self.machine.sh_until(&format!("echo $({list} | wc -l) containers"), "1 containers");
        self.machine.sh(&format!("env -u DOCKER_HOST docker exec $({list}) sh -c '{line}'"))
    }
}

impl Tool for Real<'_> {
    fn up(&mut self, project: &Project, options: &[String]) -> Result<(), Refused> {
        let skep = format!("up --quiet --remove-orphans {}", options.join(" "));
        self.run(project, &skep, "up --detach --remove-orphans")
    }

    fn down(&mut self, project: &Project) {
        self.run(project, "down", "down --remove-orphans").unwrap();
    }

    fn roll_back(&mut self, project: &Project) {
        self.run(project, &format!("stack rollback --quiet {}", self.name), "up --detach").unwrap();
    }

    fn files(&self) -> Files {
        let listed = self.inside(&format!("find {} -type f | xargs grep -H .", TARGETS.join(" ")));
        let pairs = listed.lines().map(|line| line.split_once(':').expect(line));
        pairs.map(|(path, content)| (path.to_owned(), content.to_owned())).collect()
    }

    fn write(&mut self, target: &str, content: Option<&str>) {
        self.inside(&match content {
            Some(content) => {
                format!("mkdir -p $(dirname {target}) && printf %s \"{content}\" > {target}")
            }
            None => format!("rm -f {target}"),
        });
    }
}
