//! Replaces what differs between any two swarms: ids, times, addresses, keys and names of machines.

use std::sync::LazyLock;

use regex_lite::Regex;

/// Patterns of random values, and the placeholders that replace them. They are applied in this
/// order.
static RANDOM: LazyLock<Vec<(Regex, &str)>> = LazyLock::new(|| {
    let patterns = [
        (r"SWMTKN-1-\w+-\w+", "<token>"),
        (r"SWMKEY-1-[\w+/=]+", "<key>"),
        (r"-----BEGIN CERTIFICATE-----(?s:.*?)-----END CERTIFICATE-----", "<certificate>"),
        (r"\bMFkwEwYH[\w+/=]+", "<public key>"),
        (r"\b[0-9a-f]{64}\b|\b[0-9a-z]{25}\b", "<id>"),
        // The short forms in tables.
        (r"(?m)^([0-9a-f]{12}|[0-9a-z]{12})(\s)", "<id>$2"),
        (r"\b(\w+\.\d+|\w+)\.[0-9a-z]{12}(@|\s)", "$1.<id>$2"),
        (r"\b\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z| \+0000 UTC)?", "<time>"),
        (r"(?i)\b(about |less than )?(an?|\d+) (second|minute)s?( ago)?\b", "<time>"),
        (r#"("Index": ?)\d+"#, "$1<version>"),
        (r#"("com.docker.network.driver.overlay.vxlanid_list": ")\d+"#, "$1<number>"),
        // Not the first two of a subnet, which commands ask for.
        (r"\b10(\.\d{1,3}){2}\.([2-9]|\d{2,3})\b", "<address>"),
        // An engine's, or that of Skep.
        (r"(?m)(\s)(skep-)?\d+\.\d+\.\d+(\+\w+)?$", "$1<version>"),
        // Columns are as wide as their longest value.
        (r"[ \t]+", " "),
        (r"(?m)^ | $", ""),
    ];
    patterns.map(|(pattern, name)| (Regex::new(pattern).unwrap(), name)).into()
});

/// The text without its random parts; `names` are those of one side, with what stands for them.
pub fn blank(text: &str, names: &[(String, &str)]) -> String {
    let mut text = text.to_owned();
    for (name, general) in names {
        text = text.replace(name, general);
    }
    for (pattern, general) in RANDOM.iter() {
        text = pattern.replace_all(&text, *general).into_owned();
    }
    text
}
