//! What `skepd dev` tells its user to type.

use crate::daemon::skepd::{Daemon, text};

#[test]
fn the_first_command_works_as_it_is_printed() {
    let daemon = Daemon::with_workers(1);
    let mut lines = daemon.said().iter().map(|line| line.trim());
    lines.find(|line| line.starts_with("export SKEP_SOCKET=")).unwrap();
    let command = lines.find(|line| !line.starts_with("export ")).unwrap();
    let shown = daemon.run(command);
    assert!(shown.status.success(), "{command}: {}", text(&shown));
    assert!(text(&shown).contains("worker-1"), "{command}: {}", text(&shown));
}
