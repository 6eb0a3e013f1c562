//! Each mount with data is saved and restored, or named as not saved.

use rand::{
    RngExt as _, SeedableRng as _,
    rngs::StdRng,
    seq::{IndexedRandom as _, SliceRandom as _},
};
use serde_json::{Value, json};
use skep_testkit::requirements::{missing_programs, skipped};

use super::{ACCESS, BUCKET, add_repository, is_skipped, start_storage, write, write_access};
use crate::docker::machines::{
    machine::{IMAGE, Machine},
    volumes::{form_swarm, wait_for_reports},
};

const LABEL: &str = "skep.volume-backup";
const SERVICES: [&str; 3] = ["one", "two", "three"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Saved {
    Always,
    WithLabel,
    Never,
    /// The mount has no lasting data, so no command names it.
    Needless,
}

/// A mount at `/KEY`. Its volume or its path on the host has the key in its name.
struct Kind {
    key: &'static str,
    saved: Saved,
    mount: Value,
    /// The declaration of its volume.
    volume: Value,
}

impl Kind {
    /// The file in the container that the test writes.
    fn file(&self) -> String {
        if self.key == "single" { "/single".into() } else { format!("/{}/file", self.key) }
    }
}

/// Returns all kinds of mounts for a project, and creates what they need on the machine.
fn kinds(machine: &Machine, project: &str) -> Vec<Kind> {
    use Saved::*;
    let host = format!("/var/lib/{project}-host");
    let system = format!("/var/lib/docker/{project}-system");
    machine.sh(&format!(
        "set -e; mkdir -p {project}/inside {project}/relative {system} {host}; cd {host}
         mkdir -p outside bound spelled/part constant lower upper work; touch single
         docker volume create {project}_external; docker volume create {project}_subpath
         mkdir ../docker/volumes/{project}_subpath/_data/part"
    ));

    let path =
        |key, saved, mount: String| Kind { key, saved, mount: mount.into(), volume: json!(null) };
    let volume =
        |key, saved, volume| Kind { key, saved, mount: format!("{key}:/{key}").into(), volume };
    let options = |key, saved, [kind, o, device]: [&str; 3]| {
        volume(key, saved, json!({ "driver_opts": { "type": kind, "o": o, "device": device } }))
    };
    let external =
        |key| volume(key, Always, json!({ "external": true, "name": format!("{project}_{key}") }));
    let part_of = |kind: Kind| {
        let (source, target) = (kind.key, format!("/{}", kind.key));
        let part = json!({ "subpath": "part" });
        Kind {
            mount: json!({ "type": "volume", "source": source, "target": target, "volume": part }),
            ..kind
        }
    };
    let layers = format!("lowerdir={host}/lower,upperdir={host}/upper,workdir={host}/work");
    vec![
        volume("plain", Always, json!({})),
        external("external"),
        part_of(external("subpath")),
        path("unnamed", Always, "/unnamed".into()),
        path("inside", Always, "./inside:/inside".into()),
        options("relative", Always, ["none", "bind", "./relative"]),
        path("outside", WithLabel, format!("{host}/outside:/outside")),
        path("single", WithLabel, format!("{host}/single:/single")),
        options("bound", WithLabel, ["none", "bind", &format!("{host}/bound")]),
        part_of(options("spelled", WithLabel, ["bind", "rw,rbind", &format!("{host}/spelled/")])),
        options("layered", Never, ["overlay", &layers, "overlay"]),
        path("system", Never, format!("{system}:/system")),
        options("memory", Needless, ["tmpfs", "size=1m", "tmpfs"]),
        path("constant", Needless, format!("{host}/constant:/constant:ro")),
        Kind {
            mount: json!({ "type": "tmpfs", "target": "/scratch" }),
            ..path("scratch", Needless, String::new())
        },
    ]
}

fn idle_service(mounts: Vec<Value>, mode: Option<&str>) -> Value {
    // A backup at the full hour would get into the way.
    let labels = mode.map(|mode| json!({ LABEL: mode, format!("{LABEL}.schedule"): "@yearly" }));
    json!({
        "image": IMAGE,
        "command": ["sleep", "9999"],
        "stop_signal": "SIGKILL",
        "volumes": mounts,
        "labels": labels.unwrap_or(json!({})),
    })
}

fn up(machine: &Machine, project: &str, file: &Value, option: &str) -> String {
    write(machine, &format!("{project}/compose.yaml"), &file.to_string());
    machine.sh(&format!("cd {project} && skep up --quiet --pull never {option}"))
}

/// Restores all backups of a project in place.
fn restore(machine: &Machine, project: &str) {
    let names = format!("skep backup ls --format '{{{{.Volume}}}}' | grep ^{project}_ | sort -u");
    machine.sh(&format!("skep volume restore --quiet --yes --stop $({names})"));
}

/// Spreads all kinds of mounts over three services. The first shares one of its mounts with the
/// second, and a fourth service inherits those of the third.
fn check_draw(machine: &Machine, seed: u64) {
    let (rng, project) = (&mut StdRng::seed_from_u64(seed), &format!("draw{seed}"));
    let mut kinds = kinds(machine, project);
    kinds.shuffle(rng);
    let mut modes =
        [None, Some("pause"), Some(if seed.is_multiple_of(2) { "files" } else { "stop" })];
    modes.shuffle(rng);
    let mut owned = Vec::from_iter(kinds.chunks(kinds.len().div_ceil(3)).map(Vec::from_iter));
    let shareable = Vec::from_iter(owned[0].iter().copied().filter(|kind| kind.key != "unnamed"));
    owned[1].push(shareable.choose(rng).unwrap());

    let mut file = json!({ "services": { "heir": idle_service(Vec::new(), None) }, "volumes": {} });
    file["services"]["heir"]["volumes_from"] = json!([SERVICES[2]]);
    for ((service, kinds), mode) in SERVICES.iter().zip(&owned).zip(modes) {
        let mounts = kinds.iter().map(|kind| kind.mount.clone()).collect();
        file["services"][service] = idle_service(mounts, mode);
    }
    for kind in kinds.iter().filter(|kind| !kind.volume.is_null()) {
        file["volumes"][kind.key] = kind.volume.clone();
    }
    let deployed = up(machine, project, &file, if rng.random() { "--in-place" } else { "" });

    let in_each = |action: &str| {
        for (service, kinds) in SERVICES.iter().zip(&owned) {
            let with_data = kinds.iter().filter(|kind| kind.saved != Saved::Needless);
            let files = Vec::from_iter(with_data.map(|kind| kind.file())).join(" ");
            let script = format!("for file in {files}; do {action} > $file; done");
            machine.sh(&format!("skep exec {project}_{service} sh -c '{script}'"));
        }
    };
    let digest = |service: &str, kind: &Kind| {
        let line = format!("skep exec {project}_{service} md5sum {}", kind.file());
        machine.sh_until(&line, &format!("  {}", kind.file()))
    };
    in_each("head -c 70000 /dev/urandom");
    let mut mounted = Vec::new();
    for ((service, kinds), mode) in SERVICES.iter().zip(&owned).zip(modes) {
        for kind in kinds {
            let saved = (kind.saved != Saved::Needless).then(|| digest(service, kind));
            mounted.push((service, mode, kind, saved));
        }
    }

    let backed_up = machine.sh("skep backup run --quiet");
    let listed = machine.sh(&format!("skep ps -p {project} --format '{{{{.Backup}}}}'"));
    let lines_with = |text: &str, word: &str| {
        // The advice after the semicolon names the mounts that are saved.
        let clauses = text.lines().filter_map(|line| line.split(';').next());
        Vec::from_iter(clauses.filter(|clause| clause.contains(word))).join("\n")
    };
    let reports =
        [lines_with(&deployed, "the backups"), listed, lines_with(&backed_up, "not saved")];
    in_each("echo newer");
    restore(machine, project);

    for (service, mode, kind, saved) in mounted {
        let context = format!("seed {seed}: {} of {service}: {reports:#?}\n{file}", kind.key);
        let naming = reports.iter().filter(|report| report.contains(kind.key)).count();
        let is_restored = saved.is_some_and(|saved| digest(service, kind) == saved);
        match (kind.saved, mode) {
            (Saved::Needless, _) => assert_eq!(naming, 0, "{context}"),
            (Saved::Always, _) => assert!(is_restored && naming == 0, "{context}"),
            (Saved::WithLabel, Some(_)) => assert!(is_restored, "{context}"),
            (Saved::WithLabel | Saved::Never, _) => {
                assert!(is_restored || naming == 3, "{context}")
            }
        }
    }
}

async fn machine_with_repository() -> Option<Machine> {
    if skipped(missing_programs("backups of mounts", &["restic"])) {
        return None;
    }
    let machine = Machine::start(1).await?.pop()?;
    form_swarm(std::slice::from_ref(&machine));
    machine
        .sh("echo secret > password; skep backup repository add --password-file password $PWD/all");
    Some(machine)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_mount_with_data_is_restored_or_named_as_not_saved() {
    let draws = std::env::var("SKEP_TEST_MOUNTS").map_or(2, |text| text.parse().unwrap());
    for seed in 0..draws {
        let Some(machine) = machine_with_repository().await else { return };
        check_draw(&machine, seed);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_external_volume_with_options_is_named_and_costs_no_other_its_backup() {
    let Some(machine) = &machine_with_repository().await else { return };
    machine.sh("mkdir home share; docker volume create -o type=none -o o=bind -o device=/var/lib/share media");
    let service = idle_service(vec!["db:/db".into(), "media:/media".into()], None);
    let mut file = json!({ "services": { "app": service }, "volumes": { "db": {}, "media": { "external": true } } });

    assert!(up(machine, "home", &file, "").contains("the backups cannot save media"));
    machine.sh("skep exec home_app sh -c 'echo saved > /db/file'");
    machine.refuses("skep backup run --quiet", 1, "is saved, but it has left out media");
    assert!(machine.sh("skep ps -p home --format '{{.Backup}}'").contains("without media"));
    machine.sh(
        "skep exec home_app rm /db/file && skep volume restore --quiet --yes --stop --mix home_db",
    );
    machine.sh_until("skep exec home_app cat /db/file", "saved");

    file["services"]["app"]["labels"] =
        json!({ "skep.volume-backup": "pause", "skep.volume-backup.only": "/db" });
    assert!(!up(machine, "home", &file, "").contains("media"));
    machine.sh_until("skep backup run --quiet && echo all-saved", "all-saved");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_volume_that_another_container_writes_to_costs_no_other_its_backup() {
    let Some(machine) = &machine_with_repository().await else { return };
    for mode in ["pause", "stop"] {
        machine.sh(&format!("mkdir {mode}"));
        let service = idle_service(vec!["db:/db".into(), "media:/media".into()], Some(mode));
        let file = json!({ "services": { "app": service }, "volumes": { "db": {}, "media": {} } });
        up(machine, mode, &file, "");
        machine.sh(&format!("docker run --detach -v {mode}_media:/media {IMAGE} sleep 999"));

        let run = format!("skep backup run --quiet {mode}_app");
        machine.refuses(&run, 1, &format!("is saved, but it has left out {mode}_media"));
        machine.sh(&format!("skep backup ls {mode}_db | grep files"));
    }
}

/// A project whose services have one bound volume each, in `/var/lib/srv`.
fn bound_project(machine: &Machine, services: &[(&str, &str)]) -> Value {
    let mut file = json!({ "services": {}, "volumes": {} });
    for &(name, mode) in services {
        machine.sh(&format!("mkdir -p home srv/{name}"));
        let device = format!("/var/lib/srv/{name}");
        let options = json!({ "type": "none", "o": "bind", "device": device });
        file["volumes"][name] = json!({ "driver_opts": options });
        file["services"][name] = idle_service(vec![format!("{name}:/data").into()], Some(mode));
    }
    file
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bound_volume_is_paused_for_drilled_and_dumped() {
    let Some(machine) = &machine_with_repository().await else { return };
    let mut file = bound_project(machine, &[("media", "pause"), ("db", "command")]);
    file["services"]["db"]["labels"][format!("{LABEL}.command")] = "cat /data/file".into();
    // A drill loads the dump once the container listens.
    file["services"]["db"]["command"] = json!(["httpd", "-f"]);
    up(machine, "home", &file, "");
    machine.sh("echo saved | tee srv/media/file srv/db/file");

    let said = machine.sh("skep backup run --quiet");
    assert!(said.contains("with a pause of") && !said.contains("not saved"), "{said}");
    machine.sh("echo newer | tee srv/media/file srv/db/file");
    let said = machine.sh("skep backup drill --quiet --command 'cat /data/file' home_media");
    assert!(said.contains("has printed: saved"), "{said}");
    let drill =
        "skep backup drill --quiet --load 'cat > /data/rows' --command 'cat /data/*' home_db";
    assert_eq!(machine.sh(drill).rsplit_once("has printed: ").unwrap().1, "saved");
    assert_eq!(machine.sh("skep volume restore --output dump home_db 2> log && cat dump"), "saved");

    // A reader keeps the engine from mounting the restored folder.
    let restore = "skep volume restore --quiet --yes --stop home_media:/var/lib/srv/media";
    machine.sh(&format!("docker run --detach --name reader -v home_media:/a:ro {IMAGE} sleep 999"));
    machine.refuses(restore, 1, "container reader still uses volume home_media");
    machine.sh(&format!("docker rm --force reader && {restore}"));
    machine.sh_until("skep exec home_media cat /data/file", "saved");

    // The engine keeps the old folder, so a backup of the new one would not have the data.
    machine.sh("mkdir srv/other");
    file["volumes"]["media"]["driver_opts"]["device"] = "/var/lib/srv/other".into();
    assert!(up(machine, "home", &file, "").contains("does not get /var/lib/srv/other"));
    machine.refuses("skep backup run --quiet home_media", 1, "was created with other options");
}

#[tokio::test(flavor = "multi_thread")]
async fn bound_volumes_are_rebuilt_on_a_new_machine() {
    if is_skipped() {
        return;
    }
    let Some(machines) = Machine::start(2).await else { return };
    let [old, new] = &machines[..] else { unreachable!() };
    let storage = start_storage(new);
    form_swarm(&machines[..1]);
    add_repository(old, &storage);
    let mut file = bound_project(old, &[("media", "files"), ("app", "stop")]);
    file["volumes"]["tables"] = json!({});
    file["services"]["app"]["volumes"] = json!(["app:/data", "tables:/tables"]);
    up(old, "home", &file, "");
    old.sh("echo saved | tee srv/media/file srv/app/file | skep exec -i home_app tee /tables/file");
    let access = format!("--repository {} {ACCESS}", storage.restic_url(BUCKET));
    old.sh(&format!("skep backup run --quiet && skep backup restore --rehearse {access}"));

    old.kill_skepd();
    old.host().kill().unwrap();
    new.start_skepd(&[]);
    write_access(new, &storage);
    let addr = new.host().addr();
    new.sh(&format!("skep backup restore --new-machines --advertise-addr {addr} {access}"));
    new.wait_until_engine_joined();
    wait_for_reports(new);
    new.sh("test ! -e srv && skep volume restore --all --yes --quiet");
    new.sh_until("skep exec home_app cat /data/file /tables/file", "saved\nsaved");
    new.sh_until("skep exec home_media cat /data/file", "saved");
    new.sh("skep backup run --quiet");
}
