//! Rewrites the few spellings that are invalid YAML but that Docker's parser accepts. Line numbers
//! do not change.

use granit_parser::{ErrorKind, ScanError};

use super::parse::events;

/// Each repair parses the text again, so the number of repairs times the length of the text is
/// limited to this.
const PARSED_BYTES_MAX: usize = 16 << 20;

/// Repairs a text for as long as its first syntax error is one that Docker tolerates. `None` if
/// nothing was repaired.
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
        // A line between brackets that is indented with tabs.
        ErrorKind::TabInBlockIndentation => {
            let (lines, indentation) = before.split_at(before.rfind('\n')? + 1);
            let is_repairable = indentation.contains('\t') && ends_in_brackets(lines);
            is_repairable.then(|| format!("{lines}{}{after}", indentation.replace('\t', " ")))
        }
        _ => None,
    }
}

/// Whether a text ends inside a flow collection.
fn ends_in_brackets(text: &str) -> bool {
    events(text).find_map(Result::err).is_some_and(|error| {
        matches!(
            error.kind(),
            ErrorKind::UnclosedFlowCollection { .. }
                | ErrorKind::UnexpectedEofFlowSequence
                | ErrorKind::UnexpectedEofFlowMapping
                | ErrorKind::UnexpectedEofImplicitFlowMapping
        )
    })
}
