//! Starts the browser.

use std::process::{Command, Stdio};

use crate::console::Stream;

/// Opens the link in a browser, if this is a terminal on a desktop.
pub fn open(link: &str) {
    let has_desktop = ["DISPLAY", "WAYLAND_DISPLAY"].iter().any(|v| std::env::var_os(v).is_some());
    let program = match () {
        () if !Stream::Out.is_terminal() => return,
        () if cfg!(target_os = "macos") => "open",
        () if has_desktop => "xdg-open",
        () => return,
    };
    let mut command = Command::new(program);
    command.arg(link).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let _ = command.spawn();
}
