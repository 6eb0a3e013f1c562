//! The image of a container.

use skep_docker_json::image::ImageReference;
use skep_objects::quote::shown;

use super::{Checked, ensure};

/// An image's reference, which must be there.
pub(super) fn image_reference(image: &str) -> Checked {
    ensure(!image.is_empty(), || "ContainerSpec: image reference must be provided".into())?;
    ensure(ImageReference::parse(image).is_some(), || {
        format!(
            "ContainerSpec: {} is not a valid repository/tag; write [host[:port]/]name[:tag][@digest], the name in \
             lower case",
            shown(image)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::says;
    use super::*;

    #[test]
    fn what_engines_pull_is_accepted() {
        let digest = format!("nginx@sha256:{}", "a1".repeat(32));
        for image in [
            "nginx",
            "nginx:1.25",
            "library/nginx",
            "docker.io/library/nginx:latest",
            "localhost:5000/a/b_c/d__e/f--g.h:V1_x.y-z",
            "registry.example.com/team/app@sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef",
            "localhost/x",
            "[2001:db8::1]:5000/x",
            "Host/x",
            "sha256:abcdef",
            &digest,
        ] {
            assert_eq!(says(image_reference(image)), "ok", "{image}");
        }
    }

    #[test]
    fn invalid_image_references_are_refused() {
        for image in [
            "Nginx",
            "nginx:",
            "nginx:-x",
            "nginx@sha256:abc",
            "nginx@",
            "a//b",
            "/a",
            "a/",
            "a b",
            "a___b",
            "a..b",
            "-a",
            "http://a/b",
            "exa_mple.com/a",
            "[::1/x",
            "é",
            &"0".repeat(64),
            &"a".repeat(256),
            &format!("a:{}", "t".repeat(129)),
        ] {
            let text = says(image_reference(image));
            assert!(
                text.starts_with("ContainerSpec: \"")
                    && text.contains("is not a valid repository/tag"),
                "{image}"
            );
        }

        assert_eq!(says(image_reference("")), "ContainerSpec: image reference must be provided");
    }
}
