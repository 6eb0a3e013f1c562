//! The privileges of a container: `security_opt` and `credential_spec`.

use skep_docker_json::{AppArmorOpts, CredentialSpec, Privileges, SeccompOpts};

use super::{payloads::read_file, stack::Stack};
use crate::{
    Error,
    forms::{
        Entry,
        security::{Label, SecurityOption, option},
    },
};

/// Options that swarm mode does not support are ignored, and get a note.
pub fn privileges(
    stack: &Stack,
    service: &Entry,
    credential_spec: Option<CredentialSpec<'static>>,
) -> Result<Privileges<'static>, Error> {
    let mut privileges = Privileges { credential_spec, ..Privileges::default() };
    let Some(options) = service.get("security_opt") else { return Ok(privileges) };
    for entry in options.items()? {
        if let Some(option) = option(entry.text()?) {
            apply(stack, option, &entry, &mut privileges)?;
        }
    }
    Ok(privileges)
}

fn apply(
    stack: &Stack,
    option: SecurityOption,
    entry: &Entry,
    privileges: &mut Privileges<'static>,
) -> Result<(), Error> {
    match option {
        SecurityOption::NoNewPrivileges(on) => privileges.no_new_privileges = Some(on),
        SecurityOption::AppArmorUnconfined => {
            privileges.app_armor = Some(AppArmorOpts { mode: "disabled".into() });
        }
        SecurityOption::SeccompUnconfined => {
            let mode = "unconfined".into();
            privileges.seccomp = Some(SeccompOpts { mode, ..SeccompOpts::default() });
        }
        SecurityOption::SeccompProfile(path) => {
            let profile = read_file(stack, path, entry)?;
            privileges.seccomp = Some(SeccompOpts { mode: "custom".into(), profile });
        }
        SecurityOption::SELinuxDisabled => {
            privileges.selinux_context.get_or_insert_default().disable = true;
        }
        SecurityOption::SELinux(label, value) => {
            let context = privileges.selinux_context.get_or_insert_default();
            let field = match label {
                Label::User => &mut context.user,
                Label::Role => &mut context.role,
                Label::Type => &mut context.kind,
                Label::Level => &mut context.level,
            };
            *field = value.to_owned().into();
        }
    }
    Ok(())
}
