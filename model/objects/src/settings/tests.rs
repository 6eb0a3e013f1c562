//! Checks the table, and generates the reference page from it.

use std::path::Path;

use skep_proto::swarmkit::{Annotations, ReplicatedService, service_spec::Mode};

use super::*;
use crate::labels;

const REWRITE_VARIABLE: &str = "SKEP_REWRITE_DOCS";

const INTRODUCTION: &str = "\
<!-- Generated from model/objects/src/settings/table.rs. To rewrite it: \
SKEP_REWRITE_DOCS=1 cargo test -p skep-objects -->

# Labels of services

Skep's settings of a service are labels. Set them with `--label`, under `deploy.labels` in a
Compose file, or with the option of `skep service create` and `update`. An option with an empty
value removes its label. Managers refuse an invalid value, and `skep` warns of an unknown label.

The features are explained in the [guides](../README.md#guides).

| label | value | default | option | needs | meaning |
|---|---|---|---|---|---|
";

const WITHOUT_SKEP: &str = "
## With stock managers

Stock managers ignore all of these labels. [`skep takeover undo`](../start/takeover.md) names the services
that use one of the following.

| label | these services |
|---|---|
";

fn page() -> String {
    let code = |text: Option<&str>| text.map(|text| format!("`{text}`")).unwrap_or_default();
    let line = |cells: &[String]| {
        let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
        format!("| {} |\n", cells.join(" | "))
    };
    let mut page = INTRODUCTION.to_owned();
    for setting in SETTINGS {
        page += &line(&[
            code(Some(setting.label)),
            code(Some(setting.form.placeholder())),
            setting.shown_default().unwrap_or_default(),
            code(setting.option.map(|option| format!("--{}", option.long)).as_deref()),
            code(setting.needs),
            setting.help.replace('*', "\\*"),
        ]);
    }
    page += WITHOUT_SKEP;
    for setting in SETTINGS.iter().filter(|setting| !setting.without_skep.is_empty()) {
        page += &line(&[code(Some(setting.label)), setting.without_skep.to_owned()]);
    }
    page
}

fn spec(labels: &[(&str, &str)]) -> ServiceSpec {
    let labels = labels.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
    ServiceSpec {
        annotations: Some(Annotations { labels, ..Default::default() }),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
        ..Default::default()
    }
}

#[test]
fn the_reference_page_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference/labels.md");
    if std::env::var_os(REWRITE_VARIABLE).is_some() {
        std::fs::write(&path, page()).unwrap();
    }
    let stored = std::fs::read_to_string(&path).unwrap();
    assert!(
        stored == page(),
        "docs/reference/labels.md is outdated; run this with {REWRITE_VARIABLE}=1"
    );
}

#[test]
fn each_label_has_the_prefix_and_a_valid_default() {
    for setting in SETTINGS {
        assert!(setting.label.starts_with("skep."), "{}", setting.label);
        if !setting.default.is_empty() {
            let needed = [
                (labels::AUTOSCALE_MAX, "9"),
                (labels::AUTOSCALE_CPU, "1"),
                (labels::VOLUME_BACKUP, "off"),
            ];
            let spec = spec(&[&needed[..], &[(setting.label, setting.default)]].concat());
            assert_eq!(ServiceSettings::of(&spec).validate(), Ok(()));
        }
    }
}

#[test]
fn an_invalid_label_does_not_affect_the_others() {
    let spec = spec(&[(labels::DRAIN_DELAY, "soon"), (labels::STICKY, " yes "), ("team", "a")]);
    let settings = ServiceSettings::of(&spec);
    assert_eq!(settings.validate().unwrap_err().label, labels::DRAIN_DELAY);
    assert_eq!((settings.drain_delay.get(), settings.sticky.get()), (None, Some(true)));
}

#[test]
fn the_values_of_autoscaling_are_validated_only_when_it_is_on() {
    assert_eq!(ServiceSettings::of(&spec(&[(labels::AUTOSCALE_MIN, "x")])).validate(), Ok(()));
    let spec = spec(&[(labels::AUTOSCALE_MIN, "x"), (labels::AUTOSCALE_MAX, "2")]);
    assert_eq!(ServiceSettings::of(&spec).validate().unwrap_err().label, labels::AUTOSCALE_MIN);
}

#[test]
fn only_canaries_have_a_default_progress_deadline() {
    let canary = (labels::CANARY, "1");
    for (labels, seconds) in [
        (&[][..], None),
        (&[canary], Some(600)),
        (&[(labels::PROGRESS_DEADLINE, "5s")], Some(5)),
        (&[canary, (labels::PROGRESS_DEADLINE, "0")], None),
        (&[canary, (labels::PROGRESS_DEADLINE, "soon")], None),
    ] {
        let deadline = ServiceSettings::of(&spec(labels)).update_deadline();
        assert_eq!(deadline, seconds.map(Duration::from_secs), "{labels:?}");
    }
}

#[test]
fn invalid_canary_steps_are_refused() {
    for text in ["", "0", "0%", "true", "-1", "1,", "2,1", "50%,50%", "10%,100%", "101%", "0.5"] {
        assert!(parse::steps(text).is_err(), "{text}");
    }
}
