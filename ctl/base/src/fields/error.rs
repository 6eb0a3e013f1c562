//! The errors of templates and field lists.

/// An error in a template or a list of fields.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FieldsError {
    /// A `{{` without its `}}`.
    #[error("unclosed '{{{{' in the template")]
    Unclosed,
    /// Something between the braces that is nothing to fill in.
    #[error(
        "invalid field '{{{{{0}}}}}': write {{{{.Name}}}}, {{{{.Spec.Name}}}} or {{{{json .}}}}"
    )]
    NoField(String),
    /// An `if`, `range` or `with` without its `end`, or the other way round.
    #[error("unbalanced 'if', 'range' or 'with' in the template: check each 'end' and 'else'")]
    Unbalanced,
    /// A function that cannot be applied to a value.
    #[error("{function}: {problem}")]
    Function { function: &'static str, problem: String },
    /// A field that the objects do not have.
    #[error("unknown field '{name}'; the fields are: {known}")]
    Unknown { name: String, known: String },
}
