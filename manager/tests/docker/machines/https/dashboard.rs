//! The dashboard under a name.

use super::lab::Lab;
use crate::docker::machines::machine::eventually;

const NAME: &str = "swarm.example.org";

#[tokio::test(flavor = "multi_thread")]
async fn only_the_proxies_reach_the_dashboard_and_no_service_gets_its_name() {
    let Some(lab) = Lab::start(2).await else { return };
    let [first, second] = &lab.machines[..] else { unreachable!() };
    first.init();
    second.join(first, "manager");
    lab.enable();
    let start = format!("skep dashboard --https {NAME} > dashboard.log 2>&1 & echo $! > pid");
    second.sh(&start);
    let wait_for = |machine, path: &str, text: &str| {
        eventually(path, || match lab.request(machine, NAME, path, "") {
            Ok((response, _)) if response.contains(text) => Ok(()),
            other => Err(format!("{:?}", other.map(|(response, _)| response))),
        });
    };
    for machine in &lab.machines {
        wait_for(machine, "/api/live", "sign in first");
    }
    let curl = "curl -sk --noproxy '*' -o /dev/null -w '%{http_code}'";
    first.sh("skep user create ann && skep user grant ann viewer");
    let token = first.sh("skep user token ann 2> /dev/null");
    let sign_in = format!(
        "{curl} --connect-to ::{}: -H 'Origin: https://{NAME}' -H 'Content-Type: application/json' \
         -d '{{\"secret\": \"{token}\"}}' https://{NAME}/api/session",
        first.host().addr()
    );
    assert_eq!(first.sh(&sign_in), "204");
    for scheme in ["http", "https"] {
        let direct = format!("{curl} {scheme}://{}:8377/; true", second.host().addr());
        assert_eq!(first.sh(&direct), "000");
    }
    let listed = first.sh("skep certificate ls --format '{{.Name}} {{.Service}} {{.Status}}'");
    assert_eq!(listed, format!("{NAME} (dashboard) valid"));

    second.sh("kill $(cat pid)");
    wait_for(first, "/", "Bad Gateway");
    let create = format!("skep service create --detach --no-resolve-image --https {NAME}/api x");
    first.refuses(&create, 1, "belongs to the dashboard");
    second.sh(&start);
    wait_for(first, "/api/live", "sign in first");
    assert_eq!(lab.orders(), 1);
}
