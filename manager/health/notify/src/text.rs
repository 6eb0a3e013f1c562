//! The title and the text of a message, for somebody who reads them on a phone. Pure.
//!
//! Findings contain names and errors that users have chosen. They never become a mention, a link,
//! markup or a header.

use std::collections::BTreeSet;

use skep_diagnosis::Id;
use skep_proto::{
    prost_types::Timestamp,
    skep::{Notification, NotificationItem as Item},
};

use crate::{
    endings::ending,
    key::{IMAGE_UPDATED, Topic, kind, topic},
    past_outages::{SERVICE_WAS_DOWN, is_past_outage},
};

/// Slack allows 150 characters, with the receiver's title.
const HEADLINE_BYTES_MAX: usize = 80;
const LINE_BYTES_MAX: usize = 400;
/// Limits the text about what has begun, so that a message, with its names, fits Discord's 2,000
/// characters.
const BEGAN_BYTES_MAX: usize = 900;
const ENDED_BYTES_MAX: usize = 300;
const REMAINS_BYTES_MAX: usize = 200;
/// The impact of failed changes and their log lines take at most this much of the room.
const EVIDENCE_BYTES_MAX: usize = 500;
const EVIDENCE_LINE_BYTES_MAX: usize = 240;
const LOG_LINE_BYTES_MAX: usize = 200;
/// The most entries that a list shows in detail. Longer lists have only one line for each object.
const DETAILED_MAX: usize = 3;
/// An older message says when it was true.
const LATE_SECONDS: i64 = 30;

/// Summarizes the worst item of a message in a few words. `now` is the time of sending.
pub fn headline(message: &Notification, now: i64) -> String {
    let age = age(message, now);
    let down = message.began.iter().filter(|item| item.is_down);
    // Visitors notice a service, and not its machine.
    let (machines, services): (Vec<_>, Vec<_>) = down.partition(|item| is_machine(item));
    let down = Vec::from_iter(services.into_iter().chain(machines));
    let headline = match (message.began.first(), message.ended.first()) {
        (None, None) => return "test".to_owned(),
        _ if !down.is_empty() => {
            let verb = verb(down.len() > 1 || down[0].object_ids.len() > 1, age.is_some());
            let subjects = down.iter().map(|item| &item.subject);
            // Items are listed with those that are down first.
            let is_cut = message.began.len() < message.began_count as usize;
            let more = if is_cut && down.len() == message.began.len() { " and others" } else { "" };
            format!("{} {verb} down", listed(subjects, 40, more))
        }
        (Some(worst), _) if is_past_outage(worst) => past_summary(worst, message),
        (Some(worst), _) => summary(worst),
        (None, Some(_)) => {
            let line = ended_lines(message).into_iter().next().unwrap_or_default();
            if remains(message).is_some() {
                line.replacen("Resolved", "Partly resolved", 1)
            } else {
                line
            }
        }
    };
    let headline = match age {
        Some(age) => format!("{age} ago: {headline}"),
        None => headline,
    };
    cut(&inert(&headline), HEADLINE_BYTES_MAX)
}

/// Returns the text of a message, which lists the findings that have begun and ended. The list of
/// further affected objects is at most `names_bytes_max` bytes long.
pub fn text(message: &Notification, now: i64, names_bytes_max: usize) -> String {
    if message.began.is_empty() && message.ended.is_empty() {
        return "This is a test. Problems of the swarm are reported here.".to_owned();
    }
    let mut lines = Vec::from_iter(age(message, now).map(|age| {
        let time = Timestamp { seconds: message.created_at, nanos: 0 };
        format!("Delayed: this was the state {age} ago, at {time}.")
    }));
    lines.extend(began_lines(message, names_bytes_max));
    let (ended, mut bytes) = (ended_lines(message), 0);
    for (index, line) in ended.iter().enumerate() {
        let line = cut(&inert(line), ENDED_BYTES_MAX);
        bytes += line.len();
        if index > 0 && bytes > ENDED_BYTES_MAX {
            lines.push("Resolved: more findings.".to_owned());
            break;
        }
        lines.push(line);
    }
    let open = remains(message).map(|what| format!("Still open: {}", inert(what)));
    lines.extend(open.map(|line| cut(&line, REMAINS_BYTES_MAX)));
    lines.join("\n")
}

fn began_lines(message: &Notification, names_bytes_max: usize) -> Vec<String> {
    let groups = by_object(&message.began);
    let has_machine = message.began.iter().any(|item| is_machine(item) && item.is_problem);
    let is_named_only = |item: &Item| has_machine && !item.is_problem && !item.subject.is_empty();
    let shown = groups.iter().filter(|group| !is_named_only(group[0])).count();
    let (mut lines, mut others, mut bytes) = (Vec::new(), Vec::new(), 0);

    // The evidence comes last in the text, but gets its share of the size limit first.
    let mut evidence = evidence_lines(message);
    evidence.retain(|line| {
        let fits = bytes + line.len() < EVIDENCE_BYTES_MAX;
        bytes += if fits { line.len() + 1 } else { 0 };
        fits
    });

    for group in &groups {
        let label = match group[0] {
            item if item.kind == IMAGE_UPDATED => "Done",
            item if item.ended_at != 0 => "Past problem",
            item if item.is_problem => "Problem",
            _ => "Warning",
        };
        let mut block = vec![format!("{label}: {}", group[0].what)];
        if shown <= DETAILED_MAX || is_machine(group[0]) {
            block.extend(group[1..].iter().map(|item| format!("  Also: {}", item.what)));
            let advice = Some(&group[0].advice).filter(|advice| !advice.is_empty());
            block.extend(advice.map(|advice| format!("  {advice}")));
        }
        for (index, line) in block.iter().enumerate() {
            let line = cut(&inert(line), LINE_BYTES_MAX);
            let fits = lines.is_empty() || bytes + line.len() < BEGAN_BYTES_MAX;
            if !is_named_only(group[0]) && fits {
                bytes += line.len() + 1;
                lines.push(line);
            } else if index == 0 {
                others.push(group[0]);
                break;
            }
        }
    }

    lines.extend(evidence);
    if !others.is_empty() || message.began.len() < message.began_count as usize {
        let subjects = others.iter().map(|item| &item.subject).chain(&message.unlisted_subjects);
        lines.push(match listed(subjects, names_bytes_max, "").as_str() {
            "" => "There is more; see 'skep doctor'.".to_owned(),
            names => format!("Also affected: {names}. See 'skep doctor'."),
        });
    }
    lines
}

/// Whether the services of failed changes still work, and what their tasks have logged. One failure
/// is often several items.
fn evidence_lines(message: &Notification) -> Vec<String> {
    let mut lines = Vec::new();
    for item in &message.began {
        let log_line =
            (!item.log_line.is_empty()).then(|| format!("Last log line: {}", item.log_line));
        let impact = Some(item.impact.clone()).filter(|impact| !impact.is_empty());
        for line in impact.into_iter().chain(log_line) {
            let line = cut(&inert(&line), EVIDENCE_LINE_BYTES_MAX);
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
    }
    lines
}

/// Returns a line for each object whose findings have ended. If a machine is back, one line stands
/// for all.
fn ended_lines(message: &Notification) -> Vec<String> {
    let machine = message.ended.iter().find(|item| is_machine(item) && item.is_down);
    let Some(machine) = machine else {
        return by_object(&message.ended).iter().map(|group| ended_line(group[0])).collect();
    };
    let others = message.ended.iter().filter(|item| !item.is_improvement).map(|item| &item.subject);
    let more = if message.ended.len() < message.ended_count as usize { " and others" } else { "" };
    vec![match listed(others.filter(|name| **name != machine.subject), 150, more).as_str() {
        "" => ended_line(machine),
        names => format!("{}; also resolved: {names}", ended_line(machine)),
    }]
}

fn ended_line(item: &Item) -> String {
    // These findings outlast the outage that they belong to, or come without one.
    let is_timed = !matches!(kind(item), Id::ServiceFailures | Id::ServiceUpdate);
    let after = if is_timed && item.began_at != 0 && item.began_at <= item.ended_at {
        format!(" after {}", duration(item.ended_at - item.began_at))
    } else {
        String::new()
    };
    let (subject, is_partial) = (&item.subject, item.is_improvement && item.parts.is_empty());
    match subject.as_str() {
        _ if item.is_down => {
            format!("Resolved{after}: {subject} {} down", verb(item.object_ids.len() > 1, true))
        }
        "" if is_partial => format!("Improved{after}: {}", item.kind),
        _ if is_partial => format!("Improved{after}: {subject}"),
        "" => format!("Resolved{after}: {}", ending(kind(item))),
        _ => format!("Resolved{after}: {subject}: {}", ending(kind(item))),
    }
}

/// Returns a remaining problem of the objects whose findings have ended, unless the message already
/// reports that problem as new.
fn remains(message: &Notification) -> Option<&String> {
    let is_news = |text: &String| message.began.iter().any(|item| item.what == *text);
    message.ended.iter().map(|item| &item.remains).find(|text| !text.is_empty() && !is_news(text))
}

/// Groups the items by their first object, and keeps their order.
fn by_object(items: &[Item]) -> Vec<Vec<&Item>> {
    let mut groups: Vec<Vec<&Item>> = Vec::new();
    for item in items {
        let object = item.object_ids.first();
        let same = |group: &Vec<&Item>| object.is_some() && group[0].object_ids.first() == object;
        match groups.iter().position(same) {
            Some(at) => groups[at].push(item),
            None => groups.push(vec![item]),
        }
    }
    groups
}

fn is_machine(item: &Item) -> bool {
    topic(item) == Topic::Machine
}

fn summary(item: &Item) -> String {
    match (item.subject.as_str(), item.title.as_str()) {
        (_, "") => item.what.clone(),
        ("", title) => title.to_owned(),
        (subject, title) => format!("{subject}: {title}"),
    }
}

/// Formats the headline of a message whose first item is an outage that is over.
fn past_summary(first: &Item, message: &Notification) -> String {
    let outages = Vec::from_iter(message.began.iter().filter(|item| is_past_outage(item)));
    let subjects = listed(outages.iter().map(|item| &item.subject), 40, "");
    let is_plural =
        outages.len() > 1 || first.kind == SERVICE_WAS_DOWN && first.object_ids.len() > 1;
    let state = format!("{subjects} {} down", verb(is_plural, true));
    match first.ended_at - first.began_at {
        seconds if seconds > 0 && outages.len() == 1 => {
            format!("{state} for about {}", duration(seconds))
        }
        _ => state,
    }
}

/// Describes the period between two approximate times, which are given in Unix seconds.
pub fn period(began_at: i64, ended_at: i64) -> String {
    let [began, ended] = [began_at, ended_at].map(|seconds| {
        let text = Timestamp { seconds, nanos: 0 }.to_string();
        text.trim_end_matches('Z').replace('T', " ")
    });
    if began_at >= ended_at {
        return format!("for an unknown time, until about {ended} UTC");
    }
    let is_same_day = began.split(' ').next() == ended.split(' ').next();
    let until = ended.split_once(' ').filter(|_| is_same_day).map_or(&*ended, |(_, time)| time);
    format!("from about {began} until {until} UTC")
}

/// A line of a task's log as short, plain text, without the sequences that set colours.
pub fn log_line(raw: &str) -> String {
    let mut pieces = raw.split("\u{1b}[");
    let mut plain = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        plain.push_str(
            piece.split_once(|c: char| c.is_ascii_alphabetic()).map_or("", |(_, rest)| rest),
        );
    }
    cut(plain.replace(char::is_control, " ").trim(), LOG_LINE_BYTES_MAX)
}

fn verb(is_plural: bool, is_past: bool) -> &'static str {
    match (is_plural, is_past) {
        (false, false) => "is",
        (false, true) => "was",
        (true, false) => "are",
        (true, true) => "were",
    }
}

/// Lists the first name and as many others as fit, without duplicates. `more`, if not empty,
/// replaces the count of the rest.
fn listed<'n>(names: impl Iterator<Item = &'n String>, bytes_max: usize, more: &str) -> String {
    let mut seen = BTreeSet::new();
    let names = names.filter(|name| !name.is_empty() && seen.insert(*name));
    let names = Vec::from_iter(names.map(|name| cut(&inert(name), bytes_max.max(64))));
    let mut bytes = 0;
    let fitting = names.iter().take_while(|name| {
        bytes += name.len() + 2;
        bytes <= bytes_max
    });
    let shown = &names[..fitting.count().max(1).min(names.len())];
    match (shown, names.len() - shown.len()) {
        ([], _) => String::new(),
        _ if !more.is_empty() => format!("{}{more}", shown.join(", ")),
        ([first @ .., last], 0) if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        (_, 0) => shown.join(", "),
        (_, rest) => format!("{} and {rest} more", shown.join(", ")),
    }
}

/// Formats how long the message has waited, if it is late.
fn age(message: &Notification, now: i64) -> Option<String> {
    let seconds = now.saturating_sub(message.created_at);
    (seconds >= LATE_SECONDS).then(|| duration(seconds))
}

fn duration(seconds: i64) -> String {
    let minutes = seconds.saturating_add(30) / 60;
    match minutes {
        0..2 => format!("{seconds} s"),
        2..120 => format!("{minutes} min"),
        120..2880 => format!("{} h {} min", minutes / 60, minutes % 60),
        _ => format!("{} days", minutes / 1440),
    }
}

/// Truncates the text to about `bytes_max` bytes, and adds an ellipsis if anything was removed.
pub fn cut(text: &str, bytes_max: usize) -> String {
    match text.char_indices().find(|(at, _)| *at >= bytes_max) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Turns the text into one line in which no chat program finds a link, a mention or the end of a
/// code block.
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
