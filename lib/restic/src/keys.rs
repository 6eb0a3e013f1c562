//! Opens or initializes a repository, and removes the key that all nodes got up to 0.8.0.

use std::time::Duration;

use serde::Deserialize;
use skep_proto::skep::ResticAccess;

use crate::{
    Restic, ResticError,
    call::{Call, SHORT_TIMEOUT, parse, unexpected},
    error::Done,
};

/// The timeout of `init`. It is long, because restic first calibrates its key derivation, and an
/// interrupted `init` leaves a key behind.
const INIT_TIMEOUT: Duration = Duration::from_secs(120);

/// A repository that takes writes.
#[derive(Clone, Debug)]
pub struct Prepared {
    /// The ID that restic has given it.
    pub id: String,
    /// Whether it was initialized just now.
    pub is_new: bool,
    /// The access, with the ID of the key that its password opens. restic tries that key first, and
    /// each wrong key costs half a second.
    pub access: ResticAccess,
    /// Whether it has a key that all nodes got up to 0.8.0.
    pub has_shared_key: bool,
}

#[derive(Deserialize)]
struct Config {
    id: String,
}

#[derive(Deserialize)]
struct Key {
    id: String,
    current: bool,
    #[serde(default, rename = "userName")]
    user: String,
    #[serde(default, rename = "hostName")]
    host: String,
}

impl Key {
    fn is_shared(&self) -> bool {
        (self.user.as_str(), self.host.as_str()) == ("skep", "nodes")
    }
}

impl Restic {
    /// Opens the repository, or initializes it if there is none. Each step writes a lock.
    pub async fn prepare(&self) -> Done<Prepared> {
        self.version().await?;
        let (id, is_new) = match self.id().await {
            // Before 0.17, restic has only the storage's own words for a missing file. `init`
            // refuses to overwrite a repository.
            Err(error @ (ResticError::NoRepository | ResticError::Failed(_))) => {
                match self.run(&Call::new(&["init"], INIT_TIMEOUT)).await {
                    Err(ResticError::Failed(_)) if error != ResticError::NoRepository => {
                        return Err(error);
                    }
                    initialized => initialized?,
                };
                (self.id().await?, true)
            }
            id => (id?, false),
        };

        let keys = self.keys().await?;
        let current = keys.iter().find(|key| key.current);
        let key_id = current.ok_or_else(|| unexpected("no current key"))?.id.clone();
        let access = ResticAccess { key_id, ..self.access().clone() };
        Ok(Prepared { id, is_new, access, has_shared_key: keys.iter().any(Key::is_shared) })
    }

    /// Removes the keys that all nodes got up to 0.8.0.
    pub async fn remove_shared_keys(&self) -> Done {
        for key in self.keys().await?.into_iter().filter(Key::is_shared) {
            self.run(&Call::new(&["key", "remove", &key.id], SHORT_TIMEOUT)).await?;
        }
        Ok(())
    }

    /// Opens the repository, and proves a write by taking a lock and releasing it.
    pub async fn probe(&self) -> Done {
        self.version().await?;
        self.id().await.map(drop)
    }

    async fn id(&self) -> Done<String> {
        let output = self.run(&Call::new(&["cat", "config", "--json"], SHORT_TIMEOUT)).await?;
        Ok(parse::<Config>(&output)?.id)
    }

    async fn keys(&self) -> Done<Vec<Key>> {
        parse(&self.run(&Call::new(&["key", "list", "--json"], SHORT_TIMEOUT)).await?)
    }
}
