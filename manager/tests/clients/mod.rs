//! Clients of Docker's Engine API, as people install them, with a manager that is paired with a
//! real Docker Engine. They are installed from package registries into the build folder. Without
//! root, an engine or a client a test is skipped, or fails if `SKEP_TEST_REQUIRE_ALL` is set.

mod docker_py;
mod dockerode;
mod install;
mod machine;
mod membership;
mod prometheus;
mod traefik;
