use std::collections::BTreeMap;

use serde::Deserialize;

use super::*;

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Spec {
    name: String,
    labels: BTreeMap<String, String>,
    replicas: Option<u64>,
    #[serde(rename = "TTY")]
    tty: bool,
    args: Vec<String>,
    mounts: Vec<Mount>,
    inner: Inner,
    ratio: f32,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename = "mount.Mount", rename_all = "PascalCase")]
struct Mount {
    size: i32,
}

#[derive(Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Inner {
    port: u32,
    more: Option<Box<Inner>>,
}

fn error(text: &str) -> String {
    read::<Spec>(text.as_bytes()).unwrap_err().to_string()
}

#[test]
fn keys_match_whatever_their_case_and_null_is_nothing() {
    let text = r#" {
        "NAME": "a", "name": "web", "Labels": {"a": null, "b": "\u00fc"}, "replicas": 3, "tty": true,
        "Args": ["x", null, "\"y\""], "Mounts": [null, {"size": -1, "Size": 2}], "Inner": {"more": {"PORT": 80}},
        "Ratio": 1e-1, "Unknown": [{"Name": 1}], "Name": null
    } "#;
    let expected = Spec {
        name: "web".into(),
        labels: [("a".into(), String::new()), ("b".into(), "ü".into())].into(),
        replicas: Some(3),
        tty: true,
        args: vec!["x".into(), String::new(), "\"y\"".into()],
        mounts: vec![Mount::default(), Mount { size: 2 }],
        inner: Inner { port: 0, more: Some(Box::new(Inner { port: 80, more: None })) },
        ratio: 0.1,
    };
    assert_eq!(read::<Spec>(text.as_bytes()), Ok(expected));
    assert_eq!(read::<Spec>(b"null"), Ok(Spec::default()));
    let nothing =
        br#"{"Labels": null, "Replicas": null, "Args": null, "Mounts": null, "Inner": null}"#;
    assert_eq!(read::<Spec>(nothing), Ok(Spec::default()));
    assert_eq!(read::<Spec>(b"{\"Name\": \"\xff\"}").unwrap().name, "\u{fffd}");
}

#[test]
fn a_wrong_type_is_told_with_its_field() {
    for (text, expected) in [
        (r#"{"replicas": "3"}"#, "string into Go struct field Spec.Replicas of type uint64"),
        (r#"{"Replicas": 3.0}"#, "number 3.0 into Go struct field Spec.Replicas of type uint64"),
        (r#"{"Replicas": -1}"#, "number -1 into Go struct field Spec.Replicas of type uint64"),
        (r#"{"Name": 1}"#, "number into Go struct field Spec.Name of type string"),
        (r#"{"TTY": "yes"}"#, "string into Go struct field Spec.TTY of type bool"),
        (
            r#"{"Labels": ["a"]}"#,
            "array into Go struct field Spec.Labels of type map[string]string",
        ),
        (r#"{"Labels": {"a": 1}}"#, "number into Go struct field Spec.Labels of type string"),
        (r#"{"Args": "a b"}"#, "string into Go struct field Spec.Args of type []string"),
        (r#"{"Mounts": {}}"#, "object into Go struct field Spec.Mounts of type []mount.Mount"),
        (
            r#"{"Mounts": [{"Size": true}]}"#,
            "bool into Go struct field Mount.Mounts.Size of type int",
        ),
        (r#"{"Inner": true}"#, "bool into Go struct field Spec.Inner of type swarm.Inner"),
        (
            r#"{"Inner": {"More": {"Port": 4294967296}}}"#,
            "number 4294967296 into Go struct field Inner.Inner.More.Port of type uint32",
        ),
        ("[]", "array into Go value of type swarm.Spec"),
    ] {
        assert_eq!(error(text), format!("json: cannot unmarshal {expected}"), "{text}");
    }
}

#[test]
fn text_that_is_no_json_is_told_in_the_usual_words() {
    for (text, expected) in [
        ("", "got EOF while reading request body"),
        (" \n", "got EOF while reading request body"),
        (r#"{"Name": "a"#, "unexpected EOF"),
        ("{", "unexpected EOF"),
        ("{} {}", "unexpected content after JSON"),
        ("x", "invalid character 'x' looking for beginning of value"),
        ("{Name: 1}", "invalid character 'N' looking for beginning of object key string"),
        (r#"{"Name" 1}"#, "invalid character '1' after object key"),
        (r#"{"Name": 1 "#, "unexpected EOF"),
        (r#"{"Name": 1; }"#, "invalid character ';' after object key:value pair"),
        (r#"{"Name": 1,}"#, "invalid character '}' looking for beginning of object key string"),
        ("{\n\"Args\": [1 2]}", "invalid character '2' after array element"),
        (r#"{"Args": [1,]}"#, "invalid character ']' looking for beginning of value"),
        (r#"{"Name": "\x"}"#, "invalid character 'x' in string escape code"),
    ] {
        assert_eq!(error(text), expected, "{text}");
    }
}

/// Any input gives a value or an error, and deep nesting does not overflow the stack.
#[test]
fn no_bytes_are_too_much() {
    let deep = 1_000_000;
    let unknown =
        format!(r#"{{"Unknown": {}{}, "Name": "a"}}"#, "[".repeat(deep), "]".repeat(deep));
    assert_eq!(read::<Spec>(unknown.as_bytes()).unwrap().name, "a");
    let nested = |depth| r#"{"More": "#.repeat(depth) + "{}" + &"}".repeat(depth);
    assert!(read::<Inner>(nested(100).as_bytes()).is_ok());
    let error = read::<Inner>(nested(1_000).as_bytes()).unwrap_err();
    assert_eq!(error.to_string(), "exceeded max depth");

    let whole = br#"{"Name": "a\u00fc\ud800", "Labels": {"b": "c"}, "Mounts": [{"Size": 1e5}], "Args": [null], "Ratio": 0.5}"#;
    for place in 0..whole.len() {
        for byte in [0, b'"', b'{', b'}', b'[', b']', b',', b':', b'\\', b'0', b'-', 0xff] {
            let mut bytes = whole.to_vec();
            bytes[place] = byte;
            let _ = read::<Spec>(&bytes);
            let _ = read::<Spec>(&bytes[..place]);
        }
    }
}
