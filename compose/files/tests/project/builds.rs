//! The file from which the images of a project are built.

use crate::Files;

#[test]
fn an_override_changes_single_fields_of_a_build_in_either_form() {
    for build in ["./app", "{context: ./app, target: development}"] {
        let base = format!("services: {{web: {{image: web, build: {build}}}}}");
        let files = Files::new(&[
            ("compose.yaml", base.as_str()),
            ("live.yaml", "services: {web: {build: {target: production}}}"),
        ])
        .and("live.yaml");
        let text = files.load().unwrap().build_file().unwrap().text;
        assert!(text.contains(files.path("app").to_str().unwrap()), "{text}");
        assert!(text.contains("production") && !text.contains("development"), "{text}");
    }
}
