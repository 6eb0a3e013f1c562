//! Deploys the Compose files of `compose/files/tests/files` with `docker stack deploy`, and
//! compares what it makes, field by field, with what `skep-compose` makes of the same files.
//!
//! Docker's client talks to a `skepd`; with `SKEP_TEST_STOCK_ENGINE` it talks to a stock engine in
//! a network namespace, to see that `skepd` hides no difference.

mod engine;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    thread,
};

use serde_json::{Value, json};
use skep_compose::{Objects, Source, load};
use skep_docker_json as shapes;
use skep_testkit::{
    described::{Allowed, Described, differences, unused},
    requirements::skipped,
};

use engine::Engine;

/// The oldest client whose stacks are compared.
const DOCKER_VERSION_MIN: u32 = 28;
/// Deployments at a time.
const CLIENTS: usize = 4;
/// Variables that the files name.
const VARIABLES: [(&str, &str); 3] =
    [("HOME", "/home/operator"), ("DB_PASSWORD", "secret"), ("SITE_VERSION", "7")];
/// The external networks that the files expect to exist.
const EXTERNAL_NETWORKS: [&str; 1] = ["proxy"];
const EXTERNAL_SECRETS: [&str; 1] = ["django_key"];
/// Files that are merged with another one.
const MERGED: [(&str, &str); 1] = [("merged", "merged.production.yaml")];

/// Fields that are newer than the stock engine.
const NEWER: [&str; 1] = ["StartInterval"];

/// Intended differences.
const ALLOWED: &[Allowed] = &[
    allowed(
        "service ci_server.TaskTemplate.ContainerSpec.Env[0]",
        "defaults of variables may name variables, so a dollar sign is doubled there too",
    ),
    allowed(
        "sonarqube.TaskTemplate.ContainerSpec.OomScoreAdj",
        "Docker reads the field and loses it",
    ),
    allowed("service homeassistant_homeassistant.TaskTemplate.Networks[0].Target", HOST_NETWORK),
    allowed("service matrix_coturn.TaskTemplate.Networks[0].Target", HOST_NETWORK),
];
const HOST_NETWORK: &str = "lists do not have the network of the node, so its ID has no name here";

const fn allowed(path: &'static str, reason: &'static str) -> Allowed {
    Allowed { path, reason }
}

#[test]
fn stacks_are_those_of_docker() {
    if skipped(missing_client()) {
        return;
    }

    let is_stock = std::env::var_os("SKEP_TEST_STOCK_ENGINE").is_some();
    let engine = Engine::start(is_stock);
    for name in EXTERNAL_NETWORKS {
        engine.docker(&["network", "create", "--driver", "overlay", name]);
    }
    for name in EXTERNAL_SECRETS {
        let file = folder().join("data/password.txt");
        engine.docker(&["secret", "create", name, file.to_str().unwrap()]);
    }

    // Deploy the stacks with Docker, and read back the objects.
    let stacks = stacks();
    assert!(stacks.len() >= 60, "{} files", stacks.len());
    deploy(&engine, &stacks);
    let (mut theirs, mut ours) = (Described::default(), Described::default());
    let names = engine.network_names();
    for (kind, objects) in engine.objects() {
        for object in objects {
            let mut object = without_ids(object, &names);
            let name = object["Name"].as_str().unwrap_or_default().to_owned();
            let is_external =
                EXTERNAL_NETWORKS.contains(&&*name) || EXTERNAL_SECRETS.contains(&&*name);
            if !is_external {
                remove_defaults(&mut object);
                theirs.add_json(&format!("{kind} {name}"), &object);
            }
        }
    }

    // Build the same objects with Skep.
    for (stack, files) in &stacks {
        let source = Source {
            files: files.clone(),
            env: VARIABLES.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
            ..Source::default()
        };
        let objects = load(&source).and_then(|project| project.objects(stack));
        add(&mut ours, &objects.unwrap_or_else(|error| panic!("{error}")));
    }

    if is_stock {
        (theirs, ours) = (theirs.without(&NEWER), ours.without(&NEWER));
    }
    let (theirs, ours) = (theirs.without_empty(), ours.without_empty());
    let differences = differences(&theirs, &ours, ALLOWED);
    assert!(differences.is_empty(), "- docker\n+ skep\n{}", differences.join("\n"));
    assert_eq!(unused(&theirs, &ours, ALLOWED), Vec::<String>::new());
}

/// Stacks with their files.
fn stacks() -> BTreeMap<String, Vec<PathBuf>> {
    let files = std::fs::read_dir(folder()).unwrap().map(|entry| entry.unwrap().path());
    let names = files
        .filter_map(|path| Some(path.file_name()?.to_str()?.strip_suffix(".yaml")?.to_owned()));
    let alone = names.filter(|name| !name.contains('.'));
    let with_files = alone.map(|name| {
        let more = MERGED.iter().filter(|(first, _)| *first == name).map(|(_, second)| *second);
        let files = [format!("{name}.yaml")].into_iter().chain(more.map(str::to_owned));
        let files: Vec<PathBuf> = files.map(|file| folder().join(file)).collect();
        (name, files)
    });
    with_files.collect()
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("compose").join("files/tests/files")
}

fn deploy(engine: &Engine, stacks: &BTreeMap<String, Vec<PathBuf>>) {
    let stacks: Vec<_> = stacks.iter().collect();
    let next = AtomicUsize::new(0);
    let failed = Mutex::new(Vec::new());
    thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| {
                while let Some((name, files)) = stacks.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let mut arguments =
                        vec!["stack", "deploy", "--detach=true", "--resolve-image=never"];
                    for file in *files {
                        arguments.extend(["-c", file.to_str().unwrap()]);
                    }
                    arguments.push(name);
                    if let Err(error) = engine.try_docker(&arguments) {
                        failed.lock().unwrap().push(format!("{name}: {error}"));
                    }
                }
            });
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "{}", failed.join("\n"));
}

/// Adds our objects in the form in which Docker's API shows them.
fn add(described: &mut Described, objects: &Objects) {
    let mut add = |kind: &str, mut object: Value| {
        let name = object["Name"].as_str().unwrap_or_default().to_owned();
        remove_defaults(&mut object);
        described.add_json(&format!("{kind} {name}"), &object);
    };
    for service in &objects.services {
        add("service", json!(shapes::ServiceSpec::from(&service.spec)));
    }
    for secret in &objects.secrets {
        add("secret", json!(shapes::SecretSpec::from(secret)));
    }
    for config in &objects.configs {
        add("config", json!(shapes::ConfigSpec::from(config)));
    }
    for spec in &objects.networks {
        let network =
            skep_proto::swarmkit::Network { spec: Some(spec.clone()), ..Default::default() };
        add("network", engine::comparable_network(json!(shapes::Network::from(&network))));
    }
}

/// Names instead of the IDs of networks, and none of secrets and configs.
fn without_ids(mut value: Value, networks: &BTreeMap<String, String>) -> Value {
    match &mut value {
        Value::Object(fields) => {
            for (name, field) in fields {
                match name.as_str() {
                    "SecretID" | "ConfigID" => *field = "".into(),
                    "Target" if field.is_string() => {
                        if let Some(name) = networks.get(field.as_str().unwrap_or_default()) {
                            *field = name.as_str().into();
                        }
                    }
                    _ => *field = without_ids(field.take(), networks),
                }
            }
        }
        Value::Array(items) => {
            items.iter_mut().for_each(|item| *item = without_ids(item.take(), networks));
        }
        _ => {}
    }
    value
}

/// Removes values that a manager fills in, and that mean the same as none.
fn remove_defaults(object: &mut Value) {
    if let Some(template) = object.get_mut("TaskTemplate").and_then(Value::as_object_mut) {
        template.remove("Runtime");
        template.remove("ForceUpdate");
    }
}

fn missing_client() -> Option<String> {
    let output = Command::new("docker").arg("--version").output();
    let text = output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned());
    let version = text.unwrap_or_default();
    let major = version.trim_start_matches("Docker version ").split('.').next();
    let is_enough =
        major.and_then(|major| major.parse().ok()).is_some_and(|m: u32| m >= DOCKER_VERSION_MIN);
    (!is_enough)
        .then(|| format!("skipped: stacks are compared with docker {DOCKER_VERSION_MIN} or newer"))
}
