//! Parses `.env` files as Docker Compose does: `NAME=value`, with quotes, escapes, comments and
//! variables.

use std::path::Path;

use skep_input::TextError;

use super::{
    state::{LoadState, Origin},
    variables::{Values, Variables},
};
use crate::error::Error;

/// Adds the assignments of a file to `values`. A variable in a value is looked up in `outer`, then
/// in `values`.
pub fn read(
    path: &Path,
    outer: &Variables,
    values: &mut Values,
    state: &mut LoadState,
) -> Result<(), Error> {
    let file = path.display().to_string();
    // A quoted value keeps the carriage returns in it.
    let text = state
        .file_system
        .open(path)
        .map_err(TextError::from)
        .and_then(skep_input::read)
        .and_then(|bytes| skep_input::decode_keeping_crlf(&bytes))
        .map_err(|error| Error::in_file(&file, error.to_string()))?;
    state.budget.spend(text.len()).map_err(|cause| Error::in_file(&file, cause))?;
    parse(&file, &text, outer, values, state)
}

fn parse(
    file: &str,
    text: &str,
    outer: &Variables,
    values: &mut Values,
    state: &mut LoadState,
) -> Result<(), Error> {
    let (mut line, mut counted) = (1, 0);
    let mut rest = skip_comments(text);
    while !rest.is_empty() {
        let start = text.len() - rest.len();
        line += text[counted..start].matches('\n').count();
        counted = start;

        let Statement { name, value, rest: after } =
            statement(rest).map_err(|cause| Error::on_line(file, line, cause))?;
        let value = match value {
            Value::Literal(text) => Some(text),
            Value::Template(text) => {
                let lookup = |name: &str| outer.get_in_file(name, values);
                Some(state.interpolate(&text, &lookup, &Origin { file, line, field: name })?)
            }
            Value::Inherited => {
                let value = outer.get(name);
                state
                    .budget
                    .spend(value.map_or(0, str::len))
                    .map_err(|cause| Error::on_line(file, line, cause))?;
                value.map(str::to_owned)
            }
        };

        if let Some(value) = value.filter(|_| !name.is_empty()) {
            values.insert(name.to_owned(), value);
        }
        rest = skip_comments(after);
    }
    Ok(())
}

enum Value {
    Literal(String),
    /// A value that may contain variables.
    Template(String),
    /// A name without `=` takes its value from the environment.
    Inherited,
}

/// Skips whitespace and comment lines.
fn skip_comments(text: &str) -> &str {
    let mut rest = text.trim_start();
    while rest.starts_with('#') {
        rest = split_line(rest).1.trim_start();
    }
    rest
}

fn split_line(text: &str) -> (&str, &str) {
    text.split_once('\n').unwrap_or((text, ""))
}

/// Whitespace that does not end a line.
fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\r' | '\x0b' | '\x0c' | '\u{85}' | '\u{a0}')
}

/// Why a statement cannot be parsed.
#[derive(Debug, thiserror::Error)]
enum SyntaxError {
    #[error("missing name: write NAME=VALUE")]
    MissingName,
    #[error("whitespace in the name '{0}': write NAME=VALUE")]
    WhitespaceInName(String),
    #[error("unexpected character {0:?} in a name: write NAME=VALUE")]
    UnexpectedCharacter(char),
    #[error("missing closing quote {0}")]
    UnclosedQuote(char),
}

struct Statement<'t> {
    name: &'t str,
    value: Value,
    /// The text after the statement.
    rest: &'t str,
}

/// Parses the statement at the start of `text`.
fn statement(text: &str) -> Result<Statement<'_>, SyntaxError> {
    let text = match text.strip_prefix("export") {
        Some(rest) if rest.starts_with(|c: char| c.is_ascii_whitespace()) => {
            rest.trim_start_matches(is_blank)
        }
        _ => text,
    };
    let in_name = |c: char| c.is_alphanumeric() || is_blank(c) || "_.-[]".contains(c);
    let (name, rest) = text.split_at(text.find(|c| !in_name(c)).unwrap_or(text.len()));
    let name = name.trim_end();
    match rest.chars().next() {
        None if name.is_empty() => Err(SyntaxError::MissingName),
        None => Ok(Statement { name, value: Value::Inherited, rest }),
        Some('=' | ':' | '\n') if name.contains(' ') => {
            Err(SyntaxError::WhitespaceInName(name.to_owned()))
        }
        Some('\n') => Ok(Statement { name, value: Value::Inherited, rest }),
        Some('=' | ':') => {
            let (value, rest) = value(rest[1..].trim_start_matches(is_blank))?;
            Ok(Statement { name, value, rest })
        }
        Some(other) => Err(SyntaxError::UnexpectedCharacter(other)),
    }
}

/// Parses the value at the start of `text`. Another statement may follow a closing quote on the
/// same line.
fn value(text: &str) -> Result<(Value, &str), SyntaxError> {
    if let Some(quoted) = text.strip_prefix('\'') {
        let (value, rest) = split_quoted(quoted, '\'')?;
        return Ok((Value::Literal(value.replace("\\'", "'")), rest));
    }
    if let Some(quoted) = text.strip_prefix('"') {
        let (value, rest) = split_quoted(quoted, '"')?;
        return Ok((Value::Template(unescape(value)), rest));
    }
    let (line, rest) = split_line(text);
    // Only a space starts a comment, and not at the start of the value.
    let value = line.split_once(" #").map_or(line, |(value, _)| value);
    Ok((Value::Template(value.trim_end().to_owned()), rest))
}

/// Splits at the first `quote` that is not escaped.
fn split_quoted(text: &str, quote: char) -> Result<(&str, &str), SyntaxError> {
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        if c == quote {
            return Ok((&text[..at], &text[at + 1..]));
        }
        if c == '\\' {
            chars.next();
        }
    }
    Err(SyntaxError::UnclosedQuote(quote))
}

/// Resolves the escapes of a double-quoted value. Unknown escapes stay as they are.
fn unescape(text: &str) -> String {
    let mut value = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('\\') {
        value.push_str(before);
        let mut chars = after.chars();
        let escaped = chars.next();
        rest = chars.as_str();
        match escaped {
            Some('a') => value.push('\x07'),
            Some('b') => value.push('\x08'),
            Some('f') => value.push('\x0c'),
            Some('n') => value.push('\n'),
            Some('r') => value.push('\r'),
            Some('t') => value.push('\t'),
            Some('v') => value.push('\x0b'),
            Some(c @ ('\\' | '"')) => value.push(c),
            // Interpolation turns this into one dollar sign.
            Some('$') => value.push_str("$$"),
            // `\0` and three octal digits. Without them, Compose drops the zero.
            Some('0') => match rest.get(..3).and_then(octal_byte) {
                Some(byte) => {
                    value.push(byte.into());
                    rest = &rest[3..];
                }
                None => value.push('\\'),
            },
            other => value.extend(['\\'].into_iter().chain(other)),
        }
    }
    value + rest
}

fn octal_byte(digits: &str) -> Option<u8> {
    u8::from_str_radix(digits, 8).ok().filter(|_| !digits.starts_with('+'))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Values, Error> {
        let outer = Variables::default()
            .with_defaults(super::super::ValueSource::Shell, [("OUTER".into(), "o".into())].into());
        let mut values = Values::new();
        parse(".env", text, &outer, &mut values, &mut LoadState::default())?;
        Ok(values)
    }

    #[test]
    fn values_are_read_as_compose_reads_them() {
        for (text, expected) in [
            ("# comment\nP=plain value # comment", "plain value"),
            ("P=#abc", "#abc"),
            ("P= #abc", "#abc"),
            ("P=x#y=z\t# z", "x#y=z\t# z"),
            ("P=", ""),
            ("P: yaml", "yaml"),
            ("export\tP = x", "x"),
            ("A=a\nP=\"two\nlines\\t$A \\$A \\\"x\\\"\" # comment", "two\nlines\ta $A \"x\""),
            ("P='$A # \\'x\\' \\n \\\\'", "$A # 'x' \\n \\\\"),
            (r#"P="\a\b\f\v\0101\012\x41""#, "\x07\x08\x0c\x0bA\\12\\x41"),
            ("P='a\r\nb'\r\n", "a\r\nb"),
            ("P=a\r\n", "a"),
            ("A='a' P=b", "b"),
            ("A=1\nA=2\nP=${A}-${NONE:-h}", "2-h"),
            ("OUTER=x\nP=$OUTER", "o"),
            ("P=1\nP\n=2", "1"),
        ] {
            assert_eq!(parsed(text).unwrap()["P"], expected, "{text}");
        }
        assert_eq!(parsed("OUTER\nNONE\n"), Ok([("OUTER".into(), "o".into())].into()));
    }

    #[test]
    fn errors_name_the_line() {
        for (text, error) in [
            ("A=1\n\nmy name=2", ".env:3: whitespace in the name 'my name': write NAME=VALUE"),
            ("A='x\ny", ".env:1: missing closing quote '"),
            ("A='\n'\nB/C=1", ".env:3: unexpected character '/' in a name: write NAME=VALUE"),
            ("A=${X:?set X}", ".env:1: A: the variable X has no value: set X"),
        ] {
            assert_eq!(parsed(text).unwrap_err().to_string(), error);
        }
    }
}
