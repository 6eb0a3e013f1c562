//! Checks a JSON value against the part of OpenAPI 2 that Docker's description uses.
//!
//! The check is strict: an object may have only the fields that its schema lists.

use std::collections::{BTreeMap, BTreeSet};

use regex_lite::Regex;
use serde_json::{Value, json};

/// The end of a difference that is a field or a word which the schema does not have.
pub const UNKNOWN: &str = ".unknown";

/// Each difference as the fields that lead to it from `name`, and what is wrong there.
pub fn differences(file: &Value, schema: &Value, name: &str, value: &Value) -> BTreeSet<String> {
    let mut check = Check { file, found: BTreeSet::new() };
    check.value(schema, name, value);
    check.found
}

pub fn fields(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn elements(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

struct Check<'a> {
    file: &'a Value,
    found: BTreeSet<String>,
}

impl<'a> Check<'a> {
    fn value(&mut self, schema: &'a Value, path: &str, value: &Value) {
        let schema = self.resolve(schema);
        if value.is_null() && schema["x-nullable"] == true {
            return;
        }
        let problems = problems(schema, value).into_iter();
        self.found.extend(problems.map(|problem| format!("{path}.{problem}")));
        // The position in a list does not matter.
        elements(value).for_each(|element| self.value(&schema["items"], path, element));
        if value.is_object() {
            self.object(schema, path, value);
        }
    }

    fn object(&mut self, schema: &'a Value, path: &str, object: &Value) {
        let properties = self.properties(schema);
        let others = Some(&schema["additionalProperties"]).filter(|others| others.is_object());
        for (name, value) in fields(object) {
            let path = format!("{path}.{name}");
            if let Some(schema) = properties.get(name).copied().or(others) {
                self.value(schema, &path, value);
            } else if !properties.is_empty() {
                self.found.insert(format!("{path}{UNKNOWN}"));
            }
        }
    }

    /// The fields of an object, with those of the schemas that it consists of.
    fn properties(&self, schema: &'a Value) -> BTreeMap<&'a String, &'a Value> {
        let parts = elements(&schema["allOf"]).flat_map(|part| self.properties(self.resolve(part)));
        parts.chain(fields(&schema["properties"])).collect()
    }

    /// Follows references. What stands beside one does not count.
    fn resolve(&self, schema: &'a Value) -> &'a Value {
        let Some(reference) = schema["$ref"].as_str() else { return schema };
        let target = self.file.pointer(reference.trim_start_matches('#'));
        self.resolve(target.unwrap_or_else(|| panic!("{reference} is not defined")))
    }
}

/// Returns the ways in which a value violates its schema, without descending into its fields and
/// elements.
fn problems(schema: &Value, value: &Value) -> Vec<String> {
    let mut problems = Vec::new();
    let mut types = elements(&schema["type"]).chain([&schema["type"]]).filter_map(Value::as_str);
    if !schema["type"].is_null() && !types.any(|name| has_type(value, name)) {
        problems.push(type_name(value).to_owned());
    }
    if schema["enum"].as_array().is_some_and(|words| !words.contains(value)) {
        problems.push(format!("{}{UNKNOWN}", value.as_str().unwrap_or_default()));
    }

    if let Some(object) = value.as_object() {
        let required = elements(&schema["required"]).filter_map(Value::as_str);
        let missing = required.filter(|name| !object.contains_key(*name));
        problems.extend(missing.map(|name| format!("{name:?} is a required property")));
    }

    let format = schema["format"].as_str().unwrap_or_default();
    if let Some(number) = value.as_f64() {
        let is_too_large = schema["maximum"].as_f64().is_some_and(|maximum| number > maximum);
        if is_too_large || (format.starts_with("uint") && number < 0.0) {
            problems.push(format!("{value} is out of range"));
        }
    }

    if let Some(text) = value.as_str() {
        let pattern = schema["pattern"].as_str().map(|pattern| Regex::new(pattern).unwrap());
        if pattern.is_some_and(|pattern| !pattern.is_match(text)) {
            problems.push(format!("{value} does not match its pattern"));
        }
        if format == "dateTime" && text.parse::<jiff::Timestamp>().is_err() {
            problems.push(format!("{value} is not a time"));
        }
    }
    problems
}

fn has_type(value: &Value, name: &str) -> bool {
    match name {
        "integer" => value.is_i64() || value.is_u64(),
        "boolean" => value.is_boolean(),
        "array" => value.is_array(),
        _ => type_name(value) == name,
    }
}

fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "list",
        Value::Object(_) => "object",
    }
}

#[test]
fn every_kind_of_difference_is_found() {
    let file = json!({
        "Named": { "properties": { "Name": { "type": "string", "pattern": "^[a-z]+$" } } },
        "Port": {
            "type": "object",
            "required": ["Name"],
            "allOf": [{ "$ref": "#/Named" }],
            "properties": {
                "Number": { "type": "integer", "format": "uint16", "maximum": 9 },
                "Mode": { "type": "string", "enum": ["host"], "x-nullable": true },
                "Since": { "type": "string", "format": "dateTime" },
                "Labels": { "type": "object", "additionalProperties": { "type": "string" } },
            },
        },
    });
    let schema = json!({ "type": "array", "items": { "$ref": "#/Port" } });

    for (port, expected) in [
        (json!({ "Name": "a", "Number": 9, "Mode": null, "Since": "2026-01-01T00:00:00Z" }), ""),
        (json!({}), r#"ports."Name" is a required property"#),
        (json!({ "Name": "A" }), r#"ports.Name."A" does not match its pattern"#),
        (json!({ "Name": null }), "ports.Name.null"),
        (json!({ "Name": "a", "Other": 1 }), "ports.Other.unknown"),
        (json!({ "Name": "a", "Number": 1.5 }), "ports.Number.number"),
        (json!({ "Name": "a", "Number": 10 }), "ports.Number.10 is out of range"),
        (json!({ "Name": "a", "Number": -1 }), "ports.Number.-1 is out of range"),
        (json!({ "Name": "a", "Mode": "mesh" }), "ports.Mode.mesh.unknown"),
        (json!({ "Name": "a", "Since": "today" }), r#"ports.Since."today" is not a time"#),
        (json!({ "Name": "a", "Labels": { "x": [] } }), "ports.Labels.x.list"),
    ] {
        let found = differences(&file, &schema, "ports", &json!([port]));
        assert_eq!(found.into_iter().collect::<String>(), expected);
    }
}
