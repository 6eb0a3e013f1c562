//! Quotes a request in messages.

/// Characters of the input that a message quotes: it travels in a header.
const SHOWN_CHARS_MAX: usize = 80;

/// A piece of the input as a message may quote it: escaped and cut short.
pub fn shown(input: &str) -> String {
    match input.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{:?}…", &input[..end]),
        None => format!("{input:?}"),
    }
}

/// Formats the input like [`shown`], but without quotes. Use it for the stock managers' messages,
/// which clients match on.
pub fn bare(input: &str) -> String {
    match input.char_indices().nth(SHOWN_CHARS_MAX) {
        Some((end, _)) => format!("{}…", input[..end].escape_debug()),
        None => input.escape_debug().to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_quoted_of_the_input_is_short_and_printable() {
        assert_eq!(shown("a\nb"), r#""a\nb""#);
        assert_eq!(bare("a\nb"), r"a\nb");
        let long = "ü".repeat(1 << 20);
        assert_eq!(shown(&long), format!("\"{}\"…", "ü".repeat(SHOWN_CHARS_MAX)));
        assert_eq!(bare(&long), format!("{}…", "ü".repeat(SHOWN_CHARS_MAX)));
    }
}
