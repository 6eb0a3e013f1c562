//! Traefik finds a service by its labels, and routes to its tasks.

use skep_testkit::packages;
use tokio::task::block_in_place;

use crate::clients::{install, machine::Machine};

/// The page that the service responds with.
const PAGE: &str = "answered by a task";
/// Where Traefik has the socket of Docker's API.
const SOCKET: &str = "/run/docker.sock";

#[tokio::test(flavor = "multi_thread")]
async fn traefik_routes_to_a_service_by_its_labels() {
    let Some(machine) = Machine::start(&["python3"]).await else { return };
    let Some(traefik) = block_in_place(|| packages::traefik(&install::folder())) else { return };
    let image = block_in_place(|| machine.engine().import_busybox("busybox")).unwrap();
    machine.init();
    let docker = |arguments: &[&str]| machine.docker(arguments).unwrap();
    docker(&["network", "create", "--driver", "overlay", "--attachable", "web"]);
    let page = format!("echo {PAGE} > /tmp/index.html; exec httpd -f -p 8080 -h /tmp");
    let labels = [
        "traefik.enable=true",
        "traefik.http.routers.page.rule=Host(`page.test`)",
        "traefik.http.services.page.loadbalancer.server.port=8080",
    ];
    let labels = labels.iter().flat_map(|label| ["--label", label]);
    let mut create =
        vec!["service", "create", "--detach", "--no-resolve-image", "--network", "web"];
    create.extend(labels);
    create.extend(["--name", "page", &image, "sh", "-c", &page]);
    docker(&create);

    // As people run it: in a container on the service's network, with the socket mounted.
    let program = format!("{}:/traefik:ro", traefik.display());
    let socket = format!("{}:{SOCKET}", machine.socket().display());
    let endpoint = format!("--providers.swarm.endpoint=unix://{SOCKET}");
    docker(&[
        "run",
        "--detach",
        "--name",
        "traefik",
        "--network",
        "web",
        "--volume",
        &program,
        "--volume",
        &socket,
        &image,
        "/traefik",
        &endpoint,
        "--providers.swarm.network=web",
        "--providers.swarm.exposedbydefault=false",
        "--providers.swarm.refreshseconds=1",
        "--entrypoints.web.address=:80",
    ]);
    let ask = [
        "exec",
        "traefik",
        "wget",
        "-q",
        "-O",
        "-",
        "--header",
        "Host: page.test",
        "http://127.0.0.1/",
    ];
    let answer = machine.wait_for(&ask, |answer| !answer.is_empty()).await;
    assert_eq!(answer, PAGE);
}
