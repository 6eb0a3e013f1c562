//! Parses examples in documents that tests run: blocks marked `console run`, and the files that
//! they need.
//!
//! An example is a line `$ COMMAND` and its output. In the output, `…` matches any text, and a line
//! with only `…` matches any number of lines.
//!
//! What only a test needs is in HTML comments, which readers do not see. A comment may have whole
//! blocks, and `<!-- test: OLD => NEW -->` replaces a text in all of the page.

/// Applies the page's replacements, such as that of an application's image by a simulated one.
pub fn as_tested(page: &str) -> String {
    let replacements = page.lines().filter_map(|line| {
        line.strip_prefix("<!-- test: ")?.strip_suffix(" -->")?.split_once(" => ")
    });
    replacements.fold(page.to_owned(), |text, (old, new)| text.replace(old, new))
}

/// The examples of a page: each command with its expected output.
pub fn examples(page: &str) -> Vec<(String, Vec<String>)> {
    examples_marked(page, "console run")
}

/// The examples in the blocks that begin with this mark.
pub fn examples_marked(page: &str, mark: &str) -> Vec<(String, Vec<String>)> {
    let mut found: Vec<(String, Vec<String>)> = Vec::new();
    let mut inside = false;
    for line in page.lines() {
        match (inside, line.strip_prefix("$ ")) {
            (false, _) => inside = line.strip_prefix("```") == Some(mark),
            (true, _) if line == "```" => inside = false,
            (true, Some(command)) => found.push((command.to_owned(), Vec::new())),
            (true, None) => found.last_mut().expect("a command first").1.push(line.to_owned()),
        }
    }
    found
}

/// The files of a page, blocks marked `file=NAME` behind their language: each name with its
/// content.
pub fn files(page: &str) -> Vec<(String, String)> {
    let mut found: Vec<(String, String)> = Vec::new();
    let mut inside = false;
    for line in page.lines() {
        let name = line.strip_prefix("```").and_then(|rest| rest.split_once(" file="));
        match (inside, name) {
            (false, Some((_, name))) => {
                found.push((name.to_owned(), String::new()));
                inside = true;
            }
            (false, None) => {}
            (true, _) if line == "```" => inside = false,
            (true, _) => found.last_mut().expect("a name first").1.extend([line, "\n"]),
        }
    }
    found
}

/// Whether a line matches a pattern, in which `…` matches any text.
fn line_matches(pattern: &str, line: &str) -> bool {
    let mut parts = pattern.trim_end().split('…');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = line.trim_end().strip_prefix(first) else { return false };
    let mut parts: Vec<_> = parts.collect();
    let Some(last) = parts.pop() else { return rest.is_empty() };
    for part in parts {
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.ends_with(last)
}

/// Whether lines match the patterns, in which a line with only `…` matches any number of lines.
pub fn lines_match(patterns: &[String], lines: &[&str]) -> bool {
    match (patterns.split_first(), lines.split_first()) {
        (None, _) => lines.is_empty(),
        (Some((pattern, others)), _) if pattern == "…" => {
            (0..=lines.len()).any(|skipped| lines_match(others, &lines[skipped..]))
        }
        (Some(_), None) => false,
        (Some((pattern, patterns)), Some((line, lines))) => {
            line_matches(pattern, line) && lines_match(patterns, lines)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_blocks_with_a_name() {
        let page = "```yaml\na: 1\n```\n\n```yaml file=b.yaml\nb:\n  c: 2\n```\nend\n";
        assert_eq!(files(page), [("b.yaml".to_owned(), "b:\n  c: 2\n".to_owned())]);
    }

    #[test]
    fn patterns_match_lines() {
        for (pattern, line, expected) in [
            ("State:       active", "State:       active", true),
            ("ID: …", "ID: abc", true),
            ("… * manager", "abc * manager", true),
            ("a…b…c", "a1b2c", true),
            ("a…b…c", "a1c2b", false),
            ("a", "ab", false),
        ] {
            assert_eq!(line_matches(pattern, line), expected, "{pattern:?} {line:?}");
        }
        let owned =
            |lines: &[&str]| lines.iter().map(|line| (*line).to_owned()).collect::<Vec<_>>();
        assert!(lines_match(&owned(&["a", "…", "z"]), &["a", "b", "c", "z"]));
        assert!(!lines_match(&owned(&["a", "…", "z"]), &["a", "b"]));
        assert!(!lines_match(&owned(&["a"]), &["a", "b"]));
    }
}
