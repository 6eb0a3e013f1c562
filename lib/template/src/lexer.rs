//! Splits a template into text and actions, and actions into tokens.

use crate::{Error, ErrorKind, Text};

/// One token of an action.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Token<'t> {
    /// White space, which Go requires between two operands.
    Space,
    /// A string, character or number; `nil`, `true` and `false` are words.
    Literal(&'t str),
    /// A keyword, function or constant.
    Word(&'t str),
    /// `.name`, without the dot.
    Field(&'t str),
    /// A dot alone.
    Dot,
    /// `$name`, with the dollar.
    Variable(&'t str),
    /// `( ) | , = :=`
    Punct(&'static str),
}

/// A part of a template. Comments are dropped.
pub(crate) enum Item<'t> {
    Text(Text<'t>),
    /// The byte offset of `{{`, and the tokens up to `}}`.
    Action(usize, Vec<Token<'t>>),
}

const SPACES: [char; 4] = [' ', '\t', '\r', '\n'];

pub(crate) fn items(template: &str, is_strict: bool) -> Result<Vec<Item<'_>>, Error> {
    let mut items = Vec::new();
    let (mut rest, mut trims_start) = (template, false);
    while let Some((text, inside)) = rest.split_once("{{") {
        let at = template.len() - rest.len() + text.len();
        // The space is part of the trim marker: `{{-3}}` is a number.
        let trimmed = inside.strip_prefix('-').filter(|after| after.starts_with(SPACES));
        if !text.is_empty() {
            items.push(Item::Text(Text { text, trims_start, trims_end: trimmed.is_some() }));
        }
        let inside = trimmed.unwrap_or(inside);
        let closed = match inside.trim_start_matches(SPACES).strip_prefix("/*") {
            Some(text) => comment(text, is_strict),
            None => action(inside, is_strict).map(|(tokens, closed)| {
                items.push(Item::Action(at, tokens));
                closed
            }),
        };
        Closed { rest, has_trim_marker: trims_start } =
            closed.map_err(|kind| Error { at, kind })?;
    }
    if !rest.is_empty() {
        items.push(Item::Text(Text { text: rest, trims_start, trims_end: false }));
    }
    Ok(items)
}

/// The end of an action.
struct Closed<'t> {
    /// The text after `}}`.
    rest: &'t str,
    has_trim_marker: bool,
}

/// Reads `}}` with the white space before it.
fn close(rest: &str) -> Option<Closed<'_>> {
    let blank = rest.trim_start_matches(SPACES);
    match blank.strip_prefix("-}}") {
        Some(after) if blank.len() < rest.len() => {
            Some(Closed { rest: after, has_trim_marker: true })
        }
        _ => Some(Closed { rest: blank.strip_prefix("}}")?, has_trim_marker: false }),
    }
}

fn comment(text: &str, is_strict: bool) -> Result<Closed<'_>, ErrorKind> {
    let (_, after) = text.split_once("*/").ok_or_else(|| ErrorKind::syntax("unclosed comment"))?;
    let is_allowed = !is_strict || after.starts_with("}}") || after.starts_with(" -}}");
    close(after)
        .filter(|_| is_allowed)
        .ok_or_else(|| ErrorKind::syntax("comment ends before closing delimiter"))
}

fn action(mut rest: &str, is_strict: bool) -> Result<(Vec<Token<'_>>, Closed<'_>), ErrorKind> {
    let mut tokens = Vec::new();
    loop {
        if let Some(closed) = close(rest) {
            return Ok((tokens, closed));
        }
        let blank = rest.trim_start_matches(SPACES);
        if blank.len() < rest.len() {
            tokens.push(Token::Space);
        }
        let (token, after) = token(blank, is_strict)?;
        let starts_operand =
            matches!(token, Token::Literal(_) | Token::Word(_) | Token::Variable(_));
        let follows_operand = !matches!(tokens.last(), None | Some(Token::Space | Token::Punct(_)));
        if is_strict && starts_operand && follows_operand {
            return Err(ErrorKind::syntax("two operands without a space between them"));
        }
        tokens.push(token);
        rest = after;
    }
}

fn token(rest: &str, is_strict: bool) -> Result<(Token<'_>, &str), ErrorKind> {
    let Some(first) = rest.chars().next() else { return Err(ErrorKind::syntax("unclosed action")) };
    for punct in [":=", "=", "|", "(", ")", ","] {
        if let Some(after) = rest.strip_prefix(punct) {
            return Ok((Token::Punct(punct), after));
        }
    }

    match first {
        '"' => quoted(rest, '"', "unterminated quoted string"),
        '\'' => quoted(rest, '\'', "unterminated character constant"),
        '`' => {
            let len = rest[1..]
                .find('`')
                .ok_or_else(|| ErrorKind::syntax("unterminated raw quoted string"))?;
            Ok(literal(rest, len + 2))
        }
        '.' if !is_strict || !rest[1..].starts_with(|c: char| c.is_ascii_digit()) => {
            let (name, after) = word(&rest[1..]);
            Ok((if name.is_empty() { Token::Dot } else { Token::Field(name) }, after))
        }
        '$' => {
            let (name, after) = word(&rest[1..]);
            Ok((Token::Variable(&rest[..=name.len()]), after))
        }
        c if c.is_ascii_digit() || matches!(c, '.' | '+' | '-') => number(rest),
        c if c.is_alphabetic() || c == '_' => {
            let (name, after) = word(rest);
            Ok((Token::Word(name), after))
        }
        _ => Err(ErrorKind::syntax("unexpected character in an action")),
    }
}

fn literal(rest: &str, len: usize) -> (Token<'_>, &str) {
    (Token::Literal(&rest[..len]), &rest[len..])
}

fn word(rest: &str) -> (&str, &str) {
    rest.split_at(rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len()))
}

fn quoted<'a>(
    rest: &'a str,
    quote: char,
    unterminated: &'static str,
) -> Result<(Token<'a>, &'a str), ErrorKind> {
    let mut escaped = false;
    for (at, c) in rest.char_indices().skip(1) {
        match c {
            '\n' => break,
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            _ if c == quote => return Ok(literal(rest, at + 1)),
            _ => {}
        }
    }
    Err(ErrorKind::syntax(unterminated))
}

fn number(rest: &str) -> Result<(Token<'_>, &str), ErrorKind> {
    let sign = usize::from(rest.starts_with(['+', '-']));
    let mut end = sign;
    let bytes = rest.as_bytes();
    while let Some(&b) = bytes.get(end) {
        let exponent_sign =
            matches!(b, b'+' | b'-') && matches!(bytes[end - 1], b'e' | b'E' | b'p' | b'P');
        // `-}}` after a number is the trim marker only behind a space, so a sign here must belong
        // to an exponent.
        if !(b.is_ascii_alphanumeric() || b == b'_' || b == b'.' || (end > sign && exponent_sign)) {
            break;
        }
        end += 1;
    }
    if is_number(&rest[sign..end]) {
        Ok(literal(rest, end))
    } else {
        Err(ErrorKind::syntax("bad number syntax"))
    }
}

/// Whether Go reads a text without a sign as a number.
fn is_number(text: &str) -> bool {
    let text = text.strip_suffix('i').unwrap_or(text).replace('_', "").to_ascii_lowercase();
    let are_digits =
        |text: &str, radix| !text.is_empty() && text.chars().all(|c| c.is_digit(radix));
    match text.split_at_checked(2) {
        Some(("0b", digits)) => are_digits(digits, 2),
        Some(("0o", digits)) => are_digits(digits, 8),
        Some(("0x", digits)) => match digits.split_once('p') {
            Some((mantissa, exponent)) => {
                are_digits(&mantissa.replacen('.', "", 1), 16) && exponent.parse::<i32>().is_ok()
            }
            None => are_digits(digits, 16),
        },
        _ => !text.starts_with(char::is_alphabetic) && text.parse::<f64>().is_ok(),
    }
}
