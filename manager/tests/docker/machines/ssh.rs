//! `skep` reaches a manager through a real `ssh` and `sshd`.

use skep_testkit::requirements::{missing_programs, skipped};

use super::machine::Machine;

/// The client's `ssh` gets the settings of the test, and the server's shell prints a greeting.
const SET_UP: &str = r#"set -e; mkdir -p /run/sshd ssh/bin; cd ssh
    for key in host user; do ssh-keygen -q -t ed25519 -N '' -f $key; done
    printf '%s\n' "HostKey $PWD/host" "AuthorizedKeysFile $PWD/user.pub" 'StrictModes no' 'UsePAM yes' \
        'ListenAddress 127.0.0.1:2222' "PidFile $PWD/pid" \
        "ForceCommand echo Welcome; PATH=$(dirname $(which skep)); eval \"\$SSH_ORIGINAL_COMMAND\"" > config
    $(which sshd) -f config -E log
    echo "[127.0.0.1]:2222 $(cat host.pub)" > known
    printf '%s\n' 'Host desk' 'HostName 127.0.0.1' 'Port 2222' 'RemoteCommand tmux attach' 'RequestTTY force' \
        'LocalForward 2222 127.0.0.1:22' 'ExitOnForwardFailure yes' > settings
    printf '#!/bin/sh\nexec %s "$@"\n' "$(which ssh) -F $PWD/settings -o BatchMode=yes -i $PWD/user -o UserKnownHostsFile=$PWD/known" > bin/ssh
    chmod +x bin/ssh"#;
/// The laptop has no daemon of its own.
const LAPTOP: &str =
    "export PATH=$PWD/ssh/bin:$PATH XDG_CONFIG_HOME=$PWD/ssh SKEP_SOCKET=/run/none.sock";

#[tokio::test(flavor = "multi_thread")]
async fn an_address_or_a_context_with_ssh_needs_no_token() {
    if skipped(missing_programs("the test of SSH", &["sshd", "ssh"])) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    let machine = &machines[0];
    machine.start_skepd(&[]);
    machine.init();
    machine.start_box();
    machine.sh(SET_UP);

    let skep = format!("{LAPTOP} SKEP_HOST=ssh://root@127.0.0.1:2222; skep");
    machine.sh_until(&format!("{skep} service ls --format name"), "box");
    let copy = format!("{skep} exec -i box sha256sum < /bin/bash");
    assert_eq!(machine.sh(&copy), machine.sh("sha256sum < /bin/bash"));
    machine.refuses(&format!("{skep} swarm leave"), 2, "run it there");
    for (address, cause) in
        [("127.0.0.1:1", "Connection refused"), ("127.0.0.1:2222/x", "socket not found")]
    {
        machine.refuses(&format!("{skep} --address ssh://{address} node ls"), 1, cause);
    }

    let alias = format!("{skep} --address ssh://desk service ls --format name");
    assert!(machine.sh(&alias).contains("box"));
    ctrl_c_stops_a_command(machine);

    machine.sh(&format!("{LAPTOP}; skep login --name shop ssh://root@127.0.0.1:2222"));
    assert_eq!(
        machine.sh(&format!("{LAPTOP}; skep --context shop exec box echo reached")),
        "reached"
    );
}

/// A terminal sends SIGINT to the whole process group, which includes `ssh`.
fn ctrl_c_stops_a_command(machine: &Machine) {
    const COMMANDS: &str = "docker ps --no-trunc | grep --count 'sleep 4321'";
    machine.sh(&format!(
        "{LAPTOP} SKEP_HOST=ssh://desk; set -m; skep run -T box sleep 4321 > run.log 2>&1 < /dev/null & \
         echo $! > run.pid"
    ));
    machine.sh_until(COMMANDS, "1");

    machine.sh("kill -INT -- -$(cat run.pid)");

    machine.sh_until(COMMANDS, "0");
    machine.sh_until("pgrep --pgroup $(cat run.pid) --runstates S,R || echo ended", "ended");
}
