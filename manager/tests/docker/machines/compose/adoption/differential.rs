//! Each direction either refuses before a container has stopped, or keeps all that the engine shows
//! of the containers, and their files. `SKEP_TEST_SEQUENCES` sets the number of seeds of each test,
//! and `SKEP_TEST_FIRST_SEED` the first.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicU64, Ordering},
    thread,
};

use serde_json::{Value, json};
use skep_testkit::requirements::{missing_programs, skipped};
use tokio::task::block_in_place;

use super::random::{Neighbour, Project};
use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::wait_for_reports,
};

const PROJECTS_AT_ONCE: usize = 3;
const DATA: &str = "/data /named /anonymous /host /home";
const FIRST_WRITES: &str = "mkdir old; for name in a b c old/d; do echo $RANDOM > $name; done
    chown 33 a; chmod 600 b; ln -s a link";
/// The time of `c` goes back, as a program that synchronizes files would set it.
const LATER_WRITES: &str = "rm -r old; mv a renamed; echo $RANDOM > c; touch -d 2020-01-01 c
    head -c 70000 /dev/urandom > new; chown 34:35 . new";

/// A container's settings as the engine shows them, and its environment as seen from inside.
#[derive(Clone, Debug, PartialEq)]
struct Seen {
    settings: Value,
    /// The source and the access of each mount, by its target.
    mounts: BTreeMap<String, Value>,
    files: String,
    resolved_names: String,
}

/// A project on its machine.
struct Trial<'t> {
    machine: &'t Machine,
    project: Project,
}

impl Trial<'_> {
    fn sh(&self, line: &str) -> String {
        self.machine.sh(&format!("unset DOCKER_HOST; {line}"))
    }

    fn skep(&self, words: &str) -> (i32, String) {
        self.machine.try_sh(&format!("cd {} && skep {words}", self.project.folder))
    }

    fn publish(&self, version: u32) {
        let image = self.project.image();
        self.sh(&format!(
            "docker commit -c 'ENV VERSION={version}' base {image} && docker push {image}"
        ));
    }

    /// Returns the running containers of Compose or of Skep, by the keys of their services.
    fn containers(&self) -> BTreeMap<String, Value> {
        let name = &self.project.name;
        let list = format!("docker ps --quiet --filter label=com.docker.compose.project={name}");
        let all: Vec<Value> =
            serde_json::from_str(&self.sh(&format!("docker inspect $({list})"))).unwrap();

        let key = |container: &Value| {
            container["Config"]["Labels"]["com.docker.compose.service"].as_str().unwrap().to_owned()
        };
        let count = all.len();
        let containers = BTreeMap::from_iter(all.into_iter().map(|it| (key(&it), it)));
        assert_eq!([count, containers.len()], [self.project.services.len(); 2]);
        containers
    }

    fn inside(&self, container: &Value, script: &str) -> String {
        self.sh(&format!(
            "docker exec --user 0 {} sh -c '{script}'",
            container["Id"].as_str().unwrap()
        ))
    }

    fn write(&self, script: &str) {
        for container in self.containers().values() {
            self.inside(
                container,
                &format!("for data in {DATA}; do if cd $data; then {script}; fi; done"),
            );
        }
    }

    /// Looks at each container. `names` has the names that must resolve there, by its key.
    fn see(&self, names: &BTreeMap<String, String>) -> BTreeMap<String, Seen> {
        let see = |(key, container): (String, Value)| {
            let files = format!(
                "find {DATA} -exec stat -c \"%N %u %g %a\" {{}} + 2> /dev/null | sort
                 find {DATA} /conf -type f -exec md5sum {{}} + 2> /dev/null | sort; echo ---
                 for name in {}; do nslookup -type=a $name. | grep -q ^Name && echo $name; done; true",
                names[&key]
            );
            let printed = self.inside(&container, &files);
            let (files, resolved_names) = printed.split_once("---").unwrap();
            let (files, resolved_names) = (files.to_owned(), resolved_names.to_owned());
            (
                key,
                Seen {
                    settings: settings(&container),
                    mounts: mounts(&container),
                    files,
                    resolved_names,
                },
            )
        };
        self.containers().into_iter().map(see).collect()
    }

    /// Returns what changes if a container stops or is replaced.
    fn starts(&self) -> Vec<Value> {
        self.containers().values().map(|it| json!([it["Id"], it["State"]["StartedAt"]])).collect()
    }

    fn start_under_compose(&self) {
        let Project { seed, compose_folder, options, shell, name, .. } = &self.project;
        self.project.save(&self.machine.host().lib_dir());
        self.publish(1);
        if self.project.neighbour == Neighbour::ExternalNetwork {
            self.sh(&format!("docker network create shared{seed}"));
        }
        self.sh(&format!("cd {compose_folder} && {shell} docker-compose {options} up --detach"));
        self.write(FIRST_WRITES);
        if self.project.has_own_files {
            self.inside(&self.containers()["s0"], "mkdir /state; echo rows > /state/app.db");
        }

        let shared = match self.project.neighbour {
            Neighbour::Nothing => "--network none".to_owned(),
            Neighbour::Folder => {
                format!("--network none -v {}:/shared", self.project.data_folder())
            }
            Neighbour::NamedVolume => format!("--network none -v {name}_named0:/shared"),
            Neighbour::OwnNetwork => format!("--network {name}_default"),
            Neighbour::ExternalNetwork => format!("--network shared{seed}"),
            Neighbour::Tag => {
                self.publish(2);
                "--network none".to_owned()
            }
        };
        let image = if self.project.neighbour == Neighbour::Tag {
            self.project.image()
        } else {
            IMAGE.into()
        };
        self.sh(&format!("docker run --detach --name neighbour{seed} {shared} {image} sleep 9999"));
    }

    /// Returns the state of the neighbour, and the image that its next container would get.
    fn neighbour(&self) -> String {
        let fields = "{{.State.StartedAt}} {{.State.Running}} {{json .NetworkSettings.Networks}}";
        let (seed, image) = (self.project.seed, self.project.image());
        self.sh(&format!(
            "docker inspect -f '{fields}' neighbour{seed}; docker inspect -f '{{{{.Id}}}}' {image}"
        ))
    }

    /// Runs a command that may refuse only if `may_refuse`. Returns whether it has succeeded.
    fn moves(&self, words: &str, may_refuse: bool) -> bool {
        let (starts, neighbour) = (self.starts(), self.neighbour());
        let (code, said) = self.skep(words);

        assert_eq!(self.neighbour(), neighbour, "{said}");
        if code != 0 {
            assert!(may_refuse && code == 1, "skep {words}: {said}");
            assert_eq!(self.starts(), starts, "{said}");
            println!("refusal of seed {}: {said}", self.project.seed);
        }
        code == 0
    }

    /// Adopts the project and gives it back. Returns how far that has got.
    fn run(&self) -> &'static str {
        let project = &self.project;
        self.start_under_compose();
        let names = self.containers().into_iter().map(|(key, it)| (key, names_of(&it))).collect();
        let under_compose = self.see(&names);

        let option = if project.is_in_place { "--in-place" } else { "" };
        if !self.moves(&format!("up --adopt --quiet {option}"), project.may_be_refused()) {
            return "the adoption was refused";
        }
        assert!(!project.has_own_files);
        let copied: &[&str] = if project.is_in_place { &[] } else { &["/data", "/conf/site.conf"] };
        let mut expected = without(under_compose.clone(), copied);
        for port in expected.values_mut().flat_map(take_local_ports) {
            assert!(
                self.sh(&format!("ss -Hltnp src 127.0.0.1:{port}")).contains("skepd"),
                "{port}"
            );
        }
        assert_eq!(without(self.see(&names), copied), expected);

        if project.is_deployed_again {
            let starts = self.starts();
            assert!(self.moves(&format!("up --quiet --pull never -p {}", project.name), false));
            assert_eq!(self.starts(), starts);
        }
        self.write(LATER_WRITES);
        if project.neighbour == Neighbour::Tag {
            self.publish(3);
        }
        if project.is_edited {
            self.sh(&format!("sed -i s/PATTERN/OTHER/ {}/compose.yaml", project.folder));
        }

        let under_skep = self.see(&names);
        if !self.moves("down --to-compose", project.is_edited) {
            return "the way back was refused";
        }
        let mut expected = under_compose;
        expected.iter_mut().for_each(|(key, seen)| seen.files.clone_from(&under_skep[key].files));
        assert_eq!(self.see(&names), expected);
        "both directions kept everything"
    }

    /// Removes the containers and networks, because an engine has addresses for only 30 of those.
    fn clean_up(&self) {
        let Project { seed, name, .. } = &self.project;
        self.skep(&format!("down -p {name}"));
        let filter = format!("--quiet --filter label=com.docker.compose.project={name}");
        self.sh(&format!(
            "docker rm --force neighbour{seed} $(docker ps --all {filter})
             docker network rm shared{seed} $(docker network ls {filter}); true"
        ));
    }
}

fn settings(container: &Value) -> Value {
    let config = &container["Config"];
    let variables =
        BTreeSet::from_iter(config["Env"].as_array().unwrap().iter().map(Value::as_str));
    let networks =
        Vec::from_iter(container["NetworkSettings"]["Networks"].as_object().unwrap().keys());
    let ports = &container["NetworkSettings"]["Ports"];
    json!([container["Image"], config["User"], config["Cmd"], variables, networks, ports])
}

/// Removes the ports on 127.0.0.1, which the engine does not show if `skepd` opens them.
fn take_local_ports(seen: &mut Seen) -> Vec<String> {
    let mut taken = Vec::new();
    let ports = seen.settings.as_array_mut().and_then(|all| all.last_mut()?.as_object_mut());
    ports.unwrap().retain(|_, bindings| {
        let is_local = bindings[0]["HostIp"] == "127.0.0.1";
        taken.extend(bindings[0]["HostPort"].as_str().filter(|_| is_local).map(str::to_owned));
        !is_local
    });
    taken
}

fn mounts(container: &Value) -> BTreeMap<String, Value> {
    let all = container["Mounts"].as_array().unwrap().iter();
    // An anonymous volume gets another name on each way, so only its files count.
    let named = all.filter(|mount| mount["Destination"] != "/anonymous");
    named
        .map(|it| (it["Destination"].as_str().unwrap().into(), json!([it["Source"], it["RW"]])))
        .collect()
}

/// Returns the aliases of a container of Compose, which include its name.
fn names_of(container: &Value) -> String {
    let networks = container["NetworkSettings"]["Networks"].as_object().unwrap().values();
    let aliases = networks.flat_map(|network| network["Aliases"].as_array().unwrap());
    let id = container["Id"].as_str().unwrap();
    Vec::from_iter(aliases.filter_map(Value::as_str).filter(|it| !id.starts_with(it))).join(" ")
}

fn without(mut all: BTreeMap<String, Seen>, targets: &[&str]) -> BTreeMap<String, Seen> {
    all.values_mut().for_each(|seen| seen.mounts.retain(|target, _| !targets.contains(&&**target)));
    all
}

/// Runs the seeds on managers, each on one of them. `offset` gives each test its own seeds.
fn run_seeds(machines: &[Machine], offset: u64) {
    let config =
        "{version: 0.1, storage: {filesystem: {rootdirectory: data}}, http: {addr: ':5000'}}";
    for machine in machines {
        machine.start_skepd(&[]);
        machine.sh(&format!(
            "echo \"{config}\" > config; docker-registry serve config > registry.log 2>&1 &"
        ));
        machine.sh(&format!("env -u DOCKER_HOST docker create --name base {IMAGE} sh"));
        machine.sh_until("cat registry.log", "listening on");
    }
    machines[0].init();
    machines[1..].iter().for_each(|machine| machine.join(&machines[0], "manager"));
    wait_for_reports(&machines[0]);

    let number = |name, default| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first: u64 = number("SKEP_TEST_FIRST_SEED", offset);
    let (next, end) = (AtomicU64::new(first), first + number("SKEP_TEST_SEQUENCES", 6));
    let work = || {
        while let Some(seed) = Some(next.fetch_add(1, Ordering::Relaxed)).filter(|seed| *seed < end)
        {
            let machine = &machines[seed as usize % machines.len()];
            let trial = Trial { machine, project: Project::new(seed) };
            let run = thread::scope(|scope| scope.spawn(|| trial.run()).join());
            println!("seed {seed}: {}", run.unwrap_or_else(|_| panic!("{:?}", trial.project)));
            trial.clean_up();
        }
    };
    block_in_place(|| {
        thread::scope(|scope| (0..PROJECTS_AT_ONCE).for_each(|_| drop(scope.spawn(work))));
    });
}

fn lacks_programs() -> bool {
    skipped(missing_programs("the test of adoptions", &["docker-compose", "docker-registry"]))
}

#[tokio::test(flavor = "multi_thread")]
async fn random_projects_stay_the_same_on_one_machine() {
    if lacks_programs() {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    run_seeds(&machines, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn random_projects_stay_the_same_on_two_machines_with_both_image_stores() {
    if lacks_programs() {
        return;
    }
    let Some(machines) = Machine::start_with_both_stores(2).await else { return };
    // A subnet that the other machine uses is a difference. With this route, the second engine
    // takes its bridges from another range than the first.
    machines[1].sh("ip route add blackhole 172.16.0.0/12 scope link");
    run_seeds(&machines, 1000);
}
