//! Options that set Skep's labels of a service, from the table of settings. An empty value removes
//! the label. The managers check the values.

use std::collections::BTreeMap;

use clap::{Arg, ArgMatches, Command};
use skep_ctl_base::errors::Failure;
use skep_objects::{
    https::https_route::PROTECTIONS,
    settings::{SETTINGS, Setting, ValueForm},
};
use skep_proto::swarmkit::ServiceSpec;

/// Options that stand for labels.
#[derive(Debug, Default)]
pub struct LabelledOptions {
    /// The values that were given, by label.
    given: BTreeMap<&'static str, String>,
}

impl LabelledOptions {
    /// An empty value removes a label. But it may be an unset variable, which must not leave a site
    /// open.
    pub fn check_protection(&self) -> Result<(), Failure> {
        let is_empty = |label: &&str| self.given.get(label).is_some_and(String::is_empty);
        PROTECTIONS.into_iter().find(is_empty).map_or(Ok(()), |label| {
            let option = label.trim_start_matches("skep.");
            Err(Failure::Invalid(format!(
                "--{option} is empty; to open the site, update it with --label-rm {label}"
            )))
        })
    }

    /// Writes what was given into the labels of `spec`.
    pub fn apply(&self, spec: &mut ServiceSpec) {
        for (&label, value) in &self.given {
            let labels = &mut spec.annotations.get_or_insert_default().labels;
            match value.as_str() {
                "" => labels.remove(label),
                value => labels.insert(label.to_owned(), value.to_owned()),
            };
        }
    }
}

fn argument(setting: &Setting) -> Option<Arg> {
    let option = setting.option?;
    let default = setting.shown_default().map(|default| format!(" [default: {default}]"));
    let argument = Arg::new(setting.label)
        .long(option.long)
        .help_heading(option.heading)
        .value_name(setting.form.placeholder())
        .help(format!("{}{}", setting.help, default.unwrap_or_default()));
    Some(match setting.form {
        ValueForm::Switch => {
            argument.num_args(0..=1).require_equals(true).default_missing_value("true")
        }
        ValueForm::SignedNumber => argument.allow_negative_numbers(true),
        ValueForm::Named(_) => argument,
    })
}

impl clap::Args for LabelledOptions {
    fn augment_args(command: Command) -> Command {
        command.args(SETTINGS.iter().filter_map(argument))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl clap::FromArgMatches for LabelledOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut options = Self::default();
        options.update_from_arg_matches(matches)?;
        Ok(options)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        for setting in SETTINGS.iter().filter(|setting| setting.option.is_some()) {
            if let Some(value) = matches.get_one::<String>(setting.label) {
                self.given.insert(setting.label, value.clone());
            }
        }
        Ok(())
    }
}
