//! Labels that Skep, Docker or a proxy act on.

use skep_objects::{
    https::{htpasswd, https_route::password_secret},
    labels::{API_ROLE, AUTOSCALE_QUERY, CANARY_QUERY, STACK},
    quote::bare,
    service::one_off,
    settings,
    task::holder,
};
use skep_proto::swarmkit::{Annotations, Service, ServiceSpec};
use skep_store::By;

use super::{Checked, Checker, never};
use crate::{policy::Feature, scope::stack_of};

fn is_reserved(key: &str) -> bool {
    skep_records::is_reserved(key) || key.starts_with("com.docker.swarm.")
}

/// Deployments keep their history in labels of configs, so nobody may add or change one.
pub(super) fn no_new_reserved(old: Option<&Annotations>, new: Option<&Annotations>) -> Checked {
    new.iter().flat_map(|new| &new.labels).try_for_each(|(key, value)| {
        let is_new = old.and_then(|old| old.labels.get(key)) != Some(value);
        never(is_new && is_reserved(key), &format!("the label {}", bare(key)))
    })
}

impl Checker<'_> {
    pub(super) fn service_labels(&self, spec: &ServiceSpec) -> Checked {
        let of_service = spec.annotations.iter().flat_map(|annotations| &annotations.labels);
        let of_container = spec.container().into_iter().flat_map(|container| &container.labels);
        for (key, value) in of_service.chain(of_container) {
            let what = format!("the label {}", bare(key));
            never(key == STACK && value != self.stack, "the label of another stack")?;
            let is_known = key == holder::LABEL || settings::find(key).is_some();
            never(is_reserved(key) && !is_known, &what)?;
            self.needs_feature(
                key == holder::LABEL,
                Feature::HostAccess,
                "a device, or other access to the host",
            )?;
            self.needs_feature(key == API_ROLE, Feature::Discovery, &what)?;
            self.needs_feature(
                key == CANARY_QUERY || key == AUTOSCALE_QUERY,
                Feature::Queries,
                &what,
            )?;
            if !self.has(Feature::ProxyLabels) {
                self.proxy_label(key, value)?;
            }
        }
        if let Some(secret) =
            password_secret(spec).and_then(|name| htpasswd::secret(self.tables, name))
        {
            self.secret(&secret.id)?;
        }
        self.one_off_service(spec)?;
        self.host_names(spec)
    }

    /// A one-off job gets the node of its service's data, and may record that node.
    fn one_off_service(&self, spec: &ServiceSpec) -> Checked {
        let Some((_, name)) = one_off::of(spec.annotations.as_ref()) else { return Ok(()) };
        let is_own = match self.tables.find_one::<Service>(By::Name(name.to_owned())) {
            Some(service) => stack_of(&**service) == Some(self.stack),
            None => self.owns_name(name),
        };
        never(!is_own, "a one-off job of a service outside of the stack")
    }
}
