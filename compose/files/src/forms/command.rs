//! A command in one line, as `docker compose` splits it. Unlike a shell, it knows no comments.

use skep_input::InvalidValue;

/// The words of a command.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Command {
    pub words: Vec<String>,
    /// The operator of a shell at which Compose stops reading.
    pub cut_at: Option<char>,
}

pub fn split(line: &str) -> Result<Command, InvalidValue> {
    let mut command = Command::default();
    let mut word: Option<String> = None;
    // The character that ends the open quote or substitution.
    let mut closing: Option<char> = None;
    let mut characters = line.chars();
    while let Some(c) = characters.next() {
        match (c, closing) {
            ('\\', None | Some('"' | '`' | ')')) => {
                let escaped = match characters.next() {
                    Some('n') => '\n',
                    Some('t') => '\t',
                    Some(other) => other,
                    None => return Err(InvalidValue::new("a backslash ends the command")),
                };
                word.get_or_insert_default().push(escaped);
            }
            (_, Some(end)) if c == end => {
                closing = None;
                // A substitution is passed on as it is written.
                if matches!(c, '`' | ')') {
                    word.get_or_insert_default().push(c);
                }
            }
            (_, Some(_)) => word.get_or_insert_default().push(c),
            (' ' | '\t' | '\r' | '\n', None) => command.words.extend(word.take()),
            ('"' | '\'', None) => {
                closing = Some(c);
                word.get_or_insert_default();
            }
            (';' | '&' | '|' | '<' | '>', None) => {
                // The number of `2>file` is part of the operator.
                word.take_if(|word| c == '>' && word.starts_with(|c: char| c.is_ascii_digit()));
                command.cut_at = Some(c);
                break;
            }
            (_, None) => {
                let word = word.get_or_insert_default();
                closing = match c {
                    '`' => Some('`'),
                    '(' if word.ends_with('$') => Some(')'),
                    _ => None,
                };
                word.push(c);
            }
        }
    }
    if closing.is_some() {
        return Err(InvalidValue::new("missing closing quote"));
    }
    command.words.extend(word);
    Ok(command)
}
