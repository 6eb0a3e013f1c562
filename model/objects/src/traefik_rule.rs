//! The host names in the rule of a Traefik router.

/// Brackets within brackets in a rule.
const DEPTH_MAX: usize = 8;

/// The host names of which a request must have one to match the rule; `None` if the rule does not
/// ensure that.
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
                "Host" => split(arguments, ",")?.into_iter().map(unquoted).collect(),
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
