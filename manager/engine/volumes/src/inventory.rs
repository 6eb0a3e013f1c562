//! Reports the volumes with their sizes, and removes temporary and kept ones that nothing needs.

use std::{collections::HashMap, time::Duration};

use serde_json::Value;
use skep_docker_client::{Volume, is_generated_id};
use skep_folder_copy::measure;
use skep_proto::skep::{ContainerAccess, ReportedVolume, VolumeReport};
use skep_work::Pace;
use tokio::time::Instant;
use tonic::Status;
use tracing::debug;

use super::{Volumes, kept::Kept, streams::blocking, transfers::is_temporary};
use crate::docker::LocalVolume as _;

const INTERVAL: Duration = Duration::from_secs(5);
/// The interval between scans on an idle node. Only sizes, and changes made directly in the
/// folders, take this long to be noticed.
const IDLE_INTERVAL: Duration = Duration::from_secs(60);
/// A volume is measured again after this time, and after this multiple of the time that it took.
const MEASURE_INTERVAL: Duration = Duration::from_secs(30);
const MEASURE_PAUSE_FACTOR: u32 = 500;

/// The volumes of the engine, by their kind.
pub(super) struct Inventory {
    /// The volumes that are reported to the managers.
    volumes: Vec<Volume>,
    temporary: Vec<Volume>,
    kept: Vec<Kept>,
}

impl Volumes {
    /// Keeps the report on volumes up to date, and watches the free space. Never returns, and is
    /// safe to drop.
    pub async fn observe(&self, pace: &Pace) {
        if self.report.borrow().access() == ContainerAccess::None {
            return std::future::pending().await;
        }
        tokio::join!(self.keep_reporting(pace), self.kept.watch_room(self.is_stopped));
    }

    async fn keep_reporting(&self, pace: &Pace) {
        let (mut due, mut paused_since) = (HashMap::new(), Default::default());
        loop {
            match self.refresh().await {
                Ok(Inventory { volumes, temporary, kept }) => {
                    // Only a later pass removes them.
                    if temporary.iter().any(|volume| !self.transfers.lock().is_spare(&volume.name))
                    {
                        pace.activate();
                    }
                    self.report_paused(&mut paused_since, pace).await;
                    due = self.measure_due(volumes, &due).await;
                    self.kept.measure(&kept).await;
                }
                Err(status) => {
                    debug!(%status, "cannot list the volumes");
                    self.report.send_if_modified(|report| report.volumes.take().is_some());
                }
            }
            pace.wait(INTERVAL, IDLE_INTERVAL).await;
        }
    }

    /// Reports the present volumes, and cleans up.
    pub(super) async fn refresh(&self) -> Result<Inventory, Status> {
        let inventory = self.update_report().await?;
        self.transfers.lock().expire();
        if inventory.temporary.iter().any(|volume| !self.transfers.lock().needs(&volume.name)) {
            self.remove_ended_drills().await;
        }
        for Volume { name, .. } in &inventory.temporary {
            let is_needed = self.transfers.lock().needs(name);
            if !is_needed && let Err(status) = self.docker.remove_volume(name).await {
                debug!(%status, name, "cannot remove a temporary volume");
            }
        }
        self.kept.delete_expired(inventory.kept.clone()).await;
        Ok(inventory)
    }

    pub(super) async fn update_report(&self) -> Result<Inventory, Status> {
        if (self.is_stopped)(self.docker.socket()).await {
            return Err(Status::unavailable("the engine is stopped"));
        }

        // Report only named local volumes that are neither temporary nor kept data.
        let (temporary, mut volumes): (Vec<_>, Vec<_>) =
            self.docker.volumes(&Value::Null).await?.into_iter().partition(is_temporary);
        let kept = self.kept.among(&volumes).await?;
        volumes.retain(|volume| volume.is_local() && !is_generated_id(&volume.name));
        volumes.retain(|volume| kept.iter().all(|one| one.name != volume.name));
        volumes.sort_by(|one, other| one.name.cmp(&other.name));

        let (volumes, marks) = blocking(move || {
            let mark = |volume: &Volume| super::marks::read(volume.folder().ok()?).ok();
            let marks = Vec::from_iter(volumes.iter().map(mark));
            Ok((volumes, marks))
        })
        .await?;

        // Sizes are not measured here, so they are carried over from the previous report.
        self.report.send_if_modified(|report| {
            let known = report.volumes.iter().flat_map(|old| &old.volumes);
            let sizes: HashMap<_, _> =
                known.filter_map(|old| Some((&old.name, old.size_bytes?))).collect();
            let reported = |(volume, mark): (&Volume, Option<_>)| ReportedVolume {
                name: volume.name.clone(),
                size_bytes: sizes.get(&volume.name).copied(),
                can_have_mark: mark.is_some(),
                mark: mark.flatten(),
            };
            let new = VolumeReport {
                volumes: volumes.iter().zip(marks).map(reported).collect(),
                kept: self.kept.messages(&kept, None),
            };
            report.volumes.replace(new) != report.volumes
        });

        Ok(Inventory { volumes, temporary, kept })
    }

    /// Measures the volumes that are due, and returns when each is due next.
    async fn measure_due(
        &self,
        volumes: Vec<Volume>,
        due: &HashMap<String, Instant>,
    ) -> HashMap<String, Instant> {
        let mut next = HashMap::new();
        for volume in volumes {
            let started = Instant::now();
            if let Some(at) = due.get(&volume.name).filter(|at| **at > started) {
                next.insert(volume.name, *at);
            } else if let Ok(folder) = volume.folder().map(ToOwned::to_owned) {
                let size = blocking(move || measure(&folder)).await;
                self.set_size(&volume.name, size.ok().map(|size| size.bytes));
                next.insert(
                    volume.name,
                    started + MEASURE_INTERVAL.max(started.elapsed() * MEASURE_PAUSE_FACTOR),
                );
            }
        }
        next
    }

    /// Updates a volume's size without triggering a report. The size is sent with the next one.
    pub(super) fn set_size(&self, name: &str, size_bytes: Option<u64>) {
        self.report.send_if_modified(|report| {
            let all = report.volumes.iter_mut().flat_map(|report| &mut report.volumes);
            all.filter(|volume| volume.name == name)
                .for_each(|volume| volume.size_bytes = size_bytes);
            false
        });
    }
}
