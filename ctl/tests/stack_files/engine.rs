//! The swarm that Docker's client deploys to.

use std::{
    collections::BTreeMap,
    env,
    io::{Read as _, Write as _},
    os::unix::net::UnixStream,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::{Value, json};
use skep_testkit::{
    docker_hosts::DockerHosts,
    skepd_process::{Skepd, SkepdOptions},
};
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::VARIABLES;

/// Begins the subnets that a swarm chooses itself.
const CHOSEN_SUBNETS: &str = "10.0.";
/// An option that a swarm adds to a network.
const VXLAN_IDS: &str = "com.docker.network.driver.overlay.vxlanid_list";

pub struct Engine {
    /// Docker's API.
    socket: PathBuf,
    /// An empty configuration of the client.
    config: TempDir,
    _swarm: Swarm,
}

enum Swarm {
    Skepd { _daemon: Box<Skepd>, _runtime: Runtime },
    Stock { _hosts: DockerHosts },
}

impl Engine {
    /// A swarm of its own, of one manager that runs no tasks.
    pub fn start(is_stock: bool) -> Engine {
        let config = tempfile::tempdir().unwrap();
        if !is_stock {
            let (socket, swarm) = start_skepd();
            return Engine { socket, config, _swarm: swarm };
        }
        let hosts = DockerHosts::start(1).unwrap();
        let host = &hosts.hosts()[0];
        let socket = host.socket();
        let addr = host.addr().to_string();
        let init = ["swarm", "init", "--advertise-addr", &addr, "--availability", "drain"];
        host.docker(&init).unwrap();
        Engine { socket, config, _swarm: Swarm::Stock { _hosts: hosts } }
    }

    /// Runs the client, and returns what it prints.
    pub fn docker(&self, arguments: &[&str]) -> String {
        self.try_docker(arguments).unwrap_or_else(|error| panic!("docker {arguments:?}: {error}"))
    }

    /// Runs the client. The error is what it prints on standard error.
    pub fn try_docker(&self, arguments: &[&str]) -> Result<String, String> {
        let output = Command::new("docker")
            .args(arguments)
            .env_clear()
            .env("PATH", env::var_os("PATH").unwrap_or_default())
            .env("DOCKER_HOST", format!("unix://{}", self.socket.display()))
            .env("DOCKER_CONFIG", self.config.path())
            .envs(VARIABLES)
            .output()
            .unwrap();
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    }

    /// The specs of all objects by their kinds, as they are stored.
    pub fn objects(&self) -> Vec<(&'static str, Vec<Value>)> {
        let specs = |path: &str| {
            self.get(path).into_iter().map(|mut object| object["Spec"].take()).collect()
        };
        vec![
            ("service", specs("/services")),
            ("secret", specs("/secrets")),
            ("config", specs("/configs")),
            ("network", self.networks().into_iter().map(comparable_network).collect()),
        ]
    }

    /// Networks by their IDs.
    pub fn network_names(&self) -> BTreeMap<String, String> {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let pair = |network: &Value| (text(&network["Id"]), text(&network["Name"]));
        self.networks().iter().map(pair).collect()
    }

    fn networks(&self) -> Vec<Value> {
        let mut networks = self.get("/networks");
        networks.retain(|network| network["Scope"] == "swarm" && network["Ingress"] != true);
        networks
    }

    /// A list of the API. The client would fill in defaults.
    fn get(&self, path: &str) -> Vec<Value> {
        let mut stream = UnixStream::connect(&self.socket).unwrap();
        // With this version, the answer ends with the connection.
        write!(stream, "GET {path} HTTP/1.0\r\nHost: docker\r\n\r\n").unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).unwrap();
        let (_, body) = answer.split_once("\r\n\r\n").unwrap();
        serde_json::from_str(body).unwrap_or_else(|error| panic!("{error}: {answer}"))
    }
}

fn start_skepd() -> (PathBuf, Swarm) {
    let program = Path::new(env!("CARGO_BIN_EXE_skep")).with_file_name("skepd");
    assert!(program.is_file(), "{} is not built: test the workspace", program.display());
    let runtime = Runtime::new().unwrap();
    let skepd = runtime.block_on(async {
        let skepd = Skepd::start(SkepdOptions::new(program, "manager-1")).await.unwrap();
        skepd.init().await.unwrap();
        skepd.wait_until_active().await.unwrap();
        skepd
    });
    let socket = skepd.docker_socket();
    (socket, Swarm::Skepd { _daemon: Box::new(skepd), _runtime: runtime })
}

/// Reduces a network to its requested settings, without those that a swarm has allocated.
pub fn comparable_network(network: Value) -> Value {
    let mut options = network["Options"].clone();
    if let Some(options) = options.as_object_mut() {
        options.remove(VXLAN_IDS);
    }
    let options = options.as_object().filter(|options| !options.is_empty()).cloned();
    let subnets = network["IPAM"]["Config"].as_array().into_iter().flatten();
    let subnets = subnets.map(|config| &config["Subnet"]);
    let is_asked_for =
        |subnet: &&Value| !subnet.as_str().unwrap_or_default().starts_with(CHOSEN_SUBNETS);
    json!({
        "Name": network["Name"],
        "Driver": network["Driver"],
        "EnableIPv6": network["EnableIPv6"],
        "Internal": network["Internal"],
        "Attachable": network["Attachable"],
        "Labels": network["Labels"],
        "Options": options,
        "Subnets": subnets.filter(is_asked_for).collect::<Vec<_>>(),
    })
}
