//! The names of `skep.https`. A Traefik router takes requests from such a route, so two stacks
//! share a name in these two ways only if an administrator has allowed exactly that name.

use std::collections::BTreeSet;

use skep_objects::https::{router_names, sites};
use skep_proto::swarmkit::{Service, ServiceSpec};

use super::{Checked, Checker};
use crate::{policy::Exception, scope::stack_in};

#[derive(Default)]
struct Names {
    of_label: BTreeSet<String>,
    of_routers: BTreeSet<String>,
}

impl Names {
    fn add(&mut self, spec: &ServiceSpec) {
        self.of_label.extend(sites(spec).into_iter().map(|site| site.name));
        self.of_routers.extend(router_names(spec));
    }
}

impl Checker<'_> {
    pub(super) fn host_names(&self, spec: &ServiceSpec) -> Checked {
        let [mut new, mut own, mut others]: [Names; 3] = Default::default();
        new.add(spec);
        if new.of_label.is_empty() && new.of_routers.is_empty() {
            return Ok(());
        }
        new.of_label.iter().try_for_each(|name| self.host(name))?;
        for stored in self.tables.all::<Service>().filter_map(|service| service.spec.as_ref()) {
            if stack_in(stored.annotations.as_ref()) == Some(self.stack) {
                own.add(stored);
            } else {
                others.add(stored);
            }
        }
        for name in new
            .of_label
            .intersection(&others.of_routers)
            .chain(new.of_routers.intersection(&others.of_label))
        {
            let exception = Exception::Host(name.clone());
            if !own.of_label.contains(name)
                && !own.of_routers.contains(name)
                && !self.policy.has_exactly(&exception)
            {
                self.lacks(format!("another stack has the host name {name}"), exception)?;
            }
        }
        Ok(())
    }
}
