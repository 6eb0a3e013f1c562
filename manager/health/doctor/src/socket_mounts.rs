//! Containers on managers whose Docker socket does not answer swarm calls.

use skep_diagnosis::{Finding, Risk, Severity, finding::counted, socket_mounts as rule, title};

use super::{Facts, name};

const ADVICE: &str = "If they need swarm calls, remove the cause, or mount Skep's socket and restart them. \
    New tasks get Skep's socket instead of the engine's by themselves.";

pub fn sockets(facts: &Facts<'_>) -> Vec<Finding> {
    let (mut found, mut count) = (Vec::new(), 0);
    for (manager, report) in facts.reports() {
        count += report.socket_mounts.len();
        let wrong = report.socket_mounts.iter().filter(|mount| !mount.is_current);
        let (unchecked, blocked): (Vec<_>, Vec<_>) =
            wrong.partition(|mount| mount.obstacle.is_empty());

        let machine = name(manager);
        found.extend(rule::old_connections(machine, &report.socket_mounts));
        if unchecked.is_empty() {
            let what =
                format!("containers on {machine} get no swarm answers from their Docker socket");
            let title = title!("containers get no swarm answers");
            found.extend(rule::finding(title, &what, ADVICE, &blocked));
        } else {
            let what = format!(
                "the sockets of the containers on {machine} are still being checked or replaced"
            );
            let advice = "Try again in a minute, and check that `docker info` answers there.";
            let title = title!("the containers' sockets are not checked yet");
            found.push(
                Finding::new(rule::ID, Severity::Unchecked, title, what).advice(Risk::None, advice),
            );
        }
    }

    if found.is_empty() && count > 0 {
        let what = format!("the right Docker socket is in {}", counted(count, "container"));
        found.push(Finding::fine(rule::ID, what));
    }
    found
}

#[cfg(test)]
mod tests {
    use skep_proto::skep::SocketMount;

    use super::{super::samples::*, *};

    #[test]
    fn only_a_wrong_socket_is_a_warning() {
        let mut managers = [manager("m")];
        assert_eq!(sockets(&facts(&managers)), []);
        for (is_current, obstacle, expected) in [
            (true, "why", "socket-mount Fine"),
            (false, "why", "socket-mount Warning"),
            (false, "", "socket-mount Unchecked"),
        ] {
            let mount = SocketMount { is_current, obstacle: obstacle.into(), ..Default::default() };
            report(&mut managers[0]).socket_mounts = vec![mount];
            assert_eq!(brief(sockets(&facts(&managers))), [expected]);
        }
    }
}
