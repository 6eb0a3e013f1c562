//! A machine with a Docker Engine and a manager that is paired with it.

use std::{path::PathBuf, process::Command, time::Duration};

use skep_testkit::{
    command::{CommandError, run},
    docker_hosts::{self, DockerHost, DockerHosts},
    requirements::{missing, skipped},
    skepd_process::{Skepd, SkepdOptions},
    wait,
};
use tokio::task::block_in_place;

use crate::docker::permit::{self, Permit};

/// Timeout for what an engine does in the background: joining, and starting tasks.
pub const ENGINE_LIMIT: Duration = Duration::from_secs(60);

pub struct Machine {
    pub skepd: Skepd,
    // Dropped after the manager, which runs in its namespace.
    engines: DockerHosts,
    _permit: Permit,
}

impl Machine {
    /// Starts both; neither is in a swarm. `None` if this or one of the programs is missing, unless
    /// all tests are required.
    pub async fn start(programs: &[&str]) -> Option<Machine> {
        if docker_hosts::skipped() || skipped(missing("clients of Docker's API", programs)) {
            return None;
        }
        let permit = permit::acquire().await;
        let engines = block_in_place(|| DockerHosts::start(1)).unwrap();
        let mut options = paired(&engines.hosts()[0]);
        // The clients choose the listen address.
        options.default_addresses = true;
        let skepd = Skepd::start(options).await.unwrap();
        Some(Machine { skepd, engines, _permit: permit })
    }

    pub fn engine(&self) -> &DockerHost {
        &self.engines.hosts()[0]
    }

    /// The socket of Docker's API that clients use.
    pub fn socket(&self) -> PathBuf {
        self.skepd.docker_socket()
    }

    /// The value of `DOCKER_HOST`.
    pub fn docker_host(&self) -> String {
        format!("unix://{}", self.socket().display())
    }

    /// Runs `docker` at the manager, and returns what it prints.
    pub fn docker(&self, arguments: &[&str]) -> Result<String, CommandError> {
        let mut docker = Command::new("docker");
        let output =
            block_in_place(|| run(docker.env("DOCKER_HOST", self.docker_host()).args(arguments)))?;
        Ok(output.trim().to_owned())
    }

    /// Repeats a `docker` command until `is_right` accepts what it prints.
    pub async fn wait_for(&self, arguments: &[&str], is_right: impl Fn(&str) -> bool) -> String {
        wait::until(&format!("{arguments:?}"), ENGINE_LIMIT, async || {
            match self.docker(arguments) {
                Ok(output) if is_right(&output) => Ok(output),
                Ok(output) => Err(output),
                Err(error) => Err(error.to_string()),
            }
        })
        .await
        .unwrap()
    }

    /// Founds a swarm with `docker swarm init`.
    pub fn init(&self) {
        let addr = self.engine().addr().to_string();
        self.docker(&["swarm", "init", "--advertise-addr", &addr]).unwrap();
    }
}

/// A manager on the machine of this engine.
fn paired(engine: &DockerHost) -> SkepdOptions {
    SkepdOptions::new(env!("CARGO_BIN_EXE_skepd"), engine.name())
        .on(engine.network().clone())
        .argument("--engine")
        .argument(format!("unix://{}", engine.socket().display()))
}
