//! Query parameters, in the formats that Docker's clients send.

use std::collections::{BTreeMap, BTreeSet};

use axum::extract::FromRequestParts;
use http::request::Parts;
use percent_encoding::percent_decode_str;
use serde::Deserialize;

use super::error::ApiError;

/// The parameters of a request. Unknown ones are ignored.
#[derive(Debug, Default)]
pub struct Parameters(BTreeMap<String, String>);

impl<S: Sync> FromRequestParts<S> for Parameters {
    type Rejection = std::convert::Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        Ok(Parameters::parse(parts.uri.query().unwrap_or_default()))
    }
}

impl Parameters {
    fn parse(query: &str) -> Parameters {
        let text = |part: &str| {
            let spaced = part.replace('+', " ");
            percent_decode_str(&spaced).decode_utf8_lossy().into_owned()
        };
        let mut found = BTreeMap::new();
        for part in query.split('&').filter(|part| !part.is_empty()) {
            let (name, value) = part.split_once('=').unwrap_or((part, ""));
            // The first one counts, as in Go.
            found.entry(text(name)).or_insert_with(|| text(value));
        }
        Parameters(found)
    }

    /// A parameter's text; empty if it is not there.
    pub fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Parses a boolean leniently. As in the stock engine, anything but a word for false is true.
    pub fn flag(&self, name: &str) -> bool {
        !matches!(
            self.get(name).trim().to_ascii_lowercase().as_str(),
            "" | "0" | "no" | "false" | "none"
        )
    }

    /// Parses a boolean strictly, like Go's `strconv.ParseBool`.
    pub fn switch(&self, name: &str) -> Result<bool, ApiError> {
        match self.get(name) {
            "" | "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
            "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
            other => Err(ApiError::bad_request(format!(
                "invalid value for {name}: {other}: strconv.ParseBool: parsing \"{other}\": invalid syntax"
            ))),
        }
    }

    /// Parses the `version` parameter: the version of the object that an update is based on.
    pub fn version(&self, of: &str) -> Result<u64, ApiError> {
        let text = self.get("version");
        text.parse().map_err(|_| {
            ApiError::bad_request(format!(
                "invalid {of} version '{text}': strconv.ParseUint: parsing \"{text}\": invalid syntax"
            ))
        })
    }

    /// Parses the filters without checking their names.
    pub fn any_filters(&self) -> Result<Filters, ApiError> {
        Filters::parse(self.get("filters"))
    }

    /// Parses the filters, and rejects any that is not in `known`.
    pub fn filters(&self, known: &[&str]) -> Result<Filters, ApiError> {
        let filters = self.any_filters()?;
        match filters.0.keys().find(|name| !known.contains(&name.as_str())) {
            Some(name) => Err(ApiError::bad_request(format!("invalid filter '{name}'"))),
            None => Ok(filters),
        }
    }
}

/// The filters of a list. For each filter name, one of its values must match.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Filters(BTreeMap<String, BTreeSet<String>>);

#[derive(Deserialize)]
#[serde(untagged)]
enum Values {
    /// The format of Docker's CLI.
    Set(BTreeMap<String, bool>),
    /// The format of older clients.
    List(Vec<String>),
}

impl Filters {
    fn parse(text: &str) -> Result<Filters, ApiError> {
        if text.trim().is_empty() {
            return Ok(Filters::default());
        }
        let parsed: Option<BTreeMap<String, Values>> =
            serde_json::from_str(text).map_err(|_| {
                ApiError::bad_request(r#"invalid filter: write filters as {"name":["web"]}"#)
            })?;
        let values = |values| match values {
            Values::Set(set) => {
                set.into_iter().filter(|(_, on)| *on).map(|(value, _)| value).collect()
            }
            Values::List(list) => list.into_iter().collect(),
        };
        let parsed = parsed.unwrap_or_default().into_iter();
        Ok(Filters(parsed.map(|(name, set)| (name, values(set))).collect()))
    }

    /// Returns the values of the filter with this name.
    pub fn values(&self, name: &str) -> Vec<String> {
        self.0.get(name).into_iter().flatten().cloned().collect()
    }

    /// Whether the filter is absent, or one of its values matches. An empty value matches nothing.
    pub fn allows(&self, name: &str, matches: impl Fn(&str) -> bool) -> bool {
        let matches = |value: &String| !value.is_empty() && matches(value);
        self.0.get(name).is_none_or(|values| values.is_empty() || values.iter().any(matches))
    }

    /// Whether `labels` has every `KEY` and `KEY=VALUE` of the filter.
    pub fn all_labels_in(&self, name: &str, labels: &BTreeMap<String, String>) -> bool {
        self.0.get(name).into_iter().flatten().all(|label| match label.split_once('=') {
            Some((key, value)) => labels.get(key).is_some_and(|found| found == value),
            None => labels.contains_key(label),
        })
    }

    /// Parses the values of a filter as enum names, ignoring case. Empty values are skipped.
    pub fn words<T: Into<i32>>(
        &self,
        name: &str,
        read: fn(&str) -> Option<T>,
    ) -> Result<Vec<i32>, ApiError> {
        let number = |word: String| match read(&word.to_ascii_uppercase()) {
            Some(value) => Ok(value.into()),
            None => Err(ApiError::unclassified(format!("Invalid {name} filter: '{word}'"))),
        };
        self.values(name).into_iter().filter(|word| !word.is_empty()).map(number).collect()
    }

    /// Parses the values of the filter with this name as labels, each `KEY` or `KEY=VALUE`.
    pub fn labels(&self, name: &str) -> BTreeMap<String, String> {
        let pair = |text: String| match text.split_once('=') {
            Some((key, value)) => (key.to_owned(), value.to_owned()),
            None => (text, String::new()),
        };
        self.values(name).into_iter().map(pair).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_come_in_two_forms() {
        let of =
            |text: &str| Parameters::parse(&format!("filters={text}")).filters(&["role", "label"]);
        let expected = vec!["manager".to_owned()];
        for text in [
            r#"{"role":{"manager":true,"worker":false}}"#,
            r#"{"role":+["manager"]}"#,
            "%7B%22role%22%3A%20%5B%22manager%22%5D%7D",
        ] {
            assert_eq!(of(text).unwrap().values("role"), expected, "{text}");
        }
        assert_eq!(of("null").unwrap(), Filters::default());
        assert_eq!(of(r#"{"nope":["x"]}"#).unwrap_err().to_string(), "invalid filter 'nope'");
        for text in ["{", "[]", r#"{"role":"manager"}"#, r#"{"role":{"manager":1}}"#] {
            assert!(of(text).unwrap_err().to_string().starts_with("invalid filter: "), "{text}");
        }
        let labels = of(r#"{"label":["a=b=c","d"]}"#).unwrap().labels("label");
        assert_eq!(labels, [("a", "b=c"), ("d", "")].map(|(k, v)| (k.into(), v.into())).into());
    }

    #[test]
    fn flags_are_on_unless_they_say_no() {
        let parameters = Parameters::parse("a=1&b=True&c=0&d=False&e=&f&g=none");
        let on: Vec<_> = ["a", "b", "c", "d", "e", "f", "g", "h"]
            .into_iter()
            .filter(|n| parameters.flag(n))
            .collect();
        assert_eq!(on, ["a", "b"]);
    }

    #[test]
    fn an_update_needs_the_version_that_it_is_based_on() {
        assert_eq!(Parameters::parse("version=7").version("service").unwrap(), 7);
        assert_eq!(
            Parameters::parse("").version("service").unwrap_err().to_string(),
            "invalid service version '': strconv.ParseUint: parsing \"\": invalid syntax"
        );
    }
}
