//! A parser for the language of Go's `text/template`. It evaluates nothing.
//!
//! Managers use it to validate the templates in specs, secrets and configs, and `skep` to read
//! `--format`. A [`Dialect`] says which functions and fields exist.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod lexer;
mod parser;
mod tree;

pub use parser::parse;
pub use tree::{Block, Branch, Keyword, Node, Operand, Pipeline, Term, Text};

/// The functions and fields that a template may use.
pub trait Dialect {
    /// Whether to reject all that Go rejects. Otherwise operands need no space between them,
    /// comments may have spaces around them, field names may begin with a digit, and `else if` and
    /// `else with` may follow any block.
    const IS_STRICT: bool;

    /// Whether there is a function with this name.
    fn has_function(&self, name: &str) -> bool;

    /// Whether the template's data has a field at this path. Only called for paths that certainly
    /// start at that data.
    fn has_field(&self, path: &[&str]) -> bool;
}

/// Why a template is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The byte offset of the `{{` of the invalid action.
    pub at: usize,
    /// The cause of the error.
    pub kind: ErrorKind,
}

/// Why an action is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ErrorKind {
    /// A syntax error within the action. The text quotes nothing of the template.
    Syntax(String),
    /// Blocks, `else` and `end` do not match, or are nested too deeply. The text quotes nothing of
    /// the template.
    Nesting(String),
    /// The dialect has no function with this name.
    UnknownFunction(String),
    /// The dialect has no field at this path, such as `.Service.Name`.
    UnknownField(String),
    /// This variable, such as `$x`, is not declared.
    UndefinedVariable(String),
}

impl ErrorKind {
    fn syntax(text: impl Into<String>) -> ErrorKind {
        ErrorKind::Syntax(text.into())
    }

    fn nesting(text: impl Into<String>) -> ErrorKind {
        ErrorKind::Nesting(text.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Any<const IS_STRICT: bool>;

    impl<const IS_STRICT: bool> Dialect for Any<IS_STRICT> {
        const IS_STRICT: bool = IS_STRICT;

        fn has_function(&self, _: &str) -> bool {
            true
        }

        fn has_field(&self, _: &[&str]) -> bool {
            true
        }
    }

    #[test]
    fn a_template_becomes_a_tree() {
        let text = |text, trims_start, trims_end| Node::Text(Text { text, trims_start, trims_end });
        let operand = |term, fields: &[&'static str]| Operand { term, fields: fields.to_vec() };
        let pipeline = |at, variables: &[&'static str], commands| Pipeline {
            at,
            variables: variables.to_vec(),
            is_assignment: false,
            commands,
        };
        let print = vec![
            vec![operand(Term::Variable("$v"), &["C"])],
            vec![operand(Term::Function("f"), &[]), operand(Term::Literal("\"x\""), &[])],
        ];
        let range = Branch {
            keyword: Keyword::Range,
            pipeline: pipeline(2, &["$v"], vec![vec![operand(Term::Dot, &["A", "B"])]]),
            body: vec![Node::Action(pipeline(24, &[], print))],
        };
        let block = Block { branches: vec![range], otherwise: vec![text("b", false, false)] };
        assert_eq!(
            parse("a {{- range $v := .A.B}}{{$v.C | f \"x\"}}{{else}}b{{end -}} c", &Any::<true>),
            Ok(vec![text("a ", false, true), Node::Block(block), text(" c", true, false)])
        );
    }

    #[test]
    fn only_a_strict_dialect_rejects_all_that_go_rejects() {
        for template in [
            "{{index .A\"b\"}}",
            "{{len(.A)}}",
            "{{ /* a comment */ }}",
            "{{.Labels.1st}}",
            "{{if .A}}{{else with .B}}{{end}}",
        ] {
            assert!(parse(template, &Any::<true>).is_err(), "{template}");
            assert!(parse(template, &Any::<false>).is_ok(), "{template}");
        }
    }

    #[test]
    fn numbers_are_those_of_go() {
        let is_valid = |number| parse(&format!("{{{{{number}}}}}"), &Any::<true>).is_ok();
        for number in "0 -3 +1_000 .5 1. 1e-3 0x1F 0x1.8p-2 0o17 0b11 2i".split(' ') {
            assert!(is_valid(number), "{number}");
        }
        for number in ".5nP-n 1st 1.2.3 1e 0x 0x1.8 0b2 -inf1 -inf -".split(' ') {
            assert!(!is_valid(number), "{number}");
        }
    }

    #[test]
    fn a_variable_of_a_block_lasts_until_its_end() {
        assert!(parse("{{with $x := .}}{{else}}{{$x}}{{end}}", &Any::<true>).is_ok());
        assert_eq!(
            parse("{{with $x := .}}{{end}}{{$x}}", &Any::<true>),
            Err(Error { at: 23, kind: ErrorKind::UndefinedVariable("$x".into()) })
        );
    }
}
