//! How long it takes until a lost engine counts as down. docs/reference/daemon.md has the
//! figures.

use std::time::{Duration, Instant};

use skep_proto::swarmkit::node_status::State;

use tokio::time::sleep;

use super::scene::Scene;

const ROUNDS: usize = 5;
/// Leaders try the port of an engine after its second heartbeat.
const KNOWN_AFTER: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a measurement: `cargo test --workspace --test processes services::detection -- --ignored --nocapture`"]
async fn a_lost_engine_is_soon_down() {
    let Some(scene) = Scene::new(3).await else { return };
    let engine = scene.engine(0);
    for round in 1..=ROUNDS {
        sleep(KNOWN_AFTER).await;
        engine.kill().unwrap();
        print_detection(&scene, "a killed engine").await;
        engine.start().unwrap();
        engine.wait_until_up().unwrap();
        scene.wait_state(engine, State::Ready).await;

        sleep(KNOWN_AFTER).await;
        engine.network().unplug().unwrap();
        print_detection(&scene, "a cut cable").await;
        engine.network().plug_in().unwrap();
        scene.wait_state(engine, State::Ready).await;
        println!("round {round} of {ROUNDS} done");
    }
}

async fn print_detection(scene: &Scene, lost: &str) {
    let began = Instant::now();
    scene.wait_state(scene.engine(0), State::Down).await;
    println!("{lost}: down after {:.1} s", began.elapsed().as_secs_f64());
}
