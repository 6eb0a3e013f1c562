//! `skep-bench holder`: what a holder costs, beside a plain task.

use std::path::PathBuf;

use anyhow::ensure;
use skep_testkit::{docker_hosts::DockerHosts, skepd_process::SETTLE_LIMIT, wait::until_blocking};

use crate::{
    clusters::skepd_programs,
    machine::{IMAGE, Machine, programs_of},
    statistics::Summary,
};

/// The name of each kind of task, and its option.
const KINDS: [(&str, &str); 2] =
    [("plain", ""), ("held", r#"--container-label 'skep.container={"Privileged":true}'"#)];
const LOG_LINES: &str = "100000";
/// Prints the proportional set size of the holder and its health check, in KiB.
const MEMORY: &str = "for pid in $(pgrep -f '^/.skep/holder'); do cat /proc/$pid/smaps_rollup; done \
    | awk '/^Pss:/ { sum += $2 } END { print sum }'";

/// Measure the holder.
#[derive(Debug, clap::Args)]
pub struct Holder {
    /// The skepd to start, with skep beside it [default: the one beside this program]
    #[arg(long, value_name = "PROGRAM")]
    skepd: Option<PathBuf>,
    /// How often each kind of task is started, in turn
    #[arg(long, default_value_t = 10)]
    rounds: usize,
}

impl Holder {
    /// Prints the median and the range of each measurement. Fails if a log lacks a line.
    pub fn run(self) -> anyhow::Result<()> {
        let skepd = skepd_programs(self.skepd.as_slice())?.remove(0).canonicalize()?;
        let hosts = DockerHosts::start_untuned(1)?;
        let machine = Machine(&hosts.hosts()[0], programs_of(Some(&skepd)));
        machine.0.import_busybox(IMAGE)?;
        let _daemons = machine.form_swarm(&skepd, &[])?;
        machine.sh("mkdir signs; mkfifo signs/started")?;

        let (mut starts, mut memory) = ([const { Vec::new() }; 2], Vec::new());
        for _ in 0..self.rounds {
            for ((name, option), starts) in KINDS.iter().zip(&mut starts) {
                let script = format!("echo > /signs/started; seq {LOG_LINES}; exec sleep 9999");
                let create = format!(
                    "skep service create --detach --no-resolve-image --name {name} {option} \
                     --stop-signal KILL --mount type=bind,src=/var/lib/signs,dst=/signs \
                     {IMAGE} sh -c '{script}' && timeout 60 cat signs/started"
                );
                starts.push(machine.timed(&create)?.0);

                wait_for(
                    machine,
                    &format!("skep service logs --raw {name} | sort -u | wc -l"),
                    LOG_LINES,
                )?;
                memory.extend(machine.sh(&format!("{MEMORY}; true"))?.parse::<f64>().ok());
                machine.sh(&format!("skep service rm {name}"))?;
                wait_for(machine, "docker ps --all --quiet | wc -l", "0")?;
            }
        }

        for ((name, _), starts) in KINDS.iter().zip(starts) {
            println!("{name}: its program runs after {} s", Summary::shown(starts, 2));
        }
        println!("holder: {} MiB", Summary::shown(memory.iter().map(|kib| kib / 1024.0), 2));
        println!("each log has all {LOG_LINES} lines");
        Ok(())
    }
}

fn wait_for(machine: Machine<'_>, line: &str, expected: &str) -> anyhow::Result<()> {
    Ok(until_blocking(line, SETTLE_LIMIT, || {
        let printed = machine.sh(line)?;
        ensure!(printed == expected, "it prints {printed}");
        Ok(())
    })?)
}
