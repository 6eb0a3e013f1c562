//! Parsers of option values: comma-separated fields as in CSV, booleans, and command lines with
//! quotes.

use skep_input::InvalidValue;

/// Splits one line of CSV into fields. A field in double quotes may contain commas, and `""` in it
/// stands for a quote.
fn csv_fields(text: &str) -> Result<Vec<String>, InvalidValue> {
    let misplaced = "quote the whole field: \"KEY=VALUE,…\"";
    let mut fields = Vec::new();
    let mut chars = text.chars().peekable();

    loop {
        let mut field = String::new();
        if chars.next_if_eq(&'"').is_some() {
            loop {
                match chars.next() {
                    Some('"') if chars.next_if_eq(&'"').is_some() => field.push('"'),
                    Some('"') => break,
                    Some(c) => field.push(c),
                    None => return Err(InvalidValue::new("unclosed double quote")),
                }
            }
        } else {
            while let Some(c) = chars.next_if(|c| *c != ',') {
                if c == '"' {
                    return Err(InvalidValue::new(misplaced));
                }
                field.push(c);
            }
        }
        fields.push(field);

        match chars.next() {
            None => return Ok(fields),
            Some(',') => {}
            Some(_) => return Err(InvalidValue::new(misplaced)),
        }
    }
}

/// A field of a text such as `type=bind,readonly`: its key in lower case, and its value if it has
/// one.
pub struct Field {
    pub key: String,
    value: Option<String>,
}

impl Field {
    /// Returns the field's value, and fails if it has none.
    pub fn value(&self) -> Result<&str, InvalidValue> {
        let value = self.value.as_deref();
        value.ok_or_else(|| {
            InvalidValue::new(format!("missing value of '{}': write KEY=VALUE", self.key))
        })
    }

    /// Parses the field as a boolean. A field without a value is true.
    pub fn flag(&self) -> Result<bool, InvalidValue> {
        self.value.as_deref().map_or(Ok(true), boolean)
    }

    /// Returns the field as it was typed, for error messages.
    pub fn text(&self) -> String {
        match &self.value {
            Some(value) => format!("{}={value}", self.key),
            None => self.key.clone(),
        }
    }
}

/// Parses the `KEY=VALUE` fields of an option's long syntax. Keys are trimmed and converted to
/// lower case.
pub fn key_values(text: &str) -> Result<Vec<Field>, InvalidValue> {
    let field = |field: String| {
        let (key, value) = match field.split_once('=') {
            Some((key, value)) => (key, Some(value.to_owned())),
            None => (field.as_str(), None),
        };
        Field { key: key.trim().to_ascii_lowercase(), value }
    };
    Ok(csv_fields(text)?.into_iter().map(field).collect())
}

/// Yes or no, as Docker's command line takes it.
pub fn boolean(text: &str) -> Result<bool, InvalidValue> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Ok(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Ok(false),
        _ => Err(InvalidValue::new("write true or false")),
    }
}

/// A command line as words, or as a JSON list of them, as image files have it.
pub fn command_words(text: &str) -> Result<Vec<String>, InvalidValue> {
    match text.trim_start().starts_with('[').then(|| serde_json::from_str(text)) {
        Some(Ok(words)) => Ok(words),
        _ => shell_words(text),
    }
}

/// A command line cut into its words, as a shell does: quotes group, a backslash takes what follows
/// as it is, and `#` begins a comment. Nothing is expanded.
pub fn shell_words(text: &str) -> Result<Vec<String>, InvalidValue> {
    shlex::split(text).ok_or_else(|| InvalidValue::new("unclosed quote, or a backslash at the end"))
}

/// Whether an engine takes this for an absolute path: those of Windows begin with a drive, and a
/// template may become one.
pub fn is_absolute(path: &str) -> bool {
    path.starts_with(['/', '\\']) || path.starts_with("{{") || path.get(1..2) == Some(":")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_are_those_of_csv() {
        let table = [
            ("a,b", vec!["a", "b"]),
            (
                "type=volume,\"volume-opt=o=a,b\",dst=/x",
                vec!["type=volume", "volume-opt=o=a,b", "dst=/x"],
            ),
            ("\"say \"\"hi\"\"\"", vec!["say \"hi\""]),
            ("", vec![""]),
        ];
        for (text, expected) in table {
            assert_eq!(csv_fields(text).unwrap(), expected, "{text}");
        }
        for text in ["a,\"b", "a=\"b,c\"", "a, \"b\"", "\"a\"b"] {
            assert!(csv_fields(text).is_err(), "{text}");
        }
    }

    #[test]
    fn command_lines_are_cut_as_a_shell_cuts_them() {
        let table = [
            ("sleep 10", vec!["sleep", "10"]),
            ("sh -c 'echo $A; exit 1'", vec!["sh", "-c", "echo $A; exit 1"]),
            (r#"a "b \"c\" \d" e\ f"#, vec!["a", r#"b "c" \d"#, "e f"]),
            ("  ''  ", vec![""]),
            ("", vec![]),
        ];
        for (text, expected) in table {
            assert_eq!(shell_words(text).unwrap(), expected, "{text}");
        }
        assert!(shell_words("'a").is_err());
        assert_eq!(command_words(r#"["sh", "-c", "a b"]"#).unwrap(), ["sh", "-c", "a b"]);
        assert_eq!(command_words("[ -f x ]").unwrap(), ["[", "-f", "x", "]"]);
    }
}
