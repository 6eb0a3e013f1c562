//! The objects in a backup that can be restored one by one, and what they need.

use std::collections::{BTreeSet, HashMap};

use skep_ctl_base::{
    errors::{Failure, one_line},
    objects::Stored,
};
use skep_ctl_operations::directory::ids;
use skep_deployer::{
    payload::Payload,
    references::{Directory, by_name, names_used},
};
use skep_objects::service::update_phase::UpdatePhase;
use skep_proto::swarmkit::{NetworkSpec, Service, ServiceSpec, StoreSnapshot};

use crate::selector::{Kind, Selector};

/// The objects of a backup.
pub struct Saved {
    objects: StoreSnapshot,
    directory: Directory,
}

impl Saved {
    pub fn new(mut objects: StoreSnapshot) -> Saved {
        // Most of the memory, and not restored.
        objects.tasks = Vec::new();
        let directory = Directory {
            networks: ids(&objects.networks),
            secrets: ids(&objects.secrets),
            configs: ids(&objects.configs),
        };
        Saved { objects, directory }
    }

    /// Returns the wanted objects in restore order, together with the objects that their services
    /// need and the swarm lacks.
    pub fn with_references(
        &self,
        wanted: Vec<Selector>,
        with_missing: bool,
        live: &Directory,
    ) -> Result<BTreeSet<Selector>, Failure> {
        let mut all: BTreeSet<Selector> = wanted.into_iter().collect();
        let services: Vec<_> = all.iter().filter(|s| s.kind == Kind::Service).cloned().collect();
        for service in services {
            let used = names_used(&self.service(&service.name)?);
            let of = |kind, names: Vec<String>, there: &HashMap<String, String>| {
                let missing = names.into_iter().filter(|name| !there.contains_key(name));
                missing.map(move |name| Selector { kind, name }).collect::<Vec<_>>()
            };
            let mut missing = of(Kind::Network, used.networks, &live.networks);
            missing.extend(of(Kind::Secret, used.secrets, &live.secrets));
            missing.extend(of(Kind::Config, used.configs, &live.configs));
            missing.retain(|selector| !all.contains(selector));
            if !missing.is_empty() && !with_missing {
                let missing: Vec<_> = missing.iter().map(ToString::to_string).collect();
                return Err(Failure::Invalid(format!(
                    "{service} needs what the swarm does not have: {}; restore it too with --with-missing",
                    missing.join(", ")
                )));
            }
            all.extend(missing);
        }
        Ok(all)
    }

    /// A network.
    pub fn network(&self, name: &str) -> Result<NetworkSpec, Failure> {
        let found = find(&self.objects.networks, name)?;
        Ok(found.spec.clone().unwrap_or_default())
    }

    /// A secret or config.
    pub fn payload(&self, selector: &Selector) -> Result<Payload, Failure> {
        Ok(match selector.kind {
            Kind::Secret => {
                find(&self.objects.secrets, &selector.name)?.spec.clone().unwrap_or_default().into()
            }
            _ => {
                find(&self.objects.configs, &selector.name)?.spec.clone().unwrap_or_default().into()
            }
        })
    }

    /// A service, with names in place of IDs. It has its previous spec if the new one was not
    /// accepted yet.
    pub fn service(&self, name: &str) -> Result<ServiceSpec, Failure> {
        let found = find(&self.objects.services, name)?;
        let spec = stable_spec(found).or(found.spec.as_ref());
        Ok(by_name(spec.unwrap_or(&ServiceSpec::default()), &self.directory))
    }

    /// Says why a service is restored with its previous spec, if it is.
    pub fn service_warning(&self, name: &str) -> Option<String> {
        let found = find(&self.objects.services, name).ok()?;
        stable_spec(found)?;
        let update = if UpdatePhase::of(found).is_canary_step() { "a canary" } else { "a failed" };
        Some(format!(
            "the backup was made during {update} update of service {}; it gets the spec from before that update",
            one_line(found.name())
        ))
    }
}

/// Returns the previous spec of a service whose update is in its canary step or has failed. A
/// restore must not roll the new spec out to all tasks.
fn stable_spec(service: &Service) -> Option<&ServiceSpec> {
    let phase = UpdatePhase::of(service);
    service
        .previous_spec
        .as_ref()
        .filter(|_| phase == UpdatePhase::Failed || phase.is_canary_step())
}

fn find<'a, S: Stored>(objects: &'a [S], name: &str) -> Result<&'a S, Failure> {
    let found = objects.iter().find(|object| object.name() == name || object.id() == name);
    found.ok_or_else(|| {
        let text = format!(
            "the backup has no {} {}; 'skep backup inspect' shows what it has",
            S::NOUN,
            one_line(name)
        );
        Failure::Invalid(text)
    })
}
