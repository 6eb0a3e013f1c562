//! Connects the holder's standard streams and terminal to those of the real container.

use std::{
    io::{self, Read as _, Write},
    net::Shutdown,
    thread::{self, JoinHandle},
};

use rustix::termios::{self, OptionalActions};
use serde_json::Value;
use skep_docker_types::Config;

use crate::engine::{Body, Engine};

/// The first byte of a frame with standard error.
const STDERR: u8 = 2;

/// Attaches to a container before its start. The returned thread ends after the last output.
pub fn attach(engine: Engine, id: &str, config: &Config) -> io::Result<JoinHandle<()>> {
    let (has_input, has_terminal) = (config.open_stdin, config.tty);
    let request =
        format!("POST /containers/{id}/attach?stream=1&stdout=1&stderr=1&stdin={has_input}");
    let mut output = engine.open(&request, &Value::Null)?;

    if has_terminal {
        // The container's own terminal edits lines, and turns keys into signals.
        let mut settings = termios::tcgetattr(io::stdout())?;
        settings.make_raw();
        termios::tcsetattr(io::stdout(), OptionalActions::Now, &settings)?;
    }
    if has_input {
        let mut input = output.get_ref().try_clone()?;
        thread::spawn(move || {
            // An error means that the container has ended.
            let _ = io::copy(&mut io::stdin(), &mut input);
            let _ = input.shutdown(Shutdown::Write);
        });
    }
    // The supervisor notices by itself if the engine is gone.
    Ok(thread::spawn(move || {
        let _ = if has_terminal { copy_raw(&mut output) } else { copy_frames(&mut output) };
    }))
}

/// Gives the container's terminal the size of the holder's.
pub fn resize(engine: Engine, id: &str) {
    if let Ok(size) = termios::tcgetwinsize(io::stdout()) {
        // This fails for a container that has ended.
        let _ = engine
            .act(&format!("POST /containers/{id}/resize?h={}&w={}", size.ws_row, size.ws_col));
    }
}

fn copy_raw(output: &mut Body) -> io::Result<()> {
    let mut buffer = [0; 4096];
    while let count @ 1.. = output.read(&mut buffer)? {
        write_now(io::stdout(), &buffer[..count])?;
    }
    Ok(())
}

/// Each frame has a header of 8 bytes: the stream, three zeros, and the length.
fn copy_frames(output: &mut Body) -> io::Result<()> {
    let (mut header, mut frame) = ([0; 8], Vec::new());
    loop {
        output.read_exact(&mut header)?;
        let [stream, _, _, _, length @ ..] = header;
        frame.clear();
        output.take(u32::from_be_bytes(length).into()).read_to_end(&mut frame)?;
        match stream {
            STDERR => write_now(io::stderr(), &frame)?,
            _ => write_now(io::stdout(), &frame)?,
        }
    }
}

fn write_now(mut target: impl Write, bytes: &[u8]) -> io::Result<()> {
    target.write_all(bytes)?;
    target.flush()
}
