//! The names of the data that backups have. A volume has its own name. A host path is
//! `SERVICE:/PATH`, and a dump that cannot be filed under a volume is `SERVICE:dump`.

use std::path::{Component, Path, PathBuf};

use crate::volumes::is_valid_name;

const DUMP: &str = "dump";

/// Builds the data name `SERVICE:PATH` of a host path that a service writes to.
pub fn of_path(service: &str, path: &str) -> String {
    format!("{service}:{}", Path::new(path).components().collect::<PathBuf>().display())
}

/// Normalizes a data name to the form that backups use, without a trailing slash in a host path.
pub fn normalized(name: &str) -> String {
    match name.split_once(':').filter(|_| path(name).is_some()) {
        Some((service, path)) => of_path(service, path),
        None => name.to_owned(),
    }
}

/// Builds the data name of a service's dump.
pub fn of_dump(service: &str) -> String {
    format!("{service}:{DUMP}")
}

/// Returns the service part of a data name, or `None` if it names a volume.
pub fn service(name: &str) -> Option<&str> {
    Some(name.split_once(':')?.0)
}

/// Returns whether a data name stands for a volume, and not for a service's host path or dump.
pub fn is_volume(name: &str) -> bool {
    service(name).is_none()
}

/// Returns the host path in a data name, provided that it is [plain](is_plain_path).
pub fn path(name: &str) -> Option<&Path> {
    let path = Path::new(name.split_once(':').filter(|(service, _)| is_valid_name(service))?.1);
    is_plain_path(path).then_some(path)
}

/// Whether a data name can have this path: it is absolute, is not `/`, and has no `..`.
pub fn is_plain_path(path: &Path) -> bool {
    let is_direct = path.components().all(|part| part != Component::ParentDir);
    path.is_absolute() && path.parent().is_some() && is_direct
}

/// Whether the name is that of a host path that has this one, or is it.
pub fn contains(name: &str, inner: impl AsRef<Path>) -> bool {
    path(name).is_some_and(|path| inner.as_ref().starts_with(path))
}

/// Returns whether the text is a valid data name: `VOLUME`, `SERVICE:/PATH` or `SERVICE:dump`.
pub fn is_valid(name: &str) -> bool {
    let is_dump = |(service, rest)| is_valid_name(service) && rest == DUMP;
    is_valid_name(name) || path(name).is_some() || name.split_once(':').is_some_and(is_dump)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_leads_only_to_a_plain_absolute_path() {
        assert_eq!(normalized("db:/srv//a:b/"), "db:/srv/a:b");
        assert_eq!(path("db:/srv/a:b"), Some(Path::new("/srv/a:b")));
        for name in ["data", "db:dump", "db:/", "db:srv", "db:/srv/../etc", ":/srv", "/srv"] {
            assert_eq!(path(name), None, "{name}");
            assert_eq!(is_valid(name), matches!(name, "data" | "db:dump"), "{name}");
        }
    }

    #[test]
    fn paths_are_compared_by_their_parts() {
        assert!(contains("db:/srv/shop", "/srv/shop/") && contains("db:/srv/shop", "/srv/shop/a"));
        assert!(
            !contains("db:/srv/shop", "/srv/shop-private") && !contains("db:/srv/shop", "/srv")
        );
    }
}
