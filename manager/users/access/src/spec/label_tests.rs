//! Every label that Skep interprets is classified, and the rules see the effect of host names.

use std::{collections::BTreeSet, fs, path::Path};

use skep_objects::{
    labels::{HOST_NAMES, STACK},
    settings::SETTINGS,
};
use skep_proto::{
    skep::StackPolicy,
    swarmkit::{
        Annotations, Network, NetworkAttachmentConfig, NetworkSpec, ReplicatedService, Service,
        ServiceSpec, service_spec::Mode,
    },
};
use skep_store::{Store, solo::lead_alone};

use super::Checker;

/// The folders whose code is not shipped, or not written by hand.
const SKIPPED_FOLDERS: [&str; 7] =
    ["dev", "examples", "generated", "node_modules", "target", "testing", "tests"];
/// By convention, the key of a label begins with a reversed domain name.
const TOP_LEVEL_DOMAINS: [&str; 4] = ["com.", "dev.", "io.", "org."];

/// Returns the string literals that are keys of labels, judging by their form and their use.
fn label_keys(source: &str) -> BTreeSet<&str> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let mut keys = BTreeSet::new();
    for line in code.lines().filter(|line| !line.trim_start().starts_with("//")) {
        let pieces = Vec::from_iter(line.split('"'));
        for pair in pieces.as_chunks::<2>().0 {
            let (before, literal) = (pair[0], pair[1]);
            let is_key_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
            if !literal.starts_with(char::is_lowercase) || !literal.bytes().all(is_key_byte) {
                continue;
            }
            let dots = literal.matches('.').count();
            let is_used_as_key = before.ends_with("_LABEL: &str = ")
                || ["labels.get(", "labels.contains_key("].iter().any(|it| before.ends_with(it))
                || dots > 0 && line.to_lowercase().contains("label");
            let has_domain = TOP_LEVEL_DOMAINS.iter().any(|start| literal.starts_with(start));
            if is_used_as_key || dots > 1 && (has_domain || is_read_as_label(code, before)) {
                keys.insert(literal);
            }
        }
    }
    keys
}

/// Whether `before` declares a constant that some line of the file uses together with labels.
fn is_read_as_label(code: &str, before: &str) -> bool {
    let declared = before.split_once("const ").and_then(|(_, rest)| rest.split_once(':'));
    declared.is_some_and(|(name, _)| {
        code.lines().any(|line| line.contains(name) && line.contains("label"))
    })
}

fn add_keys_below(folder: &Path, keys: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).unwrap() {
        let entry = entry.unwrap();
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || SKIPPED_FOLDERS.contains(&name.as_str()) {
            continue;
        }
        let path = entry.path();
        if entry.file_type().unwrap().is_dir() {
            add_keys_below(&path, keys);
        } else if path.extension().is_some_and(|it| it == "rs") && !name.contains("test") {
            let source = fs::read_to_string(path).unwrap();
            keys.extend(label_keys(&source).into_iter().map(str::to_owned));
        }
    }
}

fn is_classified(key: &str) -> bool {
    let rows = include_str!("labels.txt").lines().filter(|line| !line.starts_with('#'));
    rows.flat_map(str::split_whitespace).any(|known| {
        known == key || known.ends_with('.') && (key.starts_with(known) || known.starts_with(key))
    })
}

/// Returns the spec of a service of the stack before the `_`, with one label.
fn spec(name: &str, label: Option<(&str, &str)>, networks: &[&str]) -> ServiceSpec {
    let labels = label.into_iter().chain(name.split_once('_').map(|(stack, _)| (STACK, stack)));
    let labels = labels.map(|(key, value)| (key.into(), value.into())).collect();
    let attachment =
        |id: &&str| NetworkAttachmentConfig { target: (*id).into(), ..Default::default() };
    ServiceSpec {
        annotations: Some(Annotations { name: name.into(), labels, ..Default::default() }),
        networks: networks.iter().map(attachment).collect(),
        mode: Some(Mode::Replicated(ReplicatedService { replicas: 1 })),
        ..Default::default()
    }
}

#[tokio::test]
async fn every_label_that_skep_interprets_is_classified_or_refused() {
    let mut keys = SETTINGS.iter().map(|setting| setting.label.to_owned()).collect();
    add_keys_below(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.."), &mut keys);
    assert!(keys.contains(HOST_NAMES), "the search of the sources works");

    let view = Store::system().view();
    let is_refused = |key: &str| {
        let spec = spec("team_app", Some((key, "1")), &[]);
        Checker::new(&view, "team").service(None, &spec).is_err()
    };
    keys.retain(|key| !is_classified(key) && !is_refused(key));

    assert!(keys.is_empty(), "check {keys:?} in spec/, and add them to labels.txt");
}

#[test]
fn the_search_finds_labels_under_any_prefix() {
    let source = r#"
        const NEW: &str = "org.example.new";
        const PLAIN_LABEL: &str = "plain";
        const OTHER: &str = "tool.option.on";
        const FILE: &str = "compose.override.yaml";
        labels::text(spec, OTHER).or(labels::text(spec, "vendor.key")).or(labels.get("bare"))
    "#;
    let expected = ["bare", "org.example.new", "plain", "tool.option.on", "vendor.key"];
    assert_eq!(Vec::from_iter(label_keys(source)), expected);
}

#[tokio::test]
async fn the_label_for_host_names_takes_no_lookup_on_a_shared_network() {
    let store = Store::system();
    let _leader = lead_alone(&store);
    let annotations = Some(Annotations { name: "shared".into(), ..Default::default() });
    let named = Some(NetworkSpec { annotations, ..Default::default() });
    let shared = Network { id: "shared".into(), spec: named, ..Default::default() };
    store.update(|tx| tx.create(shared)).await.unwrap();
    let mut of_shop = spec("shop_db", None, &["shared"]);
    of_shop.networks[0].aliases = vec!["db".into(), "team-app-1".into()];
    let of_shop = Service { id: "db".into(), spec: Some(of_shop), ..Default::default() };
    store.update(|tx| tx.create(of_shop)).await.unwrap();
    let exceptions = vec!["network=shared".into()];
    let policy = StackPolicy { stack: "team".into(), exceptions, ..Default::default() };
    store.update(|tx| skep_records::save(tx, &policy)).await.unwrap();

    let view = store.view();
    for (names, is_allowed) in [
        ("1=3f2a", true),
        ("1=db", false),
        ("1=3f2a,7=DB", false),
        ("1=api.example.org", false),
        ("default", false),
    ] {
        let label = Some((HOST_NAMES, names));
        let check = |old, new| Checker::new(&view, "team").service(old, new).is_ok();
        let [labelled, alone, unlabelled] = [
            spec("team_app", label, &["shared"]),
            spec("team_app", label, &[]),
            spec("team_app", None, &["shared"]),
        ];

        assert_eq!(check(None, &labelled), is_allowed, "{names}");
        assert_eq!(check(Some(&alone), &unlabelled), is_allowed, "{names}, carried over");
    }
}
