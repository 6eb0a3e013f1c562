//! A Go template, in the strict and in the lenient dialect.

use skep_template::{Dialect, parse};

struct Names<const IS_STRICT: bool>;

impl<const STRICT: bool> Dialect for Names<STRICT> {
    const IS_STRICT: bool = STRICT;

    fn has_function(&self, name: &str) -> bool {
        name != "x"
    }

    fn has_field(&self, path: &[&str]) -> bool {
        !path.contains(&"X")
    }
}

/// An error points at an action, and what is valid in the strict dialect is valid in the other.
pub fn run(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let [strict, lenient] =
        [parse(&text, &Names::<true>), parse(&text, &Names::<false>)].map(Result::err);
    for error in strict.iter().chain(&lenient) {
        assert!(text[error.at..].starts_with("{{"), "{error:?}");
    }
    assert!(strict.is_some() || lenient.is_none(), "{lenient:?}");
    strict.is_none()
}

pub fn seeds() -> Vec<Vec<u8>> {
    let texts = [
        "{{.Service.Name}}-{{ .Task.Slot }} {{- /* comment */ -}} ä",
        r#"{{if eq .A "b\n\u00e4"}}1{{else if not (.B | len)}}2{{else}}{{`raw`}}{{end}}"#,
        "{{range $i, $v := .List}}{{$v.Name}}{{break}}{{else}}{{$.A}}{{end}}",
        "{{with $a := index .Labels 'c' 0x1f -1.5e3 true nil}}{{$a = (f .).B}}{{end}}",
        r#"{{define "a"}}{{.}}{{end}}{{template "a" .}}{{block "b" .}}{{end}}"#,
    ];
    texts.map(Vec::from).into()
}
