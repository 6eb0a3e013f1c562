//! The project `shop`, its commits, and the folders from which it is deployed.
//!
//! `web` has its code in `./app` and its data in `./data`. `worker` has its code in its image, and
//! a licence that Git ignores. `db` has a volume, and a window in which it gets new images.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use skep_compose::Checkout;

pub const STACK: &str = "shop";
pub const SERVICES: [&str; 3] = ["web", "worker", "db"];
pub const DATABASE_IMAGE: &str = "example.org/db:17";
pub const PASSWORD: &str = "production";
pub const LICENCE: &str = "certs/licence.txt";
/// The beginning of the name of a file that a build makes, and that Git ignores.
pub const BUNDLE: &str = "bundle-";
pub const TEST_DATA: &str = "test-user.json";

/// The content of files, by their paths.
pub type Files = BTreeMap<String, String>;

/// The version of one service in a commit. The number is that of the last commit that changed the
/// service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    pub number: u32,
    pub crashes: bool,
}

/// By service.
pub type Versions = BTreeMap<&'static str, Version>;

impl Version {
    pub fn text(self) -> String {
        format!("{}{}", self.number, if self.crashes { "-crashes" } else { "" })
    }

    pub fn parse(text: &str) -> Option<Version> {
        let number = text.trim_end_matches("-crashes").parse().ok()?;
        Some(Version { number, crashes: text.ends_with("-crashes") })
    }

    /// The files of `./app`. Each version deletes the library of the one before it, and its build
    /// gives the bundle another name.
    pub fn code(self) -> Files {
        let library =
            (format!("library-{}.py", self.number % 3), format!("library {}", self.number));
        [
            ("main.py".to_owned(), self.text()),
            ("common.py".to_owned(), "common".to_owned()),
            library,
            (format!("{BUNDLE}{}.js", self.number), self.text()),
        ]
        .into()
    }
}

pub fn replicas(service: &str) -> u64 {
    if service == "worker" { 2 } else { 1 }
}

/// One copy of the project.
pub struct Folder {
    pub path: PathBuf,
    /// The origin that deployments from this folder report.
    pub origin: &'static str,
    pub has_git: bool,
}

impl Folder {
    pub fn new(name: &str, origin: &'static str, has_git: bool) -> Folder {
        let path = std::env::current_dir().expect("the history runs in it").join(name);
        Folder { path, origin, has_git }
    }

    /// Checks a commit out. The files that Git ignores stay.
    pub fn check_out(&self, commit: &Versions, has_canary: bool) -> Checkout {
        let [web, worker, db] = [commit["web"], commit["worker"], commit["db"]];
        let canary = if has_canary { "skep.canary: '1'" } else { "" };
        let compose = format!(
            "x-common: &common {{restart: always, environment: ['DB_PASSWORD=${{DB_PASSWORD}}']}}
services:
  web: {{<<: *common, image: 'example.org/web:1', volumes: ['./app:/app', './data:/data']}}
  worker:
    <<: *common
    image: example.org/worker:{}
    volumes: ['./certs:/certs:ro']
    labels: {{{canary}}}
    scale: 2
  db:
    <<: *common
    image: {DATABASE_IMAGE}
    command: ['{}']
    volumes: ['tables:/tables']
    labels: {{skep.auto-update: '* * * * *', skep.volume-backup: 'off'}}
volumes: {{tables: {{}}}}
",
            worker.text(),
            db.text()
        );

        let mut files: Files =
            web.code().into_iter().map(|(name, text)| (format!("app/{name}"), text)).collect();
        files.extend([
            ("compose.yaml".to_owned(), compose),
            ("certs/README".to_owned(), "text".to_owned()),
        ]);
        let _ = fs::remove_dir_all(self.path.join("app"));
        write(&self.path, &files);

        let names = files.keys().filter(|name| !name.contains(BUNDLE));
        let tracked = self.has_git.then(|| names.map(|name| self.path.join(name)).collect());
        Checkout { origin: self.origin.to_owned(), tracked }
    }

    /// Writes or removes a file that Git ignores.
    pub fn put(&self, name: &str, text: Option<&str>) {
        match text {
            Some(text) => write(&self.path, &[(name.to_owned(), text.to_owned())].into()),
            None => _ = fs::remove_file(self.path.join(name)),
        }
    }
}

pub fn write(folder: &Path, files: &Files) {
    for (name, text) in files {
        let path = folder.join(name);
        let written = fs::create_dir_all(path.parent().unwrap_or(folder))
            .and_then(|()| fs::write(&path, text));
        written.expect("the folder of the history is writable");
    }
}

/// The files directly in a folder.
pub fn read(folder: &Path) -> Files {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .filter_map(|entry| {
            Some((entry.file_name().into_string().ok()?, fs::read_to_string(entry.path()).ok()?))
        })
        .collect()
}
