//! Turns the options of the command line into the configuration of a daemon.

use anyhow::{anyhow, ensure};
use skep_node::{
    config::{Config, resolved},
    engine::EngineHandle,
};

use crate::options::DaemonOptions;

/// Maximum length of a host name (RFC 1035 §2.3.4).
const HOSTNAME_LEN_MAX: usize = 253;

/// The configuration that these options describe, with the machine's name filled in.
pub fn from_options(options: &DaemonOptions) -> anyhow::Result<Config> {
    let hostname = match &options.hostname {
        Some(name) => name.clone(),
        None => machine_name()?,
    };
    ensure!(
        (1..=HOSTNAME_LEN_MAX).contains(&hostname.len()),
        "the host name {hostname:?} is not usable: give --hostname with 1 to {HOSTNAME_LEN_MAX} characters"
    );
    // 0.0.0.0 is accepted, because the leader has replaced it for a node that joined with it.
    let advertise = options
        .advertise
        .as_ref()
        .map(|addr| resolved(addr).map_err(|error| anyhow!("--advertise {addr:?}: {error}")));
    Ok(Config {
        state_dir: options.state_dir.clone(),
        listen: options.listen,
        advertise: advertise.transpose()?,
        control: options.control.clone(),
        metrics: options.metrics,
        hostname,
        availability: options.availability.to_wire(),
        unlock_key_file: options.unlock_key_file.clone(),
        force_new_cluster: options.force_new_cluster,
        engine: EngineHandle::default(),
        backups: Default::default(),
        reserves_disk_space: true,
        address: Default::default(),
    })
}

fn machine_name() -> anyhow::Result<String> {
    let name = hostname::get()
        .map_err(|error| anyhow!("the machine's name cannot be read ({error}): give --hostname"))?;
    Ok(name.to_string_lossy().into_owned())
}
