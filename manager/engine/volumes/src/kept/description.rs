//! Whose data a kept volume has, and when it expires.

use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use skep_docker_client::{Labels, Volume};
use skep_objects::labels::{COMPOSE_PROJECT, STACK};
use skep_proto::{prost_types::Timestamp, skep::KeptData};

/// How long data is kept. A week is long enough to notice a mistake after a weekend or a holiday.
const KEEP_MILLIS: i64 = 7 * 24 * 60 * 60 * 1000;

/// This is stored on the disk, so new fields need defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Description {
    pub id: String,
    pub volume: String,
    pub labels: Labels,
    pub kept_at_millis: i64,
    /// The transfer that has replaced the data; `None` if the volume was removed.
    pub replaced_by: Option<u64>,
}

impl Description {
    /// Describes the present data of a volume.
    pub fn of(volume: &Volume, replaced_by: Option<u64>) -> Description {
        Description {
            id: format!("{:08x}", rand::random::<u32>()),
            volume: volume.name.clone(),
            labels: volume.labels.clone(),
            kept_at_millis: now_millis(),
            replaced_by,
        }
    }

    pub fn has_expired(&self, now_millis: i64) -> bool {
        now_millis >= self.expires_at_millis()
    }

    pub fn to_message(&self, docker_volume: &str, size_bytes: Option<u64>) -> KeptData {
        let stack = self.labels.get(STACK).or_else(|| self.labels.get(COMPOSE_PROJECT));
        KeptData {
            name: self.volume.clone(),
            id: self.id.clone(),
            is_removed: self.replaced_by.is_none(),
            size_bytes,
            kept_at: Some(timestamp(self.kept_at_millis)),
            expires_at: Some(timestamp(self.expires_at_millis())),
            transfer_id: self.replaced_by.unwrap_or(0),
            docker_volume: docker_volume.to_owned(),
            stack: stack.cloned().unwrap_or_default(),
            ..KeptData::default()
        }
    }

    fn expires_at_millis(&self) -> i64 {
        self.kept_at_millis.saturating_add(KEEP_MILLIS)
    }
}

pub fn now_millis() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.as_millis().try_into().unwrap_or(i64::MAX)
}

fn timestamp(millis: i64) -> Timestamp {
    Timestamp {
        seconds: millis.div_euclid(1000),
        nanos: millis.rem_euclid(1000) as i32 * 1_000_000,
    }
}
