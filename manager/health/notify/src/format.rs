//! Writes a message in the format of its receiver. Pure.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use serde_json::{Value, json};
use skep_proto::{
    prost_types::Timestamp,
    skep::{
        Notification, NotificationFormat as Format, NotificationItem as Item,
        NotificationReceiver as Receiver,
    },
};

use crate::{
    http::Request,
    text::{headline, text},
};

/// The room for the names of further objects. Discord has the lowest limit.
const NAMES_BYTES_MAX: usize = 1400;
const DISCORD_NAMES_BYTES_MAX: usize = 250;

/// A message without items is a test. `now` is the time of sending.
pub fn request(receiver: &Receiver, message: &Notification, now: i64) -> Request {
    let is_discord = receiver.format() == Format::Discord;
    let title = format!("{}: {}", receiver.title, headline(message, now));
    let text =
        text(message, now, if is_discord { DISCORD_NAMES_BYTES_MAX } else { NAMES_BYTES_MAX });
    // A resolution is its own title.
    let whole = if title.ends_with(&text) { title.clone() } else { format!("{title}\n{text}") };
    let url = receiver.url.clone();
    let ended = |is_improvement: bool| {
        let items = message.ended.iter().filter(|item| item.is_improvement == is_improvement);
        Value::from_iter(items.map(item_json))
    };
    let body = match receiver.format() {
        Format::Heartbeat => return Request::new(url, Vec::new(), None),
        Format::Email => {
            let headers = vec![("subject", title), ("message-id", message_id(receiver, message))];
            return Request::new(url, headers, Some(text));
        }
        Format::Ntfy => {
            let is_urgent = message.began.iter().any(|item| item.is_problem && item.ended_at == 0);
            let headers = vec![
                ("content-type", "text/plain; charset=utf-8".into()),
                ("title", title.replace('…', "...").replace(|c: char| !c.is_ascii(), "?")),
                ("priority", if is_urgent { "high" } else { "default" }.into()),
            ];
            return Request::new(url, headers, Some(text));
        }
        Format::Slack => {
            let plain = |text: &str| json!({ "type": "plain_text", "text": text, "emoji": false });
            json!({
                // Phones show only this field, and Mattermost ignores the blocks.
                "text": whole,
                "mrkdwn": false,
                "unfurl_links": false,
                "blocks": [
                    { "type": "header", "text": plain(&title) },
                    { "type": "section", "text": plain(&text) },
                ],
            })
        }
        Format::Discord => json!({
            "content": format!("```text\n{whole}\n```"),
            "allowed_mentions": { "parse": [] },
        }),
        Format::Json | Format::Unspecified => json!({
            "time": Timestamp { seconds: message.created_at, nanos: 0 }.to_string(),
            "title": title,
            "text": text,
            "began": Value::from_iter(message.began.iter().map(item_json)),
            "ended": ended(false),
            "improved": ended(true),
            "began_count": message.began_count,
            "ended_count": message.ended_count,
        }),
    };
    let headers = vec![("content-type", "application/json".into())];
    Request::new(url, headers, Some(body.to_string()))
}

/// Returns the ID of a message. The ID is the same in each attempt to send it, so that a mailbox
/// can drop duplicates.
fn message_id(receiver: &Receiver, message: &Notification) -> String {
    let mut hasher = DefaultHasher::new();
    (&receiver.name, receiver.created_at).hash(&mut hasher);
    for item in message.began.iter().chain(&message.ended) {
        (&item.kind, &item.object_ids, item.ended_at).hash(&mut hasher);
    }
    format!("skep.{}.{:016x}", message.created_at, hasher.finish())
}

fn item_json(item: &Item) -> Value {
    let time = |seconds: i64| (seconds != 0).then(|| Timestamp { seconds, nanos: 0 }.to_string());
    let text = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    json!({
        "id": item.kind,
        "severity": match item.kind.as_str() {
            crate::IMAGE_UPDATED => "info",
            _ if item.is_problem => "problem",
            _ => "warning",
        },
        "what": item.what,
        "advice": item.advice,
        "object_ids": item.object_ids,
        "subject": item.subject,
        "began_at": time(item.began_at),
        "ended_at": time(item.ended_at),
        "remains": text(&item.remains),
        "impact": text(&item.impact),
        "log_line": text(&item.log_line),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bodies(what: &str, count: u32) -> [String; 3] {
        let item = Item {
            what: what.into(),
            advice: what.into(),
            subject: what.into(),
            title: "title".into(),
            log_line: what.into(),
            impact: what.into(),
            ..Default::default()
        };
        let message = Notification {
            began: vec![item; count as usize],
            began_count: count,
            ..Default::default()
        };
        [Format::Slack, Format::Discord, Format::Ntfy].map(|format| {
            let request =
                request(&Receiver { format: format.into(), ..Default::default() }, &message, 0);
            assert!(request.headers.iter().all(|(_, value)| !value.contains(char::is_control)));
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
    fn a_long_message_fits_and_names_the_rest() {
        let [_, discord, _] = bodies(&"é".repeat(200), 20);
        assert!(discord.len() < 2000 && discord.contains("Also affected: éé"), "{discord}");
    }

    #[test]
    fn the_text_for_slack_is_useful_alone() {
        let [slack, ..] = bodies("db", 1);
        let slack: Value = serde_json::from_str(&slack).unwrap();
        assert_eq!(slack["text"], ": db: title\nWarning: db\n  db\ndb\nLast log line: db");
    }
}
