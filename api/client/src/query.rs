//! The parameters in the query of a URL.

use percent_encoding::percent_decode_str;

/// Returns the first value of a query parameter. As in Docker's engine, its name may be encoded
/// too, and a pair with a semicolon or a malformed escape is ignored.
pub fn parameter(query: &str, name: &str) -> Option<String> {
    let decoded =
        |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
    let is_escape = |rest: &str| rest.bytes().take_while(u8::is_ascii_hexdigit).count() >= 2;
    let is_valid = |pair: &&str| !pair.contains(';') && pair.split('%').skip(1).all(is_escape);
    query.trim_start_matches('?').split('&').filter(is_valid).find_map(|pair| {
        let (key, value) = pair.split_once('=')?;
        (decoded(key) == name).then(|| decoded(value))
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_value_is_the_one_that_an_engine_uses() {
        for query in ["path=%2Fa+b", "%70ath=/a+b&path=/c", "path=/c;&path=%zz&path=/a%20b"] {
            assert_eq!(super::parameter(query, "path").as_deref(), Some("/a b"), "{query}");
        }
    }
}
