//! Holds work in one phase, so that a fault cannot miss it.

use super::machine::{Machine, eventually};

/// The transfers from other machines, for [`Machine::stall`].
pub const FROM_OTHERS: &str = "--in-interface eth0";

/// Runs restic. While the file `hold` exists, it first waits if it is to save or restore.
const RESTIC: &str = r#"#!/bin/sh
case " $* " in *" backup "* | *" restore "*)
    while test -e /var/lib/hold; do touch /var/lib/held; sleep 0.1; done
    kill -0 $PPID || exit
esac
exec /var/lib/real-restic "$@"
"#;

impl Machine {
    /// Stalls the next large transfer that matches these options of iptables.
    pub fn stall(&self, which: &str) {
        self.host().network().stall_transfer(which).unwrap();
    }

    pub fn wait_until_stalled(&self) {
        eventually("a transfer to stall", || {
            self.host().network().has_dropped().unwrap().then_some(()).ok_or("none has")
        });
    }

    /// Keeps the only running container from stopping, for as long as its grace period allows.
    pub fn hold_container(&self) {
        self.sh(
            "unset DOCKER_HOST; docker inspect -f '{{.State.Pid}}' $(docker ps -q) > held-pid \
             && kill -STOP $(< held-pid)",
        );
    }

    /// Makes restic wait before the next backup or restore.
    pub fn hold_restic(&self) {
        let script = self.host().lib_dir().join("restic.sh");
        if !script.exists() {
            std::fs::write(script, RESTIC).unwrap();
            self.sh("cp $(command -v restic) real-restic && chmod +x restic.sh \
                 && mount --bind restic.sh $(command -v restic)");
        }
        self.sh("rm -f held; touch hold");
    }

    pub fn wait_until_restic_is_held(&self) {
        self.sh_until("test -e held && echo waiting", "waiting");
    }

    /// Lets the container continue, if it is held. Fails if it has ended meanwhile.
    pub fn release_container(&self) {
        self.sh("if test -e held-pid; then kill -CONT $(< held-pid) && rm held-pid; fi");
    }

    /// Ends all holds.
    pub fn release(&self) {
        self.host().network().heal().unwrap();
        self.release_container();
        self.sh("rm -f hold");
    }
}
