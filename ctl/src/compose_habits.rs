//! Handles commands and options of `docker compose` that `skep` spells differently.

use std::ffi::OsString;

/// Compose takes these before the command, and `skep` after it. There, `-f` may mean `--follow`.
const PROJECT_OPTIONS: [(&str, &str); 7] = [
    ("-f", "--file"),
    ("--file", "--file"),
    ("-p", "--project-name"),
    ("--project-name", "--project-name"),
    ("--project-directory", "--project-directory"),
    ("--env-file", "--env-file"),
    ("--profile", "--profile"),
];

const SCALE_TIP: &str = "set deploy.replicas in the file and run 'skep up'; until the next \
                         deployment, 'skep service scale PROJECT_SERVICE=3' works too";
const STOP_TIME_TIP: &str =
    "stop_grace_period in the file sets the time in which a service must stop";
const NEW_VOLUMES_TIP: &str = "with the label 'skep.local-data: disposable', each new container of \
    a service gets new anonymous volumes, and the service may move to another node";
const FULL_NAME_TIP: &str = "write the service as PROJECT_SERVICE, such as shop_web";

/// Commands and options that `skep` does not have, and what to do instead.
const TIPS: [(&str, &str); 23] = [
    ("pull", "'skep image update' deploys new images, and so does 'skep up --pull always'"),
    (
        "build",
        "'skep up' builds the images; for a build without the cache, first run 'docker compose build --no-cache'",
    ),
    ("push", "'skep up' sends built images to the managers"),
    ("ls", "'skep stack ls' lists the projects"),
    ("images", "'skep ps' shows the images"),
    ("top", "'skep stats' shows what the services use"),
    (
        "kill",
        "'skep stop' stops services, and 'skep exec SERVICE.1 kill -s SIGNAL 1' sends a signal to the first replica",
    ),
    ("rm", "'skep down' removes the project, and 'skep service rm' one service"),
    ("scale", SCALE_TIP),
    ("rollback", "'skep stack rollback PROJECT' returns to the last deployment that worked"),
    ("watch", "'skep up' deploys changed files"),
    ("up --scale", SCALE_TIP),
    ("ps --services", "'skep ps --format {{.Service}}' prints the names"),
    ("down -t", STOP_TIME_TIP),
    ("stop -t", STOP_TIME_TIP),
    ("restart -t", STOP_TIME_TIP),
    ("up -t", STOP_TIME_TIP),
    ("up -V", NEW_VOLUMES_TIP),
    ("up --renew-anon-volumes", NEW_VOLUMES_TIP),
    ("cp --project-name", FULL_NAME_TIP),
    ("port-forward --project-name", FULL_NAME_TIP),
    ("port", "'skep ps' shows the published ports"),
    ("up --force-recreate", "'skep restart' replaces the containers"),
];

/// Rewrites a command line from Compose's spelling to that of `skep`. `words` begin with the
/// program's name.
pub fn respelled(mut words: Vec<OsString>) -> Vec<OsString> {
    let mut options: Vec<OsString> = Vec::new();
    while words.len() > 3
        && let Some((_, long)) = PROJECT_OPTIONS.iter().find(|(given, _)| words[1] == *given)
    {
        options.extend([long.into(), words.remove(2)]);
        words.remove(1);
    }
    let after_command = words.len().min(2);
    words.splice(after_command..after_command, options);
    if words.get(1).is_some_and(|command| command == "up") {
        respell_wait(&mut words);
    }
    words
}

/// Translates Compose's options for waiting. Removes a `--wait` without a duration, together with
/// `-d`, because `skep up` waits by default. Turns `--wait-timeout N` into `--wait Ns`.
fn respell_wait(words: &mut Vec<OsString>) {
    let has_duration = |at: usize| {
        words
            .get(at + 1)
            .is_some_and(|next| next.as_encoded_bytes().first().is_some_and(u8::is_ascii_digit))
    };
    if let Some(at) = (0..words.len()).find(|&at| words[at] == "--wait" && !has_duration(at)) {
        words.remove(at);
        words.retain(|word| word != "-d" && word != "--detach");
    }
    if let Some(at) = words.iter().position(|word| word == "--wait-timeout")
        && let Some(seconds) = words.get_mut(at + 1)
    {
        seconds.push("s");
        words[at] = "--wait".into();
    }
}

/// Returns the `skep` equivalent of a refused command, or of a command with a refused option.
pub fn tip(word: &str) -> Option<&'static str> {
    TIPS.iter().find(|(known, _)| *known == word).map(|(_, tip)| *tip)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_spellings_of_compose_are_translated_and_others_stay() {
        for (typed, expected) in [
            ("up -d --wait", "up"),
            ("up --wait -d --wait-timeout 90 web", "up --wait 90s web"),
            ("up --wait 2m", "up --wait 2m"),
            ("up -d", "up -d"),
            ("-f a.yaml -p shop logs -f", "logs --file a.yaml --project-name shop -f"),
            ("run web up -d --wait", "run web up -d --wait"),
            ("-p shop", "-p shop"),
        ] {
            let words = |line: &str| {
                Vec::from_iter(["skep"].into_iter().chain(line.split(' ')).map(OsString::from))
            };
            assert_eq!(respelled(words(typed)), words(expected));
        }
    }
}
