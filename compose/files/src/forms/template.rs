//! Engines expand Go templates in the variables of a task. Compose has none.

/// Escapes `{{`, so that the text expands to itself as a Go template.
pub fn escaped(text: &str) -> String {
    text.replace("{{", r#"{{"{{"}}"#)
}

/// Returns the text of a variable, from the template that a task gets for it.
pub fn unescaped(template: &str) -> String {
    template.replace(r#"{{"{{"}}"#, "{{")
}
