//! A node with its path. Converts the node to the type that its field expects, and names the path
//! in errors.

use std::{borrow::Cow, collections::BTreeMap, fmt::Display, str::FromStr};

use skep_input::{duration, quantities};

use crate::{
    error::Error,
    tree::{Node, SourceLocation, Text, Value, canonical},
};

/// Values by name; `None` for a name without a value.
pub type Pairs = BTreeMap<String, Option<String>>;

#[derive(Clone)]
pub struct Entry<'t> {
    pub node: &'t Node,
    pub path: String,
}

impl<'t> Entry<'t> {
    pub fn root(node: &'t Node) -> Entry<'t> {
        Entry { node, path: String::new() }
    }

    pub fn location(&self) -> &'t SourceLocation {
        &self.node.location
    }

    /// An error with the location and path of this value.
    pub fn refuse(&self, cause: impl Display) -> Error {
        let path = &self.path;
        if path.is_empty() {
            Error::at(self.location(), cause.to_string())
        } else {
            Error::at(self.location(), format!("{path}: {cause}"))
        }
    }

    /// Returns the value under `key`, or `None` if it is missing or null.
    pub fn get(&self, key: &str) -> Option<Entry<'t>> {
        let node = self.node.get(key).filter(|node| !node.is_null())?;
        Some(Entry { node, path: self.join(key) })
    }

    fn join(&self, key: &str) -> String {
        if self.path.is_empty() { key.to_owned() } else { format!("{}.{key}", self.path) }
    }

    /// Reads the value under `key` if there is one.
    pub fn read<T>(
        &self,
        key: &str,
        read: impl FnOnce(&Entry<'t>) -> Result<T, Error>,
    ) -> Result<Option<T>, Error> {
        self.get(key).as_ref().map(read).transpose()
    }

    /// Reads the value under `key`, or returns the default of the type.
    pub fn read_or_default<T: Default>(
        &self,
        key: &str,
        read: impl FnOnce(&Entry<'t>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        Ok(self.read(key, read)?.unwrap_or_default())
    }

    /// Returns the entries of a mapping, including those without a value. Fails for any other node.
    pub fn entries(&self) -> Result<impl Iterator<Item = (&'t str, Entry<'t>)> + use<'t>, Error> {
        let Value::Map(map) = &self.node.value else {
            return Err(self.refuse(format_args!("{}: write a mapping", self.node.kind())));
        };
        let path = self.clone();
        Ok(map.iter().map(move |(key, node)| (key.as_str(), Entry { node, path: path.join(key) })))
    }

    /// Returns the items of a list. Fails for any other node.
    pub fn items(&self) -> Result<impl Iterator<Item = Entry<'t>> + use<'t>, Error> {
        let Value::List(items) = &self.node.value else {
            return Err(self.refuse(format_args!("{}: write a list", self.node.kind())));
        };
        let path = self.path.clone();
        Ok(items.iter().map(move |node| Entry { node, path: path.clone() }))
    }

    pub fn text(&self) -> Result<&'t str, Error> {
        let refused = || self.refuse(format_args!("{}: write a string", self.node.kind()));
        self.node.as_text().ok_or_else(refused)
    }

    pub fn owned(&self) -> Result<String, Error> {
        self.text().map(str::to_owned)
    }

    /// Returns the value as Docker reads it: an unquoted number is converted to decimal notation.
    pub fn scalar(&self) -> Result<Cow<'t, str>, Error> {
        match &self.node.value {
            Value::Text(Text { text, plain: true }) => Ok(canonical(text).into()),
            _ => self.text().map(Cow::from),
        }
    }

    /// A list of strings, or a single string.
    pub fn texts(&self) -> Result<Vec<String>, Error> {
        match &self.node.value {
            Value::Text(text) => Ok(vec![text.text.clone()]),
            _ => self.items()?.map(|item| item.owned()).collect(),
        }
    }

    /// A command as a list, or as a line that is split as by a shell.
    pub fn command(&self) -> Result<Vec<String>, Error> {
        match &self.node.value {
            Value::Text(text) => {
                shlex::split(&text.text).ok_or_else(|| self.refuse("missing closing quote"))
            }
            _ => self.texts(),
        }
    }

    /// Matches one of `words`, ignoring case.
    pub fn word(&self, words: &[&'static str]) -> Result<&'static str, Error> {
        let text = self.text()?;
        let found = words.iter().find(|word| word.eq_ignore_ascii_case(text));
        let expected = || format!("'{text}': write {}", or(words));
        found.copied().ok_or_else(|| self.refuse(expected()))
    }

    /// `yes` and `on` are booleans too.
    pub fn boolean(&self) -> Result<bool, Error> {
        match self.text()?.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "y" | "1" => Ok(true),
            "false" | "no" | "off" | "n" | "0" => Ok(false),
            other => Err(self.refuse(format_args!("'{other}': write true or false"))),
        }
    }

    pub fn number<N: FromStr>(&self) -> Result<N, Error> {
        let text = self.scalar()?;
        let text = text.trim();
        let refused = || self.refuse(format_args!("'{text}': write a number"));
        // A whole number may be written as a float, such as `1e6`.
        let whole = || canonical(text).parse::<f64>().ok()?.to_string().parse().ok();
        text.parse().ok().or_else(whole).ok_or_else(refused)
    }

    /// A duration, in nanoseconds.
    pub fn duration(&self) -> Result<i64, Error> {
        let text = self.text()?;
        let duration = duration::duration(text);
        let duration = duration.map_err(|cause| self.refuse(format_args!("'{text}': {cause}")))?;
        Ok(i64::try_from(duration.as_nanos()).unwrap_or(i64::MAX))
    }

    pub fn bytes(&self) -> Result<i64, Error> {
        let text = self.text()?;
        quantities::memory_bytes(&self.scalar()?)
            .map_err(|cause| self.refuse(format_args!("'{text}': {cause}")))
    }

    pub fn nano_cpus(&self) -> Result<i64, Error> {
        let text = self.text()?;
        quantities::nano_cpus(&self.scalar()?)
            .map_err(|cause| self.refuse(format_args!("'{text}': {cause}")))
    }

    /// A file mode. A string is always octal; an unquoted number is octal only with a leading `0`
    /// or `0o`.
    pub fn mode(&self) -> Result<u32, Error> {
        let text = self.text()?;
        let mode = match self.node.value {
            Value::Text(Text { plain: true, .. }) => self.scalar()?.parse().ok(),
            _ => u32::from_str_radix(text.strip_prefix("0o").unwrap_or(text), 8).ok(),
        };
        let refused = || self.refuse(format_args!("'{text}': write an octal mode such as 0440"));
        mode.filter(|mode| *mode <= 0o7777).ok_or_else(refused)
    }

    /// Names and values, as a mapping or as a list of `NAME=VALUE`.
    pub fn pairs(&self) -> Result<Pairs, Error> {
        if let Value::List(_) = self.node.value {
            let pair = |item: Entry| {
                let text = item.text()?;
                Ok(match text.split_once('=') {
                    Some((name, value)) => (name.to_owned(), Some(value.to_owned())),
                    None => (text.to_owned(), None),
                })
            };
            return self.items()?.map(pair).collect();
        }
        let pair = |(name, value): (&str, Entry)| {
            let value =
                if value.node.is_null() { None } else { Some(value.scalar()?.into_owned()) };
            Ok((name.to_owned(), value))
        };
        self.entries()?.map(pair).collect()
    }

    /// Reads the pairs like [`Entry::pairs`], but turns a missing value into an empty string.
    pub fn labels(&self) -> Result<BTreeMap<String, String>, Error> {
        let pairs = self.pairs()?.into_iter();
        Ok(pairs.map(|(name, value)| (name, value.unwrap_or_default())).collect())
    }
}

/// Joins words as `a, b or c`.
fn or(words: &[&str]) -> String {
    match words {
        [] => String::new(),
        [word] => (*word).to_owned(),
        [rest @ .., last] => format!("{} or {last}", rest.join(", ")),
    }
}
