//! Keeps the values of variables out of a dry run, whose output may be the log of a pipeline.
//!
//! Nothing says which values of the running specs came from variables. So a value is printed only
//! if the Compose files have it as it is.

use std::collections::BTreeSet;

use skep_ctl_base::connect::Connection;
use skep_ctl_operations::diff::Difference;
use skep_objects::{
    backups::COMMAND_LABELS,
    labels::{AUTOSCALE_QUERY, CANARY_QUERY},
};
use skep_proto::skep::{DeploymentRequest, GetDeploymentFilesRequest, ProjectFiles};

const HIDDEN: &str = "(hidden)";
/// The first words of a health check, which a file need not have.
const TEST_KINDS: [&str; 3] = ["CMD", "CMD-SHELL", "NONE"];

/// The content of the files of a deployment, and of the deployment that it replaces.
#[derive(Default)]
pub struct Written {
    text: String,
    /// The configs whose data comes from a variable, or may have one.
    inline_configs: BTreeSet<String>,
}

impl Written {
    /// `rollback_to` is 0 unless the request is a rollback. Files that cannot be read show nothing.
    pub async fn of(
        connection: &Connection,
        request: &DeploymentRequest,
        rollback_to: u64,
    ) -> Written {
        let mut written = Written::default();
        request.files.iter().for_each(|files| written.add(files));
        // The number 0 means the newest deployment.
        for number in BTreeSet::from([0, rollback_to]) {
            let get = GetDeploymentFilesRequest { stack: request.stack.clone(), number };
            let reply =
                connection.deployments().get_deployment_files(connection.request(get)).await;
            if let Some(files) = reply.ok().and_then(|reply| reply.into_inner().files) {
                written.add(&files);
            }
        }
        written
    }

    fn add(&mut self, files: &ProjectFiles) {
        self.text.extend(files.texts.values().map(|text| text.replace("$$", "$") + "\n"));
        let inline = files.payloads.iter().filter(|origin| origin.file.is_empty());
        self.inline_configs.extend(inline.map(|origin| origin.name.clone()));
    }

    /// Hides the other values among the differences of the object with this name. Returns whether
    /// it had any.
    pub fn hide_others(&self, object: &str, found: &mut [Difference]) -> bool {
        let mut has_hidden = false;
        for difference in found {
            let (field, texts) = match difference {
                Difference::Added { field, new } => (field, vec![new]),
                Difference::Removed { field, old } => (field, vec![old]),
                Difference::Changed { field, old, new } => (field, vec![old, new]),
            };
            for text in texts {
                if let Some(hidden) = self.hidden(object, field, text) {
                    (*text, has_hidden) = (hidden, true);
                }
            }
        }
        has_hidden
    }

    /// Returns the placeholder for a value that must be hidden, or `None` if the value may be
    /// printed.
    fn hidden(&self, object: &str, field: &str, text: &str) -> Option<String> {
        if field.ends_with("ContainerSpec.Env") {
            let (name, value) = text.split_once('=')?;
            return (!self.has_variable(name, value)).then(|| format!("{name}={HIDDEN}"));
        }
        let may_be_secret =
            is_free_text(field, text) || field == "Data" && self.inline_configs.contains(object);
        (may_be_secret && !self.has(text)).then(|| HIDDEN.to_owned())
    }

    fn has(&self, value: &str) -> bool {
        value.lines().all(|line| self.text_after(line.trim()).next().is_some())
    }

    /// A short value is often somewhere in a file, so it must follow its name.
    fn has_variable(&self, name: &str, value: &str) -> bool {
        let Some(first_line) = value.lines().next() else { return true };
        let is_separator = |c: char| c.is_whitespace() || "=:|\"'".contains(c);
        let is_value = |rest: &str| {
            rest.trim_start_matches(is_separator).strip_prefix(first_line).is_some_and(ends_word)
        };
        self.has(value) && self.text_after(name).any(is_value)
    }

    /// Returns the rest of the text after each occurrence of `words` as whole words.
    fn text_after<'t>(&'t self, words: &'t str) -> impl Iterator<Item = &'t str> {
        let places = self.text.match_indices(words).map(|(start, _)| start);
        let starts = places.filter(|start| !self.text[..*start].ends_with(char::is_alphanumeric));
        starts.map(|start| &self.text[start + words.len()..]).filter(|rest| ends_word(rest))
    }
}

fn ends_word(rest: &str) -> bool {
    !rest.starts_with(char::is_alphanumeric)
}

/// Images, names, ports and sizes are no secrets, and are what a reader looks for.
fn is_free_text(field: &str, text: &str) -> bool {
    if let Some((_, label)) = field.split_once("Labels.") {
        let is_setting = label.starts_with("skep.") || label.starts_with("com.docker.");
        return !is_setting
            || COMMAND_LABELS.contains(&label)
            || [CANARY_QUERY, AUTOSCALE_QUERY].contains(&label);
    }
    let has = |part| field.split('.').any(|word| word == part);
    ["Args", "Command", "Options"].into_iter().any(has)
        || has("Test") && !TEST_KINDS.contains(&text)
        || has("Mounts") && text.contains("\"Options\"")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use skep_ctl_operations::diff::differences;

    use super::*;

    fn lines(old: Value, new: Value) -> String {
        let text = "image: postgres:${TAG}\ncommand: serve -p${KEY} $$HOME\n\
            environment: {A: 1, KEY: '${KEY}'}\nenvironment: [A=27]";
        let mut written = Written::default();
        let texts = [("compose.yaml".to_owned(), text.to_owned())].into();
        written.add(&ProjectFiles { texts, ..Default::default() });
        let [old, new] = [old, new].map(|spec| json!({ "ContainerSpec": spec }));
        let mut found = differences(&old, &new);
        written.hide_others("web", &mut found);
        Vec::from_iter(found.iter().map(Difference::line)).join("; ").replace("ContainerSpec.", "")
    }

    #[test]
    fn a_variable_is_shown_only_if_a_file_gives_it_that_value() {
        for (old, new, shown) in [
            ("A=1", "A=27", "A=1 -> A=27"),
            ("A=2", "A=1", "A=(hidden) -> A=1"),
            ("KEY=s3cret", "KEY=", "KEY=(hidden) -> KEY="),
            ("KEY=1", "KEY=postgres", "KEY=(hidden) -> KEY=(hidden)"),
        ] {
            let found = lines(json!({ "Env": [old] }), json!({ "Env": [new] }));
            assert_eq!(found, format!("~ Env: {shown}"));
        }
    }

    #[test]
    fn commands_and_labels_are_hidden_and_images_are_not() {
        let new = json!({
            "Args": ["serve", "-ps3cret", "$HOME"],
            "Image": "postgres:17",
            "Labels": { "key": "s3cret", "skep.sticky": "true" },
        });
        let shown = "+ Args: serve; + Args: (hidden); + Args: $HOME; + Image: postgres:17; \
            + Labels.key: (hidden); + Labels.skep.sticky: true";
        assert_eq!(lines(json!({}), new), shown);
    }
}
