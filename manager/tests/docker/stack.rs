//! `skep stack` with real containers: services start when those before them are ready.

use crate::docker::services::{
    command::{skep, text},
    scene::Scene,
    spec::IMAGE,
};

/// Each container writes down what it does. The database is healthy after a second.
const FILE: &str = r#"
x-service: &service
  image: IMAGE
  volumes: ["FOLDER:/done"]
  stop_grace_period: 100ms
services:
  web:
    <<: *service
    command: [sh, -c, "echo web starts >> /done/log; exec sleep 600"]
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
  migrate:
    <<: *service
    command: [sh, -c, "echo migration starts >> /done/log; sleep 1; echo migration ends >> /done/log"]
    depends_on: {db: {condition: service_healthy}}
    deploy: {mode: replicated-job}
  db:
    <<: *service
    command: [sh, -c, "sleep 1; echo database is ready >> /done/log; echo > /done/ready; exec sleep 600"]
    healthcheck: {test: [CMD, ls, /done/ready], interval: 500ms}
"#;

#[tokio::test(flavor = "multi_thread")]
async fn a_web_service_starts_after_a_healthy_database_and_a_finished_migration() {
    let Some(scene) = Scene::new(1).await else { return };
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("compose.yaml");
    let content = FILE.replace("IMAGE", IMAGE).replace("FOLDER", folder.path().to_str().unwrap());
    std::fs::write(&file, content).unwrap();
    let deploy = ["stack", "deploy", "--wait", "150s", "-c", file.to_str().unwrap(), "shop"];
    let deployed = skep(scene.manager(), &deploy);
    assert!(deployed.status.success(), "{}", text(&deployed.stderr));
    let done = std::fs::read_to_string(folder.path().join("log")).unwrap();
    assert_eq!(done, "database is ready\nmigration starts\nmigration ends\nweb starts\n");
    let removed = skep(scene.manager(), &["stack", "rm", "shop"]);
    assert!(removed.status.success(), "{}", text(&removed.stderr));
}
