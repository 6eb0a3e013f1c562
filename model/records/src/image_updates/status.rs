//! Whether a service has the image of its tag. All that users see of that comes from here.

use skep_proto::{
    skep::{FailedCheck, NewImage},
    swarmkit::Service,
};

use super::{Applications, Cause, Hold, has_window, image_of, image_of_tag};
use crate::ReadResult as _;

/// A registry may be down for this long before the user hears of it.
const OUTAGE_SECONDS: i64 = 2 * 24 * 3600;
/// The user hears of a new image that this many updates have not applied.
const MISSED_MAX: u32 = 2;

/// The state of a service's updates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpdateStatus {
    /// The service's image is built, or has a digest that the user has written.
    NoTag,
    /// The service was deployed without a registry lookup, so there is no digest to compare with.
    NoDigest,
    /// No check has seen its image yet.
    NotChecked,
    /// The checks for a new image are refused, or have failed for days.
    CannotCheck(FailedCheck),
    /// The service had the current image of its tag at this time, in Unix seconds.
    Current(i64),
    /// The next update window, or a request, applies the new image.
    Due,
    /// Several updates have not applied the new image. This is why the last one has not.
    Missed(String),
    /// There is a new image, but update windows do not apply it, for this reason.
    Held(Hold),
}

impl Applications<'_> {
    /// `None` for a service that has neither a window nor a new image.
    pub fn status(&self, service: &Service, now: i64) -> Option<UpdateStatus> {
        let record = crate::get::<NewImage>(self.tables, &[&service.id]).unreadable_as_absent();
        let record = record.unwrap_or_default();
        let is_of_spec = record.image == image_of(service.task_spec());
        let has_new_image = is_of_spec && !record.digest.is_empty();

        // Without a window, a service has a status only if a new image is known.
        if !has_window(service) {
            let hold = || self.hold(service, &record, Cause::Request(&[]));
            return has_new_image.then(|| hold().map_or(UpdateStatus::Due, UpdateStatus::Held));
        }

        let Some(image) = image_of_tag(service) else { return Some(UpdateStatus::NoTag) };
        if image.digest.is_none() {
            return Some(UpdateStatus::NoDigest);
        }
        if let Some(failed) = &record.failed_check
            && (failed.is_refused || now.saturating_sub(failed.since) >= OUTAGE_SECONDS)
        {
            return Some(UpdateStatus::CannotCheck(failed.clone()));
        }

        if !has_new_image {
            let is_checked = is_of_spec && record.checked_at != 0;
            let current = UpdateStatus::Current(record.checked_at);
            return Some(if is_checked { current } else { UpdateStatus::NotChecked });
        }

        Some(match self.hold(service, &record, Cause::Window) {
            Some(hold) => UpdateStatus::Held(hold),
            None if record.missed_updates >= MISSED_MAX => {
                UpdateStatus::Missed(record.postponed_because)
            }
            None => UpdateStatus::Due,
        })
    }
}
