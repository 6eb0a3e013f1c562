//! Loses a manager, or the command itself, at each step of a takeover. The takeover continues, or
//! can be continued.

use std::time::Duration;

use tokio::task::block_in_place;

use super::scene::{Scene, WAY_LIMIT};
use crate::docker::services::command::{Line, Running};

/// More than three heartbeats of a stock group, but too short for a node to be marked as down.
const SILENCE: Duration = Duration::from_secs(5);

/// The component that fails when the command announces a step.
#[derive(Clone, Copy, Debug)]
enum Loss {
    /// The command, with SIGKILL.
    Command,
    /// A `skepd`, with SIGKILL; the first is the one that the command uses.
    Skepd(usize),
    /// The engine that will become a worker freezes for a while. It is not killed, because its
    /// containers would stop too.
    Engine,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "takes minutes: `cargo test --workspace --test processes takeover::faults -- --ignored --nocapture`"]
async fn a_takeover_survives_a_loss_at_any_step() {
    let Some(mut scene) = Scene::new(3).await else { return };
    scene.join_others().await;
    let losses = [
        ("[join]", Loss::Skepd(1)),
        ("[lead]", Loss::Skepd(0)),
        ("[demote]", Loss::Skepd(2)),
        ("[demote]", Loss::Command),
        ("[demote]", Loss::Engine),
        ("[finish]", Loss::Skepd(0)),
    ];
    suffer(&mut scene, "run", &losses).await;
    assert_eq!(scene.stock_managers(), 0);
    scene.assert_untouched().await;

    let losses = [
        ("[undo] switch", Loss::Skepd(1)),
        ("[undo] promote", Loss::Command),
        ("[undo] promote", Loss::Skepd(0)),
        ("[undo] demote", Loss::Command),
        ("[undo] remove", Loss::Skepd(0)),
        ("[undo] leave", Loss::Command),
    ];
    suffer(&mut scene, "undo", &losses).await;
    assert_eq!(scene.stock_managers(), 3);
    scene.assert_untouched().await;
    scene.assert_no_packet_lost();
}

async fn suffer(scene: &mut Scene, command: &str, losses: &[(&str, Loss)]) {
    let mut run = scene.start(&[command]);
    for (step, loss) in losses {
        run.print(WAY_LIMIT, &[Line::Out((*step).to_owned())]).await;
        println!("{step}: {loss:?} is lost");
        match loss {
            Loss::Command => {
                drop(run);
                run = scene.start(&[command]);
            }
            Loss::Skepd(place) => {
                // The command must wait for it.
                let skepd = &mut scene.skepds[*place];
                skepd.kill();
                skepd.spawn().unwrap();
            }
            Loss::Engine => freeze_one(scene, &run).await,
        }
    }
    let code = run.end(WAY_LIMIT).await;
    println!("{:#?}", run.lines());
    assert_eq!(code, Some(0));
}

/// Freezes the engine named in the last line for a while.
async fn freeze_one(scene: &Scene, run: &Running) {
    let Some(Line::Out(said)) = run.lines().last() else { panic!("{:?}", run.lines()) };
    let is_named = |name: &str| said.split_whitespace().any(|word| word == name);
    let engine = scene.engines().iter().find(|engine| is_named(engine.name()));
    let engine = engine.unwrap_or_else(|| panic!("no engine is named: {said}"));
    block_in_place(|| {
        engine.freeze();
        std::thread::sleep(SILENCE);
        engine.thaw();
    });
}
