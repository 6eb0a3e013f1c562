//! Finds the file that turns forwarding off at each boot, and at each `sysctl --system`.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use super::forwarding::GLOBAL_SYSCTL;

/// The folders of sysctl configuration files. A file hides those with the same name in later
/// folders.
const FOLDERS: [&str; 4] =
    ["etc/sysctl.d", "run/sysctl.d", "usr/local/lib/sysctl.d", "usr/lib/sysctl.d"];
const LAST_FILE: &str = "etc/sysctl.conf";
/// Another name of [`GLOBAL_SYSCTL`].
const ALL_INTERFACES: &str = "net.ipv4.conf.all.forwarding";
const EACH_INTERFACE: &str = "net.ipv4.conf.*.forwarding";

/// Returns the last configuration file that sets this sysctl, if that file sets it to 0. This does
/// blocking I/O.
pub fn turning_off(sysctl: &str) -> Option<String> {
    Some(find(Path::new("/"), sysctl)?.display().to_string())
}

fn find(root: &Path, sysctl: &str) -> Option<PathBuf> {
    let mut by_name = BTreeMap::new();
    for folder in FOLDERS {
        for entry in fs::read_dir(root.join(folder)).into_iter().flatten().flatten() {
            by_name.entry(entry.file_name()).or_insert_with(|| entry.path());
        }
    }
    let files = by_name.into_values().filter(|path| path.extension() == Some("conf".as_ref()));
    let (path, is_off) = files.chain([root.join(LAST_FILE)]).rev().find_map(|path| {
        let is_off = last_value(&fs::read_to_string(&path).ok()?, sysctl)? == "0";
        Some((path, is_off))
    })?;
    is_off.then_some(path)
}

fn last_value<'t>(text: &'t str, sysctl: &str) -> Option<&'t str> {
    let dotted = |name: &str| name.replace('/', ".");
    text.lines().rev().find_map(|line| {
        let (name, value) = line.split_once('=')?;
        let name = dotted(name.trim().trim_start_matches('-'));
        let is_alias = name == EACH_INTERFACE || name == ALL_INTERFACES && sysctl == GLOBAL_SYSCTL;
        (is_alias || name == dotted(sysctl)).then_some(value.trim())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_file_that_sets_the_sysctl_counts() {
        let (off, on) = ("net.ipv4.ip_forward = 0", "net.ipv4.ip_forward=1");
        let (early, late) = ("etc/sysctl.d/10-a.conf", "etc/sysctl.d/90-b.conf");
        for (files, expected) in [
            (&[(early, on), (late, off)][..], Some(late)),
            (&[(early, off), (late, on)], None),
            (&[(early, off), (late, "# net.ipv4.ip_forward=1")], Some(early)),
            (&[(early, "-net/ipv4/conf/all/forwarding=0")], Some(early)),
            (&[(early, "net.ipv4.conf.eth0.forwarding=0")], None),
            (&[(late, on), (LAST_FILE, off)], Some(LAST_FILE)),
            (&[(late, ""), ("usr/lib/sysctl.d/90-b.conf", off)], None),
            (&[("etc/sysctl.d/90-b.conf.old", off)], None),
        ] {
            let root = tempfile::tempdir().unwrap();
            for (name, text) in files {
                let path = root.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            let expected = expected.map(|name| root.path().join(name));
            assert_eq!(find(root.path(), GLOBAL_SYSCTL), expected, "{files:?}");
        }
    }
}
