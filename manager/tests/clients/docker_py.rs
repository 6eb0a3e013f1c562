//! docker-py passes its own tests of swarms.

use std::process::Command;

use tokio::task::block_in_place;

use crate::clients::{
    install::{python_packages, python_source},
    machine::Machine,
};

/// The newest release whose source archive has the tests.
const TESTS: &str = "docker==6.1.3";
const LIBRARY: &[&str] = &["docker==7.1.0", "paramiko==3.5.1", "pytest==8.3.5"];
/// The newest version of the API that the engine has.
const API_VERSION: &str = "1.41";
/// The images of the tests.
const IMAGES: [&str; 3] = ["busybox:latest", "alpine:3.10", "alpine:latest"];
const FILES: [&str; 7] = [
    "api_config",
    "api_secret",
    "api_service",
    "api_swarm",
    "models_nodes",
    "models_services",
    "models_swarm",
];
/// All tests that a stock engine passes. Of three that are marked as known failures, it passes two.
const RESULT: &str = "114 passed, 1 skipped, 3 xpassed";

#[tokio::test(flavor = "multi_thread")]
async fn docker_py_passes_its_own_tests() {
    let Some(machine) = Machine::start(&["python3"]).await else { return };
    let Some(library) = block_in_place(|| python_packages("docker-py", LIBRARY)) else { return };
    let Some(source) = block_in_place(|| python_source(TESTS, "tests")) else { return };
    for image in IMAGES {
        block_in_place(|| machine.engine().import_busybox(image)).unwrap();
    }
    let mut pytest = Command::new("python3");
    pytest
        .args(["-B", "-m", "pytest", "-p", "no:cacheprovider", "--tb=short", "--durations=10"])
        .args(FILES.map(|name| format!("tests/integration/{name}_test.py")))
        .current_dir(source)
        .env("PYTHONPATH", library)
        .env("DOCKER_HOST", machine.docker_host())
        .env("DOCKER_TEST_API_VERSION", API_VERSION);
    let output = block_in_place(|| pytest.output()).unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    println!("{text}");
    let summary = text.lines().last().unwrap_or_default();
    assert!(summary.contains(RESULT), "{summary}\n{}", String::from_utf8_lossy(&output.stderr));
}
