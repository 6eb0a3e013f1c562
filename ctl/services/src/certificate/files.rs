//! Sorts the files of an import. Each one is used, or named in an error or a warning.

use skep_ctl_base::errors::{Failure, one_line};

use super::acme_json::{self, Content};

/// The blocks that the leader reads.
const USED_BLOCKS: [&str; 5] =
    ["CERTIFICATE", "PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY", "ENCRYPTED PRIVATE KEY"];
/// OpenSSL writes it before a key, which has the same information.
const HARMLESS_BLOCK: &str = "EC PARAMETERS";

/// A file's name and its text.
pub type File = (String, String);

pub fn is_acme_json((_, text): &File) -> bool {
    text.trim_start().starts_with('{')
}

/// Files in PEM form make one certificate together. Each `acme.json` has its own.
pub fn read(files: &[File]) -> Result<Content, Failure> {
    let mut all = Content::default();
    if !files.iter().any(is_acme_json) {
        for (name, text) in files {
            all.warnings.extend(check_blocks(&one_line(name), text)?);
        }
        all.certificates.push(Vec::from_iter(files.iter().map(|(_, text)| &**text)).join("\n"));
        return Ok(all);
    }
    for file @ (name, text) in files {
        let name = one_line(name);
        if !is_acme_json(file) {
            return Err(Failure::Invalid(format!("import {name} apart from the acme.json")));
        }
        let content = acme_json::read(&name, text)?;
        all.warnings.extend(content.warnings);
        if content.certificates.is_empty() {
            all.warnings.push(format!("{name} has no certificate to import"));
        }
        all.certificates.extend(content.certificates);
    }
    Ok(all)
}

/// Fails if the file contributes nothing, or has certificates that would be left out. Returns a
/// warning about any other block.
fn check_blocks(name: &str, text: &str) -> Result<Option<String>, Failure> {
    let starts = text.split("-----BEGIN ").skip(1);
    let labels = starts.filter_map(|rest| rest.lines().next()?.split("-----").next());
    let (used, mut others): (Vec<_>, Vec<_>) =
        labels.partition(|label| USED_BLOCKS.contains(label));
    let advice = if others.iter().any(|label| label.starts_with("PKCS") || *label == "CMS") {
        format!("is in PKCS #7 form; convert it with 'openssl pkcs7 -print_certs -in {name}'")
    } else if others.iter().any(|label| label.ends_with(" CERTIFICATE")) {
        format!("has a certificate in another form; convert it with 'openssl x509 -in {name}'")
    } else if used.is_empty() {
        let found = one_line(others.first().unwrap_or(&"damaged block"));
        format!("has neither a certificate nor a private key, but: {found:.40}")
    } else {
        others.retain(|label| *label != HARMLESS_BLOCK);
        let unused = others.first().map(|label| one_line(label));
        return Ok(unused.map(|label| format!("the block {label:.40} of {name} is not used")));
    };
    Err(Failure::Invalid(format!("{name} {advice}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads test files and describes the result. In `files`, `;` separates files and `,` their
    /// blocks. The files are named by their numbers.
    fn outcome(files: &str) -> String {
        let block = |label: &str| match label {
            "json" => r#"{"Certificates": [{"Certificate": "YQ==", "Key": "Yg=="}]}"#.to_owned(),
            _ if label.starts_with('{') => label.to_owned(),
            _ => format!("-----BEGIN {label}-----\nYQ==\n-----END {label}-----\n"),
        };
        let file = |(number, blocks): (u8, &str)| {
            (format!("file{number}"), String::from_iter(blocks.split(',').map(block)))
        };
        match read(&Vec::from_iter((1..).zip(files.split(';')).map(file))) {
            Ok(content) => format!("{} {}", content.certificates.len(), content.warnings.join(";")),
            Err(failure) => failure.to_string(),
        }
    }

    #[test]
    fn no_file_is_left_out_without_a_word() {
        assert_eq!(outcome("CERTIFICATE;CERTIFICATE;EC PARAMETERS,EC PRIVATE KEY"), "1 ");
        assert_eq!(outcome("json;json"), "2 ");
        for (files, expected) in [
            ("CERTIFICATE;PKCS7;PRIVATE KEY", "file2 is in PKCS #7 form"),
            ("CERTIFICATE,PKCS7,PRIVATE KEY", "file1 is in PKCS #7 form"),
            ("TRUSTED CERTIFICATE;PRIVATE KEY", "openssl x509 -in file1"),
            (
                "CERTIFICATE REQUEST;PRIVATE KEY",
                "file1 has neither a certificate nor a private key",
            ),
            ("CERTIFICATE;PUBLIC KEY", "but: PUBLIC KEY"),
            ("CERTIFICATE,DH PARAMETERS;PRIVATE KEY", "1 the block DH PARAMETERS of file1 is not"),
            ("CERTIFICATE,PRIVATE KEY;json", "import file1 apart"),
            ("json;CERTIFICATE", "import file2 apart"),
            ("json;{}", "1 file2 has no certificate"),
            ("json;{", "file2 is not valid JSON"),
        ] {
            assert!(outcome(files).contains(expected), "{files}: {}", outcome(files));
        }
    }
}
