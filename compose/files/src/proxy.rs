//! The Compose file of Skep's proxy.

use serde_json::{Value, json};
use skep_objects::{
    https::{
        PROXY_FOLDER, project_networks,
        proxy::{BRIDGE_LABEL, PROJECTS_LABEL, ProxySettings, STACK},
    },
    labels::AUTO_UPDATE,
    network::overlay::MTU_OPTION,
};

const DEFAULT_IMAGE: &str = "traefik:v3.7";
const ON_MANAGERS: &str = "node.role==manager";

/// The options of the generated stack file for the proxy.
#[derive(Default)]
pub struct ProxyFile<'f> {
    pub image: Option<&'f str>,
    /// The proxy's placement constraints. Without any, it runs on the managers.
    pub constraints: &'f [String],
    pub settings: ProxySettings,
    /// The schedule for new images.
    pub auto_update: Option<&'f str>,
    /// The MTU of its networks, if not the default.
    pub mtu: Option<u32>,
}

impl ProxyFile<'_> {
    /// The log driver for access logs, which rotates its files. With Docker's default, an access
    /// log grows until the disk is full.
    pub const ACCESS_LOG_DRIVER: &'static str = "local";

    /// Renders the proxy's Compose file for `stack deploy`.
    pub fn text(&self) -> String {
        let ProxyFile { image, constraints, settings, auto_update, mtu } = self;
        let quoted = |value: Value| value.to_string().replace('$', "$$");
        let constraints =
            if constraints.is_empty() { json!([ON_MANAGERS]) } else { json!(constraints) };
        let arguments = settings.arguments().into_iter().map(|word| format!("      - {word}\n"));
        let logging = format!("    logging: {{driver: {}}}\n", Self::ACCESS_LOG_DRIVER);
        let auto_update =
            auto_update.map(|text| format!(", {AUTO_UPDATE}: {}", quoted(json!(text))));

        let mtu = mtu.map(|bytes| format!(", driver_opts: {{{MTU_OPTION}: \"{bytes}\"}}"));
        let mtu = mtu.unwrap_or_default();
        let numbers = 1..=settings.projects;
        let keys = numbers.clone().map(|number| format!(", project-{number}"));
        // A site whose own networks are internal must get no way out through this one.
        let project_networks = numbers.map(|number| {
            let name = project_networks::name(number);
            format!("  project-{number}: {{name: {name}, internal: true{mtu}}}\n")
        });

        format!(
            include_str!("proxy.yaml.in"),
            name = STACK,
            network_keys = format_args!("proxy{}", String::from_iter(keys)),
            project_networks = String::from_iter(project_networks),
            projects_label = PROJECTS_LABEL,
            projects = settings.projects,
            mtu = mtu,
            auto_update = auto_update.unwrap_or_default(),
            folder = PROXY_FOLDER,
            image = quoted(json!(image.unwrap_or(DEFAULT_IMAGE))),
            arguments = String::from_iter(arguments),
            bridge_label = BRIDGE_LABEL,
            has_bridge = settings.has_ipv6_bridge,
            logging = if settings.has_access_log { logging.as_str() } else { "" },
            constraints = quoted(constraints)
        )
    }
}
