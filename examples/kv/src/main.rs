//! `kv`: one member of a replicated key/value store. examples/kv/README.md says how to run three of
//! them.

#![forbid(unsafe_code)]

use std::{io::IsTerminal as _, process::ExitCode};

use clap::Parser as _;
use skep_kv::{options::Options, run::run};
use tokio::runtime::Builder;
use tracing_subscriber::EnvFilter;

/// Small values are allocated and freed on all threads.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

fn main() -> ExitCode {
    let options = Options::parse();
    let log = options.serve.as_ref().map_or("info", |serve| &serve.log);
    let filter = EnvFilter::builder().parse_lossy(log);
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr)
        .init();
    let runtime = match options.serve.as_ref().map_or(1, |serve| serve.threads) {
        // Without other threads, requests are not handed over between threads, which is much of the
        // cost of a small request.
        1 => Builder::new_current_thread().enable_all().build(),
        threads => Builder::new_multi_thread().worker_threads(threads).enable_all().build(),
    };
    let result = runtime.map_err(anyhow::Error::from).and_then(|runtime| {
        let result = runtime.block_on(run(options));
        // Do not wait for connections that clients keep open.
        runtime.shutdown_background();
        result
    });
    match result {
        Ok(code) => code,
        Err(error) => {
            eprintln!("kv: {error:#}");
            ExitCode::FAILURE
        }
    }
}
