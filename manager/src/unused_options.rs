//! Options of `skepd` that have no effect in their combination. They are only warned of, because a
//! unit file that has them must keep starting.

use skep_backups::state::{EVERY_DEFAULT, KEEP_DEFAULT};

use crate::options::{DaemonOptions, DockerAddress, EngineOption};

/// Returns each given option that has no effect, with the reason.
pub fn unused_options(options: &DaemonOptions) -> Vec<(&'static str, &'static str)> {
    let DaemonOptions { docker, backups, .. } = options;
    let has_tcp = docker.docker_api.iter().any(|api| matches!(api, DockerAddress::Tcp(_)));
    let has_socket = docker.docker_api.is_empty()
        || docker.docker_api.iter().any(|api| matches!(api, DockerAddress::Unix(_)));
    let (no_folder, without_folder) = (backups.backup_dir.is_none(), "without --backup-dir");

    let rules = [
        ("--backup-every", no_folder && backups.backup_every != EVERY_DEFAULT, without_folder),
        ("--backup-keep", no_folder && backups.backup_keep != KEEP_DEFAULT, without_folder),
        (
            "--backup-passphrase-file",
            no_folder && backups.backup_passphrase_file.is_some(),
            without_folder,
        ),
        ("--token", options.token.is_some() && options.join.is_none(), "without --join"),
        (
            "--engine-worker",
            !docker.engine_worker && matches!(docker.engine, EngineOption::None),
            "without --engine",
        ),
        (
            "--docker-api-tls-cert",
            docker.docker_api_tls_cert.is_some() && !has_tcp,
            "without --docker-api tcp://",
        ),
        (
            "--docker-api none",
            docker.docker_api.len() > 1
                && docker.docker_api.iter().any(|api| matches!(api, DockerAddress::None)),
            "beside another --docker-api",
        ),
        (
            "--docker-api-group",
            docker.docker_api_group.is_some() && !has_socket,
            "without --docker-api unix://",
        ),
    ];

    rules.into_iter().filter(|rule| rule.1).map(|(option, _, reason)| (option, reason)).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::options::Options;

    #[test]
    fn options_without_what_they_need_are_named() {
        for (line, expected) in [
            ("", ""),
            ("--backup-every=2h --backup-keep=3", "--backup-every --backup-keep"),
            ("--backup-every=2h --backup-dir=/b", ""),
            ("--backup-passphrase-file=/p --token=t", "--backup-passphrase-file --token"),
            ("--engine-worker=false", "--engine-worker"),
            ("--docker-api=none --docker-api-group=docker", "--docker-api-group"),
        ] {
            let options = Options::parse_from(["skepd"].into_iter().chain(line.split_whitespace()));
            let named: Vec<_> =
                unused_options(&options.daemon).into_iter().map(|(option, _)| option).collect();
            assert_eq!(named.join(" "), expected, "{line}");
        }
    }
}
