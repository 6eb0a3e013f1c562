//! `extends`: a service that begins as a copy of another one.

use std::path::PathBuf;

use super::{merge::merge, read::Reader};
use crate::{
    Error,
    forms::Entry,
    tree::{Node, Tag},
};

/// Maximum length of a chain of `extends`.
const DEPTH_MAX: usize = 32;

/// Resolves `extends` in all services of a tree. A base service may also be in `earlier`, the files
/// merged so far.
pub fn apply(tree: &mut Node, earlier: Option<&Node>, reader: &mut Reader) -> Result<(), Error> {
    let Some(services) = tree.get("services").and_then(Node::as_map) else { return Ok(()) };
    let extending = services.iter().filter(|(_, service)| service.get("extends").is_some());
    let names: Vec<String> = extending.map(|(name, _)| name.clone()).collect();
    for name in names {
        let service = resolve(&name, &[Some(&*tree), earlier], reader, 0)?;
        let services = tree.as_map_mut().and_then(|tree| tree.get_mut("services"));
        if let Some(services) = services.and_then(Node::as_map_mut) {
            services.insert(name, service);
        }
    }
    Ok(())
}

/// Finds a service in the first tree that has it, and merges it with its base services.
fn resolve(
    name: &str,
    trees: &[Option<&Node>],
    reader: &mut Reader,
    depth: usize,
) -> Result<Node, Error> {
    let find = |name: &str| trees.iter().flatten().find_map(|tree| tree.get("services")?.get(name));
    let Some(service) = find(name) else {
        return Err(Error::in_file("", format!("services.{name} does not exist")));
    };
    reader.budget().spend(service.size()).map_err(|cause| Error::at(&service.location, cause))?;
    let mut service = service.clone();

    let Some(extends) = service.as_map_mut().and_then(|fields| fields.shift_remove("extends"))
    else {
        return Ok(service);
    };
    if extends.tag == Tag::Reset {
        return Ok(service);
    }
    let extends = Entry { node: &extends, path: format!("services.{name}.extends") };
    if depth == DEPTH_MAX {
        return Err(extends.refuse("services extend each other in a cycle"));
    }

    let base = match extends.node.as_text() {
        Some(base) => base,
        None => extends
            .get("service")
            .ok_or_else(|| extends.refuse("missing 'service: NAME'"))?
            .text()?,
    };

    // Resolve the base service, from this file or from the one that `extends` names.
    let missing =
        |place: &str| extends.refuse(format_args!("there is no service '{base}' in {place}"));
    let base = match extends.get("file") {
        None if find(base).is_none() => return Err(missing("this file")),
        None => resolve(base, trees, reader, depth + 1)?,
        Some(file) => {
            let path: PathBuf = file.location().file.folder.join(file.text()?);
            let documents = reader.read_extended(&path).map_err(|error| match error.line {
                0 => file.refuse(error),
                _ => error,
            })?;
            let trees: Vec<Option<&Node>> = documents.iter().map(Some).collect();
            if !documents
                .iter()
                .any(|tree| tree.get("services").is_some_and(|s| s.get(base).is_some()))
            {
                return Err(missing(&path.display().to_string()));
            }
            resolve(base, &trees, reader, depth + 1)?
        }
    };

    merge(base, service, &["services", name])
}
