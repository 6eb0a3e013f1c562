//! What keeps a machine from getting Skep. Pure. Each text says what to do.

use skep_ctl_base::remote::MANAGER_PORT;
use skep_objects::node::GOSSIP_PORT;

use super::{
    facts::{Docker, Facts},
    release::numbers,
};

const OLDEST_ENGINE: &str = "20.10";
/// Certificates and schedules need a clock that is about right. Synchronized ones differ by less
/// than a second.
const CLOCK_DIFFERENCE_SECONDS_MAX: u64 = 60;

/// Returns the obstacles to any installation.
pub fn of_system(facts: &Facts) -> Vec<String> {
    let mut found = Vec::new();
    if let Some(why) = &facts.lack_of_root {
        found.push(format!("the user needs to be root, or to have sudo: {why}"));
    }
    if facts.system != "Linux" || !facts.has_systemd {
        found.push("it needs Linux with systemd".to_owned());
    }
    found
}

/// Returns the obstacles for a machine that is in no swarm of Skep yet. `now` is the right time at
/// the end of its examination, in Unix seconds.
pub fn of_new_machine(facts: &Facts, is_manager: bool, now: i64) -> Vec<String> {
    let mut found = of_system(facts);
    match &facts.docker {
        Some(docker) if facts.lack_of_root.is_none() => found.extend(of_docker(docker)),
        None if !facts.has_apt => {
            found.push("Docker is missing; install the Docker Engine of its distribution".into());
        }
        _ => {}
    }

    let difference = facts.time.abs_diff(now);
    if difference > CLOCK_DIFFERENCE_SECONDS_MAX {
        let direction = if facts.time > now { "ahead" } else { "behind" };
        found.push(format!(
            "its clock is {difference} s {direction}; run 'timedatectl set-ntp true' there"
        ));
    }

    // The engine of another swarm has these ports, and that is reported above.
    if !facts.docker.as_ref().is_some_and(|docker| docker.is_in_swarm) {
        let needed = is_manager.then_some(MANAGER_PORT).into_iter().chain([GOSSIP_PORT]);
        let taken = needed.filter(|port| facts.listening.contains(port));
        found.extend(
            taken.map(|port| {
                format!("another program has its TCP port {port}; see 'ss -ltnp' there")
            }),
        );
    }
    found
}

fn of_docker(docker: &Docker) -> Vec<String> {
    if docker.version.is_empty() {
        return vec![
            "Docker is installed, but does not answer; run 'systemctl start docker' there".into(),
        ];
    }

    let mut found = Vec::new();
    if numbers(&docker.version) < numbers(OLDEST_ENGINE) {
        found.push(format!(
            "it has Docker {}; upgrade that to {OLDEST_ENGINE} or newer",
            docker.version
        ));
    }
    if docker.has_live_restore {
        found.push(
            "its Docker has live-restore, which no swarm allows; turn that off in /etc/docker/daemon.json, and run 'systemctl reload docker'".into(),
        );
    }
    if docker.is_in_swarm {
        found.push(
            "its Docker is in another swarm; run 'docker swarm leave' there, or see docs/start/takeover.md to keep that swarm".into(),
        );
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIT: &str = "system=Linux\nsystemd=yes\ntime=1000\n";

    #[test]
    fn each_obstacle_is_found_and_a_fit_machine_has_none() {
        for (lines, expected) in [
            ("docker=26.1.5+dfsg1,false,inactive\nlistening=22", &[][..]),
            ("apt=yes", &[]),
            ("", &["Docker is missing"]),
            ("docker=", &["does not answer"]),
            ("docker=,false,", &["does not answer"]),
            (
                "docker=19.03.1,true,active\nlistening=2377",
                &["19.03.1", "live-restore", "another swarm"],
            ),
            ("apt=yes\nlistening=2377\nlistening=7946", &["port 2377", "port 7946"]),
            ("apt=yes\ntime=1061", &["61 s ahead"]),
            ("apt=yes\ntime=940", &[]),
            ("apt=yes\nsystem=Darwin", &["Linux with systemd"]),
        ] {
            let found = of_new_machine(&Facts::parse(&format!("{FIT}{lines}")), true, 1000);

            assert_eq!(found.len(), expected.len(), "{lines}: {found:?}");
            assert!(
                found.iter().zip(expected).all(|(text, part)| text.contains(part)),
                "{found:?}"
            );
        }
    }

    #[test]
    fn a_worker_does_not_need_the_port_of_managers() {
        let facts = Facts::parse(&format!("{FIT}apt=yes\nlistening=2377"));
        assert_eq!(of_new_machine(&facts, false, 1000), [""; 0]);
    }
}
