//! Lists the features that stop working when stock managers are back.

use skep_ctl_base::objects::Stored as _;
use skep_diagnosis::finding::shortened;
use skep_objects::{
    cluster::label,
    images::{
        image_cleanup::{self, ImageCleanup},
        swarm_images::Name,
    },
    service::{cron::is_scheduled, is_job},
    settings::SETTINGS,
};
use skep_proto::{
    skep::{LocalVolume, User},
    swarmkit::{Cluster, Service},
};

use crate::undo_obstacles::written_while_suspended;

/// A sentence about these users, if there are any.
pub fn lost_access(users: &[User]) -> Option<String> {
    let names: Vec<&String> = users.iter().map(|user| &user.name).collect();
    (!names.is_empty()).then(|| {
        format!(
            "with stock managers there is no audit log, and these users lose access: {}",
            shortened(&names)
        )
    })
}

/// A sentence about these pinned volumes, if there are any.
pub fn lost_pins(volumes: &[LocalVolume]) -> Option<String> {
    let places: Vec<String> =
        volumes.iter().map(|volume| format!("{} on {}", volume.name, volume.hostname)).collect();
    (!places.is_empty()).then(|| format!("with stock managers tasks do not follow these volumes; first give their services a constraint on the node: {}", shortened(&places)))
}

/// Returns a sentence for each feature of Skep that some services use.
pub fn lost_features(cluster: &Cluster, services: &[Service]) -> Vec<String> {
    let sentence = |loss: &str, uses: &dyn Fn(&Service) -> bool| {
        let mut names: Vec<&str> =
            services.iter().filter(|service| uses(service)).map(|service| service.name()).collect();
        names.sort_unstable();
        (!names.is_empty())
            .then(|| format!("with stock managers these services {loss}: {}", shortened(&names)))
    };

    let settings = SETTINGS.iter().filter(|setting| !setting.without_skep.is_empty());
    let of_settings = settings.map(|setting| {
        sentence(setting.without_skep, &|service| setting.is_used_by(cluster, service))
    });

    let cleanup = label(cluster, image_cleanup::LABEL).and_then(|text| text.parse().ok());
    let others = [
        matches!(cleanup, Some(ImageCleanup::From(_)))
            .then(|| "stock managers do not remove old images".to_owned()),
        sentence(
            "are not suspended, and write to their data at each update or deployment; first remove them, also from their files",
            &|service| written_while_suspended(service).is_some(),
        ),
        sentence(
            "start only on nodes that still have their image, which Skep's managers keep; first give them one of a registry",
            &|service| {
                service
                    .spec
                    .as_ref()
                    .and_then(|spec| Name::of_task(spec.task.as_deref()?))
                    .is_some()
            },
        ),
        sentence("need swarm-cronjob again", &|service| is_scheduled(service) && !is_job(service)),
        sentence("can be rolled back only to their previous spec, not to a revision", &|service| {
            service.previous_spec.is_some()
        }),
    ];

    of_settings.chain(others).flatten().collect()
}

#[cfg(test)]
mod tests {
    use skep_objects::labels;
    use skep_proto::swarmkit::{Annotations, JobStatus, ServiceSpec, service_spec::Mode};

    use super::*;

    #[test]
    fn each_feature_in_use_is_named_with_its_services() {
        let service = |name: &str, label: &str, mode: Mode| {
            let labels = [(label.to_owned(), "1".to_owned())].into();
            let annotations = Some(Annotations { name: name.into(), labels, ..Default::default() });
            let spec = Some(ServiceSpec { annotations, mode: Some(mode), ..Default::default() });
            Service { spec, job_status: Some(JobStatus::default()), ..Default::default() }
        };
        let replicated = Mode::Replicated(Default::default());
        let services = [
            service("db", labels::STICKY, replicated),
            service("cache", labels::LOST_AFTER, replicated),
            service("web", labels::CANARY, replicated),
            service("plain", "team", replicated),
            service("backup", labels::CRON, Mode::ReplicatedJob(Default::default())),
        ];
        let lost = lost_features(&Cluster::default(), &services);
        let named: Vec<&str> =
            lost.iter().filter_map(|sentence| sentence.rsplit(": ").next()).collect();
        assert_eq!(named, ["db", "cache", "web", "backup"]);
    }
}
