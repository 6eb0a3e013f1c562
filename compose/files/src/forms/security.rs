//! Entries of `security_opt`, such as `seccomp:unconfined` or `label=type:spc_t`.

/// An option that swarm mode supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecurityOption<'t> {
    NoNewPrivileges(bool),
    AppArmorUnconfined,
    SeccompUnconfined,
    /// The path to a profile.
    SeccompProfile(&'t str),
    SELinuxDisabled,
    SELinux(Label, &'t str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Label {
    User,
    Role,
    Type,
    Level,
}

/// Parses an option. `None` if swarm mode does not support it.
pub fn option(text: &str) -> Option<SecurityOption<'_>> {
    let (name, value) = text.split_once(['=', ':']).unwrap_or((text, ""));
    Some(match (name, value) {
        ("no-new-privileges", "" | "true") => SecurityOption::NoNewPrivileges(true),
        ("no-new-privileges", "false") => SecurityOption::NoNewPrivileges(false),
        ("apparmor", "unconfined") => SecurityOption::AppArmorUnconfined,
        ("seccomp", "unconfined") => SecurityOption::SeccompUnconfined,
        ("seccomp", path) if !path.is_empty() => SecurityOption::SeccompProfile(path),
        ("label", "disable") => SecurityOption::SELinuxDisabled,
        ("label", label) => {
            let (name, value) = label.split_once(':')?;
            let label = match name {
                "user" => Label::User,
                "role" => Label::Role,
                "type" => Label::Type,
                "level" => Label::Level,
                _ => return None,
            };
            SecurityOption::SELinux(label, value)
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::{SecurityOption as Is, *};

    #[test]
    fn both_separators_are_in_use() {
        for (text, expected) in [
            ("no-new-privileges", Some(Is::NoNewPrivileges(true))),
            ("no-new-privileges:true", Some(Is::NoNewPrivileges(true))),
            ("no-new-privileges=false", Some(Is::NoNewPrivileges(false))),
            ("apparmor=unconfined", Some(Is::AppArmorUnconfined)),
            ("apparmor:docker-mine", None),
            ("seccomp:unconfined", Some(Is::SeccompUnconfined)),
            ("seccomp=./profile.json", Some(Is::SeccompProfile("./profile.json"))),
            ("label:disable", Some(Is::SELinuxDisabled)),
            ("label=type:spc_t", Some(Is::SELinux(Label::Type, "spc_t"))),
            ("label:level:s0:c1,c2", Some(Is::SELinux(Label::Level, "s0:c1,c2"))),
            ("systempaths=unconfined", None),
        ] {
            assert_eq!(option(text), expected, "{text}");
        }
    }
}
