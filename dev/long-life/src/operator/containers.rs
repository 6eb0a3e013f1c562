//! Docker's commands on the containers of tasks, as people and their scripts give them by habit.

use std::{
    fs,
    process::Stdio,
    thread::sleep,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use skep_testkit::docker_hosts::HostProcess;

use super::Operator;
use crate::{
    machine::Machine,
    plan::{DockerCommand, Verb},
    record::Fact,
    rules::containers::{EVENT_FORMAT, Event, judge},
    workload::Service,
};

const PAUSE_TIME: Duration = Duration::from_secs(1);

impl Operator<'_, '_> {
    /// Gives the commands, and applies rule 5 to what the engines have done meanwhile.
    pub(super) fn give_docker_commands(
        &mut self,
        commands: &[DockerCommand],
    ) -> anyhow::Result<()> {
        let logs = Vec::from_iter(self.machines.iter().map(|machine| {
            self.files.logs.join(format!("{}-events-{}.log", machine.name(), self.round))
        }));
        let mut events = Vec::new();
        let mut recorders = Vec::new();
        for (number, (machine, log)) in self.machines.iter().zip(&logs).enumerate() {
            let mut docker = machine.host.command("docker");
            let since = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs().to_string();
            docker.args(["events", "--since", &since, "--format", EVENT_FORMAT]);
            docker.args(["--filter=type=container", "--filter=event=start", "--filter=event=die"]);
            recorders.push(HostProcess::spawn(docker.stdin(Stdio::null()), log)?);
            events.extend(existing(number, machine)?);
        }
        let stop_first = self.stop_first_services()?;

        self.observer.set(Fact::DockerCommands, true);
        for command in commands {
            sleep(command.delay);
            self.give(command)?;
        }
        self.observer.set(Fact::DockerCommands, false);
        self.check_healing("Docker's commands");

        let ended_at = SystemTime::now();
        drop(recorders);
        for (number, log) in logs.iter().enumerate() {
            let text = fs::read_to_string(log)?;
            events.extend(text.lines().filter_map(|line| Event::parse(number, line)));
        }
        let (verdict, journal) = (judge(events, &stop_first, ended_at), &self.observer.journal);
        journal.note(verdict.summary());
        verdict.violations.iter().for_each(|text| journal.violation(5, text));
        Ok(())
    }

    /// Gives the command for a random container, if there is one.
    fn give(&self, command: &DockerCommand) -> anyhow::Result<()> {
        let (words, status) = match command.verb {
            Verb::Restart => ("restart", "running"),
            Verb::Stop => ("stop", "running"),
            Verb::Start => ("start", "exited"),
            Verb::Kill => ("kill", "running"),
            Verb::Pause => ("pause", "running"),
            Verb::Remove => ("rm --force", "running"),
        };
        let mut containers = Vec::new();
        for machine in self.machines.iter() {
            let names = machine.host.docker(&[
                "ps",
                "--all",
                "--filter",
                &format!("status={status}"),
                "--format",
                "{{.Names}}",
            ])?;
            // A run of the job that is cut short is no fault of the swarm.
            let is_server = |name: &&str| {
                let service = name.split('.').next().and_then(Service::named);
                service.is_some_and(|service| service != Service::Job)
            };
            containers
                .extend(names.lines().filter(is_server).map(|name| (machine, name.to_owned())));
        }
        let chosen = (command.target as usize).checked_rem(containers.len());
        let Some((machine, name)) = chosen.map(|at| &containers[at]) else { return Ok(()) };

        let journal = &self.observer.journal;
        journal.note(format!("docker {words} {name}, on {}", machine.name()));
        journal.count(format!("command: docker {words}"));
        let docker = |words: &str| {
            let arguments = Vec::from_iter(words.split(' ').chain([name.as_str()]));
            // The container may have changed since it was listed, and its network may be gone.
            machine.host.docker(&arguments).map_or_else(|error| journal.note(error), drop);
        };
        docker(words);
        if command.verb == Verb::Pause {
            sleep(PAUSE_TIME);
            docker("unpause");
        }
        Ok(())
    }

    fn stop_first_services(&self) -> anyhow::Result<Vec<Service>> {
        let mut services = Vec::new();
        for service in Service::ALL {
            let spec = self.manager(&[]).skep(&format!(
                "service inspect -f '{{{{json .Spec.UpdateConfig}}}}' {}",
                service.name()
            ))?;
            services.extend((!spec.contains("start-first")).then_some(service));
        }
        Ok(services)
    }
}

/// Returns the events that stand for the past of the machine's containers.
fn existing(number: usize, machine: &Machine<'_>) -> anyhow::Result<Vec<Event>> {
    let listed = machine.host.docker(&["ps", "--all", "--format", "{{.State}} {{.Names}}"])?;
    let events =
        listed.lines().filter_map(|line| line.split_once(' ')).flat_map(|(state, name)| {
            let actions: &[&str] = match state {
                "created" => &[],
                "exited" => &["start", "die"],
                _ => &["start"],
            };
            actions
                .iter()
                .filter_map(move |action| Event::parse(number, &format!("0 {action} {name}")))
        });
    Ok(events.collect())
}
