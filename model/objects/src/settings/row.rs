//! The columns of the table of settings, and the macro that expands its rows.

use skep_proto::swarmkit::{Cluster, Service};

use super::ServiceSettings;
use crate::labels::{self, InvalidLabel};

type Validate = fn(&ServiceSettings<'_>) -> Result<(), InvalidLabel>;

/// One row of the table.
#[derive(Clone, Copy, Debug)]
pub struct Setting {
    /// The label of the service.
    pub label: &'static str,
    /// The description of the setting, as in `--help`.
    pub help: &'static str,
    /// How a value is written.
    pub form: ValueForm,
    /// The value that applies without the label; empty if there is none.
    pub default: &'static str,
    /// The condition under which `default` applies, as text. Empty if it always applies.
    pub default_when: &'static str,
    /// The option of `skep service create` and `update` that sets the label.
    pub option: Option<CliOption>,
    /// The label without which this one has no effect.
    pub needs: Option<&'static str>,
    /// Completes "with stock managers these services …". It is empty if operators get no warning.
    pub without_skep: &'static str,
    /// Validates the label together with the rest of the spec. Without it, the value must parse.
    pub(super) validate: Option<Validate>,
    /// Decides whether a service uses the setting. Without it, the label's presence decides.
    pub(super) used_if: Option<fn(&Cluster, &Service) -> bool>,
}

/// How the value of a setting is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueForm {
    /// `true` or `false`. The option alone means `true`.
    Switch,
    /// A number that may be negative.
    SignedNumber,
    /// Any other value, with its placeholder in help texts.
    Named(&'static str),
}

/// An option of the command line.
#[derive(Clone, Copy, Debug)]
pub struct CliOption {
    /// The name, without the leading dashes.
    pub long: &'static str,
    /// The heading in the help.
    pub heading: &'static str,
}

impl Setting {
    /// The values of the columns that a row leaves out.
    pub(super) const BLANK: Setting = Setting {
        label: "",
        help: "",
        form: ValueForm::Switch,
        default: "",
        default_when: "",
        option: None,
        needs: None,
        without_skep: "",
        validate: None,
        used_if: None,
    };

    /// Formats the default for help texts. Returns `None` if the setting has no default.
    pub fn shown_default(&self) -> Option<String> {
        let text = format!("{} {}", self.default, self.default_when);
        (!self.default.is_empty()).then(|| text.trim_end().to_owned())
    }

    /// Whether the service uses the setting.
    pub fn is_used_by(&self, cluster: &Cluster, service: &Service) -> bool {
        self.used_if.map_or_else(|| labels::has(service, self.label), |uses| uses(cluster, service))
    }
}

impl ValueForm {
    /// Returns the placeholder for a value in help texts.
    pub fn placeholder(self) -> &'static str {
        match self {
            ValueForm::Switch => "BOOL",
            ValueForm::SignedNumber => "NUMBER",
            ValueForm::Named(name) => name,
        }
    }
}

/// Expands each row into a constant for its label, an entry of `SETTINGS` and a field of
/// `ServiceSettings`.
macro_rules! settings {
    ($(
        $name:ident = $label:expr, $field:ident: $type:ty = $parse:path {
            help: $help:literal,
            $($column:ident: $value:expr,)*
        }
    )*) => {
        pub(crate) mod names {
            $(#[doc = $help] pub const $name: &str = super::$name.label;)*
        }

        $(const $name: Setting =
            Setting { label: $label, help: $help, $($column: $value,)* ..Setting::BLANK };)*

        /// All settings, in the order of the help.
        pub const SETTINGS: &[Setting] = &[$($name),*];

        /// The parsed labels of a service's spec.
        #[derive(Clone, Debug)]
        pub struct ServiceSettings<'s> {
            /// The spec that has the labels.
            pub spec: &'s ServiceSpec,
            $(#[doc = $help] pub $field: Value<$type>,)*
        }

        impl<'s> ServiceSettings<'s> {
            pub(super) fn unset(spec: &'s ServiceSpec) -> ServiceSettings<'s> {
                ServiceSettings {
                    spec,
                    $($field: Value { setting: &$name, parse: $parse, given: None },)*
                }
            }

            pub(super) fn set(&mut self, label: &str, text: &str) {
                match label {
                    $(names::$name => self.$field.set(text),)*
                    _ => {}
                }
            }

            /// Returns the first invalid label. Schedules and time zones are not parsed here.
            pub fn validate(&self) -> Result<(), InvalidLabel> {
                $(match $name.validate {
                    Some(validate) if self.$field.is_set() => validate(self)?,
                    _ => self.$field.checked().map(drop)?,
                })*
                Ok(())
            }
        }
    };
}

pub(super) use settings;
