//! How the container that loads a dump differs from that of the service. Pure.

use std::path::Path;

use skep_proto::{
    skep::DrillCommand,
    swarmkit::{Mount, mount::Type},
};

/// The official images of databases run the scripts in this folder when they create a database.
const INIT_SCRIPTS: &str = "/docker-entrypoint-initdb.d";
/// With one of these variables, the container does not know the password of MySQL's root.
const HIDING_VARIABLES: [&str; 3] =
    ["MARIADB_RANDOM_ROOT_PASSWORD", "MYSQL_RANDOM_ROOT_PASSWORD", HASH_VARIABLE];
const HASH_VARIABLE: &str = "MARIADB_ROOT_PASSWORD_HASH";
const PASSWORD_VARIABLES: [&str; 2] = ["MARIADB_ROOT_PASSWORD", "MYSQL_ROOT_PASSWORD"];
/// With this variable, root could do nothing but change its password.
const EXPIRY_VARIABLE: &str = "MYSQL_ONETIME_PASSWORD";

/// Gives the container an empty folder in place of the scripts that fill a new database.
pub fn hide_init_scripts(command: &mut DrillCommand) {
    let is_script = |path: &str| Path::new(path).starts_with(INIT_SCRIPTS);
    command
        .files
        .retain(|file| !file.target.as_ref().is_some_and(|target| is_script(&target.name)));
    let mounts = &mut command.container.get_or_insert_default().mounts;
    mounts.retain(|mount| !is_script(&mount.target));
    mounts.push(Mount {
        r#type: Type::Tmpfs.into(),
        target: INIT_SCRIPTS.into(),
        ..Default::default()
    });
}

/// Gives MySQL's root this password, unless the container knows another. Only root can create views
/// and routines for their former owners. Returns whether root keeps the password after the load,
/// which it does unless the service has the hash of its own.
pub fn set_unknown_root_password(command: &mut DrillCommand, password: &str) -> bool {
    let variables = &mut command.container.get_or_insert_default().env;
    let is_any_of = |variable: &str, names: &[&str]| {
        let (name, value) = variable.split_once('=').unwrap_or_default();
        !value.is_empty() && names.contains(&name.trim_end_matches("_FILE"))
    };
    if !variables.iter().any(|variable| is_any_of(variable, &HIDING_VARIABLES)) {
        return false;
    }

    let hash = variables.iter().find(|variable| is_any_of(variable, &[HASH_VARIABLE]));
    let hash = hash.map(|variable| variable.replacen("MARIADB_", "SKEP_", 1));
    let has_hash = hash.is_some();

    let replaced = [&HIDING_VARIABLES[..], &PASSWORD_VARIABLES, &[EXPIRY_VARIABLE]].concat();
    variables.retain(|variable| !is_any_of(variable, &replaced));
    variables.extend(PASSWORD_VARIABLES.map(|name| format!("{name}={password}")));
    variables.extend(hash);
    !has_hash
}

#[cfg(test)]
mod tests {
    use skep_proto::swarmkit::ContainerSpec;

    use super::*;

    #[test]
    fn root_gets_a_password_only_if_the_container_knows_none() {
        const NEW: &str = "MARIADB_ROOT_PASSWORD=new MYSQL_ROOT_PASSWORD=new";
        for (variables, expected, keeps_it) in [
            ("MYSQL_ROOT_PASSWORD=a MYSQL_RANDOM_ROOT_PASSWORD=", None, false),
            (
                "A=b MYSQL_RANDOM_ROOT_PASSWORD=1 MYSQL_ONETIME_PASSWORD=1",
                Some(format!("A=b {NEW}")),
                true,
            ),
            (
                "MARIADB_ROOT_PASSWORD_HASH_FILE=/f",
                Some(format!("{NEW} SKEP_ROOT_PASSWORD_HASH_FILE=/f")),
                false,
            ),
        ] {
            let env = variables.split(' ').map(String::from).collect();
            let container = Some(ContainerSpec { env, ..Default::default() });
            let mut command = DrillCommand { container, ..Default::default() };

            assert_eq!(set_unknown_root_password(&mut command, "new"), keeps_it, "{variables}");
            let expected = expected.unwrap_or(variables.into());
            assert_eq!(command.container.unwrap().env.join(" "), expected);
        }
    }
}
