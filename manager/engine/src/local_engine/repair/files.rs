//! The files of an engine's node, below the engine's data folder.

use std::{
    fs::{self, File},
    io::Write as _,
    path::{Path, PathBuf},
};

use anyhow::Context as _;
use skep_agent::remembered;
use skep_ca::{Credentials, NodeKey, certificate::Certificate};
use skep_host::spawn_blocking;
use skep_node::node::Node;
use zeroize::Zeroizing;

use super::addresses::Addresses;
use crate::local_engine::{addresses::STATE_FILE, pair::ENGINE_KEY};

const CERTIFICATE_FILE: &str = "swarm/certificates/swarm-node.crt";
const MANAGERS_FILE: &str = "swarm/state.json";

pub struct EngineFiles {
    data_folder: PathBuf,
}

impl EngineFiles {
    pub fn new(data_folder: &Path) -> EngineFiles {
        EngineFiles { data_folder: data_folder.to_owned() }
    }

    /// Reads the engine's certificate. Returns `None` if it cannot be read, for example by a daemon
    /// in a container. Nothing is repaired then.
    pub async fn certificate(&self) -> Option<Certificate> {
        let pem = tokio::fs::read(self.data_folder.join(CERTIFICATE_FILE)).await.ok()?;
        Certificate::from_pem(&pem).ok()?.into_iter().next()
    }

    /// Writes the engine's own addresses, and those of its managers.
    pub async fn write_addresses(&self, addresses: Addresses) -> anyhow::Result<()> {
        let state_path = self.data_folder.join(STATE_FILE);
        let managers_path = self.data_folder.join(MANAGERS_FILE);
        let write = move || {
            let stored = remembered::load(&managers_path)?;
            replace(&managers_path, &serde_json::to_vec(&addresses.managers_after(&stored))?)?;

            let mut state = serde_json::from_slice(&read(&state_path)?)
                .with_context(|| format!("{} is damaged", state_path.display()))?;
            addresses.update_state(&mut state);
            replace(&state_path, &serde_json::to_vec(&state)?)
        };
        spawn_blocking(write).await?
    }

    /// Writes a temporary certificate for the engine's key, unless the present one is valid.
    pub async fn replace_invalid_certificate(&self, node: &Node) -> anyhow::Result<()> {
        let path = self.data_folder.join(CERTIFICATE_FILE);
        let (chain_path, key_path) = (path.clone(), self.data_folder.join(ENGINE_KEY));
        let load = move || {
            let key = NodeKey::from_pem(&Zeroizing::new(read(&key_path)?))?;
            anyhow::Ok(Credentials::new(read(&chain_path)?.into(), key)?)
        };
        let old = spawn_blocking(load).await??;
        if old.is_valid_at(node.security().clock().now()) {
            return Ok(());
        }
        let new = node.temporary_engine_certificate(&old).map_err(|reason| {
            anyhow::anyhow!(
                "{reason}. Correct the clock; if it is correct, see 'Certificates expired' in \
                 docs/operations/recovery.md"
            )
        })?;
        spawn_blocking(move || replace(&path, new.pem())).await?
    }
}

fn read(path: &Path) -> anyhow::Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Replaces the content of a file atomically, if it differs. The file keeps its mode.
fn replace(path: &Path, content: &[u8]) -> anyhow::Result<()> {
    if read(path)? == content {
        return Ok(());
    }
    let new_path = path.with_extension("skep-new");
    let write = || {
        let mut file = File::create(&new_path)?;
        file.set_permissions(fs::metadata(path)?.permissions())?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&new_path, path)
    };
    write().with_context(|| format!("cannot write {}", path.display()))
}
