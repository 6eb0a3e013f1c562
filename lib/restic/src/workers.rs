//! The repositories of workers.
//!
//! Each key of a restic repository opens all of it. So a worker gets no key of the main repository,
//! but a repository of its own below it. The password is a hash of the main repository's master key
//! and the worker's ID. Whoever opens the main repository can therefore open all others, also after
//! a change of its password.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA256, digest};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::Deserialize;
use skep_proto::skep::ResticAccess;

use crate::{
    Restic, ResticError, Snapshot,
    call::{Call, SHORT_TIMEOUT, parse},
    catalog,
    error::Done,
};

/// The number of repositories that are read or cleaned up at a time. restic needs up to 60 MiB to
/// open one.
pub const OPENED_MAX: usize = 4;
/// The deepest path at which restic's REST server has repositories, as in `/USER/NAME`.
const REST_DEPTH_MAX: usize = 2;

#[derive(Deserialize)]
struct MasterKey {
    encrypt: String,
}

/// Returns the name of the folder that has a worker's repository.
pub fn folder(worker_id: &str) -> String {
    format!("worker-{worker_id}")
}

impl Restic {
    /// Returns the client of a worker's repository, which need not exist yet. An empty ID stands
    /// for the main repository itself.
    pub async fn of_worker(&self, worker_id: &str) -> Done<Restic> {
        if worker_id.is_empty() {
            return Ok(self.clone());
        }
        // The ID becomes a part of a URL, and may come from a receipt.
        if !worker_id.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(ResticError::NoRepository);
        }

        let master_key = self.master_key.get_or_try_init(|| self.read_master_key()).await?;
        let access = ResticAccess {
            url: url(&self.access.url, worker_id),
            password: password(master_key, worker_id),
            key_id: String::new(),
            ..self.access().clone()
        };
        Ok(Restic { cache: self.cache.clone(), ..Restic::new(access) })
    }

    /// Initializes the repository of a worker, unless it exists. Returns whether it is new.
    pub async fn prepare_worker(&self, worker_id: &str) -> Done<bool> {
        // Without this, `init` would create a folder in place of a share that is not mounted.
        self.probe().await?;
        let prepared = self.of_worker(worker_id).await?.prepare().await;
        Ok(prepared.map_err(|error| of_folder(worker_id, error))?.is_new)
    }

    /// Lists the snapshots of this repository, and of the workers that its receipts or `worker_ids`
    /// name.
    pub async fn all_snapshots(&self, worker_ids: &[String]) -> Done<Vec<Snapshot>> {
        let mut snapshots = self.snapshots().await?;
        let mut all_ids: BTreeSet<String> = catalog::worker_ids(&snapshots);
        all_ids.extend(worker_ids.iter().cloned());

        let listings = stream::iter(all_ids).map(|id| self.snapshots_of_worker(id));
        snapshots.extend(listings.buffered(OPENED_MAX).try_concat().await?);
        Ok(snapshots)
    }

    async fn snapshots_of_worker(&self, worker_id: String) -> Done<Vec<Snapshot>> {
        let listed = async { self.of_worker(&worker_id).await?.snapshots().await };
        let mut snapshots = match listed.await {
            Ok(snapshots) => snapshots,
            // Its backups are gone, which must not keep those of other machines from a restore.
            Err(
                ResticError::NoRepository | ResticError::WrongPassword | ResticError::Damaged(_),
            ) => Vec::new(),
            Err(error) => return Err(of_folder(&worker_id, error)),
        };
        for snapshot in &mut snapshots {
            snapshot.worker_id.clone_from(&worker_id);
        }
        Ok(snapshots)
    }

    async fn read_master_key(&self) -> Done<String> {
        let call = Call::new(&["cat", "masterkey", "--json", "--no-lock"], SHORT_TIMEOUT);
        Ok(parse::<MasterKey>(&self.run(&call).await?)?.encrypt)
    }
}

/// Adds to an error that it concerns the repository of a worker.
pub fn of_folder(worker_id: &str, error: ResticError) -> ResticError {
    let folder = folder(worker_id);
    match error {
        ResticError::Damaged(cause) => ResticError::Damaged(format!("in {folder}: {cause}")),
        // The password is derived, so the operator cannot have mistyped it.
        ResticError::WrongPassword => ResticError::Damaged(format!(
            "the key of {folder} is damaged, or of another repository; move that folder away"
        )),
        ResticError::Failed(cause) => ResticError::Failed(format!("in {folder}: {cause}")),
        other => other,
    }
}

fn password(master_key: &str, worker_id: &str) -> String {
    let hash = digest(&SHA256, format!("{master_key} {}", folder(worker_id)).as_bytes());
    data_encoding::HEXLOWER.encode(hash.as_ref())
}

fn url(main: &str, worker_id: &str) -> String {
    let main = main.trim_end_matches('/');
    let separator = match main.split_once(':') {
        // The URL has a bucket, but no path.
        Some(("b2", bucket)) if !bucket.contains(':') => ":",
        Some(("b2", place)) if place.ends_with(':') => "",
        // The first two slashes are those of `http://`.
        Some(("rest", address)) if address.matches('/').count() >= 2 + REST_DEPTH_MAX => "-",
        _ => "/",
    };
    format!("{main}{separator}{}", folder(worker_id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_repository_of_a_worker_is_below_the_main_one_where_the_storage_allows_that() {
        for (main, expected) in [
            ("/mnt/backups/", "/mnt/backups/worker-a"),
            ("s3:http://host:9000/bucket", "s3:http://host:9000/bucket/worker-a"),
            ("sftp:me@host:backups", "sftp:me@host:backups/worker-a"),
            ("gs:bucket:/", "gs:bucket:/worker-a"),
            ("b2:bucket", "b2:bucket:worker-a"),
            ("b2:bucket:", "b2:bucket:worker-a"),
            ("b2:bucket:path", "b2:bucket:path/worker-a"),
            ("rest:https://me:secret@host/", "rest:https://me:secret@host/worker-a"),
            ("rest:https://host/me/", "rest:https://host/me/worker-a"),
            ("rest:https://host/me/swarm/", "rest:https://host/me/swarm-worker-a"),
        ] {
            assert_eq!(url(main, "a"), expected);
        }
    }

    #[test]
    fn the_derivation_of_passwords_never_changes() {
        assert_eq!(
            password("key=", "a"),
            "eb1134c0fd7064f653119d9d575000b8a8706f2c285f1504ae071c937e44f635"
        );
    }
}
