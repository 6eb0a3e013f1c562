//! Environment variables for containers, as text: from options, and from files with a variable on
//! each line.
//!
//! A value is what stands behind the first `=`, with its quotes and its white space, as for a stock
//! engine. A name with white space in it is never meant: it comes from `export A=1`, `A = 1` or
//! `A: 1`.

use crate::InvalidValue;

/// Finds the value of a name that stands alone.
pub type Lookup<'l> = &'l dyn Fn(&str) -> Result<Option<String>, InvalidValue>;

/// Parses `NAME=VALUE` or `NAME`. A name without a value takes the one that `lookup` finds, if any.
pub fn assignment(text: &str, lookup: Lookup) -> Result<String, InvalidValue> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (text, None),
    };
    if name.is_empty() {
        return Err(InvalidValue::new("missing name: write NAME=VALUE"));
    }
    if name.starts_with("export ") {
        return Err(InvalidValue::new("write NAME=VALUE without 'export'"));
    }
    if value.is_none() && name.contains([':', ' ', '\t']) {
        return Err(InvalidValue::new(format!("missing '=' in '{name}': write NAME=VALUE")));
    }
    if name.contains(char::is_whitespace) {
        return Err(InvalidValue::new(format!(
            "whitespace in the name '{name}': write NAME=VALUE"
        )));
    }
    match value {
        Some(_) => Ok(text.to_owned()),
        None => Ok(match lookup(name)? {
            Some(value) => format!("{name}={value}"),
            None => name.to_owned(),
        }),
    }
}

/// A line of a file that is not a valid assignment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {number}: {cause}")]
pub struct InvalidLine {
    /// The line number, counted from 1.
    pub number: usize,
    pub cause: InvalidValue,
}

/// Parses the variables in the text of a file, one on each line. `#` starts a comment line. A name
/// that has no value is left out.
pub fn assignments(text: &str, lookup: Lookup) -> Result<Vec<String>, InvalidLine> {
    let mut found = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let assignment = assignment(line, lookup).map_err(|cause| InvalidLine { number, cause })?;
        if assignment.contains('=') {
            found.push(assignment);
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_a_stock_engine_reads_it() {
        let lookup = |name: &str| Ok((name == "HERE").then(|| "x y".to_owned()));
        let text = "# ours\n\n  \t\nA=1\n  B=2 # 3\nC=\"a b\"\nD='x' \nE=\nF=G=H\nlower.case-2=x\nNOWHERE\nHERE\nlast=1";
        let expected = [
            "A=1",
            "B=2 # 3",
            "C=\"a b\"",
            "D='x' ",
            "E=",
            "F=G=H",
            "lower.case-2=x",
            "HERE=x y",
            "last=1",
        ];
        assert_eq!(assignments(text, &lookup).unwrap(), expected);
    }

    #[test]
    fn a_line_that_is_no_variable_is_refused_by_its_number() {
        for (line, why) in [
            ("export A=1", "write NAME=VALUE without 'export'"),
            ("A = 1", "whitespace in the name 'A ': write NAME=VALUE"),
            ("a b=1", "whitespace in the name 'a b': write NAME=VALUE"),
            ("A: 1", "missing '=' in 'A: 1': write NAME=VALUE"),
            ("A:1", "missing '=' in 'A:1': write NAME=VALUE"),
            ("set A 1", "missing '=' in 'set A 1': write NAME=VALUE"),
            ("=1", "missing name: write NAME=VALUE"),
        ] {
            let text = format!("# ours\nX=1\n{line}\n");
            assert_eq!(
                assignments(&text, &|_| Ok(None)),
                Err(InvalidLine { number: 3, cause: InvalidValue::new(why) })
            );
            assert_eq!(assignment(line, &|_| Ok(None)), Err(InvalidValue::new(why)));
        }
    }
}
