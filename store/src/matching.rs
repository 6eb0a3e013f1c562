//! Tests an object against a condition. Indexes only find candidates; this is the final check.

use std::borrow::Cow;

use crate::{By, Object};

/// Returns whether the object matches the condition.
pub(crate) fn matches<T: Object>(object: &T, by: &By) -> bool {
    let indices = || object.annotations().map_or(&[][..], |a| &a.indices);
    match by {
        By::All => true,
        By::Or(any) => any.iter().any(|by| object.matches(by)),
        By::Id(id) => object.id() == id.as_str(),
        By::IdPrefix(prefix) => object.id().starts_with(prefix.as_str()),
        By::Name(name) => object.name().is_some_and(|found| lower(&found) == lower(name)),
        By::NamePrefix(prefix) => {
            object.name().is_some_and(|found| lower(&found).starts_with(&*lower(prefix)))
        }
        By::Custom { key, value } => indices().iter().any(|e| e.key == *key && e.val == *value),
        By::CustomPrefix { key, value_prefix } => {
            indices().iter().any(|e| e.key == *key && e.val.starts_with(value_prefix.as_str()))
        }
        _ => object.matches_own(by),
    }
}

/// Converts the text to lower case, without a copy if it is lower-case ASCII already.
fn lower(text: &str) -> Cow<'_, str> {
    if text.bytes().all(|b| b.is_ascii() && !b.is_ascii_uppercase()) {
        Cow::Borrowed(text)
    } else {
        Cow::Owned(text.to_lowercase())
    }
}
