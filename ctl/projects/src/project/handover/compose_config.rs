//! Runs the user's `docker compose` for a project, and reads what it would create.

use std::{collections::BTreeMap, ffi::OsString, path::Path};

use serde_json::{Value, json};
use skep_compose::{Search, find_files};
use skep_ctl_base::errors::Failure;
use skep_ctl_images::Compose;

use super::{
    refusal,
    setup::{Mount, Port, Setup, Source, comparable, real_path, target},
};
use crate::stack::files::invalid;

/// `docker compose` with the options of a project.
#[derive(Clone)]
pub struct ComposeCommand {
    arguments: Vec<OsString>,
    env: BTreeMap<String, String>,
}

impl ComposeCommand {
    pub fn new(search: &Search, name: &str) -> Result<ComposeCommand, Failure> {
        let (folder, files) = find_files(search).map_err(invalid)?;
        let source = &search.source;
        let mut pairs = vec![("--project-name", OsString::from(name))];
        pairs.push(("--project-directory", folder.into()));
        pairs.extend(files.into_iter().map(|file| ("--file", file.into())));
        pairs.extend(source.env_files.iter().map(|file| ("--env-file", file.into())));
        pairs.extend(source.profiles.iter().map(|profile| ("--profile", profile.into())));
        let arguments = pairs.into_iter().flat_map(|(option, value)| [option.into(), value]);

        // With the home folder of another user, Docker must still use the settings of this one.
        let mut env = source.env.clone();
        if let Ok(home) = std::env::var("HOME") {
            env.entry("DOCKER_CONFIG".into()).or_insert(format!("{home}/.docker"));
        }
        Ok(ComposeCommand { arguments: arguments.collect(), env })
    }

    pub fn with_variables(mut self, variables: BTreeMap<String, String>) -> ComposeCommand {
        self.env.extend(variables);
        self
    }

    /// Reads the project as Compose sees it.
    pub async fn config(&self) -> Result<Config, Failure> {
        let printed = self.run(&["config", "--format", "json"]).await?;
        // Compose doubles each dollar sign, so that it can read its output again.
        let config = serde_json::from_str(&printed.replace("$$", "$"));
        config
            .map(Config)
            .map_err(|why| refusal(format!("cannot read 'docker compose config': {why}")))
    }

    /// Creates the containers anew. `images` replaces the images of some services, by their keys.
    pub async fn create(&self, images: &BTreeMap<String, String>) -> Result<(), Failure> {
        let failed = |why: std::io::Error| refusal(format!("cannot write a temporary file: {why}"));
        let file = tempfile::Builder::new().suffix(".yaml").tempfile().map_err(failed)?;
        let mut command = self.clone();
        if !images.is_empty() {
            let services = images.iter().map(|(key, image)| (key, json!({ "image": image })));
            let text = json!({ "services": Value::from_iter(services) }).to_string();
            std::fs::write(file.path(), text).map_err(failed)?;
            command.arguments.extend(["--file".into(), file.path().into()]);
        }
        command
            .run(&["create", "--force-recreate", "--pull", "never", "--no-build"])
            .await
            .map(drop)
    }

    /// Runs a command of Compose, and returns what it prints.
    pub async fn run(&self, words: &[&str]) -> Result<String, Failure> {
        let Some(Compose { mut command, .. }) = Compose::find().await else {
            return Err(refusal(
                "this machine has no Docker Compose 2 or newer; install it".into(),
            ));
        };
        let failed = |why: &str| {
            let why = why.trim().lines().next_back().unwrap_or_default();
            refusal(format!("'docker compose {}' has failed: {why}", words[0]))
        };
        match command.args(&self.arguments).args(words).envs(&self.env).output().await {
            Ok(output) if output.status.success() => {
                Ok(String::from_utf8_lossy(&output.stdout).into())
            }
            Ok(output) => Err(failed(&String::from_utf8_lossy(&output.stderr))),
            Err(error) => Err(failed(&error.to_string())),
        }
    }
}

/// The parsed output of `docker compose config`.
#[derive(PartialEq)]
pub struct Config(pub Value);

impl Config {
    pub fn keys(&self) -> impl Iterator<Item = &String> {
        entries(&self.0["services"]).map(|(key, _)| key)
    }

    /// Returns the name by which Compose looks for the image of a service.
    pub fn image(&self, key: &str) -> String {
        match text(&self.0["services"][key]["image"]) {
            "" => format!("{}-{key}", text(&self.0["name"])),
            name => name.to_owned(),
        }
    }

    /// Returns the names that the containers of a service would get.
    pub fn container_names(&self, key: &str) -> Vec<String> {
        let numbered = |number| format!("{}-{key}-{number}", text(&self.0["name"]));
        match text(&self.0["services"][key]["container_name"]) {
            "" => (1..=self.setup(key).replicas.unwrap_or(1)).map(numbered).collect(),
            name => vec![name.to_owned()],
        }
    }

    /// Returns the names of the external networks, volumes, configs or secrets.
    pub fn external(&self, section: &str) -> impl Iterator<Item = &str> {
        let all = entries(&self.0[section]).filter(|(_, object)| object["external"] == true);
        all.map(|(_, object)| text(&object["name"]))
    }

    /// Describes the containers that a service would get, without their names on the networks.
    pub fn setup(&self, key: &str) -> Setup {
        let service = &self.0["services"][key];
        let words = |list: &Value| Vec::from_iter(items(list).iter().map(|it| text(it).to_owned()));
        let variables = entries(&service["environment"])
            .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())));
        let networks =
            Vec::from_iter(entries(&service["networks"]).map(|(key, _)| &self.0["networks"][key]));
        let names = networks.iter().map(|it| (text(&it["name"]).to_owned(), Default::default()));

        // The engine opens no port on the host's network, or on internal ones.
        let mode = text(&service["network_mode"]);
        let has_ports = mode == "bridge" || networks.iter().any(|it| it["internal"] != true);
        let ports = items(&service["ports"]).iter().filter(|_| has_ports).flat_map(|port| {
            let target = port["target"].as_u64().and_then(|it| it.try_into().ok()).unwrap_or(0);
            let protocol = port["protocol"].as_str().unwrap_or("tcp");
            Port::range(text(&port["host_ip"]), text(&port["published"]), target, protocol)
        });

        Setup {
            replicas: service["scale"]
                .as_u64()
                .or(service["deploy"]["replicas"].as_u64())
                .or(Some(1)),
            mounts: self.mounts(key),
            payloads: BTreeMap::new(),
            variables: variables.collect(),
            user: text(&service["user"]).to_owned(),
            entrypoint: service["entrypoint"].is_array().then(|| words(&service["entrypoint"])),
            arguments: words(&service["command"]),
            ports: ports.collect(),
            networks: mode.is_empty().then(|| comparable(names)),
        }
    }

    fn mounts(&self, key: &str) -> BTreeMap<std::path::PathBuf, Mount> {
        let service = &self.0["services"][key];
        let mut mounts = BTreeMap::new();
        // Compose has refused a cycle of `volumes_from`.
        for lender in items(&service["volumes_from"]).iter().map(text) {
            let (lender, access) = lender.split_once(':').unwrap_or((lender, "rw"));
            for (target, mut mount) in self.mounts(lender) {
                mount.is_read_only |= access == "ro";
                mounts.insert(target, mount);
            }
        }

        for mount in items(&service["volumes"]) {
            let source = match (text(&mount["type"]), text(&mount["source"])) {
                ("bind", path) => Source::Path(real_path(Path::new(path))),
                ("volume", "") => Source::Anonymous,
                ("volume", key) => {
                    let volume = &self.0["volumes"][key];
                    let options = entries(&volume["driver_opts"])
                        .map(|(name, it)| (name.clone(), text(it).to_owned()));
                    Source::of_volume(text(&volume["name"]), &options.collect())
                }
                _ => Source::Memory,
            };
            let is_read_only = mount["read_only"] == true;
            mounts.insert(target(text(&mount["target"])), Mount { source, is_read_only });
        }
        mounts
    }
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

pub fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}
