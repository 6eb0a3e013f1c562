//! The part of Go's templates that operators use: fields by path, `if`, `range`, `with`, variables,
//! and a few functions.

use serde_json::{Value, json};
use skep_template::Keyword;

use super::{
    error::FieldsError,
    parse::{self, Branch, Expression, Function, Piece},
    value::{look_up, plain},
};

/// A parsed template.
#[derive(Clone, Debug, PartialEq)]
pub struct Template(Vec<Piece>);

impl Eq for Template {}

/// The values that an expression can refer to: the root object, the value that `.` stands for, and
/// variables.
#[derive(Clone)]
struct Scope<'v> {
    root: &'v Value,
    dot: Value,
    variables: Vec<(String, Value)>,
}

impl Template {
    /// Parses `{{.Field}}` text; `\t` and `\n` stand for tab and line end, as a shell passes them
    /// on.
    pub fn parse(text: &str) -> Result<Template, FieldsError> {
        parse::pieces(text).map(Template)
    }

    /// Splits it at its tabs.
    pub(crate) fn columns(self) -> Vec<Template> {
        let (mut columns, mut pieces) = (Vec::new(), Vec::new());
        for piece in self.0 {
            let Piece::Text(text) = piece else {
                pieces.push(piece);
                continue;
            };
            for (index, part) in text.split('\t').enumerate() {
                if index > 0 {
                    columns.push(Template(std::mem::take(&mut pieces)));
                }
                pieces.extend((!part.is_empty()).then(|| Piece::Text(part.to_owned())));
            }
        }
        columns.push(Template(pieces));
        columns
    }

    /// Builds a column's heading from the template, replacing each action with the heading of its
    /// field.
    pub(crate) fn heading(&self, of_field: impl Fn(&str) -> String) -> String {
        let of_action = |expression| first_path(expression).map(|path| of_field(&path.join(".")));
        self.0
            .iter()
            .filter_map(|piece| match piece {
                Piece::Text(text) => Some(text.clone()),
                Piece::Value(expression) => of_action(expression),
                Piece::Block { branches, .. } => of_action(&branches.first()?.of),
            })
            .collect()
    }

    /// Fills the fields in from `object`.
    pub fn render(&self, object: &Value) -> Result<String, FieldsError> {
        let mut text = String::new();
        let scope = Scope { root: object, dot: object.clone(), variables: Vec::new() };
        render(&self.0, &scope, &mut text)?;
        Ok(text)
    }
}

fn first_path(expression: &Expression) -> Option<&[String]> {
    match expression {
        Expression::Path(path) | Expression::Variable(_, path) => Some(path),
        Expression::Call(_, arguments) => arguments.iter().find_map(first_path),
        Expression::Literal(_) => None,
    }
}

fn render(pieces: &[Piece], scope: &Scope, text: &mut String) -> Result<(), FieldsError> {
    for piece in pieces {
        match piece {
            Piece::Text(literal) => text.push_str(literal),
            Piece::Value(expression) => text.push_str(&plain(&evaluate(expression, scope)?)),
            Piece::Block { branches, otherwise } => render_block(branches, otherwise, scope, text)?,
        }
    }
    Ok(())
}

fn render_block(
    branches: &[Branch],
    otherwise: &[Piece],
    scope: &Scope,
    text: &mut String,
) -> Result<(), FieldsError> {
    for Branch { keyword, names, of, body } in branches {
        let value = evaluate(of, scope)?;
        match keyword {
            Keyword::If if holds(&value) => return render(body, scope, text),
            Keyword::With if holds(&value) => {
                return render(body, &Scope { dot: value, ..scope.clone() }, text);
            }
            Keyword::If | Keyword::With => {}
            Keyword::Range => {
                let items = items(value)?;
                if items.is_empty() {
                    continue;
                }
                return items.into_iter().try_for_each(|(key, item)| {
                    let mut inner = Scope { dot: item.clone(), ..scope.clone() };
                    // A single variable gets the item, two get the key and the item.
                    inner.variables.extend(names.iter().rev().cloned().zip([item, key]));
                    render(body, &inner, text)
                });
            }
        }
    }
    render(otherwise, scope, text)
}

fn evaluate(expression: &Expression, scope: &Scope) -> Result<Value, FieldsError> {
    match expression {
        Expression::Literal(value) => Ok(value.clone()),
        Expression::Path(path) => look_up(&scope.dot, path).cloned(),
        Expression::Variable(name, path) if name.is_empty() => look_up(scope.root, path).cloned(),
        Expression::Variable(name, path) => {
            let found = scope.variables.iter().rev().find(|(variable, _)| variable == name);
            let (_, value) = found.ok_or_else(|| FieldsError::NoField(format!("${name}")))?;
            look_up(value, path).cloned()
        }
        Expression::Call(function, arguments) => {
            let values: Result<Vec<Value>, _> =
                arguments.iter().map(|argument| evaluate(argument, scope)).collect();
            call(*function, &values?)
        }
    }
}

fn call(function: Function, values: &[Value]) -> Result<Value, FieldsError> {
    let failed = |problem: &str| {
        Err(FieldsError::Function { function: function.name(), problem: problem.to_owned() })
    };
    let Some((first, rest)) = values.split_first() else { return failed("missing argument") };
    let text = |change: fn(&str) -> String| Ok(json!(change(&plain(first))));

    match function {
        Function::Json => Ok(json!(first.to_string())),
        Function::Len => match first {
            Value::Null => Ok(json!(0)),
            Value::Array(items) => Ok(json!(items.len())),
            Value::Object(fields) => Ok(json!(fields.len())),
            Value::String(text) => Ok(json!(text.len())),
            _ => failed("this value has no length"),
        },
        Function::Index => {
            let mut value = first;
            for key in rest {
                value = match (value, key) {
                    (Value::Null, _) => &Value::Null,
                    (Value::Object(fields), Value::String(key)) => {
                        fields.get(key).unwrap_or(&Value::Null)
                    }
                    (Value::Array(items), Value::Number(at)) => {
                        match at.as_u64().and_then(|at| items.get(usize::try_from(at).ok()?)) {
                            Some(item) => item,
                            None => return failed(&format!("index {at} out of range")),
                        }
                    }
                    _ => return failed("use a number for a list, a quoted key for a map"),
                };
            }
            Ok(value.clone())
        }
        Function::Join => match (first, rest) {
            (Value::Null, _) => Ok(json!("")),
            (Value::Array(items), [separator]) => {
                Ok(json!(items.iter().map(plain).collect::<Vec<_>>().join(&plain(separator))))
            }
            _ => failed("write join .LIST \", \""),
        },
        Function::Lower => text(str::to_lowercase),
        Function::Upper => text(str::to_uppercase),
        Function::Title => text(skep_docker_json::words::capitalized),
        Function::Eq => Ok(json!(rest.iter().any(|other| other == first))),
        Function::Ne => Ok(json!(rest.iter().all(|other| other != first))),
        Function::Not => Ok(json!(!holds(first))),
        Function::And => {
            Ok(values.iter().find(|v| !holds(v)).or(values.last()).cloned().unwrap_or_default())
        }
        Function::Or => {
            Ok(values.iter().find(|v| holds(v)).or(values.last()).cloned().unwrap_or_default())
        }
    }
}

/// Whether a value counts as true: whatever is not empty.
fn holds(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(is) => *is,
        Value::Number(number) => number.as_f64() != Some(0.0),
        Value::String(text) => !text.is_empty(),
        Value::Array(items) => !items.is_empty(),
        Value::Object(fields) => !fields.is_empty(),
    }
}

/// Returns the items over which a `range` iterates, each with its index or key. Maps are ordered by
/// key, as in Go.
fn items(value: Value) -> Result<Vec<(Value, Value)>, FieldsError> {
    match value {
        Value::Null => Ok(Vec::new()),
        Value::Array(items) => {
            Ok(items.into_iter().enumerate().map(|(at, v)| (json!(at), v)).collect())
        }
        Value::Object(fields) => {
            let mut fields: Vec<(String, Value)> = fields.into_iter().collect();
            fields.sort_by(|a, b| a.0.cmp(&b.0));
            Ok(fields.into_iter().map(|(key, value)| (json!(key), value)).collect())
        }
        _ => Err(FieldsError::Function { function: "range", problem: "not a list or map".into() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(template: &str) -> Result<String, FieldsError> {
        let service = json!({
            "ID": "s1",
            "Name": "web",
            "Global": false,
            "Spec": { "Labels": { "com.example.team": "a", "b": "c" }, "Args": ["x", "y"], "None": [] },
            "Ports": [{ "Target": 80 }, { "Target": 443 }],
        });
        Template::parse(template)?.render(&service)
    }

    #[test]
    fn common_go_templates_are_rendered() {
        for (template, expected) in [
            (r#"{{index .Spec.Labels "com.example.team"}}"#, "a"),
            (r#"{{index .Spec.Labels "nothing"}}"#, ""),
            (r#"{{(index .Ports 1).Target}}"#, "443"),
            ("{{len .Ports}}", "2"),
            ("{{len .Spec.Nothing}}", "0"),
            ("{{range .Ports}}{{.Target}} {{end}}", "80 443 "),
            (
                "{{range $i, $p := .Ports}}{{$i}}:{{$p.Target}},{{$.Name}} {{end}}",
                "0:80,web 1:443,web ",
            ),
            ("{{range $k, $v := .Spec.Labels}}{{$k}}={{$v}};{{end}}", "b=c;com.example.team=a;"),
            ("{{range .Spec.None}}x{{else}}none{{end}}", "none"),
            ("{{if .Global}}global{{else if .Ports}}published{{else}}closed{{end}}", "published"),
            (r#"{{if eq .Name "web" "api"}}yes{{end}}"#, "yes"),
            (r#"{{if and .Name (not .Global)}}yes{{end}}"#, "yes"),
            (r#"{{join .Spec.Args ", "}}"#, "x, y"),
            ("{{.Name | upper}}", "WEB"),
            ("{{with .Spec}}{{len .Args}}{{end}}", "2"),
            ("a  {{- .Name -}}  b", "awebb"),
            (r#"{{"}}"}}"#, "}}"),
            ("{{/* a remark */}}{{.ID}}", "s1"),
            ("{{println .ID}}", "s1\n"),
            ("{{println len .Ports}}", "2\n"),
            ("{{ /* a remark */ }}{{len(.Ports)}}", "2"),
            (r#"{{index .Spec.Labels"b"}}"#, "c"),
            (r"a\n{{- `b` }}\t", "ab\t"),
            ("{{range $p := .Ports}}{{$p.Target}} {{end}}", "80 443 "),
            ("{{range .Spec.None}}x{{else with .Name}}{{.}}{{end}}", "web"),
            ("{{eq (lower .Name) .Name}}", "true"),
        ] {
            assert_eq!(render(template).as_deref(), Ok(expected), "{template}");
        }
    }

    #[test]
    fn an_invalid_template_is_refused() {
        for template in [
            "{{if .Name}}",
            "{{end}}",
            "{{else}}",
            "{{nothing .Name}}",
            "{{.Name",
            "{{$x}}",
            "{{index .Ports 7}}",
            "{{range .Name}}{{end}}",
            "{{(.Name}}",
            "{{\"a}}",
            "{{}}",
            "{{println}}",
            "{{$x := .Name}}",
            "{{template \"t\"}}",
        ] {
            assert!(render(template).is_err(), "{template}");
        }
    }

    #[test]
    fn columns_keep_their_text_and_functions() {
        let columns =
            Template::parse(r"{{.Name}}: {{.Slot}}\t[{{upper .Name}}]").unwrap().columns();
        let row = json!({ "Name": "web", "Slot": 2 });
        let cells = columns
            .iter()
            .map(|cell| [cell.heading(str::to_uppercase), cell.render(&row).unwrap()]);
        assert_eq!(Vec::from_iter(cells), [["NAME: SLOT", "web: 2"], ["[NAME]", "[WEB]"]]);
    }
}
