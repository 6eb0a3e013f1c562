//! One machine, as it is reached over SSH: its examination, and the changes to it.

use std::{
    fmt::Display,
    time::{Duration, SystemTime},
};

use skep_ctl_base::{
    connect::Connection,
    errors::{Failure, one_line},
    question,
    remote::{
        ssh::SshHost,
        ssh_script::{Script, ScriptError, StartError},
    },
};
use skep_input::InvalidValue;
use skep_objects::time::unix_seconds;
use skep_proto::skep::{DaemonState, GetStatusResponse};

use super::{facts::Facts, release::Release};

/// A machine that has been examined.
pub struct Machine {
    pub host: SshHost,
    pub facts: Facts,
    /// This computer's clock when the facts arrived, in Unix seconds.
    pub examined_at: i64,
    /// The status of its daemon, or why there is none. `None` if none is installed.
    pub daemon: Option<Result<GetStatusResponse, Failure>>,
    timeout: Duration,
}

/// Parses an address that must begin with `ssh://`.
pub fn parse_address(text: &str) -> Result<SshHost, Failure> {
    SshHost::parse(text)?.ok_or_else(|| {
        Failure::Usage(one_line(&format!("write the machine's address as ssh://{}", text.trim())))
    })
}

/// Runs a script without input as root, and returns its output.
pub async fn run(host: &SshHost, text: &str, arguments: &[&str]) -> Result<Vec<u8>, ScriptError> {
    host.run(Script { text, arguments, input: &[], needs_root: true }).await
}

/// Returns a function that adds the machine and the step to an error.
pub fn failed<E: Display>(host: &SshHost, doing: &str) -> impl FnOnce(E) -> Failure {
    move |error| Failure::Invalid(format!("{}: cannot {doing}: {error}", host.host))
}

impl Machine {
    /// Examines a machine, and changes nothing. Fails only if it cannot be reached.
    pub async fn examine(
        host: SshHost,
        release: Option<&Release>,
        timeout: Duration,
    ) -> Result<Machine, Failure> {
        eprintln!("{}: examining", host.host);
        let arguments = &[release.map_or("", Release::address)];
        let script = |needs_root| Script {
            text: include_str!("examine.sh"),
            arguments,
            input: &[],
            needs_root,
        };
        let (output, lack_of_root) = match host.run(script(true)).await {
            Err(ScriptError::Start(
                why @ (StartError::NoPassword
                | StartError::WrongPassword
                | StartError::UnderSudo(_)),
            )) => (host.run(script(false)).await, Some(why.to_string())),
            result => (result, None),
        };
        let output = output.map_err(failed(&host, "examine it"))?;
        let facts = Facts { lack_of_root, ..Facts::parse(&String::from_utf8_lossy(&output)) };

        let mut machine = Machine {
            host,
            facts,
            examined_at: unix_seconds(SystemTime::now()),
            daemon: None,
            timeout,
        };
        if !machine.facts.skepd.is_empty() && machine.facts.lack_of_root.is_none() {
            machine.daemon = Some(async { machine.connect().await?.status().await }.await);
        }
        Ok(machine)
    }

    /// Connects to its daemon.
    pub async fn connect(&self) -> Result<Connection, Failure> {
        self.host.open("skep", self.timeout).await
    }

    /// Prints a step.
    pub fn report(&self, step: impl Display) {
        eprintln!("{}: {step}", self.host.host);
    }

    /// Puts the machine's name before each obstacle.
    pub fn named(&self, obstacles: impl IntoIterator<Item = String>) -> Vec<String> {
        obstacles.into_iter().map(|text| format!("{}: {text}", self.host.host)).collect()
    }

    /// Returns the status of its daemon if that is in a swarm, and `None` if it is in none. The
    /// error is the obstacle that neither is known.
    pub fn membership(&self) -> Result<Option<&GetStatusResponse>, InvalidValue> {
        let obstacle = match &self.daemon {
            None => return Ok(None),
            Some(Err(failure)) => format!(
                "skepd is installed, but does not answer; run 'systemctl start skepd' there ({failure})"
            ),
            Some(Ok(status)) => match status.state() {
                DaemonState::Inactive => return Ok(None),
                DaemonState::Active => return Ok(Some(status)),
                DaemonState::Pending => {
                    "its skepd is joining a swarm; try again in a minute".into()
                }
                DaemonState::Locked => {
                    format!(
                        "its skepd is locked; run 'skep --address {} swarm unlock'",
                        self.host.url
                    )
                }
                _ => format!("its skepd has stopped: {}; see 'skep status' there", status.error),
            },
        };
        Err(InvalidValue::new(obstacle))
    }

    /// Gives a machine that is in no swarm Docker, if it lacks that, and a running `skepd` of the
    /// release. Without a release, its `skepd` stays.
    pub async fn prepare(
        &self,
        release: Option<&Release>,
        is_confirmed: bool,
    ) -> Result<(), Failure> {
        let Some(release) = release else { return Ok(()) };
        let needs_docker = self.facts.docker.is_none();
        if needs_docker && !is_confirmed {
            let name = &self.host.host;
            let question =
                format!("{name} has no Docker. Install the package docker.io of its distribution?");
            question::confirm(&question, &format!("{name} needs Docker, and nothing was changed"))?;
        }

        let running = self.daemon.iter().flatten().next().map(|status| &status.version);
        if !needs_docker
            && running.is_some()
            && running == release.version_for(&self.facts).ok().as_ref()
        {
            return Ok(());
        }
        self.install(release, needs_docker).await?;
        if running.is_some() {
            // The daemon is in no swarm, so its restart affects nothing.
            run(&self.host, "systemctl restart skepd", &[])
                .await
                .map_err(failed(&self.host, "restart skepd"))?;
        }
        Ok(())
    }

    /// Installs the release. A daemon that runs keeps running.
    pub async fn install(&self, release: &Release, with_docker: bool) -> Result<(), Failure> {
        let version =
            release.version_for(&self.facts).map_err(failed(&self.host, "install Skep"))?;
        self.report(format_args!(
            "installing {}Skep {version}",
            if with_docker { "Docker and " } else { "" }
        ));

        let input = &release.upload().map_err(failed(&self.host, "pack the release"))?;
        let arguments = &Vec::from_iter(
            [release.address()].into_iter().chain(with_docker.then_some("--with-docker")),
        );
        let script =
            Script { text: include_str!("install_release.sh"), arguments, input, needs_root: true };
        self.host.run(script).await.map(drop).map_err(failed(&self.host, "install Skep"))
    }

    /// Returns what keeps a machine that is in no swarm from getting its programs.
    pub fn obstacle_to_release(&self, release: Option<&Release>) -> Option<String> {
        let Some(release) = release else {
            let is_complete = !self.facts.skepd.is_empty() && self.facts.docker.is_some();
            return (!is_complete).then(|| {
                "it needs a release; add --release with a folder or an HTTPS address".into()
            });
        };
        match release.version_for(&self.facts) {
            Ok(version) => {
                skep_proto::version::check(&version).err().map(|old| format!("the release {old}"))
            }
            Err(why) => Some(why.to_string()),
        }
    }
}
