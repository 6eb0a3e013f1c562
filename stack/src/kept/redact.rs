//! Takes the inline `content` of secrets out of the text of a Compose file.

use std::{collections::HashSet, path::PathBuf, sync::Arc};

use granit_parser::{Event, ScalarStyle};

use crate::{
    budget::Budget,
    tree::{File, Node, events, parse},
};

/// It is required and not set, so that no tool deploys the placeholder as the secret.
pub const VARIABLE: &str = "SECRET_NOT_KEPT";
const PLACEHOLDER: &str = "${SECRET_NOT_KEPT?write the content of the secret here}";
/// The value that the variable has in an edit.
pub const MARK: &str = "\0not kept";

/// Whether the `content` of an edited file is still the placeholder.
pub fn is_redacted(content: &str) -> bool {
    content.trim() == MARK
}

/// The text with a placeholder for the content of each secret. `None` if one would stay, or is
/// needed elsewhere through an anchor.
pub fn without_secrets(text: &str) -> Option<String> {
    let contents = secret_contents(text)?;
    if contents.is_empty() {
        return Some(text.to_owned());
    }
    let (mut redacted, mut copied, mut follows_key) = (String::new(), 0, false);
    for event in events(text) {
        let (Event::Scalar { value, style, anchor_id, .. }, span) = event.ok()? else {
            follows_key = false;
            continue;
        };
        if follows_key && contents.contains(&*value) {
            let range = span.byte_range().filter(|_| anchor_id == 0)?;
            redacted.push_str(text.get(copied..range.start)?);
            // The span of a block begins below its header.
            if matches!(style, ScalarStyle::Literal { .. } | ScalarStyle::Folded { .. }) {
                redacted.push_str(PLACEHOLDER);
            } else {
                redacted.push_str(&format!("\"{PLACEHOLDER}\""));
            }
            copied = range.start + text.get(range)?.trim_end().len();
        }
        follows_key = value == "content";
    }
    redacted.push_str(text.get(copied..)?);
    secret_contents(&redacted)?.is_empty().then_some(redacted)
}

/// The contents that are more than the name of a variable. `None` for invalid YAML.
fn secret_contents(text: &str) -> Option<HashSet<String>> {
    let file = Arc::new(File { name: String::new(), folder: PathBuf::new() });
    let documents = parse(text, &file, &mut Budget::default()).ok()?;
    let sections = documents.iter().filter_map(|document| document.get("secrets")?.as_map());
    let contents = sections.flat_map(|all| all.values()).filter_map(|secret| secret.get("content"));
    let texts = contents.filter_map(Node::as_text).filter(|content| !is_harmless(content.trim()));
    Some(texts.map(str::to_owned).collect())
}

fn is_harmless(content: &str) -> bool {
    let name = content.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
    let is_name = |name: &str| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    content.is_empty() || content == PLACEHOLDER || name.is_some_and(is_name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_content_of_secrets_is_replaced() {
        let file =
            |secret: &str| format!("# é\nx: hunter2\nsecrets:\n  a:{secret}\n  b: {{file: b}}\n");
        for (written, kept) in [
            (" {content: hunter2}", " {content: \"@\"}"),
            ("\n    content: 'hunter2' # why", "\n    content: \"@\" # why"),
            ("\n    content: one\n      two", "\n    content: \"@\""),
            ("\n    content: |\n      one\n\n      two\n", "\n    content: |\n      @\n"),
            (" {content: '${A:-hunter2}'}", " {content: \"@\"}"),
            (" {content: '${A}'}", " {content: '${A}'}"),
        ] {
            let kept = file(&kept.replace('@', PLACEHOLDER));
            assert_eq!(without_secrets(&file(written)).as_ref(), Some(&kept));
            assert_eq!(without_secrets(&kept), Some(kept));
        }
    }

    #[test]
    fn a_content_with_an_anchor_or_an_alias_is_not_kept() {
        assert_eq!(without_secrets("x: &a hunter2\nsecrets: {a: {content: *a}}"), None);
        assert_eq!(without_secrets("secrets: {a: {content: &a hunter2}}\nx: *a"), None);
    }
}
