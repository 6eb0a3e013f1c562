//! The Compose file from which images are built. It has only what the builds need, because Compose
//! refuses a file with any field that its version does not know.

use std::{collections::BTreeMap, path::PathBuf};

use crate::{
    Error, Project,
    forms::Entry,
    source::{HOME_VARIABLE, absolute, long_build},
    tree::{Map, Node, Value, to_yaml},
};

/// The fields of a service that a build reads, besides `build`.
const FIELDS: [&str; 2] = ["image", "platform"];

/// A file with absolute paths and without variables.
pub struct BuildFile {
    pub text: String,
    /// The project's folder.
    pub folder: PathBuf,
    /// The variables that are the content of its secrets.
    pub env: BTreeMap<String, String>,
}

impl Project {
    /// Generates the Compose file that builds the images of the active services.
    pub fn build_file(&self) -> Result<BuildFile, Error> {
        let root = Entry::root(&self.tree);
        let mapping = |map| Node::new(self.tree.location.clone(), Value::Map(map));
        let all = root.get("services").map(|all| all.entries()).transpose()?.into_iter().flatten();
        let built = Vec::from_iter(all.filter(|(_, service)| service.node.get("build").is_some()));
        let mut services = Map::new();
        let mut secrets = Map::new();
        for (key, service) in &built {
            let Some(build) = service.get("build") else { continue };
            let copied = FIELDS
                .iter()
                .filter_map(|name| Some((name.to_string(), service.get(name)?.node.clone())));
            let mut fields = Map::from_iter(copied);
            fields.insert("build".into(), self.resolved_build(&build)?);
            // Compose builds an image after those of the services that it depends on.
            let earlier = built.iter().filter(|(other, _)| depends_on(service, other));
            let earlier = earlier.map(|(other, _)| Node::text(build.location().clone(), *other));
            let earlier = Node::new(build.location().clone(), Value::List(earlier.collect()));
            fields.insert("depends_on".into(), earlier);
            services.insert((*key).to_owned(), mapping(fields));

            for secret in
                build.get("secrets").map(|all| all.items()).transpose()?.into_iter().flatten()
            {
                let key = secret.get("source").unwrap_or(secret).text()?;
                let declared = self.tree.get("secrets").and_then(|all| all.get(key));
                secrets.extend(declared.map(|declared| (key.to_owned(), declared.clone())));
            }
        }
        let names = secrets.values().filter_map(|secret| secret.get("environment")?.as_text());
        let env =
            names.filter_map(|name| Some((name.to_owned(), self.variables.peek(name)?.to_owned())));
        let env = env.collect();
        let file =
            [("services".to_owned(), mapping(services)), ("secrets".to_owned(), mapping(secrets))];
        let folder = self.tree.location.file.folder.clone();
        Ok(BuildFile { text: to_yaml(&mapping(file.into())), folder, env })
    }

    fn resolved_build(&self, build: &Entry) -> Result<Node, Error> {
        let mut node = long_build(build.node.clone());
        let long = Entry { node: &node.clone(), path: build.path.clone() };
        let text = |value: String| Node::text(build.location().clone(), value);
        let Some(fields) = node.as_map_mut() else { return Err(build.refuse("write a folder")) };
        let context = match long.get("context") {
            Some(context) => self.context(&context, context.text()?),
            None => self.context(build, "."),
        };
        fields.insert("context".into(), text(context));
        for name in ["args", "additional_contexts"] {
            let Some(entry) = long.get(name) else { continue };
            let pairs = entry.pairs()?.into_iter().filter_map(|(key, value)| {
                let value = match value {
                    Some(value) if name == "args" => value,
                    Some(path) => self.context(&entry, &path),
                    None => self.variables.get(&key)?.to_owned(),
                };
                Some((key, text(value)))
            });
            fields.insert(
                name.into(),
                Node::new(build.location().clone(), Value::Map(pairs.collect())),
            );
        }
        Ok(node)
    }

    /// A context that is a folder gets its absolute path.
    fn context(&self, entry: &Entry, written: &str) -> String {
        let is_remote = written.contains("://")
            || ["git@", "github.com/", "service:"].iter().any(|start| written.starts_with(start));
        match written.strip_prefix('~').zip(self.variables.peek(HOME_VARIABLE)) {
            Some((rest, home)) => format!("{home}{rest}"),
            None if is_remote => written.to_owned(),
            None => absolute(&entry.location().file.folder, written),
        }
    }
}

fn depends_on(service: &Entry, other: &str) -> bool {
    service.get("depends_on").is_some_and(|all| match all.node.as_map() {
        Some(all) => all.contains_key(other),
        None => all.texts().is_ok_and(|all| all.iter().any(|name| name == other)),
    })
}
