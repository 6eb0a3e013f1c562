//! Keeps images from filling the disk of the raft log.

use std::cmp::Reverse;

use skep_input::quantities::memory_text;
use skep_objects::images::swarm_images::{shown, size_bytes};
use skep_proto::skep::SwarmImage;
use skep_store::Tables;

use crate::{
    error::{ImageError, Result},
    files::{FILE_BYTES_MIN, Files},
};

/// The disk space to keep free. On a small disk, a tenth of its size is kept free instead.
const FREE_BYTES_MIN: u64 = 2 << 30;
const NAMED_MAX: usize = 3;

/// Checks the free space, and the quota if there is one. Blocks.
pub fn check(files: &Files, quota_bytes: Option<u64>) -> Result<()> {
    let disk = rustix::fs::statvfs(&files.folder).map_err(std::io::Error::from)?;
    let [free, total] = [disk.f_bavail, disk.f_blocks].map(|count| count * disk.f_frsize);
    let floor = FREE_BYTES_MIN.min(total / 10);
    if free < floor {
        return Err(ImageError::NoRoom(format!(
            "a manager's disk has only {} free, and images leave {}; free some space there",
            text(free),
            text(floor)
        )));
    }
    let Some(quota) = quota_bytes else { return Ok(()) };
    let unfinished: u64 = files.unfinished()?.iter().map(|size| FILE_BYTES_MIN.max(*size)).sum();
    let exceeds = |recount| files.counted_bytes(recount).map(|bytes| bytes + unfinished > quota);
    // Somebody may have deleted files by hand.
    if exceeds(false)? && exceeds(true)? {
        return Err(ImageError::NoRoom(format!(
            "the images would exceed their quota of {}; remove some, or raise it with 'skep swarm update --image-quota'",
            text(quota)
        )));
    }
    Ok(())
}

/// Adds the largest images to a refusal for lack of room: those of one stack, or of all.
pub fn with_largest(error: ImageError, tables: &Tables, stack: Option<&str>) -> ImageError {
    let ImageError::NoRoom(why) = error else { return error };
    let images = skep_records::list_readable::<SwarmImage>(tables, &[]);
    let mut images = Vec::from_iter(images.filter(|image| stack.is_none_or(|s| s == image.stack)));
    images.sort_by_key(|image| Reverse(size_bytes(image)));
    let largest = images.iter().take(NAMED_MAX);
    let largest = largest.map(|image| format!("{} ({})", shown(image), text(size_bytes(image))));
    match Vec::from_iter(largest).join(", ") {
        names if names.is_empty() => ImageError::NoRoom(why),
        names => ImageError::NoRoom(format!("{why}; the largest images are {names}")),
    }
}

fn text(bytes: u64) -> String {
    memory_text(bytes.try_into().unwrap_or(i64::MAX))
}
