//! Options about the registry that images come from, and what an operator has told Docker of it.
//!
//! `--with-registry-auth` takes the credentials that `docker login` wrote into Docker's own file, and sends them along with
//! the service, for the engines that pull the image. Credentials that Docker keeps elsewhere (in a helper program) are not
//! asked for.

use std::path::PathBuf;

use base64::{
    Engine as _,
    prelude::{BASE64_STANDARD, BASE64_URL_SAFE},
};
use serde_json::{Value, json};
use skep_proto::swarmkit::{ContainerSpec, container_spec::PullOptions};
use skep_shapes::image::{DOCKER_HUB_LOGIN, ImageReference};
use zeroize::Zeroizing;

use crate::{errors::Failure, input};

/// Options of the image's registry.
#[derive(Debug, clap::Args)]
pub struct RegistryOptions {
    /// Accepted for compatibility: image digests are never resolved
    #[arg(long, help_heading = "Registry")]
    no_resolve_image: bool,
    /// Send the credentials of 'docker login' to the engines
    #[arg(long, help_heading = "Registry")]
    with_registry_auth: bool,
}

impl RegistryOptions {
    /// Writes the credentials for the container's image into its spec, if they are asked for.
    pub fn apply(&self, container: &mut ContainerSpec) -> Result<(), Failure> {
        if !self.with_registry_auth {
            return Ok(());
        }
        container.pull_options = Some(Credentials::read()?.of_image(&container.image)?);
        Ok(())
    }
}

/// What `docker login` wrote down.
pub struct Credentials {
    path: PathBuf,
    config: Value,
}

impl Credentials {
    /// Reads Docker's file.
    pub fn read() -> Result<Credentials, Failure> {
        let path = docker_config();
        let text = input::text(&path)?;
        let config = serde_json::from_str(&text)
            .map_err(|_| Failure::Invalid(format!("{}: invalid JSON", path.display())))?;
        Ok(Credentials { path, config })
    }

    /// Whether there are credentials for the registry of this image, or a helper program that has them.
    pub fn has_image(&self, image: &str) -> bool {
        let entry = self.config["auths"].get(registry(image));
        entry.is_some() || helper(&self.config, registry(image)).is_some()
    }

    /// The credentials for the registry of this image, as engines take them.
    pub fn of_image(&self, image: &str) -> Result<PullOptions, Failure> {
        let auth = registry_auth(&self.config, image)
            .map_err(|why| Failure::Invalid(format!("{}: {why}", self.path.display())))?;
        Ok(PullOptions { registry_auth: auth.to_string() })
    }
}

/// Docker's own file, where Docker looks for it.
fn docker_config() -> PathBuf {
    let folder = std::env::var_os("DOCKER_CONFIG").filter(|f| !f.is_empty()).map(PathBuf::from);
    let home = || PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".docker");
    folder.unwrap_or_else(home).join("config.json")
}

/// The program that has the credentials for a registry.
fn helper<'c>(config: &'c Value, registry: &str) -> Option<&'c str> {
    config["credHelpers"].get(registry).or(config.get("credsStore")).and_then(Value::as_str)
}

/// The credentials for an image as engines take them. The errors name no credential.
fn registry_auth(config: &Value, image: &str) -> Result<Zeroizing<String>, String> {
    let registry = registry(image);
    let entry = &config["auths"][registry];
    let helper = helper(config, registry);
    let login = || format!("no credentials for {registry}; run 'docker login {registry}'");
    let auth = entry["auth"].as_str().filter(|auth| !auth.is_empty());
    let auth = auth.ok_or_else(|| match helper {
        Some(helper) => format!(
            "credentials for {registry} are in the credential store docker-credential-{helper}, which is not supported"
        ),
        None => login(),
    })?;
    let garbled =
        || format!("invalid credentials for {registry}; run 'docker login {registry}' again");
    let pair = Zeroizing::new(BASE64_STANDARD.decode(auth).map_err(|_| garbled())?);
    let pair = std::str::from_utf8(&pair).map_err(|_| garbled())?;
    let (username, password) = pair.split_once(':').ok_or_else(garbled)?;
    let credentials = json!({
        "username": username,
        "password": password.trim_end_matches('\0'),
        "serveraddress": registry,
        "identitytoken": entry["identitytoken"].as_str().unwrap_or_default(),
    });
    let text = Zeroizing::new(credentials.to_string());
    Ok(Zeroizing::new(BASE64_URL_SAFE.encode(text.as_bytes())))
}

/// The registry of an image, as Docker names it in its file.
fn registry(image: &str) -> &str {
    ImageReference::parse(image).map_or(DOCKER_HUB_LOGIN, |image| image.login())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_registry_is_the_host_of_an_image() {
        for (image, expected) in [
            ("nginx", DOCKER_HUB_LOGIN),
            ("team/app:1", DOCKER_HUB_LOGIN),
            ("docker.io/library/nginx", DOCKER_HUB_LOGIN),
            ("registry.example.com/app", "registry.example.com"),
            ("localhost:5000/app:1", "localhost:5000"),
        ] {
            assert_eq!(registry(image), expected, "{image}");
        }
    }

    #[test]
    fn credentials_are_those_that_docker_wrote_down() {
        let config = json!({
            "auths": {
                "r.example.com": { "auth": BASE64_STANDARD.encode("ann:s:cret") },
                "broken.example.com": { "auth": "%%%" },
                "kept.example.com": {},
            },
            "credHelpers": { "kept.example.com": "pass" },
        });
        let auth = registry_auth(&config, "r.example.com/app").unwrap();
        let decoded = BASE64_URL_SAFE.decode(auth.as_bytes()).unwrap();
        let credentials: Value = serde_json::from_slice(&decoded).unwrap();
        assert_eq!(
            (&credentials["username"], &credentials["password"]),
            (&json!("ann"), &json!("s:cret"))
        );
        assert_eq!(credentials["serveraddress"], "r.example.com");
        let refused = |image| registry_auth(&config, image).unwrap_err();
        assert_eq!(
            refused("other.example.com/app"),
            "no credentials for other.example.com; run 'docker login other.example.com'"
        );
        assert!(refused("broken.example.com/app").contains("invalid credentials"));
        assert!(refused("kept.example.com/app").contains("docker-credential-pass"));
    }
}
