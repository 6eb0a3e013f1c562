//! The settings of a service that must survive a move, in one form for a container, a spec and a
//! Compose file.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::IpAddr,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use skep_compose::{Objects, cleaned, is_anonymous_volume, unescaped};
use skep_ctl_base::errors::Failure;
use skep_docker_client::{Config, Labels};
use skep_objects::{
    https::proxy,
    network::{dns_names::attachments, local_ports},
    volumes::host_paths,
};
use skep_proto::{
    skep::ProjectRecord,
    swarmkit::{
        self, ServiceSpec, config_reference, mount::Type, secret_reference, service_spec::Mode,
    },
};

use super::{
    container::{ComposeContainer, is_anonymous},
    machine::Machine,
};

/// Where the data of a mount is, as Compose sees it. A volume with a copy of a path counts as that
/// path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Path(PathBuf),
    Volume(String),
    Anonymous,
    Memory,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    pub source: Source,
    pub is_read_only: bool,
}

/// A published port.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Port {
    /// `None` for all addresses of the machine.
    pub address: Option<IpAddr>,
    /// The port number on the host, or 0 if the engine chooses it.
    pub published: u32,
    pub target: u32,
    pub protocol: String,
}

#[derive(Clone, Debug, Default)]
pub struct Setup {
    /// `None` for a global service.
    pub replicas: Option<u64>,
    /// The mounts, by their target path in the container.
    pub mounts: BTreeMap<PathBuf, Mount>,
    /// The configs and secrets by their targets, each with its content if that is known.
    pub payloads: BTreeMap<PathBuf, Option<Bytes>>,
    pub variables: BTreeMap<String, String>,
    pub user: String,
    /// `None` for that of the image.
    pub entrypoint: Option<Vec<String>>,
    pub arguments: Vec<String>,
    pub ports: BTreeSet<Port>,
    /// The names that resolve to the service, by network. `None` with a `network_mode`.
    pub networks: Option<BTreeMap<String, BTreeSet<String>>>,
}

impl Setup {
    /// Describes a container of Compose, which is one of `replicas`.
    pub async fn of_container(
        machine: &Machine,
        container: &ComposeContainer,
        replicas: u64,
    ) -> Result<Setup, Failure> {
        let mut mounts = BTreeMap::new();
        for mount in &container.mounts {
            let source = match mount.kind.as_str() {
                "bind" => Source::Path(real_path(&mount.source)),
                "volume" if is_anonymous(mount) => Source::Anonymous,
                "volume" => {
                    let volume = machine.engine.volume(&mount.name).await?.unwrap_or_default();
                    Source::of_volume(&mount.name, &volume.options)
                }
                _ => Source::Memory,
            };
            mounts.insert(
                target(&mount.destination),
                Mount { source, is_read_only: !mount.is_writable },
            );
        }

        let (config, mode) = (&container.config, container.host_config.network_mode.as_str());
        let has_mode = ["host", "none", "bridge", "default"].contains(&mode)
            || container.network_owner().is_some();
        let networks = container.network_settings.networks.keys().map(|network| {
            let aliases = container.aliases_on(network).unwrap_or_default();
            let names = aliases.into_iter().chain([container.name()]).map(str::to_owned);
            (network.clone(), names.collect())
        });
        Ok(Setup {
            replicas: Some(replicas),
            mounts,
            payloads: BTreeMap::new(),
            variables: variables(config.env.iter().cloned()),
            user: config.user.clone(),
            entrypoint: Some(config.entrypoint.clone()),
            arguments: config.cmd.clone(),
            ports: ports_of(container),
            networks: (!has_mode).then(|| comparable(networks)),
        })
    }

    /// Describes a service whose spec has the names of its networks. `objects` has the content of
    /// its configs and secrets, and `record` the paths in `folder` that its volumes stand for.
    pub fn of_spec(
        spec: &ServiceSpec,
        objects: &Objects,
        (stack, record): (&str, &ProjectRecord),
        folder: &Path,
    ) -> Setup {
        let Some(container) = spec.container() else { return Setup::default() };
        // A folder that is sent as configs has a read-only folder in memory below them.
        let mounts =
            container.mounts.iter().filter(|it| it.r#type() != Type::Tmpfs || !it.readonly);
        let mounts = mounts.map(|mount| {
            let source = Source::of_mount(mount, stack, record, folder);
            (target(&mount.target), Mount { source, is_read_only: mount.readonly })
        });
        let ports = spec.endpoint.iter().flat_map(|endpoint| &endpoint.ports).map(|port| Port {
            address: None,
            published: port.published_port,
            target: port.target_port,
            protocol: port.protocol().as_str_name().to_lowercase(),
        });
        let local = local_ports::of(spec).into_iter().map(|port| Port {
            address: Some(port.address.ip()),
            published: port.address.port().into(),
            target: port.target.into(),
            protocol: if port.is_udp { "udp" } else { "tcp" }.to_owned(),
        });
        let networks = attachments(spec)
            .map(|network| (network.target.clone(), network.aliases.iter().cloned().collect()));

        Setup {
            replicas: match spec.mode {
                Some(Mode::Replicated(mode)) => Some(mode.replicas),
                Some(Mode::ReplicatedJob(job)) => Some(job.total_completions),
                _ => None,
            },
            mounts: mounts.collect(),
            payloads: payloads(container, objects),
            variables: variables(container.env.iter().map(|pair| unescaped(pair))),
            user: container.user.clone(),
            entrypoint: Some(container.command.clone()).filter(|words| !words.is_empty()),
            arguments: container.args.clone(),
            ports: ports.chain(local).collect(),
            networks: Some(comparable(networks)),
        }
    }

    /// Adds what an engine takes from the image.
    pub fn with_image(mut self, image: &Config) -> Setup {
        for (name, value) in variables(image.env.iter().cloned()) {
            self.variables.entry(name).or_insert(value);
        }
        for path in image.volumes.keys() {
            let anonymous = Mount { source: Source::Anonymous, is_read_only: false };
            self.mounts.entry(target(path)).or_insert(anonymous);
        }
        if self.user.is_empty() {
            self.user.clone_from(&image.user);
        }

        // A service with an entrypoint of its own does not get the arguments of the image.
        if self.entrypoint.is_none() {
            self.entrypoint = Some(image.entrypoint.clone());
            if self.arguments.is_empty() {
                self.arguments.clone_from(&image.cmd);
            }
        }
        self
    }

    /// Returns the program and its arguments.
    pub fn command(&self) -> Vec<&String> {
        let entrypoint = self.entrypoint.iter().flatten().filter(|word| !word.is_empty());
        entrypoint.chain(&self.arguments).collect()
    }

    /// Returns what the service sees at a path, by the innermost mount that has it.
    pub fn mount_at(&self, path: &Path) -> Option<Mount> {
        let above = path.ancestors().find(|above| self.mounts.contains_key(*above))?;
        let mut mount = self.mounts[above].clone();
        if above == path {
            return Some(mount);
        }
        let Source::Path(source) = &mount.source else { return None };
        mount.source = Source::Path(real_path(&source.join(path.strip_prefix(above).ok()?)));
        Some(mount)
    }
}

impl Source {
    /// Describes a named volume by the options of its driver, which can make it a bind mount.
    pub fn of_volume(name: &str, options: &Labels) -> Source {
        let option = |name| options.get(name).map_or("", String::as_str);
        if host_paths::binds_device(option("o")) {
            return Source::Path(real_path(Path::new(option("device"))));
        }
        Source::Volume(name.to_owned())
    }

    fn of_mount(
        mount: &swarmkit::Mount,
        stack: &str,
        record: &ProjectRecord,
        folder: &Path,
    ) -> Source {
        let subpath = mount.volume_options.as_ref().map_or("", |options| &options.subpath);
        let mut copies = record.mounts.iter().filter(|recorded| !recorded.path.is_empty());
        if let Some(copy) = copies.find(|it| it.source == mount.source && it.subpath == subpath) {
            return Source::Path(real_path(&folder.join(&copy.path)));
        }
        if let Some(path) = host_paths::source(mount) {
            return Source::Path(real_path(Path::new(path)));
        }
        if mount.r#type() == Type::Tmpfs {
            return Source::Memory;
        }
        let first_slot = mount.source.replace(SLOT, "1");
        if mount.source.is_empty() || is_anonymous_volume(stack, &first_slot) {
            return Source::Anonymous;
        }
        Source::Volume(mount.source.clone())
    }
}

/// Engines replace this in the name of a volume by the number of the replica.
pub const SLOT: &str = "{{.Task.Slot}}";

impl fmt::Display for Source {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Source::Path(path) => write!(out, "{}", path.display()),
            Source::Volume(name) => write!(out, "the volume {name}"),
            Source::Anonymous => write!(out, "an anonymous volume"),
            Source::Memory => write!(out, "a folder in memory"),
        }
    }
}

impl Port {
    /// Reads the address, and the number or the range, as Docker writes them. Both may be empty.
    pub fn range(address: &str, published: &str, target: u32, protocol: &str) -> Vec<Port> {
        let address = address.parse().ok().filter(|address: &IpAddr| !address.is_unspecified());
        let (first, last) = published.split_once('-').unwrap_or((published, published));
        let [first, last] = [first, last].map(|number| number.parse::<u16>().unwrap_or(0));
        let port = |number: u16| Port {
            address,
            published: number.into(),
            target,
            protocol: protocol.into(),
        };
        (first..=last).map(port).collect()
    }

    pub fn is_on_loopback(&self) -> bool {
        self.address.is_some_and(|address| address.to_canonical().is_loopback())
    }
}

impl fmt::Display for Port {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = self.address.map(|address| format!("{address}:")).unwrap_or_default();
        let protocol = if self.protocol == "tcp" { "" } else { &format!("/{}", self.protocol) };
        match self.published {
            0 => write!(out, "{address}{}{protocol}", self.target),
            published => write!(out, "{address}{published}:{}{protocol}", self.target),
        }
    }
}

/// Returns the ports that a container publishes. A range counts as all its ports.
pub fn ports_of(container: &ComposeContainer) -> BTreeSet<Port> {
    let mut ports = BTreeSet::new();
    for (name, bindings) in &container.host_config.port_bindings {
        // The engine opens no port on the host's network, or on internal ones.
        let opened = container.network_settings.ports.get(name).into_iter().flatten().flatten();
        if container.state.status == "running" && opened.count() == 0 {
            continue;
        }
        let (target, protocol) = name.split_once('/').unwrap_or((name, "tcp"));
        for binding in bindings.iter().flatten() {
            let (address, published) = (&binding.host_ip, &binding.host_port);
            ports.extend(Port::range(address, published, target.parse().unwrap_or(0), protocol));
        }
    }
    ports
}

fn payloads(
    container: &swarmkit::ContainerSpec,
    objects: &Objects,
) -> BTreeMap<PathBuf, Option<Bytes>> {
    let is_named = |annotations: &Option<swarmkit::Annotations>, name: &str| {
        annotations.as_ref().is_some_and(|annotations| annotations.name == name)
    };
    let mut all = BTreeMap::new();
    for secret in &container.secrets {
        let Some(secret_reference::Target::File(file)) = &secret.target else { continue };
        let mut plain = objects.secrets.iter().filter(|spec| spec.templating.is_none());
        let spec = plain.find(|spec| is_named(&spec.annotations, &secret.secret_name));
        let path = cleaned(&Path::new("/run/secrets").join(&file.name));
        all.insert(path, spec.map(|spec| spec.data.clone()));
    }
    for config in &container.configs {
        let Some(config_reference::Target::File(file)) = &config.target else { continue };
        let mut plain = objects.configs.iter().filter(|spec| spec.templating.is_none());
        let spec = plain.find(|spec| is_named(&spec.annotations, &config.config_name));
        all.insert(target(&file.name), spec.map(|spec| spec.data.clone()));
    }
    all
}

/// Spells the names of networks as a swarm does, and leaves out those that Skep adds for its proxy.
pub fn comparable(
    networks: impl Iterator<Item = (String, BTreeSet<String>)>,
) -> BTreeMap<String, BTreeSet<String>> {
    let own = networks.filter(|(name, _)| !proxy::is_network(name));
    own.map(|(name, aliases)| (name.replace('.', "-"), aliases)).collect()
}

/// Reads pairs such as `NAME=value`. A name without a value is not set.
fn variables(pairs: impl Iterator<Item = String>) -> BTreeMap<String, String> {
    let split =
        |pair: String| pair.split_once('=').map(|(name, value)| (name.into(), value.into()));
    pairs.filter_map(split).collect()
}

/// Returns a path in a container in one spelling.
pub fn target(path: impl AsRef<Path>) -> PathBuf {
    cleaned(&Path::new("/").join(path))
}

/// Returns a path of this machine without links, as far as it exists.
pub fn real_path(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| cleaned(path))
}
