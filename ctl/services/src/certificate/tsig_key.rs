//! Reads a TSIG key as BIND's and Knot's tools print it. No error quotes the file.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use skep_input::InvalidValue;

const DEFAULT_ALGORITHM: &str = "hmac-sha256";

pub struct TsigKey {
    pub name: String,
    pub algorithm: String,
    pub secret: Vec<u8>,
}

/// Accepts BIND's `key` statement, Knot's `key` section, and the line `[ALGORITHM:]NAME:SECRET`.
pub fn parse(text: &str) -> Result<TsigKey, InvalidValue> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with("//"));
    let words = lines.flat_map(|line| {
        let code = line.split('#').next().unwrap_or_default();
        code.split(|c: char| c.is_whitespace() || "{};\"'".contains(c))
    });
    let words = Vec::from_iter(words.filter(|word| !word.is_empty()));
    let (algorithm, name, secret) = match (after(&words, "secret").as_slice(), words.as_slice()) {
        ([secret], _) => {
            // In Knot's file, `key:` has no value, and other sections have an `id:` too.
            let start = words.iter().position(|word| *word == "key:");
            let name = match start {
                Some(start) => after(&words[start..], "id"),
                None => after(&words, "key"),
            };
            (after(&words, "algorithm").first().copied(), name.first().copied(), *secret)
        }
        ([], [line]) => match Vec::from_iter(line.split(':'))[..] {
            [algorithm, name, secret] => (Some(algorithm), Some(name), secret),
            [name, secret] => (None, Some(name), secret),
            _ => return Err(unknown_form()),
        },
        ([], _) => return Err(unknown_form()),
        _ => return Err(InvalidValue::new("the file has several keys; keep only one")),
    };
    let secret = BASE64_STANDARD.decode(secret).ok().filter(|secret| !secret.is_empty());
    Ok(TsigKey {
        name: name.ok_or_else(unknown_form)?.to_owned(),
        algorithm: algorithm.unwrap_or(DEFAULT_ALGORITHM).trim_end_matches('.').to_lowercase(),
        secret: secret.ok_or_else(|| InvalidValue::new("the key's secret is not base64"))?,
    })
}

/// Returns the word after each occurrence of `keyword`.
fn after<'t>(words: &[&'t str], keyword: &str) -> Vec<&'t str> {
    let pairs = words.windows(2).filter(|pair| pair[0].trim_end_matches(':') == keyword);
    pairs.map(|pair| pair[1]).collect()
}

fn unknown_form() -> InvalidValue {
    InvalidValue::new(
        "give what 'tsig-keygen' or 'keymgr -t' prints, or a line ALGORITHM:NAME:SECRET",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_as_people_save_it() {
        for text in [
            "key \"skep\" {\n\talgorithm hmac-sha256;\n\tsecret \"//8=\";\n};\n",
            "// the secret key\nkey skep { algorithm HMAC-SHA256; secret \"//8=\"; }; # key b",
            "# hmac-sha256:skep://8=\nkey:\n  - id: skep\n    algorithm: hmac-sha256\n    \
             secret: //8=",
            "hmac-sha256:skep://8=\n",
            " skep://8=",
        ] {
            let key = parse(text).unwrap();
            assert_eq!((&*key.name, &*key.algorithm), ("skep", "hmac-sha256"), "{text}");
            assert_eq!(key.secret, [255, 255], "{text}");
        }
    }

    #[test]
    fn an_error_has_no_part_of_the_file() {
        for (text, advice) in [
            ("c2VjcmV0", "tsig-keygen"),
            ("skep:c2VjcmV0!", "base64"),
            ("key a { secret c2VjcmV0; }; key b { secret c2VjcmV0; };", "several keys"),
        ] {
            let error = parse(text).err().unwrap().to_string();
            assert!(error.contains(advice) && !error.contains("c2Vj"), "{error}");
        }
    }
}
