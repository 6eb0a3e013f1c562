//! Opens or initializes a repository, and gives the nodes a key of their own.

use std::{num::NonZeroU32, time::Duration};

use aws_lc_rs::pbkdf2::{PBKDF2_HMAC_SHA512, derive};
use serde::Deserialize;
use skep_proto::skep::ResticAccess;
use tokio::task::spawn_blocking;

use crate::{
    Restic, ResticError,
    call::{Call, SHORT_TIMEOUT, parse, unexpected},
    error::Done,
};

/// Slows down a node that guesses the operator's password from its own. Another number would add a
/// further key to each repository.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).unwrap();
/// The timeout of the commands that add a key. It is long, because restic first calibrates its key
/// derivation, and an interrupted `init` leaves a key behind.
const NEW_KEY_TIMEOUT: Duration = Duration::from_secs(120);

/// A repository that takes writes.
#[derive(Clone, Debug)]
pub struct Prepared {
    /// The ID that restic has given it.
    pub id: String,
    /// Whether it was initialized just now.
    pub is_new: bool,
    /// Access with the operator's password, and the ID of its key.
    pub access: ResticAccess,
    /// Access for nodes, with a password that does not reveal the operator's.
    pub node_access: ResticAccess,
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
    /// Compares the first 8 digits, because older versions of restic list no more.
    fn has_id(&self, id: &str) -> bool {
        self.id.get(..8) == id.get(..8)
    }

    fn is_of_nodes(&self) -> bool {
        (self.user.as_str(), self.host.as_str()) == ("skep", "nodes")
    }
}

impl Restic {
    /// Opens the repository, or initializes it if there is none. Adds the key
    /// of the nodes unless it exists. Each step writes a lock.
    pub async fn prepare(&self) -> Done<Prepared> {
        self.version().await?;
        let (id, is_new) = match self.id().await {
            // Before 0.17, restic has only the storage's own words for a missing file. `init`
            // refuses to overwrite a repository.
            Err(error @ (ResticError::NoRepository | ResticError::Failed(_))) => {
                match self.run(&Call::new(&["init"], NEW_KEY_TIMEOUT)).await {
                    Err(ResticError::Failed(_)) if error != ResticError::NoRepository => {
                        return Err(error);
                    }
                    initialized => initialized?,
                };
                (self.id().await?, true)
            }
            id => (id?, false),
        };
        let access = self.access_with_key().await?;
        let (secret, salt) = (access.password.clone(), id.clone());
        let password = spawn_blocking(move || node_password(&secret, &salt)).await;
        let password = password.map_err(|error| ResticError::Failed(error.to_string()))?;
        let nodes = Restic::new(ResticAccess { password, key_id: String::new(), ..access.clone() });
        let node_access = match nodes.access_with_key().await {
            Err(ResticError::WrongPassword) => {
                let add =
                    Call::new(&["key", "add", "--user=skep", "--host=nodes"], NEW_KEY_TIMEOUT);
                self.run(&Call { input: nodes.access.password.clone().into(), ..add }).await?;
                nodes.access_with_key().await?
            }
            node_access => node_access?,
        };
        Ok(Prepared { id, is_new, access, node_access })
    }

    /// Removes the nodes' key `old_id`, unless it is the current one. If the repository has only
    /// one key of an operator, all other keys of nodes are from its earlier passwords, and go too.
    pub async fn remove_node_keys(&self, current_id: &str, old_id: &str) -> Done {
        let (mut of_nodes, of_operators): (Vec<Key>, Vec<Key>) =
            self.keys().await?.into_iter().partition(Key::is_of_nodes);
        of_nodes.retain(|key| {
            !key.has_id(current_id) && (key.has_id(old_id) || of_operators.len() == 1)
        });
        for key in of_nodes {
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

    /// Returns the access settings with the ID of the key that the password opens, so that restic
    /// tries that key first. Each wrong key that it tries costs half a second.
    async fn access_with_key(&self) -> Done<ResticAccess> {
        let key = self.keys().await?.into_iter().find(|key| key.current);
        let key_id = key.ok_or_else(|| unexpected("no current key"))?.id;
        Ok(ResticAccess { key_id, ..ResticAccess::clone(&self.access) })
    }
}

/// Derives the nodes' password from the operator's password and the repository's ID. The result is
/// the same after a rebuild, so the repository needs no further key then.
fn node_password(password: &str, repository_id: &str) -> String {
    let (salt, mut key) = (format!("skep nodes {repository_id}"), [0_u8; 32]);
    derive(PBKDF2_HMAC_SHA512, ITERATIONS, salt.as_bytes(), password.as_bytes(), &mut key);
    data_encoding::HEXLOWER.encode(&key)
}
