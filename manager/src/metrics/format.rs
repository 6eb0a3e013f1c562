//! The two formats in which metrics are served: OpenMetrics, and the older Prometheus text format.

use std::fmt::Write as _;

use http::HeaderValue;

/// How metrics are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// OpenMetrics 1.0, the encoder's format.
    OpenMetrics,
    /// The Prometheus text format 0.0.4.
    Text,
}

impl Format {
    /// Chooses the format for an `Accept` header. Only clients that explicitly prefer the text
    /// format get it; others get OpenMetrics.
    pub fn wanted(accept: Option<&str>) -> Format {
        let accept = accept.unwrap_or_default();
        let text = quality(accept, &["text/plain", "text/*"]);
        let open = quality(accept, &["application/openmetrics-text", "application/*"]);
        if text > open { Format::Text } else { Format::OpenMetrics }
    }

    /// Returns the media type of this format.
    pub fn content_type(self) -> HeaderValue {
        HeaderValue::from_static(match self {
            Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Format::Text => "text/plain; version=0.0.4; charset=utf-8",
        })
    }

    /// Converts metrics that are encoded as OpenMetrics to this format.
    pub fn rewrite(self, encoded: String) -> String {
        match self {
            Format::OpenMetrics => encoded,
            Format::Text => to_text(&encoded),
        }
    }
}

/// Returns the `q` value of the first of these media types in the header, in thousandths; 0 if
/// there is none.
fn quality(accept: &str, kinds: &[&str]) -> u32 {
    let mut ranges = accept.split(',').map(|range| {
        let mut parts = range.split(';').map(str::trim);
        let kind = parts.next().unwrap_or_default().to_ascii_lowercase();
        let quality = parts.find_map(|part| part.strip_prefix("q=")?.parse::<f32>().ok());
        (kind, (quality.unwrap_or(1.0).clamp(0.0, 1.0) * 1000.0) as u32)
    });
    let named = ranges.find(|(kind, _)| kinds.contains(&kind.as_str()));
    named.map_or(0, |(_, quality)| quality)
}

/// Converts OpenMetrics to the Prometheus text format. There a family has the full name of its
/// samples, including the suffix that OpenMetrics leaves out, and there are fewer types.
fn to_text(encoded: &str) -> String {
    let mut text = String::with_capacity(encoded.len());
    let mut help = None;
    for line in encoded.lines() {
        let mut words = line.splitn(4, ' ');
        match (words.next(), words.next(), words.next(), words.next()) {
            (Some("#"), Some("EOF" | "UNIT"), ..) => {}
            // Hold the help text back: its name depends on the type, which is on the next line.
            (Some("#"), Some("HELP"), Some(_), said) => help = said,
            (Some("#"), Some("TYPE"), Some(name), Some(kind)) => {
                let (ending, kind) = match kind {
                    "counter" => ("_total", "counter"),
                    "info" => ("_info", "gauge"),
                    "unknown" => ("", "untyped"),
                    kind => ("", kind),
                };
                // Writing to a String does not fail.
                if let Some(help) = help.take() {
                    let _ = writeln!(text, "# HELP {name}{ending} {help}");
                }
                let _ = writeln!(text, "# TYPE {name}{ending} {kind}");
            }
            _ => {
                let _ = writeln!(text, "{line}");
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_get_the_format_that_they_read() {
        let prometheus = "application/openmetrics-text;version=1.0.0;q=0.75,text/plain;version=0.0.4;q=0.5,*/*;q=0.1";
        let table = [
            (None, Format::OpenMetrics),
            (Some("*/*"), Format::OpenMetrics),
            (Some(prometheus), Format::OpenMetrics),
            (Some("text/plain"), Format::Text),
            (Some("Text/Plain; version=0.0.4, */*;q=0.1"), Format::Text),
            (Some("text/plain;q=0.9, application/openmetrics-text;q=0.1"), Format::Text),
            (Some("text/plain;q=0, */*"), Format::OpenMetrics),
        ];
        for (accept, format) in table {
            assert_eq!(Format::wanted(accept), format, "{accept:?}");
        }
    }

    #[test]
    fn families_are_named_as_their_samples() {
        let encoded = "# HELP skep_statuses Statuses.\n# TYPE skep_statuses counter\nskep_statuses_total 3\n\
                       # HELP swarm_node The node.\n# TYPE swarm_node info\nswarm_node_info{node_id=\"a b\"} 1\n\
                       # HELP delay_seconds Delay.\n# TYPE delay_seconds histogram\n# UNIT delay_seconds seconds\n\
                       delay_seconds_count 0\n# EOF\n";
        let text = "# HELP skep_statuses_total Statuses.\n# TYPE skep_statuses_total counter\nskep_statuses_total 3\n\
                    # HELP swarm_node_info The node.\n# TYPE swarm_node_info gauge\nswarm_node_info{node_id=\"a b\"} 1\n\
                    # HELP delay_seconds Delay.\n# TYPE delay_seconds histogram\ndelay_seconds_count 0\n";
        assert_eq!(Format::Text.rewrite(encoded.to_owned()), text);
    }
}
