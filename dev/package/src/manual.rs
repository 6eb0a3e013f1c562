//! The manual in a package: its pages as they are, and man pages of the generated reference.

use std::{fs, io, path::Path};

use crate::content::InstalledFile;

/// The files, with their paths below `prefix`.
pub fn files(workspace: &Path, prefix: &str) -> io::Result<Vec<InstalledFile>> {
    let mut files = Vec::new();
    let mut add = |path: String, data| {
        files.push(InstalledFile { path: format!("{prefix}/share/{path}"), mode: 0o644, data })
    };
    let mut waiting = Vec::from(["docs", "deploy/monitoring", "CHANGELOG.md"].map(String::from));
    while let Some(name) = waiting.pop() {
        let path = workspace.join(&name);
        if path.is_dir() {
            for entry in fs::read_dir(path)? {
                waiting.push(format!("{name}/{}", entry?.file_name().display()));
            }
            continue;
        }
        if let Some((title, section)) = man_name(&name) {
            let page = man_page(&title, section, &fs::read_to_string(&path)?);
            add(format!("man/man{section}/{title}.{section}"), page.into_bytes());
        }
        add(format!("doc/skep/{name}"), fs::read(path)?);
    }
    files.sort_by(|one, other| one.path.cmp(&other.path));
    Ok(files)
}

/// The title and the section, if the page describes commands.
fn man_name(path: &str) -> Option<(String, u8)> {
    match path.strip_prefix("docs/reference/")?.strip_suffix(".md")? {
        "skepd" => Some(("skepd".to_owned(), 8)),
        "skep/README" => Some(("skep".to_owned(), 1)),
        name => Some((format!("skep-{}", name.strip_prefix("skep/")?), 1)),
    }
}

/// Converts the few forms of Markdown that the generated pages have.
fn man_page(title: &str, section: u8, page: &str) -> String {
    let mut lines = page.lines().skip_while(|line| !line.starts_with("# ")).skip(2);
    let summary = text(lines.next().unwrap_or_default());
    let body = Vec::from_iter(lines.map(man_line)).join("\n");
    format!(
        ".TH {} {section} \"\" \"Skep {}\"\n.SH NAME\n{title} \\- {summary}\n.SH DESCRIPTION\n{body}\n",
        title.to_uppercase(),
        env!("CARGO_PKG_VERSION")
    )
}

fn man_line(line: &str) -> String {
    let item = |name, help| format!(".TP\n\\fB{}\\fR\n{}", text(name), text(help));
    if let Some((option, help)) = line.strip_prefix("- `").and_then(|rest| rest.split_once("`: ")) {
        return item(option, help);
    }
    if let Some((name, rest)) = line.strip_prefix("- [").and_then(|rest| rest.split_once("](")) {
        return item(name, rest.split_once("): ").unwrap_or_default().1);
    }
    match line.split_once(' ').unwrap_or((line, "")) {
        ("##", heading) => format!(".SH {}", text(heading)),
        ("###", heading) => format!(".SS {}", text(heading)),
        ("```text", _) => ".nf".to_owned(),
        ("```", _) => ".fi".to_owned(),
        ("", "") => ".PP".to_owned(),
        _ => text(line),
    }
}

/// Text that roff prints as it is, also at the start of a line.
fn text(markdown: &str) -> String {
    let plain = markdown.replace(r"\*", "*").replace(r"\<", "<").replace('`', "");
    format!(r"\&{}", plain.replace('\\', r"\e").replace('-', r"\-").replace('\'', r"\(aq"))
}
