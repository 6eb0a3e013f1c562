//! An empty name matches nothing, even if the swarm has only one object of its kind.

use super::skepd::{Daemon, text};

#[test]
fn an_empty_name_selects_no_object() {
    let daemon = Daemon::init();
    let created = daemon.run(
        "skep service create --detach --label com.docker.stack.namespace=shop --name web nginx \
         && echo a | skep secret create key - && echo a | skep config create page -",
    );
    assert!(created.status.success(), "{}", text(&created));
    let state = || text(&daemon.run("skep service inspect -f '{{.Spec}}' web; skep secret ls -q"));
    let before = state();

    // The last ones have the empty name inside of an argument.
    for words in [
        "service rm ''",
        "secret rm ''",
        "config rm ''",
        "stack rm ''",
        "service scale --detach =0",
        "service update --detach --secret-add source=,target=key web",
        "service update --detach --config-add source=,target=page web",
        "task ls --filter service=",
        "task ls --filter node=",
    ] {
        let output = daemon.run(&format!("skep {words}"));
        assert!(!output.status.success(), "{words}: {}", text(&output));
    }
    assert_eq!(state(), before);

    for kind in ["service", "secret", "config", "network", "node", "task"] {
        for key in ["id", "name"] {
            let listed = daemon.run(&format!("skep {kind} ls --quiet --filter {key}="));
            assert_eq!(text(&listed), "", "{kind} by {key}");
        }
    }
}
