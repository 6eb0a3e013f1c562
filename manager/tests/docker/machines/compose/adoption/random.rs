//! Seeded random projects, with the ways in which people start them and the neighbours they have.

use std::{fs, path::Path};

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::{Value, json};

/// The registry on each machine.
pub const REGISTRY: &str = "127.0.0.1:5000";

/// Where Compose has got the value of the project's variable.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Variable {
    DotEnv,
    EnvFileOption,
    Shell,
}

/// The resource that a container outside of the project shares with it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Neighbour {
    Nothing,
    Folder,
    NamedVolume,
    OwnNetwork,
    ExternalNetwork,
    /// The image tag. The neighbour pulls a newer image before the adoption, and again before the
    /// return to Compose.
    Tag,
}

#[derive(Debug)]
pub struct Service {
    pub key: String,
    definition: Value,
    /// Whether it mounts a folder of the project.
    has_folder: bool,
}

#[derive(Debug)]
pub struct Project {
    pub seed: u64,
    /// The folder in which the user runs `skep`.
    pub folder: String,
    /// The folder in which the user has run Compose.
    pub compose_folder: String,
    pub name: String,
    /// The options of `docker compose`, and the variables before it.
    pub options: String,
    pub shell: String,
    pub services: Vec<Service>,
    second_file: Option<&'static str>,
    variable: Variable,
    pub neighbour: Neighbour,
    pub has_own_files: bool,
    pub is_in_place: bool,
    /// Whether the user runs a plain `skep up` after the adoption.
    pub is_deployed_again: bool,
    /// Whether the user changes the file before the way back, without deploying it.
    pub is_edited: bool,
}

impl Project {
    pub fn new(seed: u64) -> Project {
        let rng = &mut StdRng::seed_from_u64(seed);
        let folder = format!("/var/lib/seed{seed}/app{seed}");
        let mut name = format!("app{seed}");
        let mut options = Vec::new();
        if rng.random_bool(0.3) {
            name = format!("live{seed}");
            options.push(format!("-p {name}"));
        }
        let is_named = !options.is_empty();

        let second_file =
            *[None, Some("compose.override.yaml"), Some("prod.yaml")].choose(rng).unwrap();
        if second_file == Some("prod.yaml") {
            options.push("-f compose.yaml -f prod.yaml".into());
        }
        let variables = [(Variable::DotEnv, 6), (Variable::EnvFileOption, 5), (Variable::Shell, 1)];
        let variable = variables.choose_weighted(rng, |(_, weight)| *weight).unwrap().0;
        if variable == Variable::EnvFileOption {
            options.push("--env-file prod.env".into());
        }
        let token = if variable == Variable::Shell { " TOKEN=real" } else { "" };

        let mut services =
            Vec::from_iter((0..rng.random_range(1..=3)).map(|at| Service::new(seed, at, rng)));
        if services.len() > 1 && rng.random_bool(0.4) {
            services.last_mut().unwrap().definition["profiles"] = json!(["extra"]);
            options.push("--profile extra".into());
        }
        let neighbours = [
            (Neighbour::Nothing, 6),
            (Neighbour::Folder, 2),
            (Neighbour::NamedVolume, 2),
            (Neighbour::OwnNetwork, 1),
            (Neighbour::ExternalNetwork, 1),
            (Neighbour::Tag, 5),
        ];

        let is_clone = !is_named && rng.random_bool(0.1);
        Project {
            seed,
            compose_folder: if is_clone {
                format!("/var/lib/seed{seed}/clone/app{seed}")
            } else {
                folder.clone()
            },
            folder,
            name,
            options: options.join(" "),
            shell: format!("HOME=/var/lib/seed{seed}/ann{token}"),
            services,
            second_file,
            variable,
            neighbour: neighbours.choose_weighted(rng, |(_, weight)| *weight).unwrap().0,
            has_own_files: rng.random_bool(0.08),
            is_in_place: rng.random_bool(0.5),
            is_deployed_again: rng.random_bool(0.3),
            is_edited: rng.random_bool(0.1),
        }
    }

    pub fn image(&self) -> String {
        format!("{REGISTRY}/seed{}", self.seed)
    }

    /// The folder that the first service mounts at `/data`, if it has that mount.
    pub fn data_folder(&self) -> String {
        let name = if self.second_file.is_some() { "live" } else { "data0" };
        format!("{}/{name}", self.compose_folder)
    }

    /// Whether the project has anything that an adoption cannot keep.
    pub fn may_be_refused(&self) -> bool {
        let has_folder = self.services[0].has_folder || self.second_file.is_some();
        self.variable == Variable::Shell
            || self.has_own_files
            || self.compose_folder != self.folder
            || [Neighbour::OwnNetwork, Neighbour::ExternalNetwork].contains(&self.neighbour)
            || self.neighbour == Neighbour::Folder && has_folder && !self.is_in_place
    }

    /// Writes the files into both folders. `root` is the machine's `/var/lib`.
    pub fn save(&self, root: &Path) {
        let mut services =
            Value::from_iter(self.services.iter().map(|it| (&it.key, it.definition.clone())));
        let mut networks = json!({ "back": {} });
        if self.neighbour == Neighbour::ExternalNetwork {
            networks["shared"] =
                json!({ "external": true, "name": format!("shared{}", self.seed) });
            services["s0"]["networks"]["shared"] = json!({});
        }
        let volumes = json!({ "named0": {}, "named1": {}, "named2": {} });
        let file = json!({ "services": services, "networks": networks, "volumes": volumes });
        let second = json!({ "services": { "s0": { "volumes": ["./live:/data"], "environment": ["STAGE=live"] } } });

        let mut files = vec![("compose.yaml", file.to_string()), ("site.conf", "listen 80".into())];
        files.extend(self.second_file.map(|name| (name, second.to_string())));
        match self.variable {
            Variable::DotEnv => files.push((".env", "TOKEN=real".into())),
            Variable::EnvFileOption => files.push(("prod.env", "TOKEN=real".into())),
            Variable::Shell => {}
        }
        for folder in [&self.folder, &self.compose_folder] {
            let folder = root.join(folder.strip_prefix("/var/lib/").unwrap());
            fs::create_dir_all(&folder).unwrap();
            files.iter().for_each(|(name, text)| fs::write(folder.join(name), text).unwrap());
        }
    }
}

impl Service {
    fn new(seed: u64, at: u64, rng: &mut StdRng) -> Service {
        let mut definition = json!({
            "image": format!("{REGISTRY}/seed{seed}"),
            "command": ["sleep", "9999"],
            "stop_signal": "KILL",
            "restart": "always",
            "environment": ["TOKEN=${TOKEN:-default}", "PATTERN={{x}} $$y"],
            "networks": { "default": {} },
            "deploy": { "update_config": { "monitor": "100ms" } },
        });

        let mounts = [
            format!("./data{at}:/data"),
            format!("named{at}:/named"),
            "/anonymous".to_owned(),
            format!("/var/lib/seed{seed}/host{at}:/host"),
            format!("~/notes{at}:/home"),
            "./site.conf:/conf/site.conf:ro".to_owned(),
        ];
        let mounts = Vec::from_iter(mounts.into_iter().filter(|_| rng.random_bool(0.45)));
        let has_folder = mounts.iter().any(|mount| mount.ends_with(":/data"));
        definition["volumes"] = json!(mounts);

        // The machine has a network namespace of its own, so these numbers are free.
        let port = 10_000 + seed % 5_000 * 3 + at;
        let ports = [
            (json!([]), 12),
            (json!([format!("{port}:80")]), 12),
            (json!([format!("127.0.0.1:{port}:80")]), 4),
        ];
        definition["ports"] = ports.choose_weighted(rng, |(_, weight)| *weight).unwrap().0.clone();

        if rng.random_bool(0.3) {
            definition["user"] = json!("33:33");
        }
        if rng.random_bool(0.3) {
            definition["container_name"] = json!(format!("box{seed}-{at}"));
        }
        if rng.random_bool(0.3) {
            definition["networks"]["back"] = json!({ "aliases": [format!("alias{at}")] });
        }
        Service { key: format!("s{at}"), definition, has_folder }
    }
}
