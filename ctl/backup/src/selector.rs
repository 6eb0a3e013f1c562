//! Parses the values of `--only`, each of which selects an object by its kind and name.

use std::{fmt, str::FromStr};

use skep_ctl_base::errors::one_line;
use skep_input::InvalidValue;

/// Kinds that can be restored, in the order in which they are: services use the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Network,
    Secret,
    Config,
    Service,
}

const KINDS: [(&str, Kind); 4] = [
    ("network", Kind::Network),
    ("secret", Kind::Secret),
    ("config", Kind::Config),
    ("service", Kind::Service),
];

/// An object, as `--only` names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Selector {
    pub kind: Kind,
    pub name: String,
}

impl FromStr for Selector {
    type Err = InvalidValue;

    fn from_str(text: &str) -> Result<Selector, InvalidValue> {
        let named = text.split_once('/').filter(|(_, name)| !name.is_empty());
        let found = named.and_then(|(kind, name)| {
            let (_, kind) = KINDS.into_iter().find(|(known, _)| *known == kind)?;
            Some(Selector { kind, name: name.to_owned() })
        });
        found.ok_or_else(|| {
            InvalidValue::new("write service/NAME, network/NAME, secret/NAME or config/NAME")
        })
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = KINDS.iter().find(|(_, kind)| *kind == self.kind).map_or("", |(noun, _)| noun);
        write!(f, "{noun}/{}", one_line(&self.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn objects_are_named_by_kind_and_name() {
        let selector: Selector = "service/web".parse().unwrap();
        assert_eq!((selector.kind, selector.to_string()), (Kind::Service, "service/web".into()));
        for text in ["web", "service/", "task/web.1", "services/web", ""] {
            assert!(text.parse::<Selector>().is_err(), "{text}");
        }
    }
}
