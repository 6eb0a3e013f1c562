//! The swarms that a user has logged in to: `skep/contexts.json` in their configuration folder.

use std::{
    collections::BTreeMap,
    env, fs,
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::PathBuf,
};

use serde::{Deserialize, Serialize};

use super::{Credential, Remote, ssh::SshHost};
use crate::{errors::Failure, input, target::Target};

/// The context of this machine's control socket.
pub const LOCAL: &str = "local";

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Contexts {
    /// The name of the selected context. Empty for the local one.
    pub current: String,
    pub contexts: BTreeMap<String, Context>,
}

#[derive(Clone, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Context {
    /// The addresses that were given to `skep login`.
    pub addresses: Vec<String>,
    /// The addresses of the managers that the swarm reported last.
    pub managers: Vec<String>,
    pub user: String,
    /// The user's token. Empty after a logout, and for an `ssh://` address.
    pub token: String,
    /// The digest of the CA, which the next login must find again.
    pub ca: String,
}

fn path() -> Option<PathBuf> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    Some(
        variable("XDG_CONFIG_HOME")
            .or_else(|| Some(variable("HOME")?.join(".config")))?
            .join("skep/contexts.json"),
    )
}

impl Contexts {
    /// Reads the contexts. A missing file counts as empty.
    pub fn read() -> Result<Contexts, Failure> {
        let Some(path) = path().filter(|path| path.exists()) else {
            return Ok(Contexts::default());
        };
        let text = input::text(&path)?;
        let parsed = if text.trim().is_empty() {
            Ok(Contexts::default())
        } else {
            serde_json::from_str(&text)
        };
        parsed.map_err(|error| {
            Failure::Invalid(format!(
                "{} is damaged at line {}; correct or delete it",
                path.display(),
                error.line()
            ))
        })
    }

    /// Replaces the file, which only its owner may read.
    pub fn write(&self) -> Result<(), Failure> {
        let path = path().ok_or_else(|| {
            Failure::Invalid(
                "there is no folder for contexts; set HOME or XDG_CONFIG_HOME".to_owned(),
            )
        })?;
        let write = || -> io::Result<()> {
            let folder = path.parent().unwrap_or(&path);
            fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
            let mut file = tempfile::NamedTempFile::new_in(folder)?;
            writeln!(file, "{}", serde_json::to_string_pretty(self)?)?;
            file.as_file().sync_all()?;
            file.persist(&path).map(drop).map_err(|error| error.error)
        };
        write()
            .map_err(|error| Failure::Invalid(format!("cannot write {}: {error}", path.display())))
    }

    pub fn current(&self) -> &str {
        if self.current.is_empty() { LOCAL } else { &self.current }
    }

    pub fn get(&self, name: &str) -> Result<&Context, Failure> {
        self.contexts
            .get(name)
            .ok_or_else(|| Failure::NotFound { noun: "context", name: name.to_owned() })
    }

    pub fn target(&self, name: &str) -> Result<Target, Failure> {
        let context = self.get(name)?;
        let addresses = context.addresses.join(",");
        if let Some(host) = SshHost::parse(&addresses)? {
            return Ok(Target::Ssh(host));
        }
        let token = context.token.parse().map_err(|_| {
            Failure::Invalid(format!("context {name} is signed out; run 'skep login {addresses}', or 'skep context use {LOCAL}'"))
        })?;
        let remote = Remote::new(&addresses, Credential::Token(token))?;
        remote.managers.add(&context.managers);
        Ok(Target::Remote(Remote { context: Some(name.to_owned()), ..remote }))
    }

    /// Stores the managers of a context, if they have changed.
    pub fn remember_managers(name: &str, managers: Vec<String>) -> Result<(), Failure> {
        let mut all = Contexts::read()?;
        let Some(context) =
            all.contexts.get_mut(name).filter(|context| context.managers != managers)
        else {
            return Ok(());
        };
        context.managers = managers;
        all.write()
    }
}
