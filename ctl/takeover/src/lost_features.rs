//! What stops working when stock managers are back.

use skep_ctl_base::objects::Stored as _;
use skep_diagnosis::finding::shortened;
use skep_objects::{cron::is_scheduled, labels, service::is_job, sticky::is_sticky_in};
use skep_proto::swarmkit::{Cluster, Service};

/// Whether a service uses a feature, and what it loses.
type Feature<'f> = (&'f dyn Fn(&Service) -> bool, &'f str);

/// A sentence for each feature of Skep that some services use.
pub fn lost_features(cluster: &Cluster, services: &[Service]) -> Vec<String> {
    let is_sticky = |service: &Service| {
        service.spec.as_ref().is_some_and(|spec| is_sticky_in(|| Some(cluster), spec))
    };
    let features: [Feature<'_>; 9] = [
        (
            &|service| labels::has(service, labels::API_ROLE),
            "get no answers on their Docker socket, and after a restart one with all rights",
        ),
        (
            &is_sticky,
            "are not sticky, and a task may start without its data; first add a constraint on the node",
        ),
        (
            &|service| labels::has(service, labels::AUTOSCALE_MAX),
            "are not autoscaled, and keep their replicas until the next deployment",
        ),
        (&|service| labels::has(service, labels::DRAIN_DELAY), "have no drain delay"),
        (&|service| labels::has(service, labels::PROGRESS_DEADLINE), "have no progress deadline"),
        (
            &|service| labels::has(service, labels::CANARY),
            "have no canaries, and each restarted task gets the new spec; first promote or abort those that run",
        ),
        (
            &|service| is_scheduled(service) && is_job(service),
            "have no schedule, and run at each update; one that has never run or has timed out runs at once",
        ),
        (&|service| is_scheduled(service) && !is_job(service), "need swarm-cronjob again"),
        (
            &|service| service.previous_spec.is_some(),
            "can be rolled back only to their previous spec, not to a revision",
        ),
    ];
    let sentence = |(uses, loss): Feature<'_>| {
        let mut names: Vec<&str> =
            services.iter().filter(|service| uses(service)).map(|service| service.name()).collect();
        names.sort_unstable();
        (!names.is_empty())
            .then(|| format!("with stock managers these services {loss}: {}", shortened(&names)))
    };
    features.into_iter().filter_map(sentence).collect()
}

#[cfg(test)]
mod tests {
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
            service("web", labels::CANARY, replicated),
            service("plain", "team", replicated),
            service("backup", labels::CRON, Mode::ReplicatedJob(Default::default())),
        ];
        let lost = lost_features(&Cluster::default(), &services);
        let named: Vec<&str> =
            lost.iter().filter_map(|sentence| sentence.rsplit(": ").next()).collect();
        assert_eq!(named, ["db", "web", "backup"]);
    }
}
