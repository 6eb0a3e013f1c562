//! The text output of `secret inspect` and `config inspect`.

use skep_ctl_base::page::Page;
use skep_proto::swarmkit::{Annotations, Config, Driver, Meta, Secret};

/// A secret, without its data.
pub fn secret(secret: &Secret) -> Vec<String> {
    let spec = secret.spec.clone().unwrap_or_default();
    page(&secret.id, spec.annotations, spec.driver, secret.meta.as_ref()).into_lines()
}

/// A config with its data, if that is text.
pub fn config(config: &Config) -> Vec<String> {
    let spec = config.spec.clone().unwrap_or_default();
    let mut page = page(&config.id, spec.annotations, None, config.meta.as_ref());
    match std::str::from_utf8(&spec.data) {
        Ok(text) => page.text("Data", text),
        Err(_) => page.value(0, "Data", format!("{} bytes of binary data", spec.data.len())),
    }
    page.into_lines()
}

fn page(
    id: &str,
    annotations: Option<Annotations>,
    driver: Option<Driver>,
    meta: Option<&Meta>,
) -> Page {
    let Annotations { name, labels, .. } = annotations.unwrap_or_default();
    let mut page = Page::default();
    page.value(0, "ID", id);
    page.value(0, "Name", name);
    page.pairs("Labels", &labels);
    page.value(0, "Driver", driver.unwrap_or_default().name);
    let at = |time: Option<&skep_proto::prost_types::Timestamp>| {
        time.map(ToString::to_string).unwrap_or_default()
    };
    page.value(0, "Created at", at(meta.and_then(|m| m.created_at.as_ref())));
    page.value(0, "Updated at", at(meta.and_then(|m| m.updated_at.as_ref())));
    page
}
