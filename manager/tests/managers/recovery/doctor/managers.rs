//! Faults of managers. Where `MayFail(1)` is followed by a kill and a write, the margin is proved.

use super::{Fault, Step::*, Swarm, check};

#[tokio::test(flavor = "multi_thread")]
async fn managers_that_stop() {
    let mut swarm = Swarm::start(0).await;
    let faults = [
        Fault {
            inject: &[Kill(2), MayFail(0)],
            finding: ("manager-unreachable", "manager-2"),
            heal: &[Start(2), MayFail(1), Kill(1), Write(0, 1), Start(1)],
        },
        Fault {
            inject: &[Freeze(1)],
            finding: ("manager-unreachable", "no answer"),
            heal: &[Thaw(1)],
        },
        Fault {
            inject: &[Kill(1), Kill(2)],
            finding: ("quorum-lost", "1 of 3"),
            heal: &[Start(1), Start(2)],
        },
        Fault { inject: &[Kill(0)], finding: ("no-daemon", "cannot reach"), heal: &[Start(0)] },
        Fault {
            inject: &[Kill(2), Reinstall(2), MayFail(0)],
            finding: ("manager-unreachable", "has its address now"),
            heal: &[RemoveUnreachable, MayFail(1), Kill(1), Write(0, 1), Start(1)],
        },
    ];
    check(&mut swarm, &faults).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn managers_that_are_set_up_badly() {
    let mut swarm = Swarm::start(0).await;
    let faults = [
        Fault {
            inject: &[Skep("node demote manager-2")],
            finding: ("quorum-margin", "the swarm has 2 managers"),
            heal: &[Skep("node promote manager-2")],
        },
        Fault {
            inject: &[BreakBackups],
            finding: ("backup", "Not a directory"),
            heal: &[RepairBackups],
        },
        Fault {
            inject: &[LimitFiles(1)],
            finding: ("open-files", "manager-1"),
            heal: &[AllowFiles(1)],
        },
        Fault {
            inject: &[Skep("swarm update --autolock=true"), KeysSealed, Kill(0), StartLocked(0)],
            finding: ("daemon-state", "locked"),
            heal: &[Unlock(0)],
        },
    ];
    check(&mut swarm, &faults).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_has_diverged() {
    let mut swarm = Swarm::start(0).await;
    let faults = [Fault {
        inject: &[
            Kill(1),
            CopyState(1),
            Start(1),
            MayFail(1),
            Kill(2),
            Write(0, 10),
            Kill(0),
            Kill(1),
            RestoreCopy(1),
            Start(1),
            Start(2),
            Write(1, 1),
            Start(0),
            Write(1, 20),
            MayFail(0),
        ],
        finding: ("manager-stalled", "diverged"),
        heal: &[Kill(0), DeleteLog(0), Start(0), MayFail(1), Kill(1), Write(0, 1), Start(1)],
    }];
    check(&mut swarm, &faults).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_that_fail() {
    let mut swarm = Swarm::start(0).await;
    if !swarm.add_disk().await {
        return;
    }
    let faults = [
        Fault {
            inject: &[OnDisk("fsfreeze --freeze"), Write(0, 1), MayFail(0)],
            finding: ("disk-hangs", "manager-2"),
            heal: &[OnDisk("fsfreeze --unfreeze"), MayFail(1)],
        },
        // Without the question for the margin, the next write would come in five minutes.
        Fault {
            inject: &[Rest, OnDisk("fsfreeze --freeze"), MayFail(0)],
            finding: ("disk-hangs", "manager-2"),
            heal: &[OnDisk("fsfreeze --unfreeze"), MayFail(1)],
        },
        Fault {
            inject: &[
                Skep("swarm update --snapshot-interval=50"),
                OnDisk("chattr +i"),
                Freeze(2),
                MayFail(0),
                Write(0, 1300),
                Thaw(2),
            ],
            finding: ("raft-snapshot", "keep the leader's snapshot"),
            heal: &[OnDisk("chattr -i"), MayFail(1), Kill(1), Write(0, 1), Start(1)],
        },
    ];
    check(&mut swarm, &faults).await;
}
