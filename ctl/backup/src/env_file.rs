//! Reads a file with the keys of a storage, as people write it for a shell or for systemd.
//!
//! Nothing is substituted, because a key may contain `$`. Errors never quote the file.

use std::collections::BTreeMap;

use skep_input::InvalidValue;

/// Parses the variables in a file's text. A name without a value takes its value from the
/// environment.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, InvalidValue> {
    let lookup = |name: &str| -> Result<_, InvalidValue> { Ok(std::env::var(name).ok()) };
    let mut variables = BTreeMap::new();
    for (index, line) in text.lines().enumerate() {
        let invalid = |advice: &str| InvalidValue::new(format!("line {}: {advice}", index + 1));
        let line = line.trim();
        let line = line.strip_prefix("export ").unwrap_or(line);
        let found = skep_input::assignments(line, &lookup)
            .map_err(|_| invalid("write NAME=VALUE, without spaces around '='"))?;
        if let Some((name, value)) = found.first().and_then(|found| found.split_once('=')) {
            let value = unquoted(value).ok_or_else(|| invalid("put the whole value in quotes"))?;
            variables.insert(name.to_owned(), value);
        }
    }
    Ok(variables)
}

/// A value without its quotes, and without a comment behind it.
fn unquoted(value: &str) -> Option<String> {
    if value.trim_start().starts_with(['"', '\'']) {
        let [word] = <[String; 1]>::try_from(shlex::split(value)?).ok()?;
        return Some(word);
    }
    let comment = [" #", "\t#"].into_iter().filter_map(|start| value.find(start)).min();
    Some(value[..comment.unwrap_or(value.len())].trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_people_write_them() {
        for (text, expected) in [
            ("# keys\n\nKEY=a/b+c=", "a/b+c="),
            ("  export  KEY=\"a b\"  # the key", "a b"),
            ("KEY='a # $b'", "a # $b"),
            ("KEY=pa$$word#1\t# the key", "pa$$word#1"),
            ("KEY= # none", ""),
            ("KEY=1\nKEY=2", "2"),
        ] {
            assert_eq!(parse(text).unwrap()["KEY"], expected, "{text}");
        }
    }

    #[test]
    fn an_error_has_the_line_but_not_its_text() {
        for line in
            ["KEY hunter2", "KEY = hunter2", "KEY: hunter2", "KEY=\"hunter2", "KEY='a' hunter2"]
        {
            let error = parse(&format!("A=1\n{line}")).unwrap_err().to_string();
            assert!(error.starts_with("line 2: ") && !error.contains("hunter2"), "{error}");
        }
    }
}
