//! The table of fields in the manual matches the code.

use std::fmt::Write as _;

use skep_compose::fields::{FIELDS, Field, Support, UnderUp};

const INTRODUCTION: &str = "\
# Compose fields

Every field of the Compose specification, compared with `docker stack deploy` of Docker 28.
`*` stands for a name of yours. Any other field is an error, unless its name begins with `x-`.

- **same**: both do the same.
- **more**: Skep supports it, and Docker refuses or ignores it.
- **not possible**: it has no effect, and `deploy` prints a warning with the line.

The last column says what [`skep up`](../guides/compose.md) does, where that differs:

- **harmless**: it has no effect, and the dry run says so.
- **refused**: the application would behave differently, so it needs `--ignore` with the last part of its name.
";
/// A longer list of fields continues in another row.
const NAMES_CHARS_MAX: usize = 100;

/// The headings of the tables, each with the prefix of its paths.
const SECTIONS: [(&str, &str); 7] = [
    ("Services", "services.*."),
    ("`deploy` of a service", "services.*.deploy."),
    ("Networks", "networks.*."),
    ("Volumes", "volumes.*."),
    ("Secrets", "secrets.*."),
    ("Configs", "configs.*."),
    ("Others", ""),
];

#[test]
fn the_reference_page_is_current() {
    skep_testkit::reference::assert_current(
        "compose-fields.md",
        &format!("{INTRODUCTION}\n{}", tables()),
    );
}

fn tables() -> String {
    // A field belongs to the longest matching prefix.
    let section = |field: &Field| {
        let fitting = SECTIONS.iter().filter(|(_, prefix)| field.path.starts_with(prefix));
        fitting.max_by_key(|(_, prefix)| prefix.len()).map(|(heading, _)| *heading)
    };
    let mut text = String::new();
    for (heading, prefix) in SECTIONS {
        writeln!(text, "## {heading}\n\n| fields | compared with `docker stack deploy` | note | `skep up`, if different |\n|---|---|---|---|")
            .unwrap();
        let fields = FIELDS.iter().filter(|field| section(field) == Some(heading));
        for (support, names) in rows(fields, prefix) {
            writeln!(text, "| {names} | {support} |").unwrap();
        }
        text.push('\n');
    }
    text.trim_end().to_owned()
}

/// Fields with the same description share a row.
fn rows<'f>(fields: impl Iterator<Item = &'f Field>, prefix: &str) -> Vec<(String, String)> {
    let mut rows: Vec<(String, String)> = Vec::new();
    for field in fields {
        let support = match field.support {
            Support::Same => "same |".to_owned(),
            Support::More("") => "more |".to_owned(),
            Support::More(what) => format!("more | {what}"),
            Support::Impossible { why, instead: "" } => format!("not possible | {why}"),
            Support::Impossible { why, instead } => format!("not possible | {why}; {instead}"),
        };
        let support = match field.under_up() {
            UnderUp::Unchanged => format!("{support} |"),
            UnderUp::Translated(how) => format!("{support} | {how}"),
            UnderUp::Harmless => format!("{support} | harmless"),
            UnderUp::Loss => format!("{support} | refused"),
        };
        let name = format!("`{}`", &field.path[prefix.len()..]);
        match rows
            .iter_mut()
            .find(|(known, names)| *known == support && names.len() < NAMES_CHARS_MAX)
        {
            Some((_, names)) => write!(names, ", {name}").unwrap(),
            None => rows.push((support, name)),
        }
    }
    rows
}
