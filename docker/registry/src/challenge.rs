//! The authentication challenges in the header `WWW-Authenticate`.

/// An authentication scheme that a registry requires.
#[derive(Debug, PartialEq, Eq)]
pub enum Challenge {
    /// User name and password.
    Basic,
    /// A token from a token service.
    Bearer {
        /// The URL of the token service.
        realm: String,
        /// The name of the registry in the token service.
        service: String,
        /// The access that the token must grant; may be empty.
        scope: String,
    },
}

impl Challenge {
    /// Chooses a challenge. It prefers a token, which keeps the password from the registry.
    pub fn choose<'a>(headers: impl Iterator<Item = &'a str>) -> Option<Challenge> {
        let found: Vec<Challenge> = headers.filter_map(Challenge::parse).collect();
        let bearer = found.iter().position(|challenge| *challenge != Challenge::Basic);
        found.into_iter().nth(bearer.unwrap_or_default())
    }

    fn parse(header: &str) -> Option<Challenge> {
        let (scheme, rest) = header.trim().split_once(' ').unwrap_or((header.trim(), ""));
        if scheme.eq_ignore_ascii_case("basic") {
            return Some(Challenge::Basic);
        }
        if !scheme.eq_ignore_ascii_case("bearer") {
            return None;
        }
        let (mut realm, mut service, mut scope) = <(String, String, String)>::default();
        for (name, value) in parameters(rest) {
            match name.to_ascii_lowercase().as_str() {
                "realm" => realm = value,
                "service" => service = value,
                "scope" => scope = value,
                _ => {}
            }
        }
        (!realm.is_empty()).then_some(Challenge::Bearer { realm, service, scope })
    }
}

/// `name="value", name=value`; a quoted value may have commas and escaped characters.
fn parameters(mut text: &str) -> Vec<(&str, String)> {
    let mut found = Vec::new();
    while let Some((name, rest)) = text.split_once('=') {
        let name = name.trim_matches([' ', ',']);
        let rest = rest.trim_start();
        let (value, after) = match rest.strip_prefix('"') {
            Some(quoted) => unquote(quoted),
            None => {
                let end = rest.find(',').unwrap_or(rest.len());
                (rest[..end].trim().to_owned(), &rest[end..])
            }
        };
        found.push((name, value));
        text = after;
    }
    found
}

/// Returns the unescaped text up to the closing quote, and what follows it.
fn unquote(text: &str) -> (String, &str) {
    let mut value = String::new();
    let mut characters = text.char_indices();
    while let Some((index, character)) = characters.next() {
        match character {
            '"' => return (value, &text[index + 1..]),
            '\\' => value.extend(characters.next().map(|(_, escaped)| escaped)),
            other => value.push(other),
        }
    }
    (value, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_challenge_is_read_as_registries_write_it() {
        let bearer = |realm: &str, service: &str, scope: &str| {
            Some(Challenge::Bearer {
                realm: realm.into(),
                service: service.into(),
                scope: scope.into(),
            })
        };
        for (headers, expected) in [
            (
                &[
                    r#"Bearer realm="https://auth.example.com/token",service="r.example.com",scope="a,b""#,
                ][..],
                bearer("https://auth.example.com/token", "r.example.com", "a,b"),
            ),
            (&[r#"bearer Service = r , REALM="https://a/\"x""#], bearer("https://a/\"x", "r", "")),
            (&["Basic realm=x", r#"Bearer realm="https://a""#], bearer("https://a", "", "")),
            (&["Negotiate", "basic"], Some(Challenge::Basic)),
            (&["Bearer", "Digest realm=x"], None),
            (&[r#"Bearer realm="https://a"#], bearer("https://a", "", "")),
            (&[], None),
        ] {
            assert_eq!(Challenge::choose(headers.iter().copied()), expected, "{headers:?}");
        }
    }
}
