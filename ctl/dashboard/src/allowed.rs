//! The commands and options that pages may use. What is not in the table is refused.
//!
//! None prints the data of a secret, or a key other than a token that an administrator asks for.
//! Files are those that the page sends, and no value comes from a variable of this process:
//! `skep-ctl-base` ensures both for captured commands.

/// Words of a command, and bytes of all of them.
const WORDS_MAX: usize = 1000;
const WORDS_BYTES_MAX: usize = 512 << 10;

struct Allowed {
    words: [&'static str; 2],
    /// The third word, for a command that has subcommands.
    subcommand: Option<&'static str>,
    /// Options, with their value behind `=`.
    options: &'static [&'static str],
    changes: bool,
}

const fn reads(words: [&'static str; 2], options: &'static [&'static str]) -> Allowed {
    Allowed { words, subcommand: None, options, changes: false }
}

const fn changes(words: [&'static str; 2], options: &'static [&'static str]) -> Allowed {
    Allowed { words, subcommand: None, options, changes: true }
}

const ALLOWED: &[Allowed] = &[
    reads(["audit", "--format=json"], &["--limit", "--refused"]),
    reads(["stats", "--history"], &["--format", "--node"]),
    reads(["stats", "--no-stream"], &["--format", "--by", "--node", "--stack"]),
    reads(["user", "ls"], &["--format"]),
    reads(["user", "inspect"], &["--format"]),
    reads(["service", "explain"], &["--format"]),
    reads(["service", "inspect"], &["--format"]),
    reads(["service", "history"], &["--format"]),
    reads(["service", "runs"], &["--format"]),
    reads(["network", "inspect"], &["--format", "--verbose"]),
    reads(["stack", "history"], &["--format"]),
    reads(["volume", "ls"], &["--format", "--kept"]),
    reads(["image", "ls"], &["--format"]),
    reads(["notify", "ls"], &["--format"]),
    reads(["backup", "ls"], &["--format"]),
    Allowed { subcommand: Some("inspect"), ..reads(["backup", "repository"], &["--format"]) },
    changes(
        ["service", "create"],
        &["--detach", "--name", "--replicas", "--mode", "--publish", "--network", "--constraint"],
    ),
    changes(
        ["service", "update"],
        &[
            "--detach",
            "--force",
            "--image",
            "--replicas",
            "--env-add",
            "--env-rm",
            "--limit-cpu",
            "--limit-memory",
            "--reserve-cpu",
            "--reserve-memory",
            "--sticky",
            "--https",
            "--label-rm",
            "--network-add",
        ],
    ),
    changes(["service", "scale"], &["--detach"]),
    changes(["service", "rollback"], &["--detach", "--to"]),
    changes(["service", "promote"], &["--detach"]),
    changes(["service", "abort"], &["--detach"]),
    changes(["service", "release"], &[]),
    changes(["service", "run"], &["--detach"]),
    changes(["service", "rm"], &[]),
    changes(["service", "rebalance"], &["--detach"]),
    changes(["node", "drain"], &["--detach", "--move-volumes"]),
    changes(["node", "activate"], &[]),
    changes(["node", "reboot"], &["--detach", "--all", "--if-needed", "--daemon-only", "--cancel"]),
    changes(["node", "promote"], &[]),
    changes(["node", "demote"], &[]),
    changes(["node", "rm"], &[]),
    changes(["node", "update"], &["--label-add", "--label-rm"]),
    changes(["node", "prune"], &[]),
    // This shows a token, so a read-only dashboard refuses it. The audit log records the read.
    changes(["swarm", "join-token"], &[]),
    changes(["swarm", "update"], &["--image-cleanup", "--lost-nodes-at-once"]),
    changes(["raft", "transfer"], &[]),
    changes(
        ["stack", "deploy"],
        &["--detach", "--compose-file", "--prune", "--with-registry-auth"],
    ),
    changes(["up", "--file=compose.yaml"], &["--detach", "--project-name", "--prune"]),
    changes(["stop", "--detach"], &["--project-name"]),
    changes(["start", "--detach"], &["--project-name"]),
    changes(
        ["stack", "redeploy"],
        &["--detach", "--deployment", "--file", "--env-file", "--prune", "--with-registry-auth"],
    ),
    // This shows the content of files, so a read-only dashboard refuses it.
    changes(["stack", "files"], &["--format", "--deployment"]),
    // Only those who may deploy see the names, so a read-only dashboard refuses it.
    changes(["env", "ls"], &["--format", "--project-name"]),
    changes(["env", "set"], &["--project-name", "--generate"]),
    changes(["env", "rm"], &["--project-name"]),
    changes(["stack", "rollback"], &["--detach", "--to"]),
    changes(["stack", "promote"], &["--detach"]),
    changes(["stack", "abort"], &["--detach"]),
    changes(["stack", "rm"], &[]),
    changes(["stack", "cancel"], &[]),
    changes(["network", "rm"], &[]),
    changes(["secret", "create"], &["--label"]),
    changes(["secret", "replace"], &["--detach"]),
    changes(["secret", "rm"], &[]),
    // This shows the config's content, so a read-only dashboard refuses it.
    changes(["config", "inspect"], &["--format"]),
    changes(["config", "create"], &["--label"]),
    changes(["config", "replace"], &["--detach"]),
    changes(["config", "rm"], &[]),
    changes(["volume", "move"], &["--detach", "--node", "--to", "--replace"]),
    changes(["volume", "pin"], &["--node", "--add"]),
    changes(["volume", "unpin"], &["--node"]),
    changes(["volume", "cancel"], &[]),
    changes(["volume", "rm"], &["--node"]),
    changes(["volume", "restore"], &["--detach", "--stop", "--id", "--kept", "--together"]),
    changes(["image", "update"], &["--detach", "--stack"]),
    changes(["image", "rm"], &[]),
    changes(["notify", "add"], &["--type", "--problems-only", "--no-test"]),
    changes(["notify", "test"], &[]),
    changes(["notify", "rm"], &[]),
    changes(["backup", "run"], &["--detach", "--swarm"]),
    changes(["backup", "drill"], &["--detach"]),
    changes(["backup", "check"], &["--detach"]),
    changes(["backup", "prune"], &["--detach"]),
    changes(["certificate", "renew"], &["--detach"]),
    changes(["certificate", "rm"], &[]),
    changes(["user", "create"], &[]),
    changes(["user", "grant"], &["--stack"]),
    changes(["user", "revoke"], &["--stack", "--credential"]),
    changes(["user", "token"], &["--expires", "--description"]),
    changes(["user", "rm"], &[]),
];

/// Whether a page may run a command, and if it changes something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The command only reads.
    Reads,
    /// The command changes the swarm.
    Changes,
    /// Pages may not run it.
    Refused,
}

/// Looks the command up.
pub fn verdict(words: &[String]) -> Verdict {
    let bytes: usize = words.iter().map(String::len).sum();
    if words.len() > WORDS_MAX || bytes > WORDS_BYTES_MAX || words.iter().any(|w| w.contains('\0'))
    {
        return Verdict::Refused;
    }
    let [group, name, rest @ ..] = words else { return Verdict::Refused };
    let Some(allowed) = ALLOWED.iter().find(|allowed| allowed.words == [group, name]) else {
        return Verdict::Refused;
    };
    if allowed.subcommand.is_some_and(|word| rest.first().is_none_or(|first| first != word)) {
        return Verdict::Refused;
    }
    let is_allowed = |word: &String| match word.strip_prefix('-') {
        None | Some("" | "-dry-run") => true,
        Some(_) => {
            allowed.options.contains(&word.split_once('=').map_or(word.as_str(), |(o, _)| o))
        }
    };
    match (rest.iter().all(is_allowed), allowed.changes) {
        (false, _) => Verdict::Refused,
        (true, false) => Verdict::Reads,
        (true, true) => Verdict::Changes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_run_only_what_they_need() {
        for (line, expected) in [
            ("service explain --format=json web", Verdict::Reads),
            ("service scale --detach web=3", Verdict::Changes),
            ("service create --detach --name=web --replicas=3 nginx", Verdict::Changes),
            ("node drain --detach worker-1", Verdict::Changes),
            ("node reboot --cancel", Verdict::Changes),
            ("raft transfer", Verdict::Changes),
            ("backup repository inspect --format=json", Verdict::Reads),
            ("backup repository rm", Verdict::Refused),
            ("backup repository", Verdict::Refused),
            ("backup run --detach shop_data", Verdict::Changes),
            ("backup ls --format=json shop_data", Verdict::Reads),
            ("backup ls --repository=/srv/other", Verdict::Refused),
            ("volume restore --detach --stop --id=5f0c2a91 shop_data", Verdict::Changes),
            ("volume restore --output=/etc/motd shop_data", Verdict::Refused),
            ("stack files --format=json shop", Verdict::Changes),
            ("stack redeploy --detach --deployment=4 --file=compose.yaml shop", Verdict::Changes),
            ("env set --project-name=shop KEY", Verdict::Changes),
            ("env ls --project-name=shop --show-values", Verdict::Refused),
            ("up --detach", Verdict::Refused),
            ("up --file=compose.yaml --detach --project-name=shop", Verdict::Changes),
            ("up --file=compose.yaml --seed=/etc", Verdict::Refused),
            ("image token shop/web", Verdict::Refused),
            ("service", Verdict::Refused),
            ("", Verdict::Refused),
            ("swarm join-token worker", Verdict::Changes),
            ("swarm join-token --rotate worker", Verdict::Refused),
            ("swarm unlock-key", Verdict::Refused),
            ("swarm update --autolock", Verdict::Refused),
            ("node drain --dry-run a", Verdict::Changes),
            ("stack deploy -c /etc/passwd x", Verdict::Refused),
            ("service create --env-file=/etc/shadow nginx", Verdict::Refused),
            ("service create --env=HOME nginx", Verdict::Refused),
            ("service create --mount=type=bind,source=/,target=/ nginx", Verdict::Refused),
            ("service scale --socket=/tmp/x web=3", Verdict::Refused),
            ("service scale -- web=3", Verdict::Refused),
            ("node rm --force worker-1", Verdict::Refused),
            ("--socket=/tmp/x service rm web", Verdict::Refused),
        ] {
            let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            assert_eq!(verdict(&words), expected, "{line}");
        }

        assert_eq!(verdict(&vec!["a".to_owned(); WORDS_MAX + 1]), Verdict::Refused);
    }
}
