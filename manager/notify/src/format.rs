//! Writes a message in the format of its receiver. Pure.
//!
//! Findings contain names and errors that users have chosen. They never become a mention, a link,
//! markup or a header.

use serde_json::{Value, json};
use skep_diagnosis::finding::counted;
use skep_proto::{
    prost_types::Timestamp,
    skep::{
        Notification, NotificationFormat as Format, NotificationItem as Item,
        NotificationReceiver as Receiver,
    },
};

use crate::http::Request;

/// Discord has the lowest limit: 2,000 characters with the title.
const BODY_BYTES_MAX: usize = 1700;
/// Longer lists leave the advice out.
const ADVISED_MAX: usize = 3;

/// A message without items is a test.
pub fn request(receiver: &Receiver, message: &Notification) -> Request {
    let (title, text) = (format!("{}: {}", receiver.title, summary(message)), text(message));
    let url = receiver.url.clone();
    let body = match receiver.format() {
        Format::Heartbeat => return Request { url, headers: Vec::new(), body: None },
        Format::Ntfy => {
            let is_urgent = message.began.iter().any(|item| item.is_problem);
            let headers = vec![
                ("content-type", "text/plain; charset=utf-8".into()),
                ("title", title),
                ("priority", if is_urgent { "high" } else { "default" }.into()),
            ];
            return Request { url, headers, body: Some(text) };
        }
        Format::Slack => {
            let plain = |text: &str| json!({ "type": "plain_text", "text": text, "emoji": false });
            json!({
                "text": title,
                "blocks": [
                    { "type": "header", "text": plain(&title) },
                    { "type": "section", "text": plain(&text) },
                ],
            })
        }
        Format::Discord => json!({
            "content": format!("```text\n{title}\n{text}\n```"),
            "allowed_mentions": { "parse": [] },
        }),
        Format::Json | Format::Unspecified => json!({
            "time": Timestamp { seconds: message.created_at, nanos: 0 }.to_string(),
            "title": title,
            "text": text,
            "began": Value::from_iter(message.began.iter().map(item_json)),
            "ended": Value::from_iter(message.ended.iter().map(item_json)),
            "began_count": message.began_count,
            "ended_count": message.ended_count,
        }),
    };
    let headers = vec![("content-type", "application/json".into())];
    Request { url, headers, body: Some(body.to_string()) }
}

fn summary(message: &Notification) -> String {
    let new = counted(message.began_count as usize, "new finding");
    match (message.began_count, message.ended_count) {
        (0, 0) => "test".to_owned(),
        (_, 0) => new,
        (0, ended) => format!("{} resolved", counted(ended as usize, "finding")),
        (_, ended) => format!("{new}, {ended} resolved"),
    }
}

fn text(message: &Notification) -> String {
    let total = message.began_count as usize + message.ended_count as usize;
    if total == 0 {
        return "This is a test. Problems of the swarm are reported here.".to_owned();
    }
    let began = message.began.iter().map(|item| {
        let label = if item.is_problem { "Problem" } else { "Warning" };
        let line = format!("{label}: {}", inert(&item.what));
        if total > ADVISED_MAX || item.advice.is_empty() {
            return line;
        }
        format!("{line}\n  {}", inert(&item.advice))
    });
    let ended = message.ended.iter().map(|item| format!("Resolved: {}", inert(&item.what)));
    let mut bytes = 0;
    let mut lines = Vec::from_iter(began.chain(ended).take_while(|line| {
        bytes += line.len() + 1;
        bytes <= BODY_BYTES_MAX
    }));
    if lines.len() < total {
        lines.push(format!("And {} more; see 'skep doctor'.", total - lines.len()));
    }
    lines.join("\n")
}

/// One line in which no chat program finds a link, a mention or the end of a code block.
fn inert(text: &str) -> String {
    let replaced = text.chars().map(|c| match c {
        '`' => '\'',
        '<' => '‹',
        '>' => '›',
        '@' => '＠',
        // Line separators, and changes of the writing direction.
        '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => ' ',
        _ if c.is_control() => ' ',
        _ => c,
    });
    String::from_iter(replaced)
        .replace("://", "[:]//")
        .replace("www.", "www[.]")
        .replace("](", "] (")
}

fn item_json(item: &Item) -> Value {
    json!({
        "id": item.kind,
        "severity": if item.is_problem { "problem" } else { "warning" },
        "what": item.what,
        "advice": item.advice,
        "object_ids": item.object_ids,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bodies(what: &str, count: u32) -> [String; 3] {
        let item = Item { what: what.into(), advice: what.into(), ..Default::default() };
        let message = Notification {
            began: vec![item; count as usize],
            began_count: count,
            ..Default::default()
        };
        [Format::Slack, Format::Discord, Format::Ntfy].map(|format| {
            let request =
                request(&Receiver { format: format.into(), ..Default::default() }, &message);
            assert!(request.headers.iter().all(|(_, value)| !value.contains(what)));
            request.body.unwrap()
        })
    }

    #[test]
    fn text_of_users_stays_text() {
        for active in ["@everyone", "<!channel>", "https://a.test", "www.a.test", "[a](b)", "a```b"]
        {
            for body in bodies(active, 1) {
                assert!(!body.contains(active), "{body}");
            }
        }
        let [.., ntfy] = bodies("x\nResolved: all", 1);
        assert!(!ntfy.contains("\nResolved"), "{ntfy}");
    }

    #[test]
    fn a_long_message_fits_and_counts_the_rest() {
        for body in bodies(&"é".repeat(200), 20) {
            assert!(body.len() < 2000 && body.contains("And 16 more"), "{body}");
        }
    }
}
