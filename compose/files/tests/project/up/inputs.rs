//! Where values and files come from, and who may change them without a question.

use std::fs;

use skep_compose::Context;
use skep_proto::skep::ProjectRecord;

use super::{assert_lines, binds::project};
use crate::{Files, container};

const ALICE: u64 = 1;
const BOB: u64 = 2;

/// Deploys the files as a user, with these files in Git, and returns the swarm afterwards.
fn deploy(files: &Files, user: u64, tracked: Option<&[&str]>, swarm: Context) -> Context {
    files.up_with(&Context { checkout: files.checkout(user, tracked), ..swarm }).deployed()
}

/// Returns the refusal of a deployment, or an empty text. It checks that --overwrite helps.
fn refusal(files: &Files, user: u64, tracked: Option<&[&str]>, swarm: &Context) -> String {
    let context = Context { checkout: files.checkout(user, tracked), ..swarm.clone() };
    let up = files.up_with(&Context { may_overwrite: true, ..context.clone() });
    assert_lines(&up.warnings, &[]);
    files.translate(&context).err().unwrap_or_default().concat()
}

#[track_caller]
fn assert_refusal(found: &str, expected: &str, case: &str) {
    assert!(found.contains(expected) && found.is_empty() == expected.is_empty(), "{case}: {found}");
}

#[test]
fn the_order_is_shell_then_file_then_stored_then_default() {
    let compose = "services: {web: {image: a, environment: ['A=${A:-0}', 'B=${B:-0}', 'C=${C:-0}', 'D=${D:-0}']}}";
    let mut files =
        Files::new(&[("compose.yaml", compose), (".env", "A=file\nB=file")]).variable("A", "shell");
    files.source.stored = ["A", "B", "C"].map(|name| (name.to_owned(), "stored".to_owned())).into();
    let up = files.up_with(&Context { may_overwrite: true, ..Context::default() });
    assert_eq!(container(up.spec("web")).env, ["A=shell", "B=file", "C=stored", "D=0"]);
}

/// A project with this entry of `environment`. It gets `X` from the `shell`, from `.env` (`file`)
/// or from the swarm, with the value after each word.
fn with_sources(entry: &str, sources: &str) -> Files {
    let compose = format!("services: {{web: {{image: a, environment: ['{entry}', 'Y=${{Y}}']}}}}");
    let mut files = Files::new(&[("compose.yaml", compose.as_str()), (".env", "Y=1")]);
    for (source, value) in sources.split(' ').filter_map(|source| source.split_once('=')) {
        match source {
            "shell" => files = files.variable("X", value),
            "file" => fs::write(files.path(".env"), format!("Y=1\nX={value}")).unwrap(),
            _ => files.source.stored = [("X".to_owned(), value.to_owned())].into(),
        }
    }
    files
}

#[test]
fn a_variable_needs_consent_only_if_it_is_emptied_or_came_from_somebody_else() {
    let (plain, with_default, passed_on) = ("A=${X}", "A=${X:-1}", "X");
    for (entry, before, now, user, expected) in [
        (plain, "file=a", "file=b", ALICE, ""),
        (plain, "shell=a", "file=b", ALICE, ""),
        (plain, "file=a", "file=b", BOB, "this would change what user 1 has deployed: X"),
        (plain, "file=a", "shell=b", BOB, ""),
        (plain, "file=a", "stored=b", BOB, ""),
        (plain, "file=a", "file=", ALICE, "would be empty: X"),
        (plain, "shell=a", "", ALICE, "would be empty: X"),
        (plain, "stored=a", "", BOB, ""),
        (plain, "stored=a", "stored=a file=", ALICE, "would be empty: X"),
        (
            plain,
            "stored=a",
            "stored=a file=b",
            ALICE,
            ".env would override the values of 'skep env': X",
        ),
        (plain, "stored=a", "stored=b file=b", BOB, ""),
        (with_default, "shell=2", "", ALICE, ""),
        (with_default, "shell=2", "", BOB, "this would remove what user 1 has deployed: X"),
        (passed_on, "shell=1", "", ALICE, ""),
    ] {
        let swarm = deploy(&with_sources(entry, before), ALICE, None, Context::default());
        let next = with_sources(entry, now);
        assert_refusal(&refusal(&next, user, None, &swarm), expected, &format!("{before}, {now}"));
        deploy(&next, user, None, Context { replaced: vec!["X".into()], ..swarm });
    }
}

fn with_env_file(text: &str) -> Files {
    let compose = "services: {web: {image: a, env_file: app.env}}";
    Files::new(&[("compose.yaml", compose), ("app.env", text)])
}

#[test]
fn an_env_file_follows_the_same_rules_and_git() {
    let (all, in_git) = ("A=live\nB=live", Some(&["app.env"][..]));
    for (now, user, tracked, expected) in [
        ("A=new", ALICE, None, ""),
        ("A=live", BOB, None, "this would remove what user 1 has deployed: B"),
        ("A=test\nB=live", BOB, None, "this would change what user 1 has deployed: A"),
        ("A=live\nB=live\nC=new", BOB, None, ""),
        ("A=live\nB=", ALICE, None, "would be empty: B"),
        ("", ALICE, None, "app.env is missing or empty, and this would remove what it had: A, B"),
        ("A=new", BOB, in_git, ""),
    ] {
        let swarm = deploy(&with_env_file(all), ALICE, tracked, Context::default());
        assert_refusal(&refusal(&with_env_file(now), user, tracked, &swarm), expected, now);
    }
}

#[test]
fn whoever_has_deployed_the_present_value_may_change_it() {
    let swarm = deploy(&with_env_file("A=1"), ALICE, None, Context::default());
    let swarm = deploy(&with_env_file("A=1"), BOB, None, swarm);
    let swarm = deploy(&with_env_file("A=2"), BOB, None, swarm);
    assert_refusal(&refusal(&with_env_file("A=1"), ALICE, None, &swarm), "user 2 has deployed", "");
}

#[test]
fn a_record_of_0_7_protects_its_variables_and_env_files() {
    let mut swarm = deploy(&with_env_file("A=live"), ALICE, None, Context::default());
    swarm.record = ProjectRecord::default();
    assert_refusal(&refusal(&with_env_file("A=live"), BOB, None, &swarm), "", "");
    assert_refusal(
        &refusal(&with_env_file("A=test"), BOB, None, &swarm),
        "somebody has deployed: A",
        "",
    );

    swarm.record.variables.insert("X".into(), ".env".into());
    assert_refusal(
        &refusal(&with_sources("A=${X}", ""), BOB, None, &swarm),
        "would be empty: X",
        "",
    );
}

#[test]
fn a_record_of_0_7_protects_the_value_of_a_variable() {
    let mut swarm = deploy(&with_sources("A=${X}", "file=a"), ALICE, None, Context::default());
    for input in std::mem::take(&mut swarm.record.inputs) {
        swarm.record.variable_digests.insert(input.name.clone(), input.digest);
        swarm.record.variables.insert(input.name, input.file);
    }
    let found = refusal(&with_sources("A=${X}", "file=b"), BOB, None, &swarm);
    assert_refusal(&found, "somebody has deployed: X", "");
}

#[test]
fn the_output_names_what_changes_without_values() {
    let swarm = deploy(&with_env_file("A=1\nB=1\nC=1"), ALICE, None, Context::default());
    let next = with_env_file("A=2\nC=1");
    let up = next.up_with(&Context { checkout: next.checkout(ALICE, None), ..swarm });
    assert_eq!(up.changed_inputs, "changes A, and removes B");
}

#[test]
fn the_file_of_a_secret_belongs_to_whoever_has_deployed_it() {
    let compose = "{services: {web: {image: a, secrets: [key]}}, secrets: {key: {file: key.txt}}}";
    let with = |text| Files::new(&[("compose.yaml", compose), ("key.txt", text)]);
    let swarm = deploy(&with("live"), ALICE, None, Context::default());
    assert_refusal(&refusal(&with("test"), ALICE, None, &swarm), "", "");
    assert_refusal(&refusal(&with("test"), BOB, None, &swarm), "has deployed: key.txt", "");
}

#[test]
fn a_folder_of_configs_loses_a_file_if_git_shows_that_or_its_origin_deploys() {
    let all = [("c/a.conf", "a"), ("c/sub/b.conf", "b"), ("c/site.key", "key")];
    let in_git = Some(&["c/a.conf", "c/sub/b.conf"][..]);
    let swarm = deploy(&project("./c:/c:ro", &all), ALICE, in_git, Context::default());

    let (git, submodule) = (Some(&["c/a.conf"][..]), Some(&["c/a.conf", "c/sub"][..]));
    for (gone, user, tracked, expected) in [
        ("c/sub", BOB, git, ""),
        ("c/sub", ALICE, None, ""),
        ("c/sub", BOB, None, "has deployed: ./c/sub/b.conf"),
        ("c/sub", BOB, submodule, "has deployed: ./c/sub/b.conf"),
        ("c/site.key", ALICE, in_git, ""),
        ("c/site.key", BOB, in_git, "has deployed: ./c/site.key"),
        (
            "c/",
            ALICE,
            git,
            "./c is missing or empty, and this would remove what it had: ./c/site.key.",
        ),
    ] {
        let rest = Vec::from_iter(all.into_iter().filter(|(name, _)| !name.starts_with(gone)));
        let files = project("./c:/c:ro", &rest);
        assert_refusal(&refusal(&files, user, tracked, &swarm), expected, gone);
        deploy(&files, user, tracked, Context { replaced: vec!["c".into()], ..swarm.clone() });
    }
}
