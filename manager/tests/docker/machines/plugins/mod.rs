//! CSI plugins and secret drivers, with Skep's managers and with stock ones.

mod api;
mod plugin;
mod secrets;
mod volumes;

use std::sync::Arc;

use skep_test_storage::Storage;
use skep_testkit::command::CommandError;

use super::{
    machine::{IMAGE, Machine, eventually},
    shop::containers,
};

type Docker = fn(&Machine, &[&str]) -> Result<String, CommandError>;

/// Machines outside a swarm, each with these plugins.
async fn start(count: u8, plugins: &[(&str, &[&str])]) -> Option<(Vec<Arc<Machine>>, Storage)> {
    let machines = Vec::from_iter(Machine::start(count).await?.into_iter().map(Arc::new));
    let storage = Storage::default();
    for machine in &machines {
        for (name, types) in plugins {
            plugin::install(machine, &storage, machines[0].host().lib_dir(), name, types);
        }
    }
    Some((machines, storage))
}

/// Repeats a command line until it succeeds.
#[track_caller]
fn run(machine: &Machine, program: Docker, line: &str) -> String {
    eventually(line, || program(machine, &Vec::from_iter(line.split(' '))))
}

/// Repeats a command line until its output or its error has this text.
#[track_caller]
fn wait_for_text(machine: &Machine, program: Docker, line: &str, text: &str) {
    eventually(&format!("{text:?} from {line}"), || {
        let output = program(machine, &Vec::from_iter(line.split(' ')));
        let output = output.unwrap_or_else(|error| error.to_string());
        if output.contains(text) { Ok(()) } else { Err(output) }
    });
}

fn init_stock(machine: &Machine) {
    run(
        machine,
        Machine::engine_docker,
        &format!("swarm init --advertise-addr={}", machine.host().addr()),
    );
}

fn create_db(machine: &Machine, docker: Docker, options: &str) {
    let create = "service create --detach --no-resolve-image --name=db --stop-grace-period=2s";
    run(machine, docker, &format!("{create} {options} {IMAGE} sleep 3600"));
}

/// Checks that a container has the value that the driver has made for its task.
fn check_secret(machine: &Machine, container: &str) {
    let name = machine.engine_docker(&["inspect", "--format={{.Name}}", container]).unwrap();
    let value = machine.engine_docker(&["exec", container, "cat", "/run/secrets/key"]).unwrap();
    assert_eq!(value, format!("value-of-{}", name.rsplit('.').next().unwrap()));
}
