//! Converts the syntax tree of a template to the subset that `--format` supports.

use serde_json::{Value, json};
use skep_template::{Block, Dialect, ErrorKind, Keyword, Node, Operand, Pipeline, Term, Text};

use super::error::FieldsError;

#[derive(Clone, Debug, PartialEq)]
pub enum Piece {
    Text(String),
    Value(Expression),
    /// The first branch whose value is not empty is rendered.
    Block {
        branches: Vec<Branch>,
        otherwise: Vec<Piece>,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub struct Branch {
    pub keyword: Keyword,
    /// The variables of a `range`.
    pub names: Vec<String>,
    pub of: Expression,
    pub body: Vec<Piece>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Expression {
    Literal(Value),
    Path(Vec<String>),
    /// `$name.path`; without a name it is the whole object.
    Variable(String, Vec<String>),
    Call(Function, Vec<Expression>),
}

macro_rules! functions {
    ($($function:ident $name:literal),* $(,)?) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Function { $($function),* }

        impl Function {
            pub fn name(self) -> &'static str {
                match self { $(Function::$function => $name),* }
            }

            fn of(name: &str) -> Option<Function> {
                match name { $($name => Some(Function::$function),)* _ => None }
            }
        }
    };
}

functions! {
    Json "json", Len "len", Index "index", Join "join", Lower "lower", Upper "upper", Title "title",
    Eq "eq", Ne "ne", Not "not", And "and", Or "or",
}

/// Ends a line. It is no [`Function`], because it can only start an action.
const PRINTLN: &str = "println";

/// The templates of `--format`. Their fields are checked when they are rendered.
struct FormatDialect;

impl Dialect for FormatDialect {
    const IS_STRICT: bool = false;

    fn has_function(&self, name: &str) -> bool {
        name == PRINTLN || Function::of(name).is_some()
    }

    fn has_field(&self, _: &[&str]) -> bool {
        true
    }
}

/// Parses a whole template into its pieces.
pub fn pieces(template: &str) -> Result<Vec<Piece>, FieldsError> {
    let nodes =
        skep_template::parse(template, &FormatDialect).map_err(|error| match error.kind {
            ErrorKind::Nesting(_) => FieldsError::Unbalanced,
            _ => invalid_action(template, error.at),
        })?;
    convert(nodes).map_err(|at| invalid_action(template, at))
}

/// Builds the error for the invalid template action at this byte offset.
fn invalid_action(template: &str, at: usize) -> FieldsError {
    let action = template.get(at + "{{".len()..).and_then(|rest| rest.split_once("}}"));
    action.map_or(FieldsError::Unclosed, |(action, _)| FieldsError::NoField(action.trim().into()))
}

/// Fails with the byte offset of an action that is not supported.
fn convert(nodes: Vec<Node>) -> Result<Vec<Piece>, usize> {
    let mut pieces = Vec::new();
    for node in nodes {
        match node {
            Node::Text(text) => pieces.push(Piece::Text(unescaped(text))),
            Node::Action(mut pipeline) => {
                let (at, ends_line) = (pipeline.at, take_println(&mut pipeline));
                pieces.push(Piece::Value(expression(pipeline).ok_or(at)?));
                pieces.extend(ends_line.then(|| Piece::Text("\n".to_owned())));
            }
            Node::Block(Block { branches, otherwise }) => {
                let branches = branches.into_iter().map(branch).collect::<Result<_, _>>()?;
                pieces.push(Piece::Block { branches, otherwise: convert(otherwise)? });
            }
            Node::Other { at } => return Err(at),
        }
    }
    Ok(pieces)
}

fn unescaped(Text { text, trims_start, trims_end }: Text) -> String {
    let text = text.replace("\\t", "\t").replace("\\n", "\n");
    let text = if trims_start { text.trim_start() } else { &text };
    if trims_end { text.trim_end() } else { text }.to_owned()
}

/// Removes `println` from the start of a pipeline. Returns whether it was there.
fn take_println(pipeline: &mut Pipeline) -> bool {
    let println = Operand { term: Term::Function(PRINTLN), fields: Vec::new() };
    let command = pipeline.commands.first_mut().filter(|first| first.first() == Some(&println));
    command.map(|operands| operands.remove(0)).is_some()
}

fn branch(branch: skep_template::Branch) -> Result<Branch, usize> {
    let skep_template::Branch { keyword, mut pipeline, body } = branch;
    let mut names = Vec::new();
    if keyword == Keyword::Range && !pipeline.is_assignment {
        names.extend(pipeline.variables.drain(..).map(variable_name));
    }
    let at = pipeline.at;
    Ok(Branch { keyword, names, of: expression(pipeline).ok_or(at)?, body: convert(body)? })
}

fn variable_name(variable: &str) -> String {
    variable.trim_start_matches('$').to_owned()
}

/// `None` if it is not supported. The value of each command is the last argument of the next.
fn expression(pipeline: Pipeline) -> Option<Expression> {
    if !pipeline.variables.is_empty() {
        return None;
    }
    let mut commands = pipeline.commands.into_iter();
    let first = command(commands.next()?, None)?;
    commands.try_fold(first, |piped, operands| command(operands, Some(piped)))
}

fn command(operands: Vec<Operand>, piped: Option<Expression>) -> Option<Expression> {
    let mut operands = operands.into_iter();
    let first = operands.next()?;
    let arguments: Vec<_> = operands.map(operand).chain(piped.map(Some)).collect::<Option<_>>()?;
    match first.term {
        _ if arguments.is_empty() => operand(first),
        Term::Function(name) if first.fields.is_empty() => {
            Some(Expression::Call(Function::of(name)?, arguments))
        }
        _ => None,
    }
}

fn operand(Operand { term, fields }: Operand) -> Option<Expression> {
    let path: Vec<String> = fields.into_iter().map(str::to_owned).collect();
    match term {
        Term::Dot => Some(Expression::Path(path)),
        Term::Variable(name) => Some(Expression::Variable(variable_name(name), path)),
        Term::Literal(text) => literal(text).map(Expression::Literal),
        Term::Function(_) => None,
        Term::Pipeline(inner) if path.is_empty() => expression(inner),
        Term::Pipeline(inner) => {
            let keys = path.into_iter().map(|key| Expression::Literal(json!(key)));
            let arguments = std::iter::once(expression(inner)?).chain(keys).collect();
            Some(Expression::Call(Function::Index, arguments))
        }
    }
}

fn literal(text: &str) -> Option<Value> {
    match text {
        "true" | "false" => Some(json!(text == "true")),
        "nil" => Some(Value::Null),
        _ if text.starts_with('"') => serde_json::from_str(text).ok(),
        _ if text.starts_with('`') => Some(json!(text.trim_matches('`'))),
        _ => text.parse::<i64>().ok().map(Value::from),
    }
}
