//! A Compose file: YAML, interpolation, merging, all fields, and the objects that they become.

use std::{fs, path::Path};

use skep_compose::{Project, Source, load};

use crate::scratch;

/// Checks that the output of `skep stack config` can be read again, and results in the same
/// deployment.
pub fn run(input: &[u8]) -> bool {
    let folder = scratch::folder();
    let read = |text: &[u8]| -> Result<Project, skep_compose::Error> {
        let file = folder.path().join("compose.yaml");
        fs::write(&file, text).unwrap();
        let env = [("A", "1"), ("EMPTY", ""), ("HOME", "/home")];
        let env = env.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        load(&Source { files: vec![file], env, profiles: vec!["*".into()], ..Source::default() })
    };
    let Ok(project) = read(input) else { return false };
    let printed = project.to_yaml();
    let Ok(objects) = project.objects("shop") else { return false };
    match read(printed.as_bytes()).and_then(|again| again.objects("shop")) {
        Ok(again) => assert!(again == objects, "this deploys something else:\n{printed}"),
        Err(error) => panic!("{error}:\n{printed}"),
    }
    true
}

pub fn seeds() -> Vec<Vec<u8>> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../compose/files/tests/files");
    fs::read_dir(folder).unwrap().filter_map(|entry| fs::read(entry.unwrap().path()).ok()).collect()
}
