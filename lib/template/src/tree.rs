//! The syntax tree. It borrows from the template.

/// A part of a template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Node<'t> {
    /// Text outside of actions.
    Text(Text<'t>),
    /// An action that prints a value or sets a variable.
    Action(Pipeline<'t>),
    /// `if`, `with` or `range`, up to its `end`.
    Block(Block<'t>),
    /// `define`, `block`, `template`, `break` or `continue`. These are validated, but their content
    /// is not kept.
    Other {
        /// The byte offset of the action.
        at: usize,
    },
}

/// Text outside of actions, as it was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Text<'t> {
    /// The text.
    pub text: &'t str,
    /// Whether the text follows `-}}`, which removes its leading white space.
    pub trims_start: bool,
    /// Whether the text precedes `{{-`, which removes its trailing white space.
    pub trims_end: bool,
}

/// `if`, `with` or `range`, up to its `end`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block<'t> {
    /// The opening action, then each `else if` and `else with`.
    pub branches: Vec<Branch<'t>>,
    /// The nodes after the plain `else`.
    pub otherwise: Vec<Node<'t>>,
}

/// A condition and what it guards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Branch<'t> {
    /// The keyword (`if`, `with` or `range`), which decides how the pipeline's value is used.
    pub keyword: Keyword,
    /// The pipeline whose value is tested or iterated over.
    pub pipeline: Pipeline<'t>,
    /// The nodes that the condition guards, up to the next `else` or `end`.
    pub body: Vec<Node<'t>>,
}

/// The keyword of a [`Branch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keyword {
    /// `if`
    If,
    /// `with`
    With,
    /// `range`
    Range,
}

/// `[$x [, $y] :=] command | command …`
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pipeline<'t> {
    /// The byte offset of its action.
    pub at: usize,
    /// The variables that it sets, with their `$`.
    pub variables: Vec<&'t str>,
    /// Whether the variables are assigned with `=`, rather than declared with `:=`.
    pub is_assignment: bool,
    /// At least one command, each of at least one operand.
    pub commands: Vec<Vec<Operand<'t>>>,
}

/// A term, and the fields that follow it. `.A.B` is a dot with two fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operand<'t> {
    /// The term.
    pub term: Term<'t>,
    /// The names of the fields.
    pub fields: Vec<&'t str>,
}

/// The start of an [`Operand`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Term<'t> {
    /// The current value.
    Dot,
    /// A variable, with its `$`.
    Variable(&'t str),
    /// A string, character, number, `true`, `false` or `nil`, as it was written.
    Literal(&'t str),
    /// The name of a function.
    Function(&'t str),
    /// A pipeline in parentheses.
    Pipeline(Pipeline<'t>),
}
