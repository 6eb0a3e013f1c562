//! Secrets and configs that a request does not send, because they stay as an earlier deployment had
//! them. The client of an edited file may not have their data.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use skep_proto::{
    skep::{ReusedPayloads, StackFile},
    swarmkit::{Annotations, Driver},
};
use skep_store::Tables;

use crate::{
    Refused,
    content::payload_names,
    history::History,
    names::file_name_of,
    payload::{Kind, Payload},
    swarm::payloads_of_stack,
};

/// Fills in their data. Only objects of the stack count, so that nobody can copy another's.
pub fn fill(
    tables: &Tables,
    stack: &str,
    history: &History,
    reused: &ReusedPayloads,
    file: &mut StackFile,
) -> Result<(), Refused> {
    let secrets = reused.secrets.iter().map(|name| (Kind::Secret, name.as_str()));
    let configs = reused.configs.iter().map(|name| (Kind::Config, name.as_str()));
    let wanted: HashSet<(Kind, &str)> = secrets.chain(configs).collect();
    if wanted.is_empty() {
        return Ok(());
    }
    let content = history.find(stack, reused.deployment)?.content(tables);
    let names = content.map(payload_names).unwrap_or_default();
    let mut stored = payloads_of_stack(tables, stack);
    // A service that the deployment has left out may have another version. The file's comes last.
    stored.sort_by_key(|it| {
        content.is_some_and(|all| {
            all.secrets.contains(&it.payload.name) || all.configs.contains(&it.payload.name)
        })
    });
    let earlier: HashMap<(Kind, &str), &Payload> = (stored.iter().map(|it| &it.payload))
        .filter(|payload| names.contains(&(payload.kind, payload.name.clone())))
        .map(|payload| ((payload.kind, file_name_of(payload)), payload))
        .collect();
    let fill_one = |kind: Kind,
                    annotations: &Option<Annotations>,
                    data: &mut Bytes,
                    templating: &mut Option<Driver>| {
        let name = annotations.as_ref().map_or("", |annotations| &annotations.name);
        if !wanted.contains(&(kind, name)) {
            return Ok(());
        }
        let found = earlier.get(&(kind, name)).filter(|payload| {
            !payload.data.is_empty() && (templating.is_none() || *templating == payload.templating)
        });
        let Some(payload) = found else {
            let (noun, number) = (kind.noun(), reused.deployment);
            return Err(Refused(format!(
                "the stack does not have {noun} {name} as deployment {number} had it; supply its \
                 content"
            )));
        };
        (*data, *templating) = (payload.data.clone(), payload.templating.clone());
        Ok(())
    };
    for spec in &mut file.secrets {
        fill_one(Kind::Secret, &spec.annotations, &mut spec.data, &mut spec.templating)?;
    }
    for spec in &mut file.configs {
        fill_one(Kind::Config, &spec.annotations, &mut spec.data, &mut spec.templating)?;
    }
    Ok(())
}
