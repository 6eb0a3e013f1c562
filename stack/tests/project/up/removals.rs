//! A folder of configs loses a file only if somebody has deleted it.

use skep_stack::Context;

use super::{assert_lines, binds::project};
use crate::Files;

const MOUNT: &str = "./c:/c:ro";
const ALL: [(&str, &str); 3] = [("c/a.conf", "a"), ("c/sub/b.conf", "b"), ("c/site.key", "key")];
const IN_GIT: &[&str] = &["c/a.conf", "c/sub/b.conf"];

/// The project without one file, and the swarm after checkout 1 has deployed all of them.
fn without(name: &str, added: &[(&str, &str)]) -> (Files, Context) {
    let whole = project(MOUNT, &ALL);
    let context = Context { checkout: whole.checkout(1, Some(IN_GIT)), ..Context::default() };
    let rest: Vec<_> =
        ALL.iter().filter(|(other, _)| *other != name).chain(added).copied().collect();
    (project(MOUNT, &rest), whole.up_with(&context).deployed())
}

#[test]
fn a_file_goes_if_git_or_its_own_checkout_shows_its_deletion() {
    let (git, submodule) = (Some(&["c/a.conf"][..]), Some(&["c/a.conf", "c/sub"][..]));
    for (name, id, tracked, is_refused) in [
        ("c/sub/b.conf", 2, git, false),
        ("c/sub/b.conf", 2, None, true),
        ("c/sub/b.conf", 2, submodule, true),
        ("c/site.key", 1, git, false),
        ("c/site.key", 2, git, true),
        ("c/site.key", 2, None, true),
    ] {
        let (files, deployed) = without(name, &[("c/.DS_Store", "a"), ("c/other.key", "b")]);
        let context = Context { checkout: files.checkout(id, tracked), ..deployed };
        assert_eq!(files.translate(&context).is_err(), is_refused, "{name} {id} {tracked:?}");
        if is_refused {
            assert_lines(
                &files.refusals(&context),
                &[&format!("./{name}. Supply them, or deploy without them with --replace ./c")],
            );
            files.up_with(&Context { replaced: vec!["c".into()], ..context });
        }
    }
}

#[test]
fn the_files_of_another_build_replace_the_old_ones_with_a_warning() {
    let build = |name, id, context: Context| {
        let files = project(MOUNT, &[(name, "a")]);
        files.up_with(&Context { checkout: files.checkout(id, Some(&["compose.yaml"])), ..context })
    };
    let first = build("c/main.3f2a.js", 1, Context::default());
    assert_lines(
        &build("c/main.9b1c.js", 2, first.deployed()).warnings,
        &["the place of ./c/main.3f2a.js"],
    );
}

#[test]
fn a_file_may_take_the_place_of_the_whole_folder() {
    let (_, deployed) = without("c/site.key", &[]);
    let files = project(MOUNT, &[("c", "a")]);
    let up = files.up_with(&Context { checkout: files.checkout(2, None), ..deployed });
    assert_eq!(up.mounts("web"), ["/c config 444"]);
}
