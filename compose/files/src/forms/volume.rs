//! The short syntax of a mount: `[SOURCE:]TARGET[:OPTIONS]`.

use skep_input::InvalidValue;

use crate::tree::Node;

/// The parts of a short form. A drive letter of Windows is part of its path.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Short<'t> {
    /// `None` for an anonymous volume.
    pub source: Option<&'t str>,
    pub target: &'t str,
    pub options: Option<&'t str>,
}

pub fn short(text: &str) -> Result<Short<'_>, InvalidValue> {
    let mut parts = Vec::new();
    let mut start = 0;
    for (at, _) in text.match_indices(':') {
        let part = &text[start..at];
        if !is_windows_path(&text[start..]) || part.len() > 1 {
            parts.push(part);
            start = at + 1;
        }
    }
    parts.push(&text[start..]);
    if parts.iter().any(|part| part.is_empty()) {
        return Err(InvalidValue::new(format!(
            "'{text}': write SOURCE:TARGET or SOURCE:TARGET:ro"
        )));
    }
    match parts.as_slice() {
        [target] => Ok(Short { target, ..Short::default() }),
        [source, target] => Ok(Short { source: Some(source), target, options: None }),
        [source, target, options] => {
            Ok(Short { source: Some(source), target, options: Some(options) })
        }
        _ => Err(InvalidValue::new(format!(
            "'{text}': too many colons; write SOURCE:TARGET or SOURCE:TARGET:ro"
        ))),
    }
}

/// Whether a source is a path of the node, and not the name of a volume.
pub fn is_path(source: &str) -> bool {
    source.starts_with(['.', '/', '~']) || source.starts_with(r"\\") || is_windows_path(source)
}

/// A path that begins with a drive letter. With a slash, it would be a volume with a short name.
pub fn is_windows_path(path: &str) -> bool {
    matches!(path.as_bytes(), [drive, b':', b'\\', ..] if drive.is_ascii_alphabetic())
}

/// Returns the target of a mount, which identifies the mount when files are merged.
pub fn target(node: &Node) -> Option<&str> {
    match node.as_text() {
        Some(text) => short(text).ok().map(|short| short.target),
        None => node.get("target")?.as_text(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_forms() {
        for (text, source, target, options) in [
            ("/data", None, "/data", None),
            ("data:/data", Some("data"), "/data", None),
            ("./a:/b:ro,rslave", Some("./a"), "/b", Some("ro,rslave")),
            ("a:/data", Some("a"), "/data", None),
            (r"C:\a:D:\b:ro", Some(r"C:\a"), r"D:\b", Some("ro")),
        ] {
            assert_eq!(short(text), Ok(Short { source, target, options }), "{text}");
        }
        for text in ["", ":/a", "a:", "a::b", "a:/b:ro:x"] {
            assert!(short(text).is_err(), "{text}");
        }
    }

    #[test]
    fn paths_and_names_of_volumes() {
        for path in ["./a", "/a", "~/a", "..", r"C:\a", r"\\.\pipe\x"] {
            assert!(is_path(path), "{path}");
        }
        assert!(!is_path("data"));
        assert!(!is_path("a"));
    }
}
