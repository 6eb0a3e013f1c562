//! The credentials that `docker login` saved: in Docker's `config.json`, or in a credential helper.

use std::{
    collections::HashMap,
    io::{self, Read as _, Write as _},
    path::PathBuf,
    process::{Command, Stdio},
    sync::{Arc, Mutex, PoisonError, mpsc},
    time::Duration,
};

use base64::{
    Engine as _,
    prelude::{BASE64_STANDARD, BASE64_URL_SAFE},
};
use serde_json::{Value, json};
use skep_ctl_base::{errors::Failure, input};
use skep_docker_json::image::{DOCKER_HUB_LOGIN, ImageReference};
use skep_proto::swarmkit::{ContainerSpec, container_spec::PullOptions};
use tokio::task::JoinError;
use zeroize::Zeroizing;

/// Long enough to confirm a keychain's prompt, and short enough that a helper cannot block a
/// script.
const HELPER_TIMEOUT: Duration = Duration::from_secs(10);
/// The user name with which a helper marks its secret as an identity token.
const TOKEN_USER: &str = "<token>";

/// Why the credentials for a registry cannot be read. No variant contains credentials.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CredentialsError {
    #[error("invalid credentials for {registry}; run 'docker login {registry}' again")]
    Invalid { registry: String },
    #[error("{program}: cannot run it: {cause}")]
    HelperNotStarted { program: String, cause: Arc<io::Error> },
    #[error("{program}: no answer within {HELPER_TIMEOUT:?}")]
    HelperTimedOut { program: String },
    #[error("{program} failed; run 'echo {registry} | {program} get' to see why")]
    HelperFailed { program: String, registry: String },
    /// The thread that reads the credentials panicked or was cancelled.
    #[error(transparent)]
    Interrupted(Arc<JoinError>),
}

/// Credentials in the format of the header `X-Registry-Auth`, if there are any.
type Auth = Result<Option<Zeroizing<String>>, CredentialsError>;

/// A command with uploaded files has only the logins in this one, as in `auths` of `config.json`.
const UPLOADED_LOGIN: &str = "registry login";

/// The credentials of `docker login`.
pub struct Credentials {
    path: PathBuf,
    config: Value,
    /// The results by registry, so that a helper runs once for all services of a stack.
    cache: Mutex<HashMap<String, Auth>>,
}

impl Credentials {
    /// Reads Docker's `config.json`. A missing or empty file has no credentials.
    pub fn read() -> Result<Credentials, Failure> {
        if let Some(uploads) = skep_ctl_base::console::uploads().filter(|files| !files.is_empty()) {
            let login = uploads
                .get(UPLOADED_LOGIN)
                .and_then(|content| serde_json::from_slice(content).ok());
            // Only passwords: the other keys of a `config.json` name programs to run.
            let config = serde_json::json!({ "auths": login.unwrap_or(Value::Null) });
            return Ok(Credentials {
                path: UPLOADED_LOGIN.into(),
                config,
                cache: Mutex::default(),
            });
        }
        let path = docker_config();
        let text = match input::settings(&path) {
            Err(Failure::Input { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Zeroizing::default()
            }
            text => text?,
        };
        let config = serde_json::from_str(if text.trim().is_empty() { "{}" } else { &text })
            .map_err(|_| Failure::Invalid(format!("{}: invalid JSON", path.display())))?;
        Ok(Credentials { path, config, cache: Mutex::default() })
    }

    /// Uses the login that a service has for the registry of its image.
    pub fn prefer_that_of(&mut self, container: &ContainerSpec) {
        let auth = container.pull_options.as_ref().map(|options| options.registry_auth.clone());
        if let Some(auth) = auth.filter(|auth| !auth.is_empty()) {
            let cache = self.cache.get_mut().unwrap_or_else(PoisonError::into_inner);
            cache.insert(registry(&container.image).to_owned(), Ok(Some(auth.into())));
        }
    }

    /// Returns the credentials for the registry of this image, in the format that engines expect;
    /// `None` without a login there.
    pub fn of_image(&self, image: &str) -> Result<Option<PullOptions>, Failure> {
        let auth = self.auth(image);
        let auth =
            auth.map_err(|why| Failure::Invalid(format!("{}: {why}", self.path.display())))?;
        Ok(auth.map(|auth| PullOptions { registry_auth: auth.to_string() }))
    }

    /// Returns the credentials for the registry of this image. Blocks while a helper runs.
    pub(super) fn auth(&self, image: &str) -> Auth {
        let registry = registry(image);
        let mut cache = self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        cache.entry(registry.to_owned()).or_insert_with(|| auth(&self.config, registry)).clone()
    }
}

/// Returns the path of Docker's `config.json`.
fn docker_config() -> PathBuf {
    let folder = std::env::var_os("DOCKER_CONFIG").filter(|f| !f.is_empty()).map(PathBuf::from);
    let home = || PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".docker");
    folder.unwrap_or_else(home).join("config.json")
}

/// Returns the registry of an image, as `docker login` names it.
fn registry(image: &str) -> &str {
    ImageReference::parse(image).map_or(DOCKER_HUB_LOGIN, |image| image.login())
}

/// A helper comes first, as in Docker's CLI: the file may have a password from before it was set
/// up.
fn auth(config: &Value, registry: &str) -> Auth {
    let helper = config["credHelpers"].get(registry).or(config.get("credsStore"));
    let Some(helper) = helper.and_then(Value::as_str).filter(|helper| !helper.is_empty()) else {
        return from_file(config, registry);
    };
    match from_helper(&format!("docker-credential-{helper}"), registry) {
        Ok(None) => from_file(config, registry),
        // The file may be a copy from a machine that has the helper.
        Err(error @ CredentialsError::HelperNotStarted { .. }) => {
            from_file(config, registry)?.ok_or(error).map(Some)
        }
        answer => answer,
    }
}

fn from_file(config: &Value, registry: &str) -> Auth {
    // Older clients saved a URL instead of the host.
    let by_url = || {
        let mut entries = config["auths"].as_object()?.iter();
        entries.find(|(url, _)| url.split('/').nth(2) == Some(registry)).map(|(_, entry)| entry)
    };
    let Some(entry) = config["auths"].get(registry).or_else(by_url) else { return Ok(None) };
    let Some(auth) = entry["auth"].as_str().filter(|auth| !auth.is_empty()) else {
        return Ok(None);
    };
    let invalid = || CredentialsError::Invalid { registry: registry.to_owned() };
    let pair = Zeroizing::new(BASE64_STANDARD.decode(auth).map_err(|_| invalid())?);
    let pair = std::str::from_utf8(&pair).map_err(|_| invalid())?;
    let (username, password) = pair.split_once(':').ok_or_else(invalid)?;
    let token = entry["identitytoken"].as_str().unwrap_or_default();
    Ok(Some(encode(registry, username, password.trim_end_matches('\0'), token)))
}

fn from_helper(program: &str, registry: &str) -> Auth {
    let output = run_helper(program, registry)?;
    if output.contains("credentials not found") {
        return Ok(None);
    }
    let found: Value = serde_json::from_str(&output).unwrap_or_default();
    match (found["Username"].as_str(), found["Secret"].as_str()) {
        (_, Some("")) => Ok(None),
        (Some(TOKEN_USER), Some(token)) => Ok(Some(encode(registry, "", "", token))),
        (Some(username), Some(password)) => Ok(Some(encode(registry, username, password, ""))),
        _ => Err(CredentialsError::HelperFailed {
            program: program.to_owned(),
            registry: registry.to_owned(),
        }),
    }
}

/// Returns the standard output of a credential helper.
fn run_helper(program: &str, registry: &str) -> Result<Zeroizing<String>, CredentialsError> {
    let mut command = Command::new(program);
    command.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut child = command.spawn().map_err(|error| CredentialsError::HelperNotStarted {
        program: program.to_owned(),
        cause: Arc::new(error),
    })?;
    // If the helper exits without reading, its output shows the failure.
    let _ = child.stdin.take().map(|mut stdin| stdin.write_all(registry.as_bytes()));
    let (stdout, (sender, receiver)) = (child.stdout.take(), mpsc::channel());
    std::thread::spawn(move || {
        let mut output = Zeroizing::new(String::new());
        let _ = stdout.map(|mut stdout| stdout.read_to_string(&mut output));
        let _ = sender.send(output);
    });
    let output = receiver.recv_timeout(HELPER_TIMEOUT);
    // The helper has usually exited already.
    let _ = child.kill().and_then(|()| child.wait());
    output.map_err(|_| CredentialsError::HelperTimedOut { program: program.to_owned() })
}

fn encode(registry: &str, username: &str, password: &str, token: &str) -> Zeroizing<String> {
    let credentials = json!({
        "username": username,
        "password": password,
        "serveraddress": registry,
        "identitytoken": token,
    });
    let text = Zeroizing::new(credentials.to_string());
    Zeroizing::new(BASE64_URL_SAFE.encode(text.as_bytes()))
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
    fn credentials_are_those_that_docker_saved() {
        let config = json!({
            "auths": {
                "r.example.com": { "auth": BASE64_STANDARD.encode("ann:s:cret") },
                "https://old.example.com/v1/": { "auth": BASE64_STANDARD.encode("bob:x") },
                "broken.example.com": { "auth": "%%%" },
                "kept.example.com": {},
                "copied.example.com": { "auth": BASE64_STANDARD.encode("cy:x") },
            },
            "credHelpers": { "kept.example.com": "not-installed", "copied.example.com": "not-installed" },
        });
        let saved = Credentials { path: "config.json".into(), config, cache: Mutex::default() };
        let auth = saved.of_image("r.example.com/app").unwrap().unwrap().registry_auth;
        let found: Value = serde_json::from_slice(&BASE64_URL_SAFE.decode(auth).unwrap()).unwrap();
        assert_eq!((&found["username"], &found["password"]), (&json!("ann"), &json!("s:cret")));
        assert_eq!(found["serveraddress"], "r.example.com");
        let is_found = |image| saved.of_image(image).unwrap().is_some();
        assert!(is_found("old.example.com/app") && is_found("copied.example.com/app"));
        assert!(!is_found("nginx") && !is_found("other.example.com/app"));
        let refused = |image| saved.of_image(image).unwrap_err().to_string();
        assert!(refused("broken.example.com/app").contains("invalid credentials"));
        assert!(refused("kept.example.com/app").contains("docker-credential-not-installed"));
    }
}
