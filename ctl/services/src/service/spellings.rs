//! Tests how each option of `service create` and `service update` parses valid and invalid values.
//!
//! The tables hold a command line and what it changes in the spec, in the words of an inspected
//! service: `PATH = VALUE`, null for what is gone, or `refused`. They were compared with the specs
//! that the stock command line sends; where ours differs, it is because the stock one accepts
//! invalid values.

use std::{collections::BTreeMap, error::Error};

use clap::Parser;
use serde_json::{Value, json};
use skep_docker_json as shapes;
use skep_proto::swarmkit::ServiceSpec;

use super::{
    create::Create,
    lists::{Object, Objects, Resolved},
    update::Update,
};

/// The defaults that managers apply where a spec is silent. The stock command line writes some of
/// them into the spec.
const DEFAULTS: &str = r#"{
    "RestartPolicy.Condition": "any",
    "RestartPolicy.Delay": 5000000000,
    "Config.FailureAction": "pause",
    "Config.Monitor": 5000000000,
    "Config.Order": "stop-first",
    "ContainerSpec.Isolation": "default",
    "BindOptions.Propagation": "rprivate"
}"#;

/// The service that the table of updates begins with.
const UPDATED: &str = "--name web --label team=a --container-label c=d --env A=1 --env B=2 --dns 1.1.1.1 \
    --dns-option ndots:2 --dns-search example.com --host db:10.0.0.1 --host db:10.0.0.2 --host pg:10.0.0.3 --group 1000 \
    --secret key --config key --network back --mount type=bind,source=/a,target=/b --mount source=data,target=/data \
    --constraint node.role==worker --placement-pref spread=node.labels.zone -p 8080:80 -p 53:53/udp --cap-add NET_ADMIN \
    --cap-drop CHOWN --sysctl a.b=1 --ulimit nofile=1024 --generic-resource gpu=2 --limit-memory 1g --health-cmd x \
    --log-driver json-file --log-opt max-size=1m --hostname h --user u --workdir /w --entrypoint e --replicas 3 \
    --restart-max-attempts 2 --update-delay 1s img arg";

#[derive(Parser)]
struct CreateLine {
    #[command(flatten)]
    create: Create,
}

#[derive(Parser)]
struct UpdateLine {
    #[command(flatten)]
    update: Update,
}

/// A swarm with two objects of each kind, which may be named by their ids too.
fn found() -> Resolved {
    let objects = |names: [&str; 2]| -> Objects {
        let object = |name: &str| Object { id: format!("id-{name}"), name: name.to_owned() };
        let both =
            |name: &str| [(name.to_owned(), object(name)), (format!("id-{name}"), object(name))];
        names.into_iter().flat_map(both).collect()
    };
    Resolved {
        secrets: objects(["key", "key2"]),
        configs: objects(["key", "key2"]),
        networks: objects(["back", "front"]),
    }
}

fn words(program: &str, options: &str) -> Vec<String> {
    let options = super::parse::shell_words(options).unwrap();
    [vec![program.to_owned()], options].concat()
}

fn created(options: &str) -> Result<ServiceSpec, Box<dyn Error>> {
    let line = CreateLine::try_parse_from(words("create", options))?;
    let lists = line.create.lists()?;
    line.create.spec_with(&lists, &found()).map_err(Box::from)
}

fn updated(options: &str, mut spec: ServiceSpec) -> Result<ServiceSpec, Box<dyn Error>> {
    let line = UpdateLine::try_parse_from(words("update", options))?;
    line.update.edit_with(&line.update.lists(), &found(), &mut spec)?;
    Ok(spec)
}

/// Flattens a spec into values by path, leaving out empty and default values. A list of objects is
/// one value.
fn fields(spec: ServiceSpec) -> BTreeMap<String, Value> {
    let defaults: BTreeMap<String, Value> = serde_json::from_str(DEFAULTS).unwrap();
    let mut fields = BTreeMap::new();
    add(String::new(), shapes::inspect::service_spec(&spec), &mut fields);
    fields.retain(|path, value| {
        !defaults.iter().any(|(end, default)| path.ends_with(end.as_str()) && value == default)
    });
    fields
}

fn add(path: String, value: Value, fields: &mut BTreeMap<String, Value>) {
    let says_nothing = match &value {
        Value::Object(inner) => {
            for (key, value) in inner {
                let path = if path.is_empty() { key.clone() } else { format!("{path}.{key}") };
                add(path, value.clone(), fields);
            }
            true
        }
        Value::Array(items) => items.is_empty(),
        other => [json!(null), json!(""), json!(false)].contains(other),
    };
    if !says_nothing {
        fields.insert(path, value);
    }
}

/// Describes on one line how one spec differs from another.
fn difference(before: &BTreeMap<String, Value>, after: &BTreeMap<String, Value>) -> String {
    let short = |path: &String| {
        path.trim_start_matches("TaskTemplate.").trim_start_matches("ContainerSpec.").to_owned()
    };
    let changed = after.iter().filter(|(path, value)| before.get(*path) != Some(value));
    let changed = changed.map(|(path, value)| format!("{} = {value}", short(path)));
    let gone = before.keys().filter(|path| !after.contains_key(*path));
    let lines: Vec<String> = changed.chain(gone.map(|p| format!("{} = null", short(p)))).collect();
    if lines.is_empty() { "nothing".to_owned() } else { lines.join("; ") }
}

/// Compares a table with what `result` gives for each of its lines, and shows all that differ.
fn check(table: &str, result: impl Fn(&str) -> String) {
    let here = std::env::current_dir().unwrap();
    let mut wrong = Vec::new();
    for line in table.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (options, expected) = line.split_once(" -> ").unwrap_or((line, ""));
        let expected = expected.replace("$HERE", here.to_str().unwrap());
        let is = result(options.trim_end());
        if is != expected {
            wrong.push(format!("{options} -> {is}"));
        }
    }
    assert!(wrong.is_empty(), "{} lines are otherwise:\n{}", wrong.len(), wrong.join("\n"));
}

#[test]
fn each_option_of_create_takes_what_is_meant() {
    let plain = fields(created("--name web img").unwrap());
    check(include_str!("spellings/create.txt"), |options| {
        match created(&format!("--name web {options} img")) {
            Ok(spec) => difference(&plain, &fields(spec)),
            Err(_) => "refused".to_owned(),
        }
    });
}

#[test]
fn each_option_of_update_takes_what_is_meant() {
    let before = created(UPDATED).unwrap();
    check(include_str!("spellings/update.txt"), |options| {
        match updated(&format!("{options} web"), before.clone()) {
            Ok(spec) => difference(&fields(before.clone()), &fields(spec)),
            Err(_) => "refused".to_owned(),
        }
    });
}
