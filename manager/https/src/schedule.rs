//! When a name gets its next order. The numbers follow Let's Encrypt's limits and its advice.

use skep_proto::skep::{IssuedCertificate, SiteCertificate};

use crate::{HttpsError, authority::Window};

pub const MINUTE: i64 = 60;
pub const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;

/// The CA allows five failed validations of a name in an hour.
const HOURLY_ATTEMPTS_MAX: usize = 4;
/// The delays after the first failures. The last one repeats.
const BACKOFF: [i64; 4] = [MINUTE, 10 * MINUTE, 100 * MINUTE, DAY];
/// How long a failed check delays the first order. Behind NAT it fails although the CA gets
/// through.
pub const CHECK_DELAY: i64 = MINUTE;
/// After this many failures, a check that passes again no longer ends the backoff.
const EARLY_RETRIES_MAX: u32 = 50;
/// A CA that is busy for longer than this counts as failing.
const BUSY_TIMEOUT: i64 = HOUR;

pub fn lifetime(issued: &IssuedCertificate) -> i64 {
    issued.not_after.saturating_sub(issued.not_before)
}

/// When an uploaded certificate should be replaced.
pub fn replacement_at(issued: &IssuedCertificate) -> i64 {
    issued.not_after - (lifetime(issued) / 3).min(30 * DAY)
}

/// When so little of a certificate's lifetime is left that somebody must act.
pub fn urgent_at(issued: &IssuedCertificate) -> i64 {
    issued.not_after - (lifetime(issued) / 6).min(7 * DAY)
}

/// The time of the next order, or of the next step of the open one.
pub fn order_at(record: &SiteCertificate) -> i64 {
    let wanted = if record.is_requested || !record.order_key.is_empty() {
        0
    } else if record.issued.is_some() {
        record.renew_at
    } else if record.check_problem.is_empty() {
        0
    } else {
        record.created_at + CHECK_DELAY
    };
    wanted.max(record.retry_at).max(limited_until(record))
}

/// The time before which not even an administrator gets an order.
pub fn limited_until(record: &SiteCertificate) -> i64 {
    let oldest = record
        .attempts
        .iter()
        .nth_back(HOURLY_ATTEMPTS_MAX - 1)
        .filter(|_| record.order_url.is_empty());
    record.limited_until.max(oldest.map_or(0, |at| at + HOUR))
}

/// When the record of a name without a service is removed. Until then, the service can come back
/// without a new order, and without escaping the limits.
pub fn removal_at(record: &SiteCertificate) -> i64 {
    let expiry = record.issued.as_ref().map_or(0, |issued| issued.not_after);
    expiry.max(record.limited_until).max(record.attempts.last().map_or(0, |at| at + HOUR))
}

pub fn note_attempt(record: &mut SiteCertificate, now: i64) {
    record.attempts.retain(|at| now - at < HOUR);
    record.attempts.push(now);
}

pub fn note_check(record: &mut SiteCertificate, problem: String) {
    let is_repaired = problem.is_empty() && !record.check_problem.is_empty();
    if is_repaired && record.failures < EARLY_RETRIES_MAX {
        record.retry_at = 0;
    }
    record.check_problem = problem;
}

pub fn note_failure(record: &mut SiteCertificate, error: &HttpsError, now: i64) {
    if let HttpsError::Busy { seconds, .. } = error {
        if record.busy_since == 0 {
            record.busy_since = now;
        }
        if now < record.busy_since + BUSY_TIMEOUT {
            return postpone(record, error, now + seconds);
        }
    } else {
        record.busy_since = 0;
    }
    let mut delay = BACKOFF[(record.failures as usize).min(BACKOFF.len() - 1)];
    if let Some(issued) = record.issued.as_ref().filter(|issued| now < issued.not_after) {
        delay = delay.min((issued.not_after - now) / 4).max(MINUTE);
    }
    let mut keeps_order = record.failures < 2;
    match error {
        HttpsError::RateLimited { seconds, .. } => {
            record.limited_until = now + seconds;
            delay = delay.min(HOUR);
        }
        HttpsError::Unavailable(_) | HttpsError::Busy { .. } => delay = delay.min(HOUR),
        _ => keeps_order = false,
    }
    if !keeps_order || record.order_url.is_empty() {
        record.order_url.clear();
        record.order_key.clear();
        record.is_requested = false;
    }
    record.failures = record.failures.saturating_add(1);
    record.error = error.to_string();
    record.retry_at = now + delay;
}

/// Continues the order later, without counting a failure.
fn postpone(record: &mut SiteCertificate, cause: &HttpsError, until: i64) {
    // The CA has not accepted the order.
    if record.order_url.is_empty() {
        record.attempts.pop();
    }
    // Nobody waits for a renewal, and an error would be a warning.
    if record.issued.is_none() {
        record.error = cause.to_string();
    }
    record.retry_at = until;
}

/// Replaces the certificate, and forgets the order and all failures.
pub fn note_certificate(record: &mut SiteCertificate, issued: IssuedCertificate) {
    let left = lifetime(&issued) / if lifetime(&issued) < 10 * DAY { 2 } else { 3 };
    *record = SiteCertificate {
        name: record.name.clone(),
        source: record.source,
        created_at: record.created_at,
        renew_at: renewal_time(&issued, issued.not_after - left),
        issued: Some(issued),
        ..Default::default()
    };
}

pub fn note_window(record: &mut SiteCertificate, window: Option<Window>, now: i64) {
    record.window_check_at = now + 6 * HOUR;
    let valid = window.filter(|window| !window.times.is_empty());
    let Some((Window { times, ask_again_seconds }, issued)) = valid.zip(record.issued.as_ref())
    else {
        return;
    };
    // Serial numbers are random, so this spreads the renewals, and each leader chooses the same
    // time.
    let digits = issued.serial.get(issued.serial.len().saturating_sub(8)..).unwrap_or_default();
    let offset = i64::from_str_radix(digits, 16).unwrap_or(0) % (times.end - times.start);
    record.renew_at = renewal_time(issued, times.start + offset);
    record.has_window = true;
    record.window_check_at = now + ask_again_seconds.clamp(MINUTE, 12 * HOUR);
}

/// Leaves time for retries, and keeps a wrong window or clock from ordering again and again.
fn renewal_time(issued: &IssuedCertificate, wanted: i64) -> i64 {
    let earliest = issued.stored_at + (lifetime(issued) / 10).clamp(1, 6 * HOUR);
    wanted.min(issued.not_after - lifetime(issued) / 4).max(earliest)
}
