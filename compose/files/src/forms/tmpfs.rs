//! An entry of a service's `tmpfs`: `TARGET[:size=64m,mode=1777,…]`.

use skep_input::{InvalidValue, quantities::memory_bytes};

/// Options that engines apply to every tmpfs.
const DEFAULTS: [&str; 5] = ["", "defaults", "nosuid", "nodev", "rprivate"];

/// A parsed entry.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Tmpfs<'t> {
    pub target: &'t str,
    pub has_options: bool,
    pub size_bytes: i64,
    pub mode: u32,
    pub read_only: bool,
    /// `exec` or `noexec`, the only mount options that engines accept for a task.
    pub exec: Option<&'t str>,
    /// Options with which an engine would reject the task.
    pub unsupported: Vec<&'t str>,
}

pub fn parse(text: &str) -> Result<Tmpfs<'_>, InvalidValue> {
    let (target, options) = text.split_once(':').unwrap_or((text, ""));
    let mut tmpfs = Tmpfs { target, has_options: !options.is_empty(), ..Tmpfs::default() };
    for option in options.split(',').filter(|option| !DEFAULTS.contains(option)) {
        let invalid =
            |advice: &str| InvalidValue::new(format!("invalid tmpfs option '{option}': {advice}"));
        match option.split_once('=') {
            Some(("size", size)) if !size.ends_with('%') => {
                tmpfs.size_bytes =
                    memory_bytes(size).map_err(|cause| invalid(&cause.to_string()))?;
            }
            Some(("mode", mode)) => {
                tmpfs.mode = u32::from_str_radix(mode, 8)
                    .map_err(|_| invalid("write an octal mode such as 1777"))?;
            }
            None if matches!(option, "ro" | "rw") => tmpfs.read_only = option == "ro",
            None if matches!(option, "exec" | "noexec") => tmpfs.exec = Some(option),
            _ => tmpfs.unsupported.push(option),
        }
    }
    Ok(tmpfs)
}
