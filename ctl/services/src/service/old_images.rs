//! The images that the tasks of a service still run, where its spec has another one.

use std::collections::BTreeMap;

use futures::TryStreamExt as _;
use skep_ctl_base::{connect::Connection, errors::Failure, output::short_id};
use skep_ctl_operations::task::{
    query::{FILTER_VALUES_MAX, brief_pages},
    without_digest,
};
use skep_objects::{service::update_phase::may_run_other_spec, task::state};
use skep_proto::swarmkit::{Service, TaskSpec, TaskState, list_tasks_request::Filters};

/// The number of running tasks of one service for each such image.
#[derive(Debug, Default)]
pub struct OldImages(BTreeMap<String, usize>);

impl OldImages {
    /// Finds the old images of these services, by service ID. Lists only the tasks of services that
    /// may still run an earlier spec.
    pub async fn of(
        connection: &Connection,
        services: &[Service],
    ) -> Result<BTreeMap<String, OldImages>, Failure> {
        let updated = services.iter().filter(|service| may_run_other_spec(service));
        let images = BTreeMap::from_iter(
            updated.map(|service| (service.id.clone(), image(service.task_spec()))),
        );
        let mut found = BTreeMap::<String, OldImages>::new();
        for ids in Vec::from_iter(images.keys().cloned()).chunks(FILTER_VALUES_MAX) {
            let filters = Filters {
                service_ids: ids.to_vec(),
                desired_states: vec![TaskState::Running.into()],
                ..Default::default()
            };
            let mut pages = brief_pages(connection, filters).await?;
            while let Some(page) = pages.try_next().await? {
                for task in page.iter().filter(|task| state(task) == TaskState::Running as i32) {
                    let running = image(task.spec.as_deref());
                    if images.get(&task.service_id).is_some_and(|wanted| *wanted != running) {
                        let OldImages(counts) = found.entry(task.service_id.clone()).or_default();
                        *counts.entry(running.to_owned()).or_default() += 1;
                    }
                }
            }
        }
        Ok(found)
    }

    /// Joins the names of the images with commas.
    pub fn names(&self) -> String {
        Vec::from_iter(self.0.keys().map(String::as_str)).join(",")
    }

    /// A note for tables, such as `2 still run app:1`. `wanted` is the image of the spec.
    pub fn note(&self, wanted: &str, is_truncated: bool) -> String {
        let notes = self.0.iter().map(|(image, count)| {
            let verb = if *count == 1 { "runs" } else { "run" };
            let shown = if is_truncated { shortened(image, wanted) } else { image.clone() };
            format!("{count} still {verb} {shown}")
        });
        Vec::from_iter(notes).join(", ")
    }
}

fn image(spec: Option<&TaskSpec>) -> &str {
    spec.and_then(TaskSpec::container).map_or("", |container| &container.image)
}

/// Drops the digest from an image. Keeps a short digest if nothing else differs from `wanted`.
fn shortened(image: &str, wanted: &str) -> String {
    match image.split_once("@sha256:") {
        Some((name, digest)) if name == without_digest(wanted) => {
            format!("{name}@sha256:{}", short_id(digest))
        }
        _ => without_digest(image).to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_has_a_digest_only_where_the_names_are_the_same() {
        let digest = "0123456789abcdef0123";
        let old = OldImages(BTreeMap::from([
            (format!("app:1@sha256:{digest}"), 2),
            (format!("app:latest@sha256:{digest}"), 1),
        ]));
        assert_eq!(
            old.note("app:latest@sha256:ffff", true),
            "2 still run app:1, 1 still runs app:latest@sha256:0123456789ab"
        );
    }
}
