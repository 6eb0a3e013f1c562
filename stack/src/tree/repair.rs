//! Rewrites the few spellings that are invalid YAML but that Docker's parser accepts. Line numbers do not change.

use granit_parser::{ErrorKind, ScanError};

use super::parse::events;

/// Each repair parses the text again, so this limits the total length that is parsed.
const PARSED_BYTES_MAX: usize = 16 << 20;

/// Repairs a text for as long as its first syntax error is one that Docker tolerates. `None` if nothing was repaired.
pub fn repair(text: &str) -> Option<String> {
    let mut repaired: Option<String> = None;
    for _ in 0..PARSED_BYTES_MAX / text.len().max(1) {
        let current = repaired.as_deref().unwrap_or(text);
        let error = events(current).find_map(Result::err);
        let Some(edited) = error.and_then(|error| edit(current, &error)) else { break };
        repaired = Some(edited);
    }
    repaired
}

fn edit(text: &str, error: &ScanError) -> Option<String> {
    let (at, _) = text.char_indices().nth(error.marker().index())?;
    let (before, after) = text.split_at(at);
    match error.kind() {
        // `"value"# comment` and `|# comment`
        ErrorKind::CommentNotSeparated if after.starts_with('#') => {
            Some(format!("{before} {after}"))
        }
        // `[cat, -]`
        ErrorKind::PlainScalarStartsWithDashFlowIndicator => {
            Some(format!("{before}'-'{}", after.strip_prefix('-')?))
        }
        _ => None,
    }
}
