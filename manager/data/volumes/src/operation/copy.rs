//! The work of moves, snapshots and imports.

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use futures::{SinkExt as _, StreamExt as _, TryStreamExt as _, channel::mpsc};
use rand::RngExt as _;
use skep_objects::service::is_job;
use skep_proto::skep::{
    VolumeCommand, VolumeFacts, VolumeOperation,
    volume_command::Action,
    volume_operation::{Kind, Phase},
};
use tokio::time::{Instant, sleep};
use tracing::debug;

use super::{steps::Runner, transitions};
use crate::{
    Volumes,
    error::{Result, VolumeError, refuse},
    nodes::no_input,
    plan::total_bytes,
    runner::Steps as _,
    users,
};

/// The most rounds while the tasks run.
const LIVE_ROUNDS_MAX: usize = 4;
/// The duration of a copy round below which another round would not shorten the downtime.
const SHORT_ROUND: Duration = Duration::from_secs(3);
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of data pieces that the manager queues for the target.
const QUEUED_MAX: usize = 8;

impl Runner {
    /// Copies while the tasks run, stops them, and copies what has changed.
    pub(super) async fn copy(&mut self) -> Result<()> {
        let sources = self.begin().await?;
        let mut previous = Duration::MAX;
        for _ in 0..LIVE_ROUNDS_MAX {
            let started = Instant::now();
            self.round(Action::Send).await?;
            let duration = started.elapsed();
            if duration < SHORT_ROUND || duration > std::mem::replace(&mut previous, duration) / 2 {
                break;
            }
        }
        self.stop_tasks().await?;
        self.deadline()
            .await?
            .limit(async {
                self.round(Action::SendLast).await?;
                if self.operation.kind() == Kind::Move {
                    self.commit(sources).await
                } else {
                    Ok(())
                }
            })
            .await
    }

    pub(super) async fn import(&mut self) -> Result<()> {
        if self.operation.changes_node() && self.operation.phase() == Phase::Preparing {
            self.pull_images(|user| !is_job(&user.service)).await?;
        }
        self.stop_tasks().await?;
        let sources = vec![VolumeFacts::default(); self.operation.volumes.len()];
        self.deadline().await?.limit(self.commit(sources)).await
    }

    async fn begin(&mut self) -> Result<Vec<VolumeFacts>> {
        while !self.advance(transitions::copy).await? {}
        self.write(|tx, operation| check_window(operation.start_before, tx.now().seconds)).await?;
        self.discard().await;
        let sources = self.volumes.check_nodes(&self.operation).await?;
        self.check_source().await?;
        if self.operation.kind() == Kind::Move {
            self.pull_images(|user| !is_job(&user.service)).await?;
        }
        let transfer_id = self.rng.random_range(1..u64::MAX);
        self.set(|operation| {
            operation.message.clear();
            operation.transfer_id = transfer_id;
            (operation.size_bytes, operation.copied_bytes) = (total_bytes(&sources), 0);
        })
        .await?;
        for name in self.operation.volumes.clone() {
            let command = VolumeCommand::new(Action::Begin, &name, transfer_id);
            let begun = self.volumes.ask(&self.operation.to_node_id, command).await;
            begun.inspect_err(|error| self.note_failure(&name, error))?;
        }
        self.copies += 1;
        self.interruptions.reset();
        Ok(sources)
    }

    /// Pulls images to the target before the stop, so that the pull is no part of the downtime.
    pub(super) async fn pull_images(
        &mut self,
        is_needed: impl Fn(&users::User) -> bool,
    ) -> Result<()> {
        let users = users::of_volumes(
            &self.volumes.store.view(),
            &self.operation.volumes,
            &self.operation.node_id,
        );

        let mut images = BTreeSet::new();
        for user in users.iter().filter(|user| is_needed(user)) {
            let spec = user.service.spec.as_ref().and_then(|spec| spec.task.as_ref());
            if let Some(container) = spec.and_then(|spec| spec.container()) {
                images.insert([
                    container.image.clone(),
                    skep_records::swarm_images::pull_options(&self.volumes.store.view(), container)
                        .unwrap_or_default()
                        .registry_auth,
                ]);
            }
        }

        for [image, registry_auth] in images {
            self.show("pulling images").await?;
            let command = VolumeCommand {
                image,
                registry_auth,
                ..VolumeCommand::new(Action::PullImage, "", 0)
            };
            self.volumes.ask(&self.operation.to_node_id, command).await?;
        }
        Ok(())
    }

    /// Copies the changes of all volumes, and stores the progress.
    async fn round(&mut self, action: Action) -> Result<()> {
        let (volumes, operation) = (self.volumes.clone(), self.operation.clone());
        let copied = AtomicU64::new(operation.copied_bytes);
        let mut copying = pin!(async {
            for name in &operation.volumes {
                let send = VolumeCommand::new(action, name, operation.transfer_id);
                relay(&volumes, &operation, send, &copied).await.map_err(|error| (name, error))?;
            }
            Ok(())
        });
        let progress =
            |operation: &mut VolumeOperation| operation.copied_bytes = copied.load(Relaxed);
        let result = loop {
            tokio::select! {
                biased;
                result = &mut copying => break result,
                // A write of the progress that fails is no reason to end the copy.
                _ = async { sleep(PROGRESS_INTERVAL).await; self.set(progress).await } => {}
            }
        };
        if let Err((name, error)) = result {
            self.note_failure(name, &error);
            return Err(error);
        }
        self.set(progress).await
    }

    /// Remembers the part of a snapshot that cannot be copied, so that a backup can leave it out.
    fn note_failure(&mut self, name: &str, error: &VolumeError) {
        let is_lasting = matches!(error, VolumeError::Refused(_) | VolumeError::Backup(..));
        if is_lasting && self.operation.kind() == Kind::Snapshot {
            name.clone_into(&mut self.failed_name);
        }
    }

    async fn commit(&mut self, sources: Vec<VolumeFacts>) -> Result<()> {
        let VolumeOperation { may_replace, transfer_id, .. } = self.operation;
        if self.operation.kind() == Kind::Move {
            // From here on, another attempt may find the data of this one.
            self.set(|operation| operation.may_replace = true).await?;
        }
        for (name, VolumeFacts { labels, .. }) in self.operation.volumes.iter().zip(sources) {
            let command = VolumeCommand {
                mark: if self.operation.changes_node() { self.mark_of_copy(name)? } else { None },
                refuse_if_lost: self.operation.kind() == Kind::Import,
                may_replace,
                labels,
                ..VolumeCommand::new(Action::Commit, name, transfer_id)
            };
            self.volumes.ask(&self.operation.to_node_id, command).await?;
        }
        if self.operation.changes_node() { self.mark_source_as_old().await } else { Ok(()) }
    }

    /// Ends the transfer on the nodes. One that is away cleans up by itself.
    pub(super) async fn discard(&self) {
        let VolumeOperation { volumes, node_id, to_node_id, transfer_id, .. } = &self.operation;
        if *transfer_id == 0 {
            return;
        }
        for node_id in BTreeSet::from([node_id, to_node_id]) {
            for name in volumes {
                if let Err(error) = self
                    .volumes
                    .ask(node_id, VolumeCommand::new(Action::Discard, name, *transfer_id))
                    .await
                {
                    debug!(%error, "cannot discard a transfer");
                }
            }
        }
    }
}

/// Refuses a scheduled backup that would stop tasks long after its quiet time.
pub fn check_window(start_before: i64, now: i64) -> Result<()> {
    if start_before == 0 || now <= start_before {
        return Ok(());
    }
    refuse("it could not start within 2 hours of its due time, and does not stop tasks later")
}

/// Passes one round from the source to the target. It has succeeded when both say so.
async fn relay(
    volumes: &Volumes,
    operation: &VolumeOperation,
    send: VolumeCommand,
    copied: &AtomicU64,
) -> Result<()> {
    let receive = VolumeCommand::new(Action::Receive, &send.name, send.transfer_id);
    let (mut queue, input) = mpsc::channel(QUEUED_MAX);
    let sending = async move {
        let mut round = volumes.call(&operation.node_id, send, no_input()).await?;
        while let Some(data) = round.try_next().await? {
            copied.fetch_add(data.len() as u64, Relaxed);
            // If the target has stopped reading, its answer says why.
            let _ = queue.send(Ok(data)).await;
        }
        Ok(())
    };
    futures::future::try_join(
        sending,
        volumes.execute(&operation.to_node_id, receive, input.boxed()),
    )
    .await
    .map(drop)
}
