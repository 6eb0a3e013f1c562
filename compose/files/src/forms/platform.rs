//! The `platform` of a service: `OS`, `ARCHITECTURE`, or `OS/ARCHITECTURE[/VARIANT]`.

use skep_docker_json::Platform;

/// The operating systems that images are built for. Any other single word is an architecture.
const SYSTEMS: [&str; 10] = [
    "linux", "windows", "darwin", "freebsd", "netbsd", "openbsd", "solaris", "illumos", "aix",
    "zos",
];

/// Parses a platform. An empty field matches any node. The scheduler ignores variants.
pub fn parse(text: &str) -> Platform<'static> {
    let text = text.to_ascii_lowercase();
    let mut parts = text.split('/');
    let (os, architecture) = match (parts.next().unwrap_or_default(), parts.next()) {
        (os, Some(architecture)) => (os, architecture),
        (os, None) if SYSTEMS.contains(&os) => (os, ""),
        (architecture, None) => ("", architecture),
    };
    let architecture = match architecture {
        "x86-64" => "amd64",
        "i386" => "386",
        "armhf" | "armel" => "arm",
        other => other,
    };
    Platform { os: os.to_owned().into(), architecture: architecture.to_owned().into() }
}
