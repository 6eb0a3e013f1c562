//! The host names and paths in the rule of a Traefik router.

/// Brackets within brackets in a rule.
const DEPTH_MAX: usize = 8;
/// The maximum number of alternatives that a rule may expand to. Each `&&` between brackets
/// multiplies their number.
const ALTERNATIVES_MAX: usize = 256;

/// One way in which a request can match a rule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Alternative<'r> {
    /// `None` for any name.
    pub host: Option<&'r str>,
    /// The beginning of the request's path; empty for any.
    pub path: &'r str,
    /// Whether it has further conditions, and so takes only some of these requests.
    pub is_partial: bool,
}

impl<'r> Alternative<'r> {
    fn and(self, other: Alternative<'r>) -> Alternative<'r> {
        Alternative {
            host: self.host.or(other.host),
            path: if other.path.len() > self.path.len() { other.path } else { self.path },
            is_partial: self.is_partial
                || other.is_partial
                || self.host.is_some() && other.host.is_some(),
        }
    }
}

/// Splits a Traefik rule into its alternatives. Returns `None` if it cannot be parsed.
pub fn alternatives(rule: &str) -> Option<Vec<Alternative<'_>>> {
    nested_alternatives(rule, DEPTH_MAX)
}

fn nested_alternatives(rule: &str, depth: usize) -> Option<Vec<Alternative<'_>>> {
    let depth = depth.checked_sub(1)?;
    let mut all = Vec::new();
    for part in split(rule, "||")? {
        let mut found = vec![Alternative::default()];
        for term in split(part, "&&")? {
            let choices = term_alternatives(term, depth)?;
            if all.len() + found.len() * choices.len() > ALTERNATIVES_MAX {
                return None;
            }
            let combined =
                found.iter().flat_map(|left| choices.iter().map(move |right| left.and(*right)));
            found = combined.collect();
        }
        all.extend(found);
    }
    Some(all)
}

fn term_alternatives<'r>(term: &'r str, depth: usize) -> Option<Vec<Alternative<'r>>> {
    let (name, arguments) = term.trim().strip_suffix(')')?.split_once('(')?;
    let any = Alternative::default();
    let each = |make: &dyn Fn(&'r str) -> Alternative<'r>| -> Option<Vec<Alternative<'r>>> {
        split(arguments, ",")?.into_iter().map(|text| unquoted(text).map(make)).collect()
    };
    match name.trim().to_ascii_lowercase().as_str() {
        "" => nested_alternatives(arguments, depth),
        "host" => each(&|host| Alternative { host: Some(host), ..any }),
        "pathprefix" => each(&|path| Alternative { path, ..any }),
        "path" => each(&|path| Alternative { path, is_partial: true, ..any }),
        _ => Some(vec![Alternative { is_partial: true, ..any }]),
    }
}

/// Returns the host names that the rule is limited to, or `None` if it may also match other hosts.
pub fn hosts(rule: &str) -> Option<Vec<&str>> {
    nested_hosts(rule, DEPTH_MAX)
}

fn nested_hosts(rule: &str, depth: usize) -> Option<Vec<&str>> {
    let depth = depth.checked_sub(1)?;
    let mut all = Vec::new();
    for alternative in split(rule, "||")? {
        all.extend(split(alternative, "&&")?.into_iter().find_map(|term| {
            let (name, arguments) = term.trim().strip_suffix(')')?.split_once('(')?;
            match name.trim() {
                "" => nested_hosts(arguments, depth),
                "Host" | "host" | "HOST" => {
                    split(arguments, ",")?.into_iter().map(unquoted).collect()
                }
                _ => None,
            }
        })?);
    }
    Some(all)
}

fn unquoted(argument: &str) -> Option<&str> {
    let inner = |quote| argument.trim().strip_prefix(quote)?.strip_suffix(quote);
    inner('`').or_else(|| inner('"')).filter(|host| !host.contains(['`', '"', '*']))
}

/// Splits outside of brackets and quotes. A rule is an expression of Go: `None` for its comments,
/// runes and escapes, which could hide a quote.
fn split<'r>(rule: &'r str, separator: &str) -> Option<Vec<&'r str>> {
    let (mut parts, mut start, mut depth, mut quote) = (Vec::new(), 0, 0_usize, None);
    for (at, c) in rule.char_indices() {
        match (quote, c) {
            (Some('"'), '\\') | (None, '/' | '\'') => return None,
            (Some(open), _) => quote = Some(open).filter(|open| *open != c),
            (None, '`' | '"') => quote = Some(c),
            (None, '(') => depth += 1,
            (None, ')') => depth = depth.checked_sub(1)?,
            (None, _) if depth == 0 && at >= start && rule[at..].starts_with(separator) => {
                parts.push(&rule[start..at]);
                start = at + separator.len();
            }
            (None, _) => {}
        }
    }
    parts.push(&rule[start..]);
    (depth == 0 && quote.is_none()).then_some(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_expanded_into_its_alternatives() {
        let shown = |rule: &str| {
            let one = |found: Alternative<'_>| {
                let mark = if found.is_partial { "?" } else { "" };
                format!("{}{}{mark}", found.host.unwrap_or("*"), found.path)
            };
            alternatives(rule).map(|all| Vec::from_iter(all.into_iter().map(one)).join(" "))
        };
        for (rule, expected) in [
            ("Host(`a`) || host(`b`)", "a b"),
            ("(Host(`a`) || Host(`b`)) && PathPrefix(`/x`)", "a/x b/x"),
            ("Host(`a`) && (Path(`/x`) || PathPrefix(`/y`))", "a/x? a/y"),
            ("Host(`a`) && !PathPrefix(`/x`)", "a?"),
            ("PathPrefix(`/`) || HostRegexp(`.+`)", "*/ *?"),
        ] {
            assert_eq!(shown(rule).as_deref(), Some(expected), "{rule}");
        }
        assert_eq!(shown(&["(Path(`/a`) || Path(`/b`))"; 9].join(" && ")), None);
    }

    #[test]
    fn every_alternative_of_a_rule_needs_a_host() {
        assert_eq!(hosts("Host(`a`)"), Some(vec!["a"]));
        assert_eq!(
            hosts("PathPrefix(`/x||y`) && (Host(`a`, \"b\") || Host(`c`))"),
            Some(vec!["a", "b", "c"])
        );
        assert_eq!(hosts("Host(`a`) && (Path(`/x`) || Path(`/y`))"), Some(vec!["a"]));
        for rule in [
            "",
            "PathPrefix(`/`)",
            "Host(`a`) || Path(`/`)",
            "!Host(`a`)",
            "!(Host(`a`))",
            "HostRegexp(`.*`)",
            "Host(`a`) && Path(`/x`) || Path(`/y`)",
            "(Host(`a`)) || (Path(`/`))",
            "Path(`/`) /* && Host(`a`) && */",
            "Path(\"\\\" && Host(`a`) && Path(\\\"\")",
            "Host(`a`",
            "Host(`*`)",
            "(((((((((Host(`a`))))))))))",
        ] {
            assert_eq!(hosts(rule), None, "{rule}");
        }
    }
}
