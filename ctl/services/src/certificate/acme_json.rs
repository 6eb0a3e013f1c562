//! Traefik's file `acme.json`. Version 1 has one resolver at the top, and capitals in its keys.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::Value;
use skep_ctl_base::errors::Failure;

#[derive(Debug, Default, PartialEq)]
pub struct Content {
    /// Each certificate with its key, in PEM.
    pub certificates: Vec<String>,
    pub warnings: Vec<String>,
}

pub fn read(file_name: &str, text: &str) -> Result<Content, Failure> {
    let file: Value = serde_json::from_str(text)
        .map_err(|error| Failure::Invalid(format!("{file_name} is not valid JSON: {error}")))?;
    let mut content = Content::default();
    for resolver in file.as_object().into_iter().flat_map(|all| all.values()).chain([&file]) {
        let account = field(field(field(resolver, "account"), "registration"), "uri");
        let is_staging = account.as_str().is_some_and(|url| url.contains("//acme-staging"));
        for entry in field(resolver, "certificates").as_array().into_iter().flatten() {
            let name = field(field(entry, "domain"), "main").as_str().unwrap_or("an entry");
            match pem(entry, "certificate").zip(pem(entry, "key")) {
                _ if is_staging => {
                    content.warnings.push(format!("skipped: {name} is from a staging CA"))
                }
                Some((chain, key)) => content.certificates.push(format!("{chain}\n{key}")),
                None => {
                    content.warnings.push(format!("skipped: {name} lacks its certificate or key"))
                }
            }
        }
    }
    Ok(content)
}

fn field<'v>(object: &'v Value, name: &str) -> &'v Value {
    let mut fields = object.as_object().into_iter().flatten();
    fields.find(|(key, _)| key.eq_ignore_ascii_case(name)).map_or(&Value::Null, |(_, value)| value)
}

fn pem(entry: &Value, name: &str) -> Option<String> {
    String::from_utf8(BASE64_STANDARD.decode(field(entry, name).as_str()?).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_versions_are_read_without_staging_certificates() {
        let first = r#"{"Certificates": [{"Certificate": "YQ==", "Key": "Yg=="}]}"#;
        assert_eq!(read("", first).unwrap().certificates, ["a\nb"]);
        let second = r#"{
            "le": {"Certificates": [{"certificate": "YQ==", "key": "Yg=="}]},
            "unused": {"Account": null, "Certificates": null},
            "test": {
                "Account": {"Registration": {"uri": "https://acme-staging.example/1"}},
                "Certificates": [{"domain": {"main": "a.org"}, "certificate": "", "key": ""}]
            }
        }"#;
        let content = read("", second).unwrap();
        assert_eq!(content.certificates, ["a\nb"]);
        assert_eq!(content.warnings, ["skipped: a.org is from a staging CA"]);
    }
}
