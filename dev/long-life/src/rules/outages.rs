//! Rule 2: whether the operator has learned of an outage.

use std::time::{Duration, SystemTime};

use serde_json::Value;

use super::{ALLOWANCE, OUTAGE_MAX, claims::Claim, list, text};
use crate::{
    blog,
    record::{Message, Outage, Record},
    workload::Service,
};

/// A monitor alerts after this time without a heartbeat.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(75);

#[derive(Debug, PartialEq)]
pub enum Report {
    Message,
    MissedHeartbeat,
    Pending,
    Missing,
}

pub fn report(outage: Outage, record: &Record, now: SystemTime) -> Report {
    let deadline = outage.began_at + OUTAGE_MAX + ALLOWANCE;
    let mut messages = record.messages.iter().filter(|message| message.received_at <= deadline);
    if messages.any(|message| tells_of(outage, message, &record.messages)) {
        return Report::Message;
    }
    let next_beats = record.heartbeats.iter().skip(1).chain([&now]);
    let is_missed = record.heartbeats.iter().zip(next_beats).any(|(beat, next)| {
        let alert_at = *beat + HEARTBEAT_TIMEOUT;
        alert_at < *next && alert_at <= deadline && *next > outage.began_at
    });
    if is_missed {
        Report::MissedHeartbeat
    } else if now < deadline {
        Report::Pending
    } else {
        Report::Missing
    }
}

/// Returns whether an item names the blog's second host name and not its first. Only the revision
/// with the wrong port has the second name.
pub fn is_about_wrong_port(item: &Value) -> bool {
    let what = text(item, "what");
    what.contains(blog::SECOND_SITE) && !what.contains(blog::SITE)
}

/// Returns whether an item may be about an ongoing outage: it has not ended, and is not about the
/// wrong port.
fn may_be_about_outage(item: &Value) -> bool {
    !is_about_wrong_port(item) && item["ended_at"].is_null()
}

/// An open finding is not repeated, so a message from before the outage counts if it says that the
/// service is down, and is not resolved. One about a smaller problem does not.
fn tells_of(outage: Outage, message: &Message, all: &[Message]) -> bool {
    let (name, began) = (outage.service.name(), list(&message.body, "began"));
    let names_it = |item: &Value| {
        let what = text(item, "what");
        let is_behind_blocked_proxy = Claim::of(item) == Some(Claim::PortsAreBlocked)
            && what.contains(Service::Proxy.name())
            && outage.service.site().is_some();
        what.contains(name) && may_be_about_outage(item) || is_behind_blocked_proxy
    };
    if message.received_at >= outage.began_at {
        // Consequences may be only in the text, which also has the resolutions.
        let is_in_text = text(&message.body, "text").contains(name)
            && !ends(message).any(|item| text(item, "what").contains(name));
        return began.iter().any(names_it) || began.iter().any(may_be_about_outage) && is_in_text;
    }
    let between = message.received_at..outage.began_at;
    let later = all.iter().filter(|other| between.contains(&other.received_at));
    let ended = Vec::from_iter(later.flat_map(ends));
    let has_ended = |item: &Value| {
        ended.iter().any(|end| end["id"] == item["id"] && end["object_ids"] == item["object_ids"])
    };
    began.iter().any(|item| {
        matches!(Claim::of(item), Some(Claim::ServiceIsShort | Claim::SiteFails))
            && text(item, "severity") == "problem"
            && names_it(item)
            && !has_ended(item)
    })
}

/// The items that have ended or become milder, apart from those about the wrong port.
fn ends(message: &Message) -> impl Iterator<Item = &Value> {
    let items = ["ended", "improved"].into_iter().flat_map(|field| list(&message.body, field));
    items.filter(|item| !is_about_wrong_port(item))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    /// For an outage of the web service from second 1,000. A message is its time, the field of
    /// its item, and the item's kind.
    fn check(messages: &[(u64, &str, &str)], last_beat: u64, now: u64) -> Report {
        let messages = messages.iter().map(|&(seconds, field, id)| Message {
            received_at: at(seconds),
            body: json!({ field: [{ "id": id, "severity": "problem", "what": "shop_web" }], "text": "shop_web" }),
        });
        let heartbeats = (0..=last_beat).step_by(60).map(at).collect();
        let record = Record { messages: messages.collect(), heartbeats, ..Record::default() };
        report(Outage { service: Service::Web, began_at: at(1000) }, &record, at(now))
    }

    #[test]
    fn an_outage_needs_a_message_in_time_or_a_missed_heartbeat() {
        let short = "service-replicas";
        assert_eq!(check(&[], 1150, 1150), Report::Pending);
        assert_eq!(check(&[], 1300, 1300), Report::Missing);
        assert_eq!(check(&[], 1000, 1300), Report::MissedHeartbeat);
        assert_eq!(check(&[(1100, "began", short)], 1300, 1300), Report::Message);
        assert_eq!(check(&[(1200, "began", short)], 1300, 1300), Report::Missing);
        assert_eq!(check(&[(1100, "ended", short)], 1300, 1300), Report::Missing);
    }

    #[test]
    fn a_smaller_problem_does_not_tell_of_an_outage() {
        for (seconds, id, severity, name, expected) in [
            (500, "site-down", "problem", blog::SITE, Report::Message),
            (500, "site-down", "problem", blog::SECOND_SITE, Report::Missing),
            (1100, "site-down", "problem", blog::SECOND_SITE, Report::Missing),
            (500, "service-replicas", "warning", "", Report::Missing),
        ] {
            let what = format!("blog_web {name}");
            let item = json!({ "id": id, "severity": severity, "what": what });
            let body = json!({ "began": [item], "text": what });
            let messages = vec![Message { received_at: at(seconds), body }];
            let record = Record { messages, ..Record::default() };
            let outage = Outage { service: Service::Blog, began_at: at(1000) };
            assert_eq!(report(outage, &record, at(1300)), expected, "{id} {name} at {seconds}");
        }
    }

    #[test]
    fn an_earlier_message_counts_while_it_says_that_the_service_fails() {
        let (began, ended) =
            ((500, "began", "service-replicas"), (600, "ended", "service-replicas"));
        assert_eq!(check(&[began], 1300, 1300), Report::Message);
        assert_eq!(check(&[began, ended], 1300, 1300), Report::Missing);
        assert_eq!(check(&[(500, "began", "service-update")], 1300, 1300), Report::Missing);
    }
}
