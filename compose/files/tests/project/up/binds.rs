//! Relative bind mounts.

use std::{
    fs::{self, Permissions},
    os::unix::{
        fs::{PermissionsExt as _, symlink},
        net::UnixListener,
    },
    path::PathBuf,
};

use skep_compose::{Context, Seed, load_project};
use skep_records::volume_files::changes;

use super::assert_lines;
use crate::Files;

/// The service `web` with these mounts in line 4, and files that everybody can read.
pub fn project(mounts: &str, files: &[(&str, &str)]) -> Files {
    let compose = format!("services:\n  web:\n    image: nginx\n    volumes: [{mounts}]\n");
    let project = Files::new(&[&[("compose.yaml", compose.as_str())], files].concat());
    files.iter().for_each(|(name, _)| set_mode(&project, name, 0o644));
    project
}

pub fn set_mode(project: &Files, name: &str, mode: u32) {
    fs::set_permissions(project.path(name), Permissions::from_mode(mode)).unwrap();
}

pub fn seeding(path: &str) -> Context {
    Context { seeded: vec![path.into()], ..Context::default() }
}

#[test]
fn a_folder_becomes_configs_and_secrets_that_hide_those_of_the_image() {
    let files = [
        ("conf/a.conf", "a"),
        ("conf/empty", ""),
        ("conf/bin/run", "#!/bin/sh"),
        ("conf/private", "p"),
        ("conf/tls.pem", "-----BEGIN EC PRIVATE KEY-----"),
        ("conf/.env", "A=1"),
        ("conf/.git/HEAD", "x"),
        ("conf/more/.gitkeep", ""),
    ];
    let project = project("./conf:/c/:ro", &files);
    set_mode(&project, "conf/bin/run", 0o775);
    set_mode(&project, "conf/private", 0o640);

    let up = project.up();
    assert_eq!(
        up.mounts("web"),
        [
            "/c tmpfs ro",
            "/c/.env secret 444",
            "/c/a.conf config 444",
            "/c/bin/run config 555",
            "/c/empty config 444",
            "/c/more tmpfs ro",
            "/c/private config 640",
            "/c/tls.pem secret 444",
        ]
    );
    assert_eq!(up.objects.configs.iter().filter(|config| config.templating.is_some()).count(), 1);
    assert_lines(&up.warnings, &[]);
    assert_lines(
        &up.changes[1..],
        &["compose.yaml:4: services.web.volumes: ./conf becomes 4 configs and 2 secrets"],
    );
}

#[test]
fn another_checkout_gives_the_same_objects() {
    let mounts = "./a.conf:/a:ro, '${PWD}/b.conf:/b:ro', '${DATA}:/data'";
    let files = [("a.conf", "a"), ("b.conf", "b"), (".env", "DATA=$PWD/data")];
    let [one, other] = [(); 2].map(|()| project(mounts, &files));
    set_mode(&other, "a.conf", 0o664);
    assert_eq!(
        one.up().mounts("web"),
        ["/a config 444", "/b config 444", "/data volume shop_data"]
    );
    assert!(one.up().objects == other.up().objects);
}

#[test]
fn content_without_ro_is_read_only_or_seeded_and_never_silently() {
    const READ: &str =
        "is mounted read-only; add :ro if that is right, or give it a volume with --seed ./";
    const SEEDED: &str = "with a copy of its files";
    for (mount, file, expected, warning) in [
        ("./a.conf:/etc/a.conf", ("a.conf", "a"), "/etc/a.conf config 444", READ),
        ("./db:/init.d", ("db/a.txt", "a"), "/init.d tmpfs ro", READ),
        ("./a.sh:/data/a.sh", ("a.sh", "a"), "/data/a.sh config 444", READ),
        ("./html:/www", ("html/a.png", "\0"), "/www tmpfs ro", READ),
        (
            "./acme.json:/acme.json",
            ("acme.json", ""),
            "/acme.json volume shop_acme-json acme.json",
            SEEDED,
        ),
        ("./app:/config", ("app/a.yml", "a"), "/config volume shop_app", SEEDED),
    ] {
        let up = project(mount, &[file]).up();
        assert_eq!(up.mounts("web")[0], expected);
        assert_lines(&up.notes, &[warning]);
        assert_eq!(up.objects.seeds.len(), usize::from(warning == SEEDED), "{mount}");
    }
}

#[test]
fn data_is_refused_until_it_is_seeded_and_then_stays_a_volume() {
    let large = "x".repeat(1000 * 1024);
    for file in [("d/PG_VERSION", "17"), ("d/a.png", "\0"), ("d/big", large.as_str())] {
        let project = project("./d:/data", &[file]);
        let advice = "--seed ./d, or move it away to start empty";
        assert_lines(&project.refusals(&Context::default()), &[advice]);

        let first = project.up_with(&seeding("d/"));
        assert_eq!(first.objects.seeds[0].source, Some(project.path("d")));
        let second = project.up_with(&first.deployed());
        assert!(second.objects.services == first.objects.services);
        assert_eq!(second.objects.seeds, []);
        assert_lines(&second.warnings, &["are not copied again; upgrade all managers"]);

        fs::remove_dir_all(project.path("d")).unwrap();
        assert_lines(&project.up_with(&first.deployed()).warnings, &[]);
    }
    assert_lines(&project("./d:/data", &[]).refusals(&seeding("d")), &["it does not exist"]);
    assert_lines(&project("./d:/data", &[]).refusals(&seeding("e")), &["--seed e: no service"]);
}

#[test]
fn a_missing_path_is_a_volume_unless_the_service_runs_with_its_files() {
    let up = project("./a/b:/1, ./a-b:/2, ./x.conf:/3, ./in:/4:ro", &[]).up();
    assert_eq!(up.deployed().volumes.len(), 4);
    assert_lines(
        &up.warnings,
        &["empty volumes: ./a-b, ./a/b.", "no service writes to it", "meant to be a file"],
    );
    assert_eq!(up.objects.seeds, []);

    let before = project("./a:/a:ro, ./b:/b:ro", &[("a", "a"), ("b/c", "c")]).up();
    let refusals = project("./a:/a:ro, ./b:/b:ro", &[]).refusals(&before.deployed());
    assert_lines(&refusals, &["./b is missing", "./a is missing, and shop_web runs"]);
}

#[test]
fn paths_that_start_empty_are_known_and_so_is_the_volume_that_a_path_leaves() {
    let first = project("/cache, ./data:/data", &[]).up();
    assert_eq!(first.empty_paths, ["web:/cache", "web:/data"]);
    let same = project("/cache, ./data:/data", &[]).up_with(&first.deployed());
    assert_lines(&same.warnings, &[]);
    let other = project("./cache:/cache, ./new:/data", &[]);
    assert_lines(&other.refusals(&first.deployed()), &["add --renamed ./new"]);
    let replaced = other.up_with(&Context { replaced: vec!["new".into()], ..first.deployed() });
    assert_lines(
        &replaced.warnings,
        &["empty volumes", "'name: shop_web-cache-", "'name: shop_data-"],
    );
}

#[test]
fn the_anonymous_volume_of_a_renamed_service_follows_it_on_request() {
    let before = project("/data", &[]).up();
    let files = crate::file("services: {app: {image: a, volumes: [/data]}}");
    let mut context = before.deployed();
    context.volumes =
        context.volumes.iter().map(|name| name.replace("{{.Task.Slot}}", "1")).collect();
    assert_lines(&files.refusals(&context), &["add --renamed app:/data"]);
    context.renamed.push("app:/data".into());
    assert_eq!(files.up_with(&context).mounts("app"), before.mounts("web"));
}

#[test]
fn a_seeded_database_is_never_merged_into() {
    let files =
        project("./d:/data", &[("d/db/PG_VERSION", "17"), ("d/db/rows", "1"), ("d/a.conf", "a")]);
    let mut context = Context { volume_files: Some(Default::default()), ..seeding("d") };
    let translate =
        |context: &Context| load_project(&files.search()).unwrap().translate(context).unwrap();
    let list = translate(&context).merges.remove(0).wanted;
    assert_eq!(Vec::from_iter(list.files.iter().map(|file| &file.path)), ["a.conf"]);
    context = Context {
        volume_files: Some([(list.volume.clone(), list.clone())].into()),
        ..files.up_with(&context).deployed()
    };
    fs::write(files.path("d/db/rows"), "2").unwrap();
    assert_eq!(changes(&list.files, &translate(&context).merges[0].wanted.files, &[]), []);
    context.code.push("d".into());
    assert_eq!(changes(&list.files, &translate(&context).merges[0].wanted.files, &[]), []);
    context.replaced.push("d/db".into());
    assert_lines(&files.refusals(&context), &["./d/db is a database, which is not merged"]);
}

#[test]
fn a_forgotten_file_can_be_added_later() {
    let first = project("./a.conf:/etc/a.conf:ro", &[]).up();
    let second = project("./a.conf:/etc/a.conf:ro", &[("a.conf", "a")]).up_with(&first.deployed());
    assert_eq!(second.mounts("web"), ["/etc/a.conf config 444"]);
}

#[test]
fn nested_paths_are_parts_of_one_volume() {
    let up = project("./data/db:/db, ./data:/all:ro", &[]).up();
    assert_eq!(up.mounts("web"), ["/all volume shop_data ro", "/db volume shop_data db"]);
    let [Seed { source: None, folders, .. }] = &up.objects.seeds[..] else { panic!() };
    assert_eq!(folders, &[PathBuf::from("db")]);
    assert_lines(&up.warnings, &["empty volumes: ./data, ./data/db."]);

    let without_parent = project("./data/db:/db", &[]).up_with(&up.deployed());
    assert_eq!(without_parent.mounts("web"), ["/db volume shop_data db"]);
}

#[test]
fn a_folder_of_files_shows_the_mounts_inside_it() {
    let files =
        [("app/main.js", "a"), ("app/node_modules/a.node", "\0"), ("app/up/.gitignore", "*")];
    let up = project("./app:/app:ro, /app/node_modules, ./app/up:/uploads", &files).up();
    assert_eq!(
        up.mounts("web"),
        [
            "/app tmpfs ro",
            "/app/main.js config 444",
            "/app/node_modules volume shop_web-app-node-modules-{{.Task.Slot}}",
            "/app/up volume shop_app-up ro",
            "/uploads volume shop_app-up",
        ]
    );
}

#[test]
fn links_stay_in_the_project_and_special_files_are_refused() {
    let outside = tempfile::NamedTempFile::new().unwrap();
    let with_link = |target: &std::path::Path| {
        let project = project("./c:/c:ro", &[("c/a", "a"), ("b", "b")]);
        symlink(target, project.path("c/link")).unwrap();
        project
    };
    assert_eq!(with_link("../b".as_ref()).up().mounts("web")[2], "/c/link config 444");
    for (target, cause) in [
        (outside.path(), "./c/link is a link that leads out of the project"),
        (".".as_ref(), "in a loop"),
        ("link".as_ref(), "in a loop"),
        ("gone".as_ref(), "leads nowhere"),
    ] {
        assert_lines(&with_link(target).refusals(&Context::default()), &[cause]);
    }

    let linked = project("./c:/c", &[]);
    symlink(outside.path(), linked.path("c")).unwrap();
    assert_lines(&linked.refusals(&seeding("c")), &["leads out of the project"]);

    let with_socket = project("./c:/c:ro", &[("c/a", "a")]);
    let _socket = UnixListener::bind(with_socket.path("c/s")).unwrap();
    assert_lines(&with_socket.refusals(&Context::default()), &["./c/s is a socket"]);
    let odd = project("./c:/c:ro", &[("c/a\nb", "a")]);
    assert_lines(&odd.refusals(&Context::default()), &["has a control character"]);
}

#[test]
fn a_very_deep_folder_is_refused_with_advice_for_a_shell() {
    let deep = |levels| format!("my files/{}a", "d/".repeat(levels));
    let mount = "'./my files:/c:ro'";
    assert_eq!(project(mount, &[(&deep(64), "a")]).up().objects.configs.len(), 1);
    let refusals = project(mount, &[(&deep(65), "a")]).refusals(&Context::default());
    let expected = "64 levels of folders: put it into the image, or copy it into a volume once \
        with --seed './my files'";
    assert_lines(&refusals, &[expected]);
}

#[test]
fn the_number_of_files_is_limited() {
    let names = Vec::from_iter((0..=1000).map(|number| format!("c/{number}")));
    let files = Vec::from_iter(names.iter().map(|name| (name.as_str(), "a")));
    assert_eq!(project("./c:/c:ro", &files[1..]).up().objects.configs.len(), 1000);
    for (mounts, files) in [("./c:/c:ro", &files[..]), ("./c:/c:ro, ./c:/d:ro", &files[..600])] {
        assert_lines(
            &project(mounts, files).refusals(&Context::default()),
            &["more than 1000 files"],
        );
    }
}
