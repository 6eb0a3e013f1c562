//! The table of fields in docs/stacks.md matches the code.

use std::{fmt::Write as _, fs, path::Path};

use skep_stack::fields::{FIELDS, Field, Support};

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
fn the_page_has_every_field() {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name("docs").join("stacks.md");
    let page = fs::read_to_string(page).unwrap();
    let expected = tables();
    assert!(page.contains(&expected), "docs/stacks.md should have:\n{expected}");
}

fn tables() -> String {
    // A field belongs to the longest matching prefix.
    let section = |field: &Field| {
        let fitting = SECTIONS.iter().filter(|(_, prefix)| field.path.starts_with(prefix));
        fitting.max_by_key(|(_, prefix)| prefix.len()).map(|(heading, _)| *heading)
    };
    let mut text = String::new();
    for (heading, prefix) in SECTIONS {
        writeln!(text, "### {heading}\n\n| fields | support | |\n|---|---|---|").unwrap();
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
        let name = format!("`{}`", &field.path[prefix.len()..]);
        match rows.iter_mut().find(|(known, _)| *known == support) {
            Some((_, names)) => write!(names, ", {name}").unwrap(),
            None => rows.push((support, name)),
        }
    }
    rows
}
