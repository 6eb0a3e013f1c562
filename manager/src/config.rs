//! Turns the options of the command line into the configuration of a daemon.

use std::{
    net::Ipv4Addr,
    path::{self, Path},
};

use anyhow::{Context as _, anyhow, ensure};
use skep_node::{
    config::{Config, resolved},
    engine::EngineHandle,
    node::NodeFiles,
};

use crate::options::DaemonOptions;

/// Maximum length of a host name (RFC 1035 §2.3.4).
const HOSTNAME_LEN_MAX: usize = 253;
/// The name of the state folder in the folder of `--dir`.
pub const STATE_FOLDER_NAME: &str = "state";
/// The name of the control socket in the folder of `--dir`.
pub const CONTROL_SOCKET_NAME: &str = "control.sock";

/// Builds the configuration that these options describe. The host name defaults to the machine's.
pub fn from_options(options: &DaemonOptions) -> anyhow::Result<Config> {
    let folder = options.dir.as_deref().map(path::absolute).transpose().context("--dir")?;
    let hostname = match (&options.hostname, folder.as_deref().and_then(Path::file_name)) {
        (Some(name), _) => name.clone(),
        (None, Some(name)) => name.to_string_lossy().into_owned(),
        (None, None) => machine_name()?,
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

    let mut config = Config {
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
        reserves_disk_space: !options.dev_manager,
        address: Default::default(),
    };

    if let Some(folder) = folder {
        config.state_dir = folder.join(STATE_FOLDER_NAME);
        config.control = folder.join(CONTROL_SOCKET_NAME);
        // The system chooses the first port. Later starts keep it, because other nodes know it.
        let port = NodeFiles::new(&config.state_dir).read_port().unwrap_or(0);
        config.listen.get_or_insert((Ipv4Addr::LOCALHOST, port).into());
    }
    Ok(config)
}

fn machine_name() -> anyhow::Result<String> {
    let name = hostname::get()
        .map_err(|error| anyhow!("the machine's name cannot be read ({error}): give --hostname"))?;
    Ok(name.to_string_lossy().into_owned())
}
