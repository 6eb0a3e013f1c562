//! The ordinary actions of a pipeline. Each project is deployed, changed, and deployed again from a
//! fresh shallow clone, without a terminal. Only emptying a variable is refused, nothing is warned
//! of, and the container has exactly the new values and files.

use std::{fs, sync::Mutex, thread};

use skep_testkit::requirements::{missing_programs, skipped};
use tokio::task::block_in_place;

use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::form_swarm,
};

const PARALLEL_PROJECTS: usize = 6;

/// Shell functions for the actions. `service FIELDS` writes the Compose file, and `put PATH TEXT` a
/// file.
const FUNCTIONS: &str = r#"
service() {
  echo "{services: {${NAME:-web}: {image: '$IMAGE', command: [sleep, '9999'], stop_signal: KILL, restart: always,
    network_mode: host, deploy: {update_config: {monitor: 100ms}}, $1}}, $2}" > compose.yaml
}
put() { mkdir -p "$(dirname "$1")"; echo "$2" > "$1"; }
"#;

/// One action. Each text is a shell command, and `$N` is 1 in the first run and 2 in the second.
struct Action {
    /// Makes the commit.
    commit: &'static str,
    /// Prepares the clone.
    job: &'static str,
    /// The variable `X` and all files below `/m` afterwards, or the text of the refusal.
    expected: Result<&'static str, &'static str>,
}

const fn action(commit: &'static str, job: &'static str, expected: &'static str) -> Action {
    Action { commit, job, expected: Ok(expected) }
}

const VARIABLE: &str = "service 'environment: [\"X=${X}\"]'";
const ENV_FILE: &str = "service 'env_file: app.env'";
const READ_ONLY: &str = "service 'volumes: [./dist:/m:ro]'";
const WRITABLE: &str = "service 'volumes: [./dist:/m]'";
const DELETED: &str = "service 'volumes: [./d:/m:ro]'; put d/a 1; put d/b 1; [ $N = 1 ] || rm d/b";
const EMPTY: Result<&str, &str> = Err(": X. Supply what was deployed, or add --overwrite");

const ACTIONS: [Action; 36] = [
    // Values.
    action(VARIABLE, "put .env X=password-$N", "password-2"),
    action(ENV_FILE, "put app.env \"X=1\nACCESS_TOKEN_EXPIRE_MINUTES=$N\"", "1"),
    action(ENV_FILE, "put app.env X=token-$N", "token-2"),
    Action { commit: VARIABLE, job: "export X=on; [ $N = 1 ] || X=", expected: EMPTY },
    Action { commit: VARIABLE, job: "put .env X=on; [ $N = 1 ] || put .env X=", expected: EMPTY },
    action("service 'environment: [X]'", "[ $N = 2 ] || export X=1", ""),
    action("service 'environment: [\"X=${X:-default}\"]'", "[ $N = 2 ] || export X=2", "default"),
    action(VARIABLE, "export X=same", "same"),
    action(VARIABLE, "put .env X=same", "same"),
    action(VARIABLE, "export X=$N", "2"),
    action(VARIABLE, "skep env set X=$N", "2"),
    action(
        "service 'secrets: [{source: k, target: /m/k}]' 'secrets: {k: {environment: K}}'",
        "export K=$N",
        "/m/k:2",
    ),
    action(
        "service 'secrets: [{source: k, target: /m/k}]' 'secrets: {k: {file: k}}'",
        "put k $N",
        "/m/k:2",
    ),
    action(
        VARIABLE,
        "mkdir -p ../runner; cp compose.yaml ../runner; cd ../runner; put .env X=$N",
        "2",
    ),
    action("service \"environment: [X=$N]\"", "", "2"),
    action(
        "service; [ $N = 2 ] || service 'environment: [\"X=${X}\"]'",
        "[ $N = 2 ] || export X=1",
        "",
    ),
    action(VARIABLE, "if [ $N = 1 ]; then export X=1; else put .env X=1; fi", "1"),
    // Tracked files.
    action(DELETED, "", "/m/a:1"),
    action(DELETED, "chown -R 1234 .", "/m/a:1"),
    action(DELETED, "rm -r .git", "/m/a:1"),
    action("service 'volumes: [./d:/m]'; put d/a 1; put d/b 1; [ $N = 1 ] || rm d/b", "", "/m/a:1"),
    action("service 'volumes: [./d:/m:ro]'; put d/a 1; [ $N = 1 ] || rm d/a", "", ""),
    action("service 'volumes: [./d:/m]'; put d/page-$N $N", "", "/m/page-2:2"),
    action("service 'volumes: [./d:/m:ro]'; put d/a $N", "", "/m/a:2"),
    action("service \"volumes: [./d$N:/m]\"; put d$N/a $N", "", "/m/a:2"),
    action("service \"volumes: [./d$N:/m:ro]\"; put d$N/a $N", "", "/m/a:2"),
    action(
        "service 'volumes: [./data:/m/data]'; put data/prices.json $N",
        "",
        "/m/data/prices.json:2",
    ),
    action(
        "service 'volumes: [./db/migrations:/m]'; put db/migrations/.gitkeep; [ $N = 1 ] || put db/migrations/1.sql 2",
        "",
        "/m/1.sql:2",
    ),
    // Built files.
    action(READ_ONLY, "put dist/index $N; [ $N = 2 ] || put dist/offer 1", "/m/index:2"),
    action(READ_ONLY, "put dist/build-$N/main.js $N", "/m/build-2/main.js:2"),
    action(READ_ONLY, "put dist/main-$N.js $N", "/m/main-2.js:2"),
    action(WRITABLE, "put dist/main-$N.js $N", "/m/main-2.js:2"),
    action(
        "service 'volumes: [./app.jar:/m/app.jar:ro]'",
        "put app.jar $N; head -c 20M /dev/zero >> app.jar",
        "/m/app.jar:2",
    ),
    // Mounts and services.
    action("put d/a 1; service; [ $N = 2 ] || service 'volumes: [./d:/m:ro]'", "", ""),
    action(
        "service 'volumes: [./data:/m/data]'; put .gitignore data",
        "[ $N = 2 ] || put data/a.txt 1",
        "/m/data/a.txt:1",
    ),
    action(
        "NAME=web; [ $N = 2 ] || NAME=old; service 'environment: [X=1]'",
        "export COMPOSE_REMOVE_ORPHANS=1",
        "1",
    ),
];

/// Makes the commit and the job of one run, and returns the exit code and output of `skep up`.
fn deploy(machine: &Machine, project: &str, action: &Action, run: u32) -> (i32, String) {
    let Action { commit, job, .. } = action;
    let script = format!(
        "{FUNCTIONS}
         export N={run} IMAGE={IMAGE} CI=true COMPOSE_PROJECT_NAME={project}
         mkdir -p {project}/origin && cd {project}/origin && git init -q && rm -rf *
         {commit}
         git add -A && git -c user.name=a -c user.email=a@example.org commit -q --allow-empty -m {run}
         git clone -q --depth 1 file://$PWD ../job-{run} && cd ../job-{run}
         {job}
         skep up --quiet --pull never"
    );
    fs::write(machine.host().lib_dir().join(format!("{project}.sh")), script).unwrap();
    machine.try_sh(&format!("bash {project}.sh"))
}

fn check(machine: &Machine, project: &str, action: &Action) -> Result<(), String> {
    let (code, said) = deploy(machine, project, action, 1);
    if code != 0 {
        return Err(format!("the first deployment has failed: {said}"));
    }

    let (code, said) = deploy(machine, project, action, 2);
    let list = r#"echo $X; for f in $(find /m -type f 2>/dev/null | sort); do echo $f:$(head -n 1 $f); done"#;
    let found = machine.try_sh(&format!("skep exec {project}_web sh -c '{list}'")).1;
    machine.sh(&format!("skep down -p {project}"));
    match action.expected {
        Ok(expected) if code == 0 && !said.contains("Warning") && found == expected => Ok(()),
        Err(refusal) if code == 1 && said.contains(refusal) && found == "on" => Ok(()),
        _ => Err(format!("exit code {code}, with {found:?}: {said}")),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_emptying_a_variable_is_refused_and_no_old_file_stays() {
    if skipped(missing_programs("a pipeline", &["git"])) {
        return;
    }
    let Some(machines) = Machine::start(1).await else { return };
    form_swarm(&machines);

    let (open, failures) = (Mutex::new(ACTIONS.iter().enumerate()), Mutex::new(Vec::new()));
    let next = || open.lock().unwrap().next();
    let work = || {
        while let Some((number, action)) = next() {
            if let Err(why) = check(&machines[0], &format!("action{number}"), action) {
                failures.lock().unwrap().push(format!("{}; {}: {why}", action.commit, action.job));
            }
        }
    };
    block_in_place(|| {
        thread::scope(|scope| (0..PARALLEL_PROJECTS).for_each(|_| _ = scope.spawn(work)))
    });

    assert_eq!(failures.into_inner().unwrap().join("\n\n"), "");
}
