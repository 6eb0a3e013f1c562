//! An adoption that is repeated after an interruption leaves nothing of Compose behind.

use super::programs::{ADOPT, refusal};
use crate::docker::machines::compose::holders::Home;

const LEFT: &str = "docker ps -aq -f label=com.docker.compose.config-hash; \
                    docker volume ls -q -f name=skep-journal";
/// The step holds the deployment until the test creates the file `go`.
const SERVICES: &str = "
  db: {<<: *all, environment: [A=b]}
  web:
    <<: *all
    volumes: [.:/project]
    pre_start: [{command: [sh, -c, 'until [ -e /project/go ]; do sleep 0.1; done']}]";

/// Kills an adoption when it has printed this text.
fn kill_at(home: &Home, text: &str) {
    home.sh(&format!(
        "rm -f go ../said; mkfifo ../said; {ADOPT} > ../said 2>&1 &
         grep -m 1 '{text}' ../said; kill -9 $!; wait; touch go"
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_adoption_removes_the_containers_whatever_has_happened_meanwhile() {
    let Some(home) = &Home::start().await else { return };
    home.save(SERVICES);

    // The second is what a kill during the removal of the containers leaves.
    for meanwhile in ["skep up --quiet", "docker rm home-db-1", "docker rm home-db-1 home-web-1"] {
        home.sh("touch go; docker compose up -d");
        kill_at(home, "Creating network");
        home.sh(&format!("{meanwhile}; {ADOPT}"));

        assert_eq!(home.sh(LEFT), "", "{meanwhile}");
        home.sh("skep exec web nslookup -type=a home-db-1.; skep down --to-compose --yes");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_repeated_adoption_has_the_profiles_of_the_first_and_stops_no_running_container() {
    let Some(home) = &Home::start().await else { return };
    let others = "
  cron: {<<: *all, profiles: [cron], network_mode: host}
  debug: {<<: *all, profiles: [debug]}";
    home.save(&format!("{SERVICES}{others}"));
    home.sh("touch go; docker compose --profile '*' up -d; docker stop home-debug-1");
    kill_at(home, "Creating network");

    home.sh("docker start home-cron-1");
    home.until("skep service ls", "home_web ");
    let advice = refusal(home, ADOPT, "Compose runs containers of it too");
    let said = home.sh(&format!("{}; {ADOPT}", advice[0]));

    assert!(said.contains("Adopted home"), "{said}");
    assert_eq!(home.sh(LEFT), home.sh("docker ps -aq -f name=home-debug-1"));
    let services = home.sh("skep service ls");
    assert!(services.contains("home_cron") && !services.contains("home_debug"), "{services}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_journal_is_replaced_without_a_gap_and_an_unreadable_one_is_an_error() {
    let Some(home) = &Home::start().await else { return };
    home.save("\n  db: *all");
    home.sh(
        "docker compose up -d; docker volume create --label org.skep.journal={ skep-journal-home",
    );

    refusal(home, "skep down --to-compose", "its journal cannot be read");
    let advice = refusal(home, ADOPT, "its journal cannot be read");
    home.sh(&advice[0]);

    // The adoption replaces this journal of a way back.
    let journal = r#"org.skep.journal={"service_ids": [], "profiles": []}"#;
    let events = home.sh(&format!(
        "docker volume create --label '{journal}' skep-journal-home > /dev/null; start=$(date +%s.%N)
         {ADOPT} > /dev/null 2>&1
         docker events --since $start --until $(date +%s.%N) -f type=volume --format '{{{{.Action}}}}'"
    ));
    assert_eq!(Vec::from_iter(events.lines()), ["create", "destroy", "destroy"]);
    assert_eq!(home.sh(LEFT), "");
}
