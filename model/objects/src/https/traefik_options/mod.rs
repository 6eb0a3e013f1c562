//! The options of a Traefik, as far as its spec shows them.
//!
//! Traefik takes them from the first of these that it finds: a file, its arguments, its variables.
//! It ignores the others without a word.

use std::{collections::BTreeMap, path::Path};

use skep_proto::swarmkit::{ContainerSpec, ServiceSpec, config_reference, secret_reference};

use crate::{https::PROXY_FOLDER, labels, quote::bare};

/// The folders in which Traefik's official image looks for its configuration file.
const FILE_FOLDERS: [&str; 3] = ["/etc/traefik", "/root/.config", "/"];
const FILE_NAMES: [&str; 3] = ["traefik.toml", "traefik.yaml", "traefik.yml"];
/// The options that decide what is served. Other variables with `TRAEFIK_` may be the user's own.
const SECTIONS: [&str; 3] = ["entrypoints", "providers", "certificatesresolvers"];
const FILE_PROVIDER: &str = "providers.file";
const DEFAULT_TARGET: &str = "/etc/traefik/skep";

/// Values by the option's name in lower case, such as `entrypoints.web.address`.
type Options = BTreeMap<String, String>;

/// Where a Traefik takes its options from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// A file, whose content is not known.
    File(String),
    /// The command line.
    Arguments,
    /// Variables that begin with `TRAEFIK_`.
    Variables,
    /// The spec has no option, so the image probably has a file.
    Image,
}

/// The static configuration of one Traefik.
#[derive(Clone, Debug)]
pub struct TraefikOptions {
    /// The one that counts.
    pub source: Source,
    arguments: Options,
    variables: Options,
    /// The path at which Skep's folder is mounted in the container.
    target: Option<String>,
}

impl TraefikOptions {
    /// `None` unless the service runs containers.
    pub fn of(spec: &ServiceSpec) -> Option<TraefikOptions> {
        let container = spec.container()?;
        let (arguments, variables) = (arguments(container), variables(container));
        let source = match file(container, &arguments) {
            Some(path) => Source::File(path),
            None if !arguments.is_empty() => Source::Arguments,
            None if !variables.is_empty() => Source::Variables,
            None => Source::Image,
        };
        let mut mounts = container.mounts.iter();
        let mount = mounts.find(|mount| Path::new(&mount.source) == Path::new(PROXY_FOLDER));
        let target = mount.map(|mount| mount.target.clone());
        Some(TraefikOptions { source, arguments, variables, target })
    }

    /// Whether the options are in the spec. Otherwise no question about them has an answer.
    pub fn are_known(&self) -> bool {
        self.used().is_some()
    }

    /// Returns the value of an option, from the source that Traefik uses.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.used()?.get(name).map(String::as_str)
    }

    /// Whether Traefik uses this option, or one below it.
    pub fn has(&self, name: &str) -> bool {
        self.used().is_some_and(|options| contains(options, name))
    }

    /// Whether the option is set to true.
    pub fn is_on(&self, name: &str) -> bool {
        self.get(name).map(labels::boolean) == Some(Ok(true))
    }

    /// Returns the names one level below an option, such as those of the entry points.
    pub fn names_below(&self, name: &str) -> Vec<&str> {
        let keys = self.used().into_iter().flat_map(|options| options.keys());
        let below = keys.filter_map(|key| key.strip_prefix(name)?.strip_prefix('.'));
        let mut names = Vec::from_iter(below.filter_map(|rest| rest.split('.').next()));
        names.sort_unstable();
        names.dedup();
        names
    }

    /// Whether Traefik orders with this resolver. Beside a file, the ignored options are taken as
    /// a hint at what it has.
    pub fn has_resolver(&self, resolver: &str) -> bool {
        let name = format!("certificatesresolvers.{}", resolver.to_ascii_lowercase());
        match self.used() {
            Some(options) => contains(options, &name),
            None => contains(&self.arguments, &name) || contains(&self.variables, &name),
        }
    }

    /// Whether one of its resolvers has this option, such as `dnschallenge`.
    pub fn has_challenge(&self, challenge: &str) -> bool {
        self.names_below("certificatesresolvers").iter().any(|resolver| {
            let name = format!("certificatesresolvers.{resolver}.acme.{challenge}");
            self.has(&name) && self.get(&name).map(labels::boolean) != Some(Ok(false))
        })
    }

    /// Returns whether Traefik also reads the labels of services without `traefik.enable`, because
    /// no `exposedbydefault` option turns that off.
    pub fn reads_all_services(&self) -> bool {
        ["providers.swarm.exposedbydefault", "providers.docker.exposedbydefault"]
            .iter()
            .all(|name| self.get(name).is_none() || self.is_on(name))
    }

    /// Returns whether Traefik certainly does not read Skep's file: its options name providers, but
    /// no file provider.
    pub fn lacks_file_provider(&self) -> bool {
        self.has("providers") && !self.has(FILE_PROVIDER)
    }

    /// Returns advice on how to make Traefik read Skep's file, worded for the source of its
    /// options.
    pub fn file_provider_advice(&self) -> String {
        let target = bare(self.target.as_deref().unwrap_or(DEFAULT_TARGET));
        let in_file = |file: &str| format!("set providers.file.directory to {target} in {file}");
        match &self.source {
            Source::Arguments => format!("give it --providers.file.directory={target}"),
            Source::Variables => {
                format!("give it the variable TRAEFIK_PROVIDERS_FILE_DIRECTORY={target}")
            }
            Source::File(path) => in_file(&bare(path)),
            Source::Image => in_file("the configuration file of its image"),
        }
    }

    /// A warning if the spec has options that Traefik ignores. It quotes no value.
    pub fn ignored(&self) -> Option<String> {
        match &self.source {
            Source::File(path) => {
                let name = lost(&self.arguments, None).or_else(|| lost(&self.variables, None))?;
                Some(format!(
                    "Traefik reads {}, and so ignores its arguments and variables, such as {}; \
                     move them into that file",
                    bare(path),
                    bare(name)
                ))
            }
            Source::Arguments => {
                let name = lost(&self.variables, Some(&self.arguments))?;
                Some(format!(
                    "Traefik has arguments, and so ignores its variables, such as TRAEFIK_{}; \
                     write all options as variables, or all as arguments",
                    bare(&name.to_ascii_uppercase().replace('.', "_"))
                ))
            }
            Source::Variables | Source::Image => None,
        }
    }

    /// Returns whether the environment variables configure entry points or a swarm or Docker
    /// provider that Traefik lacks, because it has arguments and so ignores the variables.
    pub fn has_lost_its_routes(&self) -> bool {
        let is_lost = |name: &&str| contains(&self.variables, name) && !self.has(name);
        self.source == Source::Arguments
            && ["entrypoints", "providers.swarm", "providers.docker"].iter().any(is_lost)
    }

    fn used(&self) -> Option<&Options> {
        match self.source {
            Source::Arguments => Some(&self.arguments),
            Source::Variables => Some(&self.variables),
            Source::File(_) | Source::Image => None,
        }
    }
}

fn is_at_or_below(key: &str, name: &str) -> bool {
    key.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

fn contains(options: &Options, name: &str) -> bool {
    options.keys().any(|key| is_at_or_below(key, name))
}

/// Returns the first of the `ignored` options that matters and is not also in `used`.
fn lost<'o>(ignored: &'o Options, used: Option<&Options>) -> Option<&'o str> {
    ignored.keys().map(String::as_str).find(|key| {
        SECTIONS.iter().any(|section| is_at_or_below(key, section))
            && !used.is_some_and(|used| contains(used, key))
    })
}

/// Words are split, because a shell may start Traefik.
fn arguments(container: &ContainerSpec) -> Options {
    let texts = container.command.iter().chain(&container.args);
    let words = texts.flat_map(|text| text.split_whitespace());
    let mut words = words.map(|word| word.trim_matches(['"', '\''])).peekable();
    let mut options = Options::new();
    while let Some(word) = words.next() {
        let Some(option) = word.strip_prefix("--").filter(|rest| !rest.is_empty()) else {
            continue;
        };
        let (name, value) = option.split_once('=').unwrap_or_else(|| {
            (option, words.next_if(|next| !next.starts_with(['-', '\\'])).unwrap_or("true"))
        });
        options.insert(name.to_ascii_lowercase(), value.trim_matches(['"', '\'']).to_owned());
    }
    options
}

fn variables(container: &ContainerSpec) -> Options {
    let options = container.env.iter().filter_map(|variable| {
        let (name, value) = variable.strip_prefix("TRAEFIK_")?.split_once('=')?;
        Some((name.to_ascii_lowercase().replace('_', "."), value.to_owned()))
    });
    let options = Options::from_iter(options);
    if lost(&options, None).is_some() { options } else { Options::new() }
}

fn file(container: &ContainerSpec, arguments: &Options) -> Option<String> {
    if let Some(path) = arguments.get("configfile") {
        return Some(path.clone());
    }
    let configs = container.configs.iter().filter_map(|config| match &config.target {
        Some(config_reference::Target::File(file)) => Some(Path::new("/").join(&file.name)),
        _ => None,
    });
    let secrets = container.secrets.iter().filter_map(|secret| {
        let secret_reference::Target::File(file) = secret.target.as_ref()?;
        Some(Path::new("/run/secrets").join(&file.name))
    });
    let mounts = container.mounts.iter().map(|mount| Path::new(&mount.target).to_owned());
    let targets = Vec::from_iter(configs.chain(secrets).chain(mounts));
    let mut searched =
        FILE_FOLDERS.iter().flat_map(|folder| FILE_NAMES.map(|name| Path::new(folder).join(name)));
    if let Some(path) = searched.find(|path| targets.contains(path)) {
        return Some(path.display().to_string());
    }
    // The folder may hold only certificates. But a Traefik that works has entry points somewhere.
    let has_folder = targets.iter().any(|target| target == Path::new(FILE_FOLDERS[0]));
    let has_entry_points =
        contains(arguments, "entrypoints") || contains(&variables(container), "entrypoints");
    (has_folder && !has_entry_points).then(|| format!("its file in {}", FILE_FOLDERS[0]))
}

#[cfg(test)]
pub(crate) mod tests;
