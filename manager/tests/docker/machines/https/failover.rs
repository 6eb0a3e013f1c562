//! Three machines under constant load.

use skep_testkit::wait::until_blocking;

use super::{
    lab::Lab,
    load,
    site::{self, SHOP},
};
use crate::docker::support::ENGINE_LIMIT;

/// Nobody asks for its renewal.
const BLOG: &str = "blog.example.org";

/// Kills the leader as soon as the CA has got this request of an order. Orders again if the
/// certificate is issued without that request.
fn kill_leader_at(lab: &Lab, step: &str) {
    let (first, leader) = (&lab.machines[0], &lab.machines[1]);
    let name = leader.host().name();
    first.sh_until(&format!("skep raft transfer {name}; skep node ls --format '{{{{.Hostname}}}} {{{{.ManagerStatus}}}}'"), &format!("{name} Leader"));
    let (old, before) = (lab.wait_for(first, SHOP, 200), lab.requests(step));
    first.sh(&format!("skep certificate renew --detach {SHOP}"));
    let has_request = || lab.requests(step) > before;
    let is_renewed = || lab.get(first, SHOP, 200).is_ok_and(|new| new != old);
    until_blocking(step, ENGINE_LIMIT, || {
        (has_request() || is_renewed()).then_some(()).ok_or("no request")
    })
    .unwrap();
    if !has_request() {
        return kill_leader_at(lab, step);
    }
    leader.kill_skepd();
    leader.start_skepd(&[]);
    lab.wait_for_renewal(SHOP, &old);
}

/// Sends requests to so many machines during `work`. None may fail.
fn under_load(lab: &Lab, machines: usize, work: impl FnOnce()) {
    let request = |number: usize| {
        let (machine, name) = (&lab.machines[number / 2 % machines], [SHOP, BLOG][number % 2]);
        let outcome = lab
            .get(machine, name, 200)
            .and_then(|_| if name == SHOP { site::visit(lab, machine) } else { Ok(()) });
        outcome.map_err(|error| format!("{}: {error}", machine.host().name()).into())
    };
    assert!(load::without_failure(request, work) >= 2 * machines);
}

mod timed {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn no_request_fails_through_renewals_killed_leaders_updates_and_restarts() {
        let Some(lab) = Lab::start(3).await else { return };
        let [first, second, third] = &lab.machines[..] else { unreachable!() };
        first.init();
        second.join(first, "manager");
        third.join(first, "manager");
        lab.enable();
        let printed =
            lab.serve(&format!("--name web --replicas 3 --network skep-proxy --https {SHOP}:8080"));
        assert!(printed.contains("shop.example.org is valid"), "{printed}");
        for machine in &lab.machines {
            let addr = machine.host().addr();
            let curl = format!("curl -sSL --noproxy '*' --cacert root.pem --connect-to ::{addr}:");
            first.sh_until(
                &format!(
                    "{curl} -w '%{{scheme}} %{{http_code}}' http://{SHOP}/hostname | tr A-Z a-z"
                ),
                "https 200",
            );
        }
        assert_eq!(lab.orders(), 1);
        site::deploy(&lab);
        site::check_options(&lab);

        first.sh(&format!("skep certificate account --profile short && skep service update --https {SHOP}:8080,{BLOG}:8080 web"));
        let blog =
            Vec::from_iter(lab.machines.iter().map(|machine| lab.wait_for(machine, BLOG, 200)));
        under_load(&lab, 3, || {
            for step in ["/order-plz", "/authZ", "/chalZ", "/finalize-order", "/certZ"] {
                kill_leader_at(&lab, step);
            }
            let update = "skep service update --env-add A=1 --update-parallelism 2";
            first.sh(&format!("{update} api & {update} web && wait $!"));
            first.sh("skep service update --env-add A=2 --update-order start-first --canary 1 web");
            first.sh("skep service promote web");
            lab.wait_for_renewal(BLOG, &blog[0]);
            first.sh("skep certificate account --profile long && skep certificate renew --all");
            first.sh("skep certificate renew --all");

            // No quorum, and then no daemon at all.
            lab.machines.iter().for_each(|machine| machine.stop_skepd());
            lab.machines.iter().for_each(|machine| machine.start_skepd(&[]));
            first.sh_until("skep certificate ls", "valid");
        });

        third.kill_skepd();
        third.host().kill().unwrap();
        under_load(&lab, 2, || {
            first.sh_until("skep node ls", "Down");
            first.sh(&format!("skep certificate renew {SHOP}"));
        });
        let orders = lab.orders();
        third.host().start().unwrap();
        third.start_skepd(&[]);
        assert_eq!(lab.wait_for(third, SHOP, 200), lab.wait_for(first, SHOP, 200));
        assert_eq!(lab.orders(), orders);

        // A proxy also starts and gets its file on a worker.
        first.sh("SKEP_RESOLVE_IMAGE=never skep proxy enable --constraint node.platform.os==linux");
        first.sh(&format!("skep node demote {}", third.host().name()));
        third.sh_until("docker info -f '{{.Swarm.ControlAvailable}}'", "false");
        third.sh(
            "rm skep/proxy/skep.yaml; unset DOCKER_HOST; docker kill $(docker ps -qf name=traefik)",
        );
        lab.wait_for(third, SHOP, 200);
    }
}
