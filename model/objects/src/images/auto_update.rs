//! Which images the swarm keeps current, and when.

use skep_proto::{
    local_data::spec_needs_local_data,
    swarmkit::{ServiceSpec, mount::Type},
};
use skep_store::Tables;

use crate::{
    cluster,
    images::swarm_images::Name,
    labels::{self, AUTO_UPDATE, AUTO_UPDATE_ANY_VERSION, InvalidLabel},
    quote::bare,
    settings::ServiceSettings,
    volumes::mounts,
};

/// The label of the cluster that turns the daily check for new images off.
pub const CHECKS_LABEL: &str = "skep.update-checks";
/// The label of a node with the schedule of its reboots.
pub const REBOOT_WINDOW_LABEL: &str = "skep.reboot-window";
/// The label of a stack's service with its image as the Compose file has it.
pub const WRITTEN_IMAGE_LABEL: &str = "com.docker.stack.image";
/// The schedule that `true` stands for. It is after the default time of backups.
const DEFAULT_SCHEDULE: &str = "0 4 * * *";

/// Returns whether the leader checks registries for new images of the services that have no update
/// window. It does unless a cluster label turns that off.
pub fn has_checks(tables: &Tables) -> bool {
    let text = cluster::get(tables).and_then(|cluster| cluster::label(cluster, CHECKS_LABEL));
    text.is_none_or(|text| labels::boolean(text) == Ok(true))
}

/// Returns the schedule in the value of a label that opens a time window. `true` means the default
/// schedule, and `false` gives `None`.
pub fn schedule_in(text: &str) -> Option<&str> {
    match labels::boolean(text) {
        Ok(is_on) => is_on.then_some(DEFAULT_SCHEDULE),
        Err(_) => Some(text),
    }
}

/// Returns the schedule of the service's automatic image updates, if it has one.
pub fn schedule(spec: &ServiceSpec) -> Option<&str> {
    schedule_in(labels::text(spec, AUTO_UPDATE)?)
}

/// Returns whether the service needs local data or mounts a cluster volume. A new release may
/// migrate such data.
pub fn has_data(spec: &ServiceSpec) -> bool {
    let mut mounts = mounts(spec.task.as_deref()).iter();
    spec_needs_local_data(spec) || mounts.any(|mount| mount.r#type() == Type::Cluster)
}

/// The format in which an image stores its data, as far as the image reveals it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DataFormat {
    /// The image cannot be read.
    Unknown,
    /// The image is not a known database.
    NoDatabase,
    /// Such as "PostgreSQL 17".
    Database(String),
}

/// Why a new image must not be applied automatically to a service with data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FormatRisk {
    /// The image has another major version of the database.
    Changes {
        /// The version that has written the data.
        old: String,
        /// The version in the new image.
        new: String,
    },
    /// A change of the major version cannot be ruled out.
    CannotTell,
}

impl DataFormat {
    /// Returns the data format of an inspected image, given the version of the database in it, if
    /// any.
    pub fn of(database_version: Option<String>) -> DataFormat {
        database_version.map_or(DataFormat::NoDatabase, DataFormat::Database)
    }

    /// Returns the risk of running an image with the `new` format on data in this format.
    pub fn risk_of(self, new: DataFormat) -> Option<FormatRisk> {
        use DataFormat::{Database, NoDatabase, Unknown};
        match (self, new) {
            (Database(old), Database(new)) if old == new => None,
            (Database(old), Database(new)) => Some(FormatRisk::Changes { old, new }),
            (Database(_), _) | (_, Database(_)) | (Unknown, Unknown) => {
                Some(FormatRisk::CannotTell)
            }
            (NoDatabase, _) | (_, NoDatabase) => None,
        }
    }
}

/// Returns a closing clause for two database versions that differ only in their Debian release. It
/// names the consequence and the tag that stays on the old release. Empty for any other difference.
pub fn other_debian_clause(old: &str, new: &str) -> String {
    const ON_DEBIAN: &str = " on Debian ";
    match (old.split_once(ON_DEBIAN), new.split_once(ON_DEBIAN)) {
        (Some((database, release)), Some((new_database, _))) if database == new_database => {
            let number = database.rsplit(' ').next().unwrap_or_default();
            format!(
                " (its text indexes would need a REINDEX; the tag {number}-{release} stays on the \
                 old Debian)"
            )
        }
        _ => String::new(),
    }
}

/// Returns the image tag of a service with data, if the tag names no version and no label accepts
/// that.
pub fn unversioned_tag(spec: &ServiceSpec) -> Option<&str> {
    let image = &spec.container()?.image;
    let name = image.split('@').next()?.rsplit('/').next()?;
    let tag = name.split_once(':').map_or("latest", |(_, tag)| tag);
    let is_accepted = ServiceSettings::of(spec).auto_update_any_version.get() == Some(true);
    (has_data(spec) && !has_version(tag) && !is_accepted).then_some(tag)
}

/// Returns whether a tag names a version. Text after a dash names a variant, and the number in
/// `alpine3.21` is that of the base image, so neither counts.
fn has_version(tag: &str) -> bool {
    let first = tag.split('-').next().unwrap_or(tag);
    first.contains(|letter: char| letter.is_ascii_digit()) && !first.starts_with("alpine")
}

/// Refuses a window that could bring a new major version to a service's data.
pub(crate) fn check(settings: &ServiceSettings<'_>) -> Result<(), InvalidLabel> {
    let spec = settings.spec;
    let is_built = spec.task.as_deref().and_then(Name::of_task).is_some();
    match unversioned_tag(spec).filter(|_| schedule(spec).is_some() && !is_built) {
        Some(tag) => Err(settings.auto_update.invalid(format!(
            "the service has data, and the tag {} can bring a new major version; write a tag with \
             a version, or add the label {AUTO_UPDATE_ANY_VERSION}=true",
            bare(tag)
        ))),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::{Annotations, ContainerSpec, Mount, TaskSpec, task_spec::Runtime};

    use super::*;

    fn database(image: &str, labels: &[(&str, &str)]) -> ServiceSpec {
        let mount = Mount { r#type: Type::Volume.into(), ..Default::default() };
        let container =
            ContainerSpec { image: image.into(), mounts: vec![mount], ..Default::default() };
        let task = TaskSpec { runtime: Some(Runtime::Container(container)), ..Default::default() };
        let labels = labels.iter().map(|&(key, value)| (key.into(), value.into())).collect();
        let annotations = Some(Annotations { labels, ..Default::default() });
        ServiceSpec { annotations, task: Some(task.into()), ..Default::default() }
    }

    #[test]
    fn a_tag_has_a_version_if_it_begins_with_one() {
        for (image, expected) in [
            ("postgres", Some("latest")),
            ("registry.example.org:5000/db@sha256:1234", Some("latest")),
            ("postgres:alpine3.21", Some("alpine3.21")),
            ("timescaledb:latest-pg16", Some("latest-pg16")),
            ("postgres:17-alpine@sha256:1234", None),
            ("pgvector:pg17", None),
            ("app:v2", None),
        ] {
            assert_eq!(unversioned_tag(&database(image, &[])), expected, "{image}");
        }
    }

    #[test]
    fn a_database_is_at_risk_unless_both_images_show_the_same_version() {
        use DataFormat::{NoDatabase, Unknown};
        let version = |number: u32| DataFormat::Database(format!("PostgreSQL {number}"));
        assert!(matches!(version(17).risk_of(version(18)), Some(FormatRisk::Changes { .. })));
        for (old, new) in [
            (Unknown, version(17)),
            (version(17), Unknown),
            (Unknown, Unknown),
            (version(17), NoDatabase),
            (NoDatabase, version(17)),
        ] {
            assert_eq!(old.risk_of(new), Some(FormatRisk::CannotTell));
        }
        for (old, new) in [(version(17), version(17)), (Unknown, NoDatabase), (NoDatabase, Unknown)]
        {
            assert_eq!(old.risk_of(new), None);
        }
    }

    #[test]
    fn another_debian_names_the_tag_that_stays() {
        let clause = |new| other_debian_clause("PostgreSQL 17 on Debian bookworm", new);
        assert!(clause("PostgreSQL 17 on Debian trixie").contains("the tag 17-bookworm stays"));
        assert_eq!(clause("PostgreSQL 18 on Debian trixie"), "");
    }

    #[test]
    fn a_window_for_data_needs_a_version_or_a_second_label() {
        let is_valid =
            |image, labels: &[_]| ServiceSettings::of(&database(image, labels)).validate().is_ok();
        let window = (AUTO_UPDATE, "true");
        assert!(!is_valid("postgres", &[window]));
        assert!(is_valid("postgres:17", &[window]));
        assert!(is_valid("postgres", &[window, (AUTO_UPDATE_ANY_VERSION, "true")]));
        assert!(is_valid("postgres", &[window, ("skep.local-data", "disposable")]));
        assert!(is_valid("postgres", &[(AUTO_UPDATE, "off")]));
    }
}
