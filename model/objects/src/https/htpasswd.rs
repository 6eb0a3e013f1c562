//! The users of a route, from a secret in the format of `htpasswd`. No error quotes the secret.

use std::sync::Arc;

use skep_input::InvalidValue;
use skep_proto::swarmkit::{Secret, Service};
use skep_store::{By, Object as _, Tables};

use crate::{
    https::https_route::password_secret,
    labels::{HTTPS_PASSWORD, InvalidLabel},
    node::plugins::secret_driver,
    quote::bare,
};

/// The list is in the file of each proxy.
const USERS_MAX: usize = 200;
const LINE_BYTES_MAX: usize = 200;
/// The proxy computes the hash for each request, and needs about a second at this cost.
const BCRYPT_COST_MAX: u8 = 14;

/// Finds the secret with exactly this name, including its case. Internal secrets do not count.
pub fn secret<'t>(tables: &'t Tables, name: &str) -> Option<&'t Arc<Secret>> {
    let found = tables.find_one::<Secret>(By::Name(name.to_owned()))?;
    (!found.internal && found.name().is_some_and(|stored| stored == name)).then_some(found)
}

/// Returns the services whose routes take their users and passwords from this secret.
pub fn services<'t>(tables: &'t Tables, secret_id: &str) -> Vec<&'t Arc<Service>> {
    let Some(name) = tables.get_text::<Secret>(secret_id).and_then(|secret| secret.name()) else {
        return Vec::new();
    };
    let uses_it =
        |service: &&Arc<Service>| service.spec.as_ref().and_then(password_secret) == Some(&*name);
    tables.all::<Service>().filter(uses_it).collect()
}

/// Reads the `NAME:HASH` lines of the stored secret with this name.
pub fn stored_users(tables: &Tables, name: &str) -> Result<Vec<String>, InvalidLabel> {
    let invalid = |why: String| InvalidLabel::new(HTTPS_PASSWORD, why);
    let shown = bare(name);
    let Some(secret) = secret(tables, name) else {
        return Err(invalid(format!(
            "secret {shown} does not exist; create it, or write the name that 'skep secret ls' shows"
        )));
    };
    if secret_driver(secret).is_some() {
        return Err(invalid(format!("secret {shown} has a driver; use one with its own content")));
    }
    let data = secret.spec.as_ref().map_or(&[][..], |spec| &spec.data[..]);
    users(data).map_err(|why| invalid(format!("secret {shown}: {why}")))
}

/// Parses an htpasswd file into its `NAME:HASH` lines, of which there must be at least one. Each
/// returned line is safe in a file that Traefik reads as a template.
pub fn users(data: &[u8]) -> Result<Vec<String>, InvalidValue> {
    const ADVICE: &str = "make each line with 'htpasswd -nB NAME'";
    let text = str::from_utf8(data).map_err(|_| InvalidValue::new("save it as UTF-8"))?;
    let mut all = Vec::new();
    for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        // A comment may follow the hash. Dollars are doubled in lines from Compose labels.
        let mut fields = line.split(':');
        let name = fields.next().unwrap_or_default();
        let hash = fields.next().unwrap_or_default().replace("$$", "$");
        let user = format!("{name}:{hash}");
        if !is_user_name(name) || !is_hash(&hash) || user.len() > LINE_BYTES_MAX {
            return Err(InvalidValue::new(format!(
                "line {number} is not NAME:HASH with MD5, SHA-1, or bcrypt of a cost up to \
                 {BCRYPT_COST_MAX}; {ADVICE}"
            )));
        }
        all.push(user);
    }
    match all.len() {
        0 => Err(InvalidValue::new(format!("it has no user; {ADVICE}"))),
        1..=USERS_MAX => Ok(all),
        _ => Err(InvalidValue::new(format!("write at most {USERS_MAX} users"))),
    }
}

fn is_user_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "._-@+ ".contains(c))
}

/// Returns whether the text is a password hash that Traefik can check: bcrypt with an acceptable
/// cost, MD5 (`$apr1$` or `$1$`), or `{SHA}`.
fn is_hash(hash: &str) -> bool {
    let is_encoded = |text: &str| {
        text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"./+=".contains(&byte))
    };
    let has_length = |digest: &str, length: usize| digest.len() == length && is_encoded(digest);
    match hash.split('$').collect::<Vec<_>>()[..] {
        ["", "2a" | "2b" | "2x" | "2y", cost, digest] => {
            let is_bearable = cost.parse().is_ok_and(|cost| (4..=BCRYPT_COST_MAX).contains(&cost));
            cost.len() == 2 && is_bearable && has_length(digest, 53)
        }
        ["", "apr1" | "1", salt, digest] => is_encoded(salt) && has_length(digest, 22),
        _ => hash.strip_prefix("{SHA}").is_some_and(|digest| has_length(digest, 28)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHA: &str = "ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
    const MD5: &str = "bob@example.org:$apr1$abcdefgh$0123456789abcdefghij./";

    #[test]
    fn files_are_read_as_people_save_them() {
        let bcrypt = format!("jörg:$2y$05${}", "a".repeat(53));
        let doubled = MD5.replace('$', "$$");
        let file = format!("\u{feff}# staff\r\n{SHA}\r\n\r\n  {doubled} \n{bcrypt}:a comment");
        assert_eq!(users(file.as_bytes()).unwrap(), [SHA, MD5, &bcrypt]);
    }

    #[test]
    fn what_traefik_cannot_use_is_refused_and_not_quoted() {
        for (file, advice) in [
            (String::new(), "no user"),
            ("# nobody".into(), "no user"),
            ("hunter2".into(), "line 1"),
            (format!("{SHA}\nann:hunter2"), "line 2"),
            ("ann:$6$hunter2$abc".into(), "line 1"),
            (format!("ann:$2y$31${}", "a".repeat(53)), "cost up to"),
            (SHA.replace("ann", "{{ env }}"), "line 1"),
            (SHA.replace("ann", ""), "line 1"),
            (format!("{SHA}\n").repeat(201), "at most"),
        ] {
            let text = users(file.as_bytes()).unwrap_err().to_string();
            assert!(text.contains(advice) && !text.contains("hunter2"), "{file}: {text}");
        }
        assert!(users(b"\xff\xfea\0").unwrap_err().to_string().contains("UTF-8"));
    }

    #[test]
    fn no_part_of_a_hash_can_be_a_template() {
        let bcrypt = format!("ann:$2y$05${}", "a".repeat(53));
        for (line, part) in [(SHA, "W6ph5"), (MD5, "abcde"), (MD5, "01234"), (&bcrypt, "aaaaa")] {
            assert!(users(line.as_bytes()).is_ok());
            assert!(users(line.replacen(part, "{{.}}", 1).as_bytes()).is_err(), "{part}");
        }
    }

    #[tokio::test]
    async fn users_come_only_from_an_ordinary_secret_of_exactly_that_name() {
        use skep_proto::swarmkit::{Annotations, Driver, SecretSpec};

        let vault = Driver { name: "vault".into(), ..Default::default() };
        for (name, internal, driver, has_users) in [
            ("users", false, None, true),
            ("Users", false, None, false),
            ("users", true, None, false),
            ("users", false, Some(vault), false),
        ] {
            let store = skep_store::Store::system();
            let _leader = skep_store::solo::lead_alone(&store);
            let annotations = Some(Annotations { name: "users".into(), ..Default::default() });
            let spec =
                Some(SecretSpec { annotations, data: SHA.into(), driver, ..Default::default() });
            let secret = Secret { id: "s1".into(), spec, internal, ..Default::default() };
            store.update(|tx| tx.create(secret)).await.unwrap();
            assert_eq!(stored_users(&store.view(), name).is_ok(), has_users, "{name} {internal}");
        }
    }

    #[tokio::test]
    async fn a_secret_is_in_use_by_the_routes_that_name_it() {
        use skep_proto::swarmkit::{Annotations, SecretSpec, ServiceSpec};

        let store = skep_store::Store::system();
        let _leader = skep_store::solo::lead_alone(&store);
        for name in ["a", "b"] {
            let labels = [(HTTPS_PASSWORD.into(), name.into())].into();
            let annotations = Some(Annotations { name: name.into(), labels, ..Default::default() });
            let spec = Some(SecretSpec { annotations: annotations.clone(), ..Default::default() });
            let secret = Secret { id: name.into(), spec, ..Default::default() };
            let spec = Some(ServiceSpec { annotations, ..Default::default() });
            let service = Service { id: name.into(), spec, ..Default::default() };
            store.update(|tx| tx.create(secret).and_then(|_| tx.create(service))).await.unwrap();
        }
        assert_eq!(
            Vec::from_iter(services(&store.view(), "a").iter().map(|service| &service.id)),
            ["a"]
        );
    }
}
