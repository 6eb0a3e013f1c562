//! Reports the volumes with their sizes, and removes temporary ones that no transfer needs.

use std::{collections::HashMap, time::Duration};

use skep_folder_copy::measure;
use skep_proto::skep::{ContainerAccess, ReportedVolume, VolumeReport};
use tokio::time::{Instant, sleep};
use tonic::Status;
use tracing::debug;

use super::{Volumes, docker::Volume, streams::blocking, transfers::TEMPORARY_LABEL};
use crate::local_engine::unit;

const INTERVAL: Duration = Duration::from_secs(5);
/// A volume is measured again after this time, and after this multiple of the time that it took.
const MEASURE_INTERVAL: Duration = Duration::from_secs(30);
const MEASURE_PAUSE_FACTOR: u32 = 500;

impl Volumes {
    /// Never returns; safe to drop.
    pub async fn observe(&self) {
        if self.report.borrow().access() == ContainerAccess::None {
            return std::future::pending().await;
        }
        let mut due = HashMap::new();
        loop {
            match self.refresh().await {
                Ok(volumes) => due = self.measure_due(volumes, &due).await,
                Err(status) => {
                    debug!(%status, "cannot list the volumes");
                    self.report.send_if_modified(|report| report.volumes.take().is_some());
                }
            }
            sleep(INTERVAL).await;
        }
    }

    /// Reports the present names, cleans up, and returns the reported volumes.
    pub(super) async fn refresh(&self) -> Result<Vec<Volume>, Status> {
        if unit::is_stopped(self.docker.0.socket()).await {
            return Err(Status::unavailable("the engine is stopped"));
        }
        let (temporary, mut volumes): (Vec<_>, Vec<_>) =
            self.docker.volumes().await?.into_iter().partition(is_temporary);
        volumes.retain(|volume| volume.is_local() && !is_anonymous(&volume.name));
        volumes.sort_by(|one, other| one.name.cmp(&other.name));
        self.report.send_if_modified(|report| {
            let known = report.volumes.iter().flat_map(|old| &old.volumes);
            let sizes: HashMap<_, _> =
                known.filter_map(|old| Some((&old.name, old.size_bytes?))).collect();
            let reported = |volume: &Volume| ReportedVolume {
                name: volume.name.clone(),
                size_bytes: sizes.get(&volume.name).copied(),
            };
            let new = VolumeReport { volumes: volumes.iter().map(reported).collect() };
            report.volumes.replace(new) != report.volumes
        });
        self.transfers.lock().expire();
        for Volume { name, .. } in temporary {
            let is_needed = self.transfers.lock().needs(&name);
            if !is_needed && let Err(status) = self.docker.delete(&format!("/volumes/{name}")).await
            {
                debug!(%status, name, "cannot remove a temporary volume");
            }
        }
        Ok(volumes)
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

    /// The size goes out with the next report.
    pub(super) fn set_size(&self, name: &str, size_bytes: Option<u64>) {
        self.report.send_if_modified(|report| {
            let all = report.volumes.iter_mut().flat_map(|report| &mut report.volumes);
            all.filter(|volume| volume.name == name)
                .for_each(|volume| volume.size_bytes = size_bytes);
            false
        });
    }
}

/// A spec can give any volume the label, so the name must fit too.
fn is_temporary(volume: &Volume) -> bool {
    volume.name.starts_with(super::transfers::TEMPORARY_PREFIX)
        && volume.labels.as_ref().is_some_and(|labels| labels.contains_key(TEMPORARY_LABEL))
}

fn is_anonymous(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}
