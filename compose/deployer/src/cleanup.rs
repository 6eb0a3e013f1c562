//! Finds the objects that a stack no longer needs after a deployment. Plans list them, and the end
//! of the rollout removes them.

use std::{collections::BTreeSet, sync::Arc};

use skep_objects::https::htpasswd;
use skep_proto::{
    skep::{Deployment, StackContent},
    swarmkit::{Network, Service},
};
use skep_store::{By, Tables};

use crate::{
    Write,
    content::{payload_names, specs},
    history::{FILE_ORIGIN, History, is_copy},
    names::file_name_of,
    payload::{Kind, Payload, StoredPayload},
    references::names_used,
    swarm::{name_of, of_stack, payloads_of_stack, stack_of},
};

/// Objects of a stack that neither its content nor its history needs, and no other service uses.
#[derive(Default)]
pub struct Unused {
    pub payloads: Vec<StoredPayload>,
    pub networks: Vec<Arc<Network>>,
}

/// Whether a deployment removes all that the stack does not need. Only a file says what is
/// declared: the content that a rollback returns to may come from an older command line, which did
/// not record that.
pub fn removes_all_unused(deployment: &Deployment) -> bool {
    deployment.prune && deployment.origin == FILE_ORIGIN
}

impl Unused {
    /// Finds the objects that the stack no longer needs. With `prune` it finds all of them;
    /// otherwise only older versions of the secrets and configs that `content` declares. `created`
    /// lists the secrets and configs of `content` that are not stored yet.
    pub fn find(
        tables: &Tables,
        stack: &str,
        history: &History,
        content: &StackContent,
        created: &[&Payload],
        prune: bool,
    ) -> Unused {
        let needed = payload_names(content);
        let is_needed = |payload: &Payload| needed.contains(&(payload.kind, payload.name.clone()));
        let mut payloads = payloads_of_stack(tables, stack);
        payloads.retain(|stored| !is_copy(&stored.payload));
        let current =
            payloads.iter().map(|stored| &stored.payload).filter(|payload| is_needed(payload));
        let file_name = |payload: &Payload| (payload.kind, file_name_of(payload).to_owned());
        let declared: BTreeSet<_> = current.chain(created.iter().copied()).map(file_name).collect();
        payloads.retain(|StoredPayload { payload, .. }| {
            !is_needed(payload) && (prune || declared.contains(&file_name(payload)))
        });
        let networks = if prune { of_stack::<Network>(tables, stack) } else { Vec::new() };
        let mut unused = Unused { payloads, networks: networks.into_iter().cloned().collect() };
        unused.keep_what_others_use(tables, stack);
        unused.keep(content);
        for record in &history.records {
            if unused.payloads.is_empty() && unused.networks.is_empty() {
                break;
            }
            match record.content(tables) {
                Some(content) => unused.keep(content),
                // Content that cannot be read may need any of them.
                None if record.has_unreadable_part(tables) => {
                    return Unused { payloads: Vec::new(), networks: Vec::new() };
                }
                None => {}
            }
        }
        unused
    }

    fn keep(&mut self, content: &StackContent) {
        let needed = payload_names(content);
        self.payloads
            .retain(|stored| !needed.contains(&(stored.payload.kind, stored.payload.name.clone())));
        let declared = content
            .networks
            .iter()
            .filter_map(|spec| Some(spec.annotations.as_ref()?.name.clone()));
        let needed: BTreeSet<_> =
            declared.chain(specs(content).flat_map(|spec| names_used(spec).networks)).collect();
        self.networks.retain(|network| !needed.contains(name_of(&**network)));
    }

    fn keep_what_others_use(&mut self, tables: &Tables, stack: &str) {
        let is_used = |by: Option<By>| {
            by.is_some_and(|by| {
                tables.find::<Service>(by).any(|service| stack_of(&**service) != Some(stack))
            })
        };
        self.payloads.retain(|stored| {
            !is_used(match stored.payload.kind {
                Kind::Secret => stored.id.parse().ok().map(By::ReferencedSecret),
                Kind::Config => stored.id.parse().ok().map(By::ReferencedConfig),
            })
        });
        self.payloads.retain(|stored| {
            let routed = htpasswd::services(tables, &stored.id);
            routed.into_iter().all(|service| stack_of(&**service) == Some(stack))
        });
        self.networks
            .retain(|network| !is_used(network.id.parse().ok().map(By::ReferencedNetwork)));
    }

    /// Removes them. What a stopping task still uses is left for the next deployment.
    pub fn removals(self) -> impl Iterator<Item = Write> {
        let payloads = self.payloads.into_iter().map(Write::RemovePayload);
        payloads.chain(self.networks.into_iter().map(Write::RemoveNetwork)).map(Write::optional)
    }
}
