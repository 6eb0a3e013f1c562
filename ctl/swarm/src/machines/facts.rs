//! What `examine.sh` has found out about a machine. Pure.

/// The facts about a machine. A text that is not known is empty.
#[derive(Debug, Default)]
pub struct Facts {
    /// Why root's rights are not available, if they are not. Docker cannot be examined then.
    pub lack_of_root: Option<String>,
    pub system: String,
    pub architecture: String,
    pub glibc: String,
    /// The version of the `skepd` that is installed.
    pub skepd: String,
    pub has_systemd: bool,
    pub has_apt: bool,
    /// Set if a Debian package can be installed.
    pub debian_architecture: String,
    pub takes_archive: bool,
    /// `None` if Docker is not installed.
    pub docker: Option<Docker>,
    /// The TCP ports on which programs listen.
    pub listening: Vec<u16>,
    /// The lines of `ip route`, of all tables.
    pub routes: Vec<String>,
    /// The list of checksums at the address of the release.
    pub sums: String,
    pub download_error: String,
    /// Its clock at the end of the examination, in Unix seconds.
    pub time: i64,
}

/// The state of an installed Docker Engine.
#[derive(Debug, Default)]
pub struct Docker {
    /// Empty if it does not answer.
    pub version: String,
    pub has_live_restore: bool,
    pub is_in_swarm: bool,
}

impl Facts {
    /// Reads the lines of the script, and skips all others.
    pub fn parse(text: &str) -> Facts {
        let mut facts = Facts::default();
        for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
            let value = value.trim().to_owned();
            match name {
                "system" => facts.system = value,
                "architecture" => facts.architecture = value,
                "glibc" => facts.glibc = value,
                "skepd" => facts.skepd = value,
                "systemd" => facts.has_systemd = true,
                "apt" => facts.has_apt = true,
                "debian_architecture" => facts.debian_architecture = value,
                "takes_archive" => facts.takes_archive = true,
                "docker" => facts.docker = Some(Docker::parse(&value)),
                "listening" => facts.listening.extend(value.parse::<u16>()),
                "route" => facts.routes.push(value),
                "sum" => facts.sums += &format!("{value}\n"),
                "download_error" => facts.download_error = value,
                "time" => facts.time = value.parse().unwrap_or_default(),
                _ => {}
            }
        }
        facts
    }
}

impl Docker {
    fn parse(text: &str) -> Docker {
        let [version, live_restore, swarm] = Vec::from_iter(text.split(','))[..] else {
            return Docker::default();
        };
        Docker {
            version: version.to_owned(),
            has_live_restore: live_restore == "true",
            is_in_swarm: swarm != "inactive",
        }
    }
}
