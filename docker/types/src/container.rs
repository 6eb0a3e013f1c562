//! Containers, their execs and their counters.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::{Map, Value};

use crate::{
    Endpoint, Labels, TASK_LABEL,
    holder::{HELD_BY_LABEL, RUN_MOUNT},
};

answers! {
    "PascalCase";

    /// A container, as the engine inspects it.
    struct Container {
        id: String,
        /// The name, after a slash.
        name: String,
        created: String,
        /// The program of the first process.
        path: String,
        image_id "Image": String,
        exec_ids "ExecIDs": Vec<String>,
        state: State,
        config: Config,
        host_config: HostConfig,
        mounts: Vec<Mount>,
        network_settings: NetworkSettings,
    }

    /// A container, as the engine lists it.
    struct ContainerSummary {
        id: String,
        names: Vec<String>,
        /// Unix seconds.
        created: i64,
        /// The name of the image, or its ID if the name has passed to another one.
        image: String,
        image_id "ImageID": String,
        /// A word such as `running`.
        state: String,
        /// A text for people, which alone has the health.
        status: String,
        labels: Labels,
        ports: Vec<ExposedPort>,
        host_config: HostConfig,
        mounts: Vec<Mount>,
        network_settings: NetworkSettings,
    }

    /// The whole settings in the inspection of a container, for the creation of a copy.
    struct ContainerSettings {
        config: Map<String, Value>,
        host_config: Map<String, Value>,
    }

    struct State {
        /// A word such as `running`.
        status: String,
        /// Also set while the container is paused, or waits for a restart.
        running: bool,
        paused: bool,
        restarting: bool,
        dead: bool,
        oom_killed "OOMKilled": bool,
        /// 0 unless it runs.
        pid: u32,
        exit_code: i64,
        /// Why the last start has failed.
        error: String,
        started_at: String,
        finished_at: String,
        /// Set if the container has a health check.
        health: Option<Health>,
    }

    struct Health {
        status: String,
        failing_streak: u32,
        /// The last checks, the oldest first.
        log: Vec<HealthResult>,
    }

    struct HealthResult {
        start: String,
        end: String,
        exit_code: i64,
        output: String,
    }

    /// The settings that containers and images have in common.
    struct Config {
        hostname: String,
        user: String,
        env: Vec<String>,
        entrypoint: Vec<String>,
        cmd: Vec<String>,
        shell: Vec<String>,
        /// The image, as it was named when the container was created.
        image: String,
        labels: Labels,
        tty: bool,
        open_stdin: bool,
        stdin_once: bool,
        stop_signal: String,
        stop_timeout: Option<i64>,
        healthcheck: HealthCheck,
        /// Only the keys have a meaning, here and in `volumes`.
        exposed_ports: Map<String, Value>,
        volumes: Map<String, Value>,
    }

    /// Times are in nanoseconds. Zero stands for the engine's default.
    struct HealthCheck {
        test: Vec<String>,
        interval: i64,
        start_period: i64,
        retries: i64,
    }

    struct HostConfig {
        network_mode: String,
        restart_policy: RestartPolicy,
        /// The ports that were asked for, by keys such as `80/tcp`.
        port_bindings: BTreeMap<String, Option<Vec<PortBinding>>>,
        extra_hosts: Vec<String>,
        volumes_from: Vec<String>,
        devices: Vec<Device>,
        sysctls: Labels,
        /// The mounts that were asked for. Each has the fields of a [`MountRequest`], and more.
        mounts: Vec<Value>,
    }

    struct RestartPolicy {
        name: String,
        maximum_retry_count: i64,
    }

    struct PortBinding {
        host_ip: String,
        /// A number, a range, or nothing.
        host_port: String,
    }

    struct ExposedPort {
        private_port: u32,
        protocol "Type": String,
    }

    struct Device {
        path_on_host: String,
    }

    /// A mount that a container has.
    struct Mount {
        kind "Type": String,
        /// The volume's name. Empty for other kinds of mount.
        name: String,
        driver: String,
        source: PathBuf,
        destination: PathBuf,
        is_writable "RW": bool,
    }

    struct MountRequest {
        kind "Type": String,
        source: String,
        target: PathBuf,
    }

    struct NetworkSettings {
        /// The endpoints, by the name of the network.
        networks: BTreeMap<String, Endpoint>,
        /// The ports that are open, by keys such as `80/tcp`.
        ports: BTreeMap<String, Option<Vec<PortBinding>>>,
    }

    /// What a node says about the container of a task, for the operation `State`.
    struct StateAnswer {
        state: State,
        has_oom_event "HasOOMEvent": bool,
        image_entrypoint: Vec<String>,
        image_cmd: Vec<String>,
        listeners: Option<Vec<SocketAddr>>,
    }

    /// The answer to the creation of a container or an exec.
    struct Created {
        id: String,
    }

    /// The answer to a wait for a container.
    struct Exit {
        status_code: Option<i64>,
    }

    /// The answer of `docker top`. The last column of a row is the command.
    struct Top {
        processes: Vec<Vec<String>>,
    }

    /// A line of `docker diff`.
    struct FileChange {
        kind: u64,
        path: PathBuf,
    }

    struct Exec {
        container_id "ContainerID": String,
        running: bool,
        open_stdin: bool,
        exit_code: Option<i64>,
    }
}

answers! {
    "snake_case";

    /// A file in a container.
    struct PathStat {
        size: i64,
        mode: u64,
        mtime: String,
    }

    /// The counters of a container.
    struct Stats {
        /// The engine sends the status 200 before it reads them, so an error can follow it.
        message: Option<String>,
        cpu_stats: CpuStats,
        memory_stats: MemoryStats,
        networks: BTreeMap<String, NetworkStats>,
        blkio_stats: DiskStats,
    }

    struct CpuStats {
        online_cpus: u64,
        system_cpu_usage: Option<u64>,
        cpu_usage: CpuUsage,
    }

    struct CpuUsage {
        total_usage: u64,
    }

    struct MemoryStats {
        usage: u64,
        stats: MemoryDetails,
    }

    /// The page cache that is not in use, by its names in cgroup v1 and v2.
    struct MemoryDetails {
        total_inactive_file: Option<u64>,
        inactive_file: u64,
    }

    struct NetworkStats {
        rx_bytes: u64,
        tx_bytes: u64,
    }

    struct DiskStats {
        io_service_bytes_recursive: Vec<DiskCounter>,
    }

    struct DiskCounter {
        op: String,
        value: u64,
    }
}

/// Adds the methods that both forms of a container have. The argument is the field with the labels.
macro_rules! common_methods {
    ($($labels:ident).+) => {
        pub fn label(&self, key: &str) -> Option<&str> {
            self.$($labels).+.get(key).map(String::as_str)
        }

        pub fn task_id(&self) -> Option<&str> {
            self.label(TASK_LABEL)
        }

        /// Returns whether the container is a holder. An image can set labels, but only root on the
        /// node gets this mount.
        pub fn is_holder(&self) -> bool {
            let is_of_holder = |mount: &Mount| {
                mount.source == Path::new("/run") && mount.destination == Path::new(RUN_MOUNT)
            };
            self.mounts.iter().any(is_of_holder)
        }

        /// Returns the ID of the container whose network this one joins.
        pub fn network_owner(&self) -> Option<&str> {
            self.host_config.network_mode.strip_prefix("container:")
        }
    };
}

impl Container {
    common_methods!(config.labels);

    pub fn name(&self) -> &str {
        self.name.trim_start_matches('/')
    }

    /// Returns the ID of the first process, if the container runs.
    pub fn pid(&self) -> Option<u32> {
        Some(self.state.pid).filter(|pid| *pid != 0)
    }
}

impl State {
    pub fn last_check(&self) -> Option<&HealthResult> {
        self.health.as_ref()?.log.last()
    }
}

impl ContainerSummary {
    common_methods!(labels);

    pub fn name(&self) -> &str {
        // Names with a further slash are aliases of links.
        let mut names = self.names.iter().map(|name| name.trim_start_matches('/'));
        names.find(|name| !name.contains('/')).unwrap_or(&self.id)
    }

    pub fn is_running(&self) -> bool {
        matches!(self.state.as_str(), "running" | "paused" | "restarting")
    }

    pub fn bind_mounts(&self) -> impl Iterator<Item = &Mount> {
        self.mounts.iter().filter(|mount| mount.kind == "bind")
    }

    pub fn is_paused(&self) -> bool {
        self.state == "paused"
    }

    pub fn is_task(&self) -> bool {
        self.task_id().is_some()
    }

    /// Returns whether a holder has created the container.
    pub fn is_real(&self) -> bool {
        self.label(HELD_BY_LABEL).is_some()
    }
}

impl HealthCheck {
    /// Returns the time between two checks, with the engine's default.
    pub fn interval(&self) -> Duration {
        let nanos = u64::try_from(self.interval).ok().filter(|nanos| *nanos > 0);
        nanos.map_or(Duration::from_secs(30), Duration::from_nanos)
    }

    /// Returns how many failures in a row make a container unhealthy, with the engine's default.
    pub fn retries(&self) -> u32 {
        u32::try_from(self.retries).ok().filter(|count| *count > 0).unwrap_or(3)
    }
}

impl Exec {
    /// Returns the exit code, once the engine has recorded it.
    pub fn final_code(&self) -> Option<i64> {
        self.exit_code.filter(|_| !self.running)
    }
}
