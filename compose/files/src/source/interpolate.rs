//! Variables in values: `$NAME`, `${NAME}`, and with operators `${NAME:-default}`,
//! `${NAME:?message}`, `${NAME:+other}`.

use indexmap::IndexSet;
use skep_input::TEXT_BYTES_MAX;

use crate::budget::{Budget, BudgetExceeded};

/// Maximum nesting of variables in defaults.
const DEPTH_MAX: usize = 16;
/// How many characters of an unterminated variable an error shows.
const SHOWN_CHARS: usize = 40;

/// Looks up the value of a variable.
pub type Lookup<'l, 'v> = &'l dyn Fn(&str) -> Option<&'v str>;

/// The result of an interpolation.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Interpolated {
    pub text: String,
    /// Variables that are not set and have no default.
    pub unset: IndexSet<String>,
    /// Variables that have no value, and whose default is not empty.
    pub defaulted: IndexSet<String>,
}

/// Why the variables in a string cannot be substituted.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InterpolationError {
    #[error("variables are nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    #[error("missing '}}' after '${{{start}'")]
    Unclosed { start: String },
    #[error("the value expands to more than {} MiB: shorten {name}", TEXT_BYTES_MAX >> 20)]
    TooLong { name: String },
    #[error(
        "invalid variable '${{{text}}}': write ${{NAME}} or ${{NAME:-default}}, or $$ for a dollar sign"
    )]
    Invalid { text: String },
    #[error("the variable {name} has no value: {message}")]
    Required { name: String, message: String },
    #[error(transparent)]
    Budget(#[from] BudgetExceeded),
}

/// Substitutes the variables in a string. `$$` is a dollar sign, and so is a `$` that starts no
/// variable.
pub fn interpolate(
    text: &str,
    lookup: Lookup,
    budget: &mut Budget,
) -> Result<Interpolated, InterpolationError> {
    let mut interpolator = Interpolator { lookup, budget, out: Interpolated::default() };
    interpolator.expand(text, 0)?;
    Ok(interpolator.out)
}

struct Interpolator<'i, 'v> {
    lookup: Lookup<'i, 'v>,
    budget: &'i mut Budget,
    out: Interpolated,
}

impl Interpolator<'_, '_> {
    fn expand(&mut self, text: &str, depth: usize) -> Result<(), InterpolationError> {
        if depth > DEPTH_MAX {
            return Err(InterpolationError::TooDeep);
        }

        let mut rest = text;
        while let Some((before, after)) = rest.split_once('$') {
            self.out.text.push_str(before);
            if let Some(after) = after.strip_prefix('$') {
                self.out.text.push('$');
                rest = after;
            } else if let Some(after) = after.strip_prefix('{') {
                let Some(end) = closing_brace(after) else {
                    let line = after.chars().take_while(|c| *c != '\n');
                    let start: String = line.take(SHOWN_CHARS).collect();
                    return Err(InterpolationError::Unclosed { start });
                };
                self.braced(&after[..end], depth)?;
                rest = &after[end + 1..];
            } else {
                let (name, after) = split_name(after);
                match name {
                    "" => self.out.text.push('$'),
                    name => self.variable(name)?,
                }
                rest = after;
            }
        }
        self.out.text.push_str(rest);
        Ok(())
    }

    fn variable(&mut self, name: &str) -> Result<(), InterpolationError> {
        let Some(value) = (self.lookup)(name) else {
            self.out.unset.insert(name.to_owned());
            return Ok(());
        };
        if (self.out.text.len() + value.len()) as u64 > TEXT_BYTES_MAX {
            return Err(InterpolationError::TooLong { name: name.to_owned() });
        }
        self.budget.spend(value.len())?;
        self.out.text.push_str(value);
        Ok(())
    }

    /// Expands what is between `${` and `}`.
    fn braced(&mut self, text: &str, depth: usize) -> Result<(), InterpolationError> {
        let (name, rest) = split_name(text);
        let invalid = || InterpolationError::Invalid { text: text.to_owned() };
        if name.is_empty() {
            return Err(invalid());
        }
        if rest.is_empty() {
            return self.variable(name);
        }

        // With a colon before the operator, an empty variable counts as unset.
        let (empty_is_set, rest) = match rest.strip_prefix(':') {
            Some(rest) => (false, rest),
            None => (true, rest),
        };
        let is_set = (self.lookup)(name).is_some_and(|value| empty_is_set || !value.is_empty());
        let mut chars = rest.chars();
        let operator = chars.next();
        let operand = chars.as_str();

        match (operator, is_set) {
            (Some('-' | '?'), true) => self.variable(name),
            (Some('-'), false) => {
                let start = self.out.text.len();
                self.expand(operand, depth + 1)?;
                if self.out.text.len() > start {
                    self.out.defaulted.insert(name.to_owned());
                }
                Ok(())
            }
            (Some('+'), true) => self.expand(operand, depth + 1),
            (Some('+'), false) => Ok(()),
            (Some('?'), false) => {
                self.out.text.clear();
                self.expand(operand, depth + 1)?;
                let message = match self.out.text.as_str() {
                    "" => "set it in the environment or in .env",
                    text => text,
                };
                Err(InterpolationError::Required {
                    name: name.to_owned(),
                    message: message.to_owned(),
                })
            }
            _ => Err(invalid()),
        }
    }
}

/// Splits off the variable name at the start of a string.
fn split_name(text: &str) -> (&str, &str) {
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return ("", text);
    }
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    text.split_at(end)
}

/// Finds the `}` that ends a variable: the matching one, or else the last one on the line.
fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 0usize;
    let mut last = None;
    for (at, c) in text.char_indices() {
        match c {
            '\n' => break,
            '{' => open += 1,
            '}' if open == 0 => return Some(at),
            '}' => (open, last) = (open - 1, Some(at)),
            _ => {}
        }
    }
    last
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(text: &str) -> Result<Interpolated, InterpolationError> {
        let env = [("A", "a"), ("EMPTY", ""), ("_b1", "b")];
        let lookup = |name: &str| env.iter().find(|pair| pair.0 == name).map(|pair| pair.1);
        interpolate(text, &lookup, &mut Budget::default())
    }

    #[test]
    fn variables_and_their_operators() {
        for (text, expected) in [
            ("x", "x"),
            ("$A ${A}$A.${_b1}", "a aa.b"),
            ("$A-x", "a-x"),
            ("[$NONE][${NONE}]", "[][]"),
            ("${NONE:-x}${NONE-x}${EMPTY:-y}[${EMPTY-y}]", "xxy[]"),
            ("${A:-x}${A-x}", "aa"),
            ("${A:+x}${A+x}${EMPTY+x}[${EMPTY:+x}${NONE+x}${NONE:+x}]", "xxx[]"),
            ("${A:?x}${A?x}[${EMPTY?x}]", "aa[]"),
            ("${NONE:-${EMPTY:-${A}}-$A}!", "a-a!"),
            ("${NONE:-{\"a\": 1}}", "{\"a\": 1}"),
            ("${NONE:-{} x", "{ x"),
            ("${NONE:-a:-b}", "a:-b"),
            ("$$A $${A} $$$A", "$A ${A} $a"),
            ("5$ $1 $.", "5$ $1 $."),
        ] {
            assert_eq!(run(text).unwrap().text, expected, "{text}");
        }
    }

    #[test]
    fn invalid_and_required_variables_are_errors() {
        for (text, cause) in [
            ("x${NONE:?give a $A}", "the variable NONE has no value: give a a"),
            ("${EMPTY:?}", "the variable EMPTY has no value: set it in the environment or in .env"),
            ("${A", "missing '}' after '${A'"),
            ("${A:-x\ny}", "missing '}' after '${A:-x'"),
            (
                "${A/b}",
                "invalid variable '${A/b}': write ${NAME} or ${NAME:-default}, or $$ for a dollar sign",
            ),
            (
                "${}",
                "invalid variable '${}': write ${NAME} or ${NAME:-default}, or $$ for a dollar sign",
            ),
        ] {
            assert_eq!(run(text).unwrap_err().to_string(), cause);
        }
        assert!(run(&"${X:-".repeat(100_000)).is_err());
    }

    #[test]
    fn unset_variables_are_reported_once() {
        assert_eq!(Vec::from_iter(run("$X ${Y} ${Z:-} $X").unwrap().unset), ["X", "Y"]);
    }
}
