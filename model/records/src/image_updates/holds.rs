//! Why a new image is not applied.

use std::{cell::OnceCell, collections::BTreeMap, fmt, sync::Arc};

use skep_objects::{
    backups::is_declined,
    images::auto_update::{self, has_data, unversioned_tag},
    labels::{self, AUTO_UPDATE, AUTO_UPDATE_ANY_VERSION, VOLUME_BACKUP},
    names,
};
use skep_proto::{skep::NewImage, swarmkit::Service};
use skep_store::Tables;

use super::{available, has_backups, previous_digest, tagged_image};
use crate::ReadResult as _;

/// Why a new image is not applied automatically.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Hold {
    /// The new image has another major version, which the text describes. Not even a request
    /// overrides this hold.
    MajorVersion(String),
    /// The new image has been run, and has failed.
    Tried,
    /// The service has run the new image before, and the user has rolled it back.
    RolledBack,
    /// The service has data, and its tag now points to an older image.
    Older,
    /// The service has data, and uses this tag, which names no version.
    Unversioned(String),
    /// The service has data that cannot be backed up first, and has not declined backups.
    NoBackup,
    /// This service of the stack has the same image, and no window.
    WithoutWindow(String),
    /// This service of the stack has the same image, and its own reason.
    Shared(String, Box<Hold>),
}

impl Hold {
    /// Returns the service's own first reason to hold back the new image. [`Applications::hold`]
    /// also considers the other services of its application.
    pub fn of(tables: &Tables, service: &Service, new: &NewImage) -> Option<Hold> {
        let spec = service.spec.as_ref()?;
        if !new.major_change.is_empty() {
            return Some(Hold::MajorVersion(new.major_change.clone()));
        }
        if new.failed_digests.contains(&new.digest) {
            return Some(Hold::Tried);
        }
        // The previous spec also has the image that a newer one has replaced, or that could not be
        // pulled.
        let was_left = previous_digest(service) == new.digest
            && !new.is_older
            && new.missed_digest != new.digest;
        if was_left || new.tried_digests.contains(&new.digest) {
            return Some(Hold::RolledBack);
        }
        if !has_data(spec) {
            return None;
        }
        if new.is_older {
            return Some(Hold::Older);
        }
        if let Some(tag) = unversioned_tag(spec) {
            return Some(Hold::Unversioned(tag.to_owned()));
        }
        (!has_backups(tables, service) && !is_declined(spec)).then_some(Hold::NoBackup)
    }

    /// Returns whether an explicit request for the services overrides the hold. It does for every
    /// reason but a major version change.
    pub fn gives_way(&self) -> bool {
        match self {
            Hold::MajorVersion(_) => false,
            Hold::Shared(_, hold) => hold.gives_way(),
            _ => true,
        }
    }
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hold::MajorVersion(versions) => {
                write!(f, "{versions}; write a tag with the old version, or upgrade by hand")
            }
            Hold::Tried => f.write_str("it has failed before; a later image is not held"),
            Hold::RolledBack => f.write_str("it was rolled back; a later image is not held"),
            Hold::Older => f.write_str(
                "it is older than the one that has run on the service's data; a later image is \
                 not held",
            ),
            Hold::Unversioned(tag) => write!(
                f,
                "the service has data, and the tag {tag} names no version; write one, or add the \
                 label {AUTO_UPDATE_ANY_VERSION}=true"
            ),
            Hold::NoBackup => write!(
                f,
                "the service has data, and no backups; add a repository and the label \
                 {VOLUME_BACKUP}"
            ),
            Hold::WithoutWindow(other) => write!(
                f,
                "{other} has the same image, and no window; give it the label {AUTO_UPDATE}: true \
                 to update both, or false to leave it out"
            ),
            Hold::Shared(other, hold) => {
                write!(f, "{other} has the same image, and cannot get it: {hold}")
            }
        }
    }
}

/// The trigger of an update.
#[derive(Clone, Copy)]
pub enum Cause<'c> {
    /// The window of one of its services.
    Window,
    /// A user, who has named the services with these IDs.
    Request(&'c [String]),
}

/// A stack and a tag.
type Key<'s> = (&'s str, String);

/// The services that get a new image together or not at all: those of one stack with one tag.
pub struct Applications<'t> {
    pub(super) tables: &'t Tables,
    /// Most callers find no new image, and never need it.
    members: OnceCell<BTreeMap<Key<'t>, Vec<&'t Arc<Service>>>>,
}

impl<'t> Applications<'t> {
    /// Reads nothing yet.
    pub fn new(tables: &'t Tables) -> Applications<'t> {
        Applications { tables, members: OnceCell::new() }
    }

    /// Returns the other services that are updated together with this one.
    pub fn others(&self, service: &Service) -> Vec<&'t Arc<Service>> {
        let Some(wanted) = key(service) else { return Vec::new() };
        let members = self.members.get_or_init(|| {
            let mut members = BTreeMap::<_, Vec<_>>::new();
            for service in self.tables.all::<Service>() {
                if let Some(key) = key(service) {
                    members.entry(key).or_default().push(service);
                }
            }
            members
        });
        let members = members.get(&wanted).into_iter().flatten().copied();
        members.filter(|other| other.id != service.id).collect()
    }

    /// Returns the first reason why the service, and so its application, does not get its new
    /// image.
    pub fn hold(&self, service: &Service, new: &NewImage, cause: Cause<'_>) -> Option<Hold> {
        if let Some(hold) = self.own_hold(service, new, cause) {
            return Some(hold);
        }
        for other in self.others(service) {
            let Some(new) = available(self.tables, other).unreadable_as_absent() else { continue };
            let name = names::service(other).to_owned();
            if matches!(cause, Cause::Window) && !has_window(other) {
                return Some(Hold::WithoutWindow(name));
            }
            if let Some(hold) = self.own_hold(other, &new, cause) {
                return Some(Hold::Shared(name, hold.into()));
            }
        }
        None
    }

    fn own_hold(&self, service: &Service, new: &NewImage, cause: Cause<'_>) -> Option<Hold> {
        let is_named = matches!(cause, Cause::Request(ids) if ids.contains(&service.id));
        Hold::of(self.tables, service, new).filter(|hold| !(is_named && hold.gives_way()))
    }
}

/// Returns whether the service has an update window, in which it gets new images automatically.
pub fn has_window(service: &Service) -> bool {
    service.spec.as_ref().and_then(auto_update::schedule).is_some()
}

/// `None` for a service that changes alone. So does one whose label turns its window off.
fn key(service: &Service) -> Option<Key<'_>> {
    let has_label = labels::text(service.spec.as_ref()?, AUTO_UPDATE).is_some();
    if has_label && !has_window(service) {
        return None;
    }
    Some((labels::stack(service)?, tagged_image(service)?.with_digest("")))
}
