//! The content that a request asks for: that of its file, or that of an earlier deployment.

use std::collections::HashMap;

use rand::Rng;
use skep_proto::skep::{Deployment, StackContent, StackFile, StackService};
use skep_store::Tables;

use super::versions::{Planner, Stored, Version};
use crate::{
    Refused,
    history::History,
    names::STACK_LABEL,
    payload::{Kind, Payload},
    references::rename,
    revision::Revisions,
};

/// Converts a stack file to content whose services refer to the current versions of its secrets and
/// configs.
pub fn from_file(
    planner: Planner,
    tables: &Tables,
    stack: &str,
    file: StackFile,
    rng: &mut dyn Rng,
) -> Result<(StackContent, Vec<Version>), Refused> {
    let StackFile { networks, mut services, secrets, configs } = file;
    let stored = Stored::read(tables, planner);
    let payloads =
        secrets.into_iter().map(Payload::from).chain(configs.into_iter().map(Payload::from));
    let mut versions = Vec::new();
    let mut seen: HashMap<(Kind, String), Payload> = HashMap::new();
    for payload in payloads {
        // Two keys of a file can have one `name`.
        match seen.insert((payload.kind, payload.name.to_lowercase()), payload.clone()) {
            None => versions.push(stored.version(stack, payload, rng)),
            Some(other) if other == payload => {}
            Some(_) => {
                let (noun, name) = (payload.kind.noun(), payload.name);
                return Err(Refused(format!(
                    "two different {noun}s have the name {name}; rename one of them"
                )));
            }
        }
    }
    let of_kind = |kind: Kind| versions.iter().filter(move |version| version.payload.kind == kind);
    let renamed =
        |kind| of_kind(kind).map(|v| (v.file_name.clone(), v.payload.name.clone())).collect();
    let (secrets, configs) = (renamed(Kind::Secret), renamed(Kind::Config));
    for service in &mut services {
        // The rest of a revision is not checked, so it must not come from a client.
        let StackService { spec, after, .. } = std::mem::take(service);
        *service = StackService { spec, after, ..StackService::default() };
        let spec = service.spec.get_or_insert_default();
        spec.annotations
            .get_or_insert_default()
            .labels
            .insert(STACK_LABEL.to_owned(), stack.to_owned());
        rename(spec, &secrets, &configs);
        skep_records::swarm_images::pin(tables, spec);
    }
    let names = |kind| of_kind(kind).map(|version| version.payload.name.clone()).collect();
    let (secrets, configs) = (names(Kind::Secret), names(Kind::Config));
    Ok((StackContent { networks, services, secrets, configs }, versions))
}

/// Finds the deployment that a rollback returns to, and its content. 0 selects the target of an
/// undo.
pub fn from_history<'h>(
    tables: &'h Tables,
    stack: &'h str,
    history: &'h History,
    number: u64,
) -> Result<(&'h Deployment, StackContent), Refused> {
    let mut record = history.find(stack, number)?;
    if number == 0 {
        record = Revisions::new(tables, stack, history).undo_target().ok_or_else(|| {
            Refused(format!(
                "stack {stack} has no earlier deployment that worked and was different; see 'skep stack history {stack}'"
            ))
        })?;
    }
    let number = record.deployment.number;
    let damaged = || {
        Refused(format!(
            "deployment {number} of stack {stack} is damaged; choose another one with --to"
        ))
    };
    Ok((&record.deployment, record.content(tables).ok_or_else(damaged)?.clone()))
}
