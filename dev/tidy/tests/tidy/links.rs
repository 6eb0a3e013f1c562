//! The links of the manual, and the pages that programs name, lead somewhere.

use std::{
    fs,
    path::{Path, PathBuf},
};

use regex_lite::Regex;

use crate::workspace::{crates, read, root};

fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("target") && !path.ends_with(".git") {
            found.extend(pages(&path));
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
    found
}

fn has_heading(page: &Path, anchor: &str) -> bool {
    let is_dropped = |letter: char| !letter.is_alphanumeric() && !" -_".contains(letter);
    let text = fs::read_to_string(page).unwrap_or_default().to_lowercase();
    let mut headings = text.lines().filter(|line| line.starts_with('#'));
    headings.any(|line| line.replace(is_dropped, "").trim().replace(' ', "-") == anchor)
}

#[test]
fn every_link_leads_to_its_file_and_heading() {
    let (link, mut broken) = (Regex::new(r"\]\(([^:)#\s]*)(?:#([^)]*))?\)").unwrap(), Vec::new());
    for page in pages(&root()) {
        for found in link.captures_iter(&fs::read_to_string(&page).unwrap()) {
            let target =
                if found[1].is_empty() { page.clone() } else { page.with_file_name(&found[1]) };
            if !found.get(2).map_or(target.exists(), |anchor| has_heading(&target, anchor.as_str()))
            {
                broken.push(format!("{}: {}", page.display(), &found[0]));
            }
        }
    }
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn the_index_has_every_page() {
    let (index, docs) = (read("docs/README.md"), root().join("docs"));
    for page in pages(&docs) {
        let name = page.strip_prefix(&docs).unwrap();
        assert!(
            name.iter().count() != 2 || index.contains(&format!("({})", name.display())),
            "{name:?}"
        );
    }
}

#[test]
fn every_page_that_a_program_names_exists() {
    let mut text = read("deploy/monitoring/alerts.yaml");
    text.extend(crates().iter().flat_map(|one| one.product_sources()).map(|source| source.text));
    let page = Regex::new(r"docs/[\w/-]+\.md").unwrap();
    for found in
        text.lines().filter(|line| line.contains("docs/")).flat_map(|line| page.find_iter(line))
    {
        assert!(root().join(found.as_str()).exists(), "{}", found.as_str());
    }
}
