//! When nodes remove the images of old tasks.

use std::{fmt, str::FromStr};

use skep_input::InvalidValue;
use skep_proto::skep::DiskSpace;
use skep_store::Tables;

use crate::{cluster, labels::boolean};

/// The label of the cluster that has the setting.
pub const LABEL: &str = "skep.image-cleanup";

/// The value of `skep swarm update --image-cleanup`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageCleanup {
    /// Images are removed only on request.
    Off,
    /// Images are removed while at least this percentage of the space or the inodes is used.
    From(u64),
}

impl ImageCleanup {
    /// The setting that `on` stands for, which is also the default of a new swarm.
    pub const ON: ImageCleanup = ImageCleanup::From(80);

    /// Returns the swarm's image cleanup setting. An invalid label turns the cleanup off.
    pub fn of(tables: &Tables) -> ImageCleanup {
        let text = cluster::get(tables).and_then(|cluster| cluster::label(cluster, LABEL));
        text.and_then(|text| text.parse().ok()).unwrap_or(ImageCleanup::Off)
    }

    /// Returns whether cleanup is on and the disk's usage has reached its threshold.
    pub fn is_due(self, disk: &DiskSpace) -> bool {
        matches!(self, ImageCleanup::From(percent) if used_percent(disk) >= percent)
    }
}

/// Returns the used percentage of the disk's space or of its inodes, whichever is higher.
pub fn used_percent(disk: &DiskSpace) -> u64 {
    let used = |total: u64, free: u64| {
        total.saturating_sub(free).saturating_mul(100).checked_div(total).unwrap_or(0)
    };
    used(disk.total_bytes, disk.free_bytes).max(used(disk.total_inodes, disk.free_inodes))
}

impl FromStr for ImageCleanup {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<ImageCleanup, InvalidValue> {
        let percent = text.trim().strip_suffix('%').and_then(|number| number.trim().parse().ok());
        match (percent, boolean(text)) {
            (Some(percent @ 1..100), _) => Ok(ImageCleanup::From(percent)),
            (_, Ok(true)) => Ok(ImageCleanup::ON),
            (_, Ok(false)) => Ok(ImageCleanup::Off),
            _ => {
                Err(InvalidValue::new("write on, off, or how full a disk may get, from 1% to 99%"))
            }
        }
    }
}

impl fmt::Display for ImageCleanup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ImageCleanup::Off => f.write_str("off"),
            ImageCleanup::From(percent) => write!(f, "{percent}%"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_setting_is_a_switch_or_a_percentage() {
        for (text, shown) in [("on", "80%"), ("Off", "off"), (" 70 %", "70%")] {
            assert_eq!(text.parse::<ImageCleanup>().unwrap().to_string(), shown);
        }
        assert!(
            ["0%", "100%", "80", "10G"].iter().all(|text| text.parse::<ImageCleanup>().is_err())
        );
    }

    #[test]
    fn inodes_count_as_space_does() {
        let disk = DiskSpace { total_bytes: 100, free_bytes: 70, ..Default::default() };
        assert_eq!(used_percent(&disk), 30);
        assert_eq!(used_percent(&DiskSpace { total_inodes: 10, free_inodes: 1, ..disk }), 90);
    }
}
