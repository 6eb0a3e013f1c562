//! Sign-ins at a real OpenID Connect provider, with a real browser. `users.js` starts all that
//! takes part.

use std::{path::Path, process::Command};

use skep_testkit::{
    dashboard_process::{PACKAGES, SCRIPTS},
    packages::node_packages,
    requirements::{missing_programs, skipped},
};

use crate::daemon::skepd::programs;

const PROVIDER: &str = "oidc-provider@9.17.0";

#[test]
fn people_and_pipelines_sign_in_through_key_rotation_and_an_outage() {
    if skipped(missing_programs("tests in a browser", &["chromium-headless-shell", "node", "npm"]))
    {
        return;
    }
    let all = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let Some((browser, provider)) =
        node_packages(all, "browser", &PACKAGES).zip(node_packages(all, PROVIDER, &[PROVIDER]))
    else {
        return;
    };
    let mut command = Command::new("node");
    // Chromium aborts its requests when another test adds a network interface.
    if skep_testkit::network::is_available() {
        command = Command::new("unshare");
        command.args(["--net", "sh", "-c", r#"ip link set lo up && exec node "$@""#, "sh"]);
    }
    let folder = tempfile::tempdir().unwrap();
    command.arg(Path::new(SCRIPTS).join("users.js")).arg("").arg(browser).arg(provider).env_clear();
    command.env("PATH", format!("{}:{}", programs().display(), std::env::var("PATH").unwrap()));
    let used = command
        .env("HOME", folder.path())
        .env("TMPDIR", folder.path())
        .envs(skep_testkit::command::NO_IMAGE_LOOKUPS)
        .output()
        .unwrap();
    assert!(
        used.status.success(),
        "{}{}",
        String::from_utf8_lossy(&used.stdout),
        String::from_utf8_lossy(&used.stderr)
    );
}
