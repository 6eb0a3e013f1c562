//! The leader's loop. It notes which managers have each image, and removes unused images.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::{FutureExt as _, future::BoxFuture, future::join_all};
use skep_ca::DateWatch;
use skep_proto::skep::{CheckBlobsRequest, SwarmImage};
use skep_raft_group::MemberState;
use skep_records::{Typed as _, get, save, select, swarm_images};
use skep_store::Selector;
use skep_work::{Activity, Attempts, Failure, Policy, backoff::Backoff};
use tokio::time::{sleep, timeout};

use crate::{
    Images,
    error::{ImageError, Result},
    named::{blobs, blobs_by_stack},
};

/// The time between two checks while each manager has everything.
const INTERVAL: Duration = Duration::from_secs(600);
/// The delays while one has not. They stay short, because a demotion may be waiting.
const INCOMPLETE: Policy = Policy::doubling(Duration::from_millis(500), Duration::from_secs(30));
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// By stack, the digests that a manager lacks.
type Lacking = BTreeMap<String, BTreeSet<String>>;

impl Images {
    /// Maintains the image records on the leader. Never returns. It is safe to drop the future,
    /// because the next leader continues from the store.
    pub fn lead(self) -> BoxFuture<'static, ()> {
        Box::pin(self.keep_records())
    }

    async fn keep_records(self) {
        let mut attempts = Attempts::new(Activity::ImageRecords, String::new());
        let mut backoff = Backoff::new(INCOMPLETE);
        let mut date = DateWatch::new(self.0.config.clock.clone());
        loop {
            let (view, mut changes) = self.store().watch(all_images());
            let has_images = skep_records::list::<SwarmImage>(&view, &[]).next().is_some();
            drop(view);
            // The first poll registers it, so that no change during the checks is missed.
            let mut group_changed = self.0.config.group.changed().fuse();
            let _ = (&mut group_changed).now_or_never();
            let done = async {
                let is_complete = self.note_keepers().await?;
                if date.is_settled() {
                    self.remove_expired().await?;
                }
                Ok::<_, ImageError>(is_complete)
            };
            let delay = match done.await {
                Ok(true) => {
                    attempts.succeeded();
                    backoff.reset();
                    INTERVAL
                }
                Ok(false) => {
                    attempts.succeeded();
                    backoff.failed()
                }
                Err(error) => {
                    attempts.failed(Failure::new("cannot update the records of images", error));
                    backoff.failed()
                }
            };
            tokio::select! {
                _ = changes.next() => backoff.reset(),
                () = group_changed, if has_images => backoff.reset(),
                () = sleep(delay), if has_images => {}
            }
        }
    }

    /// Returns whether each manager has each image.
    async fn note_keepers(&self) -> Result<bool> {
        let images = swarm_images::all(&self.store().view())?;
        if images.is_empty() {
            return Ok(true);
        }
        let members = self.members();
        let ask = |member| timeout(ANSWER_TIMEOUT, self.lacking_at(member, &images));
        let answers = join_all(members.iter().map(ask)).await;
        let answers = Vec::from_iter(answers.into_iter().map(|answer| answer.ok()?.ok()));
        let mut is_complete = true;
        for image in &images {
            // A manager that does not answer keeps what it had.
            let has_it = |(member, answer): &(&MemberState, &Option<Lacking>)| match answer {
                Some(lacking) => lacking
                    .get(&image.stack)
                    .is_none_or(|lacking| blobs(image).all(|blob| !lacking.contains(&blob.digest))),
                None => image.keepers.contains(&member.node_id),
            };
            let keepers = members.iter().zip(&answers).filter(has_it);
            let mut keepers = Vec::from_iter(keepers.map(|(member, _)| member.node_id.clone()));
            keepers.sort();
            is_complete &= keepers.len() == members.len();
            if keepers != image.keepers {
                let noted = self.store().update(|tx| {
                    // A push that came meanwhile knows better.
                    if get::<SwarmImage>(tx, &image.key())?.as_ref() == Some(image) {
                        save(tx, &SwarmImage { keepers, ..image.clone() })?;
                    }
                    Ok::<_, ImageError>(())
                });
                noted.await?;
            }
        }
        Ok(is_complete)
    }

    async fn lacking_at(&self, member: &MemberState, images: &[SwarmImage]) -> Result<Lacking> {
        let mut lacking = Lacking::new();
        for (stack, blobs) in blobs_by_stack(images) {
            let request = CheckBlobsRequest { stack: stack.clone(), blobs, ..Default::default() };
            lacking
                .insert(stack, self.check_at(member, request).await?.digests.into_iter().collect());
        }
        Ok(lacking)
    }
}

pub(crate) fn all_images() -> Selector {
    Selector::any([select::<SwarmImage>(&[] as &[&str])])
}
