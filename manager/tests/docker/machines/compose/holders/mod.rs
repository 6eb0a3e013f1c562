//! Services with devices and other access to the host, on real engines.

mod fields;
mod life;
mod vpn;

use std::fs;

use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::form_swarm,
};

/// Gives containers `/dev/gpu0`. The folder is one of the engine's defaults.
const CDI_SPEC: &str = r#"{"cdiVersion": "0.6.0", "kind": "example.org/gpu", "devices": [{"name": "0",
    "containerEdits": {"deviceNodes": [{"path": "/dev/gpu0", "hostPath": "/dev/zero"}]}}]}"#;

/// The project `home`, on a machine that is a swarm of its own.
pub struct Home(pub Machine);

impl Home {
    pub async fn start() -> Option<Home> {
        Machine::start(1).await?.into_iter().next().map(Home::on)
    }

    pub fn on(machine: Machine) -> Home {
        form_swarm(std::slice::from_ref(&machine));
        machine.sh(&format!("mkdir -p home /run/cdi; echo '{CDI_SPEC}' > /run/cdi/gpu.json"));
        Home(machine)
    }

    /// Writes the Compose file. Services get the image and quick deployments with `<<: *all`.
    pub fn save(&self, services: &str) {
        let file = format!(
            "x-all: &all
  image: {IMAGE}
  command: sleep 9999
  stop_signal: KILL
  restart: always
  deploy: {{update_config: {{monitor: 100ms}}, rollback_config: {{monitor: 100ms}}}}
services:{services}"
        );
        fs::write(self.0.host().lib_dir().join("home/compose.yaml"), file).unwrap();
    }

    /// Makes a line run in the project's folder, with `docker` at the engine's own socket.
    pub fn line(&self, line: &str) -> String {
        let line = line.replace("docker compose", "docker-compose --progress quiet");
        format!("cd home; unset DOCKER_HOST; export SKEP_RESOLVE_IMAGE=never; set -e; {line}")
    }

    #[track_caller]
    pub fn sh(&self, line: &str) -> String {
        self.0.sh(&self.line(line))
    }

    #[track_caller]
    pub fn until(&self, line: &str, text: &str) -> String {
        self.0.sh_until(&self.line(line), text)
    }

    /// Returns the ID of the real container of a service; empty if none runs.
    fn real(&self, key: &str) -> String {
        self.sh(&format!("docker ps -q -f label=org.skep.held-by -f name=home_{key}[.]"))
    }

    fn holder(&self, key: &str) -> String {
        self.sh(&format!("docker ps -q -f label=skep.container -f name=home_{key}[.]"))
    }

    /// Waits until this many real containers exist, in any state, and as many folders of tasks.
    #[track_caller]
    fn wait_for_held(&self, count: usize) {
        let line = "echo $(docker ps -aq -f label=org.skep.held-by | wc -l) and \
                    $(ls /run/skep/held/tasks | wc -l).";
        self.until(line, &format!("{count} and {count}."));
    }
}
