//! The grammar. Open blocks are kept on a stack; pipelines are parsed by recursive descent.

use std::{iter::Peekable, mem, vec};

use crate::{
    Block, Branch, Dialect, Error, ErrorKind, Keyword, Node, Operand, Pipeline, Term,
    lexer::{Item, Token, items},
};

/// Maximum nesting of parentheses and of blocks. Real templates need far less, and the stack allows
/// far more.
const DEPTH_MAX: usize = 100;
/// Maximum variables in scope, because each use searches all of them.
const VARIABLES_MAX: usize = 1000;

/// Parses a template.
pub fn parse<'t, D: Dialect>(template: &'t str, dialect: &D) -> Result<Vec<Node<'t>>, Error> {
    let mut parser = Parser {
        dialect,
        tokens: Vec::new().into_iter().peekable(),
        at: 0,
        variables: vec!["$"],
        open: Vec::new(),
        nodes: Vec::new(),
    };
    for item in items(template, D::IS_STRICT)? {
        match item {
            Item::Text(text) => parser.nodes.push(Node::Text(text)),
            Item::Action(at, tokens) => {
                (parser.at, parser.tokens) = (at, tokens.into_iter().peekable());
                parser.action().map_err(|kind| Error { at, kind })?;
            }
        }
    }
    match parser.open.last() {
        Some(OpenBlock { at, word, .. }) => {
            Err(Error { at: *at, kind: ErrorKind::nesting(format!("{word} has no end")) })
        }
        None => Ok(parser.nodes),
    }
}

/// A block before its `end`.
struct OpenBlock<'t> {
    /// `if`, `range`, `with`, `define` or `block`.
    word: &'t str,
    /// The byte offset of its first action.
    at: usize,
    /// The number of variables that were in scope before the block.
    variables: usize,
    /// The nodes before it, in the enclosing block.
    preceding: Vec<Node<'t>>,
    /// The block's branches so far. Empty for `define` and `block`.
    branches: Vec<Branch<'t>>,
    /// Whether the plain `else` was seen.
    has_else: bool,
}

struct Parser<'t, 'd, D> {
    dialect: &'d D,
    /// The rest of the current action.
    tokens: Peekable<vec::IntoIter<Token<'t>>>,
    /// The byte offset of the current action.
    at: usize,
    variables: Vec<&'t str>,
    open: Vec<OpenBlock<'t>>,
    /// The nodes of the innermost branch so far.
    nodes: Vec<Node<'t>>,
}

fn keyword(word: &str) -> Option<Keyword> {
    match word {
        "if" => Some(Keyword::If),
        "with" => Some(Keyword::With),
        "range" => Some(Keyword::Range),
        _ => None,
    }
}

/// The variables that a pipeline sets.
struct Declaration<'t> {
    variables: Vec<&'t str>,
    /// Whether the operator is `=` and not `:=`.
    is_assignment: bool,
}

impl<'t, D: Dialect> Parser<'t, '_, D> {
    fn take(&mut self, token: Token<'t>) -> bool {
        self.tokens.next_if_eq(&token).is_some()
    }

    /// Skips white space, and returns the next token without consuming it.
    fn peek(&mut self) -> Option<Token<'t>> {
        self.take(Token::Space);
        self.tokens.peek().copied()
    }

    fn action(&mut self) -> Result<(), ErrorKind> {
        match self.peek() {
            Some(Token::Word(
                word @ ("if" | "with" | "range" | "define" | "block" | "template" | "else" | "end"
                | "break" | "continue"),
            )) => {
                self.tokens.next();
                self.control(word)?;
            }
            _ => {
                let pipeline = self.pipeline(false)?;
                self.nodes.push(Node::Action(pipeline));
            }
        }
        match self.peek() {
            None => Ok(()),
            Some(_) => Err(ErrorKind::syntax("unexpected operand in an action")),
        }
    }

    /// Parses the rest of an action that starts with a keyword.
    fn control(&mut self, word: &'t str) -> Result<(), ErrorKind> {
        match word {
            "else" => return self.otherwise(),
            "end" => return self.end(),
            "template" => {
                self.template_name()?;
                if self.peek().is_some() {
                    self.pipeline(false)?;
                }
            }
            "break" | "continue" => {
                if !self.open.iter().any(|block| block.word == "range") {
                    return Err(ErrorKind::syntax(format!("{word} outside of range")));
                }
            }
            _ => return self.open_block(word),
        }
        self.nodes.push(Node::Other { at: self.at });
        Ok(())
    }

    fn open_block(&mut self, word: &'t str) -> Result<(), ErrorKind> {
        if self.open.len() == DEPTH_MAX {
            return Err(ErrorKind::nesting(format!("more than {DEPTH_MAX} nested blocks")));
        }
        let (at, variables) = (self.at, self.variables.len());
        let mut branches = Vec::new();
        if let Some(keyword) = keyword(word) {
            branches.push(self.branch(keyword)?);
        } else {
            self.template_name()?;
            if word == "block" {
                self.pipeline(false)?;
            } else if !self.open.is_empty() {
                return Err(ErrorKind::nesting("define inside of a block"));
            }
        }
        let preceding = mem::take(&mut self.nodes);
        self.open.push(OpenBlock { word, at, variables, preceding, branches, has_else: false });
        Ok(())
    }

    fn branch(&mut self, keyword: Keyword) -> Result<Branch<'t>, ErrorKind> {
        let pipeline = self.pipeline(keyword == Keyword::Range)?;
        Ok(Branch { keyword, pipeline, body: Vec::new() })
    }

    fn otherwise(&mut self) -> Result<(), ErrorKind> {
        let block = self.open.last().ok_or_else(|| ErrorKind::nesting("else without a block"))?;
        if block.has_else || block.branches.is_empty() {
            return Err(ErrorKind::nesting("unexpected else"));
        }
        let opening = block.word;
        let chained = match self.peek() {
            Some(Token::Word(word @ ("if" | "with"))) if word == opening || !D::IS_STRICT => {
                self.tokens.next();
                keyword(word).map(|keyword| self.branch(keyword)).transpose()?
            }
            _ => None,
        };
        if let Some(block) = self.open.last_mut() {
            if let Some(last) = block.branches.last_mut() {
                last.body = mem::take(&mut self.nodes);
            }
            block.has_else = chained.is_none();
            block.branches.extend(chained);
        }
        Ok(())
    }

    fn end(&mut self) -> Result<(), ErrorKind> {
        let OpenBlock { at, variables, preceding, mut branches, has_else, .. } =
            self.open.pop().ok_or_else(|| ErrorKind::nesting("end without a block"))?;
        self.variables.truncate(variables);
        let nodes = mem::replace(&mut self.nodes, preceding);
        let node = match branches.last_mut() {
            None => Node::Other { at },
            Some(_) if has_else => Node::Block(Block { branches, otherwise: nodes }),
            Some(last) => {
                last.body = nodes;
                Node::Block(Block { branches, otherwise: Vec::new() })
            }
        };
        self.nodes.push(node);
        Ok(())
    }

    fn template_name(&mut self) -> Result<(), ErrorKind> {
        self.take(Token::Space);
        match self.tokens.next() {
            Some(Token::Literal(_)) => Ok(()),
            _ => Err(ErrorKind::syntax("expected a quoted name")),
        }
    }

    /// A pipeline that may set variables: one, or in a `range` two.
    fn pipeline(&mut self, is_range: bool) -> Result<Pipeline<'t>, ErrorKind> {
        let Declaration { variables, is_assignment } = self.declaration(is_range);
        if is_assignment {
            variables.iter().try_for_each(|name| self.check_variable(name))?;
        }
        let commands = self.commands(0)?;
        if !is_assignment {
            self.variables.extend(&variables);
        }
        if self.variables.len() > VARIABLES_MAX {
            return Err(ErrorKind::syntax(format!("more than {VARIABLES_MAX} variables")));
        }
        Ok(Pipeline { at: self.at, variables, is_assignment, commands })
    }

    /// Reads the variables before `:=` or `=`, if there are any.
    fn declaration(&mut self, is_range: bool) -> Declaration<'t> {
        use Token::{Punct, Space, Variable};
        let ahead: Vec<_> = self.tokens.clone().filter(|token| *token != Space).take(4).collect();
        let (variables, operator) = match ahead[..] {
            [Variable(name), Punct(operator @ (":=" | "=")), ..] => (vec![name], operator),
            [Variable(key), Punct(","), Variable(value), Punct(operator @ (":=" | "="))]
                if is_range =>
            {
                (vec![key, value], operator)
            }
            _ => return Declaration { variables: Vec::new(), is_assignment: false },
        };
        self.tokens.find(|token| *token == Punct(operator));
        Declaration { variables, is_assignment: operator == "=" }
    }

    fn commands(&mut self, depth: usize) -> Result<Vec<Vec<Operand<'t>>>, ErrorKind> {
        if depth > DEPTH_MAX {
            return Err(ErrorKind::syntax(format!("more than {DEPTH_MAX} nested parentheses")));
        }
        let mut commands = Vec::new();
        loop {
            let operands = self.operands(depth)?;
            let first =
                operands.first().ok_or_else(|| ErrorKind::syntax("missing value for command"))?;
            let has_arguments = operands.len() > 1 || !commands.is_empty();
            if matches!(first.term, Term::Literal(_)) && has_arguments {
                return Err(ErrorKind::syntax("can't give argument to a constant"));
            }
            commands.push(operands);
            if !self.take(Token::Punct("|")) {
                return Ok(commands);
            }
        }
    }

    fn operands(&mut self, depth: usize) -> Result<Vec<Operand<'t>>, ErrorKind> {
        let mut operands = Vec::new();
        loop {
            let is_separated = self.take(Token::Space) || operands.is_empty();
            if matches!(self.peek(), None | Some(Token::Punct("|" | ")"))) {
                return Ok(operands);
            }
            if D::IS_STRICT && !is_separated {
                return Err(ErrorKind::syntax("two operands without a space between them"));
            }
            operands.push(self.operand(depth)?);
        }
    }

    fn operand(&mut self, depth: usize) -> Result<Operand<'t>, ErrorKind> {
        let mut fields = Vec::new();
        let term = match self.tokens.next() {
            Some(Token::Dot) => return Ok(Operand { term: Term::Dot, fields }),
            Some(Token::Field(name)) => {
                fields.push(name);
                Term::Dot
            }
            Some(Token::Variable(name)) => {
                self.check_variable(name)?;
                Term::Variable(name)
            }
            Some(Token::Literal(text) | Token::Word(text @ ("true" | "false" | "nil"))) => {
                Term::Literal(text)
            }
            Some(Token::Word(name)) if self.dialect.has_function(name) => Term::Function(name),
            Some(Token::Word(name)) => return Err(ErrorKind::UnknownFunction(name.to_owned())),
            Some(Token::Punct("(")) => {
                let commands = self.commands(depth + 1)?;
                if !self.take(Token::Punct(")")) {
                    return Err(ErrorKind::syntax("unclosed left paren"));
                }
                let (at, variables) = (self.at, Vec::new());
                Term::Pipeline(Pipeline { at, variables, is_assignment: false, commands })
            }
            _ => return Err(ErrorKind::syntax("unexpected token in an action")),
        };

        while let Some(&Token::Field(name)) = self.tokens.peek() {
            fields.push(name);
            self.tokens.next();
        }
        if !fields.is_empty() {
            self.check_fields(&term, &fields)?;
        }
        Ok(Operand { term, fields })
    }

    fn check_variable(&self, name: &'t str) -> Result<(), ErrorKind> {
        if self.variables.contains(&name) {
            Ok(())
        } else {
            Err(ErrorKind::UndefinedVariable(name.to_owned()))
        }
    }

    fn check_fields(&self, term: &Term, fields: &[&str]) -> Result<(), ErrorKind> {
        let starts_at_data = match term {
            Term::Literal(_) => return Err(ErrorKind::syntax("a constant has no fields")),
            // Within a block the dot may be another value, and the field may never be evaluated.
            Term::Dot => self.open.is_empty(),
            // The template of a `define` or `block` has its own `$`.
            Term::Variable("$") => self.open.iter().all(|block| !block.branches.is_empty()),
            _ => false,
        };
        if starts_at_data && !self.dialect.has_field(fields) {
            return Err(ErrorKind::UnknownField(format!(".{}", fields.join("."))));
        }
        Ok(())
    }
}
