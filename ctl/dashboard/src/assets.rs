//! The files of `web/`, which are part of the program.

use aws_lc_rs::digest::{SHA256, digest};
use axum::response::{IntoResponse as _, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};

/// One file.
pub struct Asset {
    name: &'static str,
    content: &'static [u8],
}

macro_rules! assets {
    ($($name:literal)*) => {
        &[$(Asset { name: $name, content: include_bytes!(concat!("../web/", $name)) }),*]
    };
}

/// The HTML document of all pages.
pub const INDEX: Asset = Asset { name: "index.html", content: include_bytes!("../web/index.html") };

const ALL: &[Asset] = assets! {
    "actions/action.js" "actions/backups.js" "actions/deploy.js" "actions/editor.js"
    "actions/nodes.js" "actions/notifications.js" "actions/resources.js" "actions/rollback.js"
    "actions/services.js" "actions/sites.js" "actions/stacks.js" "actions/users.js"
    "actions/variables.js" "actions/volumes.js"
    "applications.css" "axes.js" "command.js" "dialog.js" "difference.js"
    "dom.js" "failures.js" "fields.js" "files.js" "frame.js" "health.js" "icon.svg" "icons.js"
    "keys.js" "layout.css" "live.js" "main.js" "pages.css" "pages.js" "pages/applications.js"
    "pages/audit.js" "pages/backups.js" "pages/certificates.js" "pages/data.js" "pages/events.js"
    "pages/explanation.js" "pages/history.js" "pages/images.js" "pages/joining.js" "pages/logs.js" "pages/managers.js"
    "pages/networks.js" "pages/node.js" "pages/nodes.js" "pages/notifications.js"
    "pages/overview.js" "pages/payloads.js" "pages/repository.js" "pages/service.js"
    "pages/services.js" "pages/sites.js" "pages/spec.js" "pages/stack.js" "pages/stacks.js"
    "pages/task.js" "pages/tasks.js" "pages/tiles.js" "pages/topology.js" "pages/usage.js"
    "pages/users.js" "pages/variables.js" "pages/volumes.js"
    "palette.js" "parts.css" "parts.js" "plot.js" "preview.js"
    "problem-list.js" "problems.js" "range.js" "remedies.js" "route.js" "session.js" "shell.js"
    "signin.js" "stacks.js" "swarm.js" "table.js" "terminal-keys.js" "terminal-session.js"
    "terminal.css" "terminal.js" "text-difference.js" "theme.css" "topology-draw.js"
    "topology-layout.js" "types.js" "words.js"
};

/// Finds the embedded file with this name.
pub fn find(name: &str) -> Option<&'static Asset> {
    ALL.iter().find(|asset| asset.name == name)
}

impl Asset {
    fn kind(&self) -> &'static str {
        match self.name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "application/octet-stream",
        }
    }

    /// Responds with the file, unless the browser's cached copy has the same ETag.
    pub fn answer(&self, headers: &HeaderMap) -> Response {
        let digest = digest(&SHA256, self.content);
        let digest = data_encoding::HEXLOWER.encode(&digest.as_ref()[..8]);
        let tag = format!("\"{digest}\"");
        let known = headers.get(header::IF_NONE_MATCH).and_then(|tag| tag.to_str().ok());
        let is_known = known.is_some_and(|known| known == tag);
        let cached = [
            (header::CACHE_CONTROL, HeaderValue::from_static("no-cache")),
            // Only digits and quotes.
            (header::ETAG, HeaderValue::from_str(&tag).unwrap_or(HeaderValue::from_static(""))),
            (header::CONTENT_TYPE, HeaderValue::from_static(self.kind())),
        ];
        if is_known {
            (StatusCode::NOT_MODIFIED, cached).into_response()
        } else {
            (cached, self.content).into_response()
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, path::Path};

    use super::*;

    fn files(folder: &Path, prefix: &str, found: &mut BTreeSet<String>) {
        for entry in std::fs::read_dir(folder).unwrap() {
            let entry = entry.unwrap();
            let name = format!("{prefix}{}", entry.file_name().to_str().unwrap());
            if entry.file_type().unwrap().is_dir() {
                files(&entry.path(), &format!("{name}/"), found);
            } else {
                found.insert(name);
            }
        }
    }

    #[test]
    fn every_file_is_served() {
        let mut found = BTreeSet::new();
        files(&Path::new(env!("CARGO_MANIFEST_DIR")).join("web"), "", &mut found);
        let served = ALL.iter().chain([&INDEX]).map(|asset| asset.name.to_owned());
        assert_eq!(served.collect::<BTreeSet<_>>(), found);
    }

    #[test]
    fn a_browser_that_has_a_file_does_not_get_it_again() {
        let first = INDEX.answer(&HeaderMap::new());
        assert_eq!(first.status(), StatusCode::OK);
        let tag = first.headers()[header::ETAG].clone();
        let again = INDEX.answer(&HeaderMap::from_iter([(header::IF_NONE_MATCH, tag)]));
        assert_eq!(again.status(), StatusCode::NOT_MODIFIED);
    }
}
