//! The settings of a service, which are labels.
//!
//! `table.rs` describes each setting once. Parsing, validation, warnings, the options of `skep
//! service create` and `update`, `skep takeover undo` and `docs/reference/labels.md` all come from
//! it.

mod parse;
mod row;
mod table;
#[cfg(test)]
mod tests;

use std::{ops::Bound, sync::LazyLock, time::Duration};

use skep_input::InvalidValue;
use skep_proto::swarmkit::{
    Service, ServiceSpec, restart_policy::RestartCondition, service_spec::Mode,
};

pub(crate) use self::table::names;
pub use self::{
    parse::{CpuTarget, Overlap},
    row::{CliOption, Setting, ValueForm},
    table::{SETTINGS, ServiceSettings},
};
use crate::{labels::InvalidLabel, service::is_job_spec, volumes};

/// The keys that begin with `skep.`. A slash is the character after the dot.
const OUR_KEYS: (Bound<&str>, Bound<&str>) = (Bound::Included("skep."), Bound::Excluded("skep/"));

/// Finds the setting with this label.
pub fn find(label: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.label == label)
}

impl<'s> ServiceSettings<'s> {
    /// Parses the labels of a spec. An invalid label does not affect the others.
    ///
    /// For a spec without `skep.` labels this is one search in its labels, and allocates nothing.
    pub fn of(spec: &'s ServiceSpec) -> ServiceSettings<'s> {
        let mut settings = ServiceSettings::unset(spec);
        if let Some(annotations) = &spec.annotations {
            for (label, text) in annotations.labels.range::<str, _>(OUR_KEYS) {
                settings.set(label, text.trim());
            }
        }
        settings
    }

    /// Parses the labels of the service's current spec.
    pub fn of_service(service: &'s Service) -> ServiceSettings<'s> {
        static EMPTY: LazyLock<ServiceSpec> = LazyLock::new(ServiceSpec::default);
        ServiceSettings::of(service.spec.as_ref().unwrap_or(&EMPTY))
    }

    /// Returns how long a task is shown as leaving before a planned stop, or `None` if it stops at
    /// once.
    pub fn leaving_time(&self) -> Result<Option<Duration>, InvalidLabel> {
        let delay = if self.https.is_set() && crate::https::is_routed(self.spec) {
            Some(self.drain_delay.or_default()?)
        } else {
            self.drain_delay.checked()?
        };
        let delay = delay.filter(|delay| !delay.is_zero());
        if delay.is_some() && is_job_spec(self.spec) {
            return Err(self.drain_delay.invalid("it does not apply to jobs; remove it"));
        }
        Ok(delay)
    }

    /// Returns for how long a job may stop the other users of its volumes, or `None` if it stops
    /// none.
    pub fn stop_limit(&self) -> Result<Option<Duration>, InvalidLabel> {
        let Some(limit) = self.stop_volume_users.checked()? else { return Ok(None) };
        let restart = self.spec.task.as_ref().and_then(|task| task.restart.as_ref());
        let why = if limit.is_zero() {
            "it must be longer than 0, such as 30m"
        } else if !matches!(self.spec.mode, Some(Mode::ReplicatedJob(_))) {
            "it needs the mode replicated-job"
        } else if restart.is_none_or(|restart| restart.condition() != RestartCondition::None) {
            "it needs the restart condition none, or a failing job would stop them again and again"
        } else if volumes::of_slot(self.spec, 0).is_empty() {
            "the job mounts no local volume with a fixed name"
        } else {
            return Ok(Some(limit));
        };
        Err(self.stop_volume_users.invalid(why))
    }

    fn check_https(&self) -> Result<(), InvalidLabel> {
        if self.https.checked()?.is_some() && is_job_spec(self.spec) {
            return Err(self.https.invalid("it does not apply to jobs; remove it"));
        }
        self.route_options().map(drop)
    }

    fn check_run(&self) -> Result<(), InvalidLabel> {
        if matches!(self.spec.mode, Some(Mode::ReplicatedJob(_))) {
            return self.run.checked().map(drop);
        }
        Err(self.run.invalid("only 'skep run' sets it; remove it"))
    }

    fn check_backup(&self) -> Result<(), InvalidLabel> {
        let reads_volume = volumes::of_slot(self.spec, 0).iter().any(|volume| volume.is_read_only);
        if self.backup.checked()? == Some(true) && !reads_volume {
            return Err(self
                .backup
                .invalid("mount the local volumes that the job saves as read-only"));
        }
        Ok(())
    }

    /// Whether a stop-first update prepares each new task before it stops the old one.
    pub fn prepares_first(&self) -> bool {
        self.prepare_first.get() != Some(false)
    }

    /// Whether a slot in which a paused update has failed returns to the last spec that ran well.
    pub fn restores_last_good(&self) -> bool {
        self.restore_last_good.get() != Some(false)
    }

    /// Returns how long an update may make no progress, or `None` if there is no limit.
    pub fn update_deadline(&self) -> Option<Duration> {
        let deadline = if self.canary.is_set() {
            self.progress_deadline.or_default().ok()
        } else {
            self.progress_deadline.get()
        };
        deadline.filter(|deadline| !deadline.is_zero())
    }
}

/// The value of one setting in a spec: absent, valid or invalid.
#[derive(Clone, Debug)]
pub struct Value<T> {
    setting: &'static Setting,
    parse: fn(&str) -> Result<T, InvalidValue>,
    given: Option<Result<T, InvalidValue>>,
}

impl<T: Clone> Value<T> {
    /// Whether the spec has the label, even with an invalid value.
    pub fn is_set(&self) -> bool {
        self.given.is_some()
    }

    /// Returns the label's value, or `None` if the label is absent or invalid.
    pub fn get(&self) -> Option<T> {
        self.given.as_ref()?.as_ref().ok().cloned()
    }

    /// Returns the label's value, or `None` if the label is absent. Fails if it is invalid.
    pub fn checked(&self) -> Result<Option<T>, InvalidLabel> {
        self.given.clone().transpose().map_err(|why| self.invalid(why.to_string()))
    }

    /// Returns the label's value, or the default from the settings table if the label is absent.
    pub fn or_default(&self) -> Result<T, InvalidLabel> {
        let value = self.given.clone().unwrap_or_else(|| (self.parse)(self.setting.default));
        value.map_err(|why| self.invalid(why.to_string()))
    }

    /// An error that names this label. `why` says what to write instead.
    pub fn invalid(&self, why: impl Into<String>) -> InvalidLabel {
        InvalidLabel::new(self.setting.label, why)
    }

    fn set(&mut self, text: &str) {
        self.given = Some((self.parse)(text));
    }
}
