//! When a name gets its next order. The numbers follow Let's Encrypt's limits and its advice.

use skep_ca::date_watch::is_from_future;
use skep_proto::skep::{IssuedCertificate, SiteCertificate};

use crate::{HttpsError, authority::Window};

pub const MINUTE: i64 = 60;
pub const HOUR: i64 = 60 * MINUTE;
pub const DAY: i64 = 24 * HOUR;

/// The CA allows five failed validations of a name in an hour.
const HOURLY_ATTEMPTS_MAX: usize = 4;
/// The delays after the first failures. The last one repeats.
const BACKOFF: [i64; 4] = [MINUTE, 10 * MINUTE, 100 * MINUTE, DAY];
/// How long a failed reachability check delays the first order. Behind NAT, the check fails even
/// though the CA can connect.
pub const CHECK_DELAY: i64 = MINUTE;
/// After this many failures, a check that passes again no longer ends the backoff.
const EARLY_RETRIES_MAX: u32 = 50;
/// A CA that is busy for longer than this counts as failing.
const BUSY_TIMEOUT: i64 = HOUR;
/// The longest time for which a CA's renewal window is not asked for again.
const WINDOW_CHECK_INTERVAL_MAX: i64 = 12 * HOUR;

pub fn lifetime(issued: &IssuedCertificate) -> i64 {
    issued.not_after.saturating_sub(issued.not_before)
}

/// Returns when an uploaded certificate should be replaced.
pub fn replacement_at(issued: &IssuedCertificate) -> i64 {
    issued.not_after - (lifetime(issued) / 3).min(30 * DAY)
}

/// Returns the time at which a certificate is so close to expiry that the operator must act.
pub fn urgent_at(issued: &IssuedCertificate) -> i64 {
    issued.not_after - (lifetime(issued) / 6).min(7 * DAY)
}

/// Returns when to place the next order, or to take the next step of the open order.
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

/// Returns the time until which rate limits prevent an order, even if an administrator requests
/// one.
pub fn limited_until(record: &SiteCertificate) -> i64 {
    let oldest = record
        .attempts
        .iter()
        .nth_back(HOURLY_ATTEMPTS_MAX - 1)
        .filter(|_| record.order_url.is_empty());
    record.limited_until.max(oldest.map_or(0, |at| at + HOUR))
}

/// Returns when to remove the record of a name that no service uses. Until then, the service can
/// come back without a new order, and without bypassing the rate limits.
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
    // A busy server counts as a failure only after `BUSY_TIMEOUT`.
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

    // Back off, but retry more often as the current certificate nears its expiry.
    let mut delay = BACKOFF[(record.failures as usize).min(BACKOFF.len() - 1)];
    if let Some(issued) = record.issued.as_ref().filter(|issued| now < issued.not_after) {
        delay = delay.min((issued.not_after - now) / 4).max(MINUTE);
    }

    // The order is kept only after the first two failures, and only if they are transient.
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
    *record = SiteCertificate {
        name: record.name.clone(),
        source: record.source,
        created_at: record.created_at,
        renew_at: default_renewal_time(&issued),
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
    record.window_check_at = now + ask_again_seconds.clamp(MINUTE, WINDOW_CHECK_INTERVAL_MAX);
}

/// Whether the record was written while the date was ahead. Its delays would last until that date.
pub fn has_wrong_dates(record: &SiteCertificate, now: i64) -> bool {
    let stored_at = record.issued.as_ref().map_or(0, |issued| issued.stored_at);
    let window_checked_at = record.window_check_at.saturating_sub(WINDOW_CHECK_INTERVAL_MAX);
    // Only a limit of the CA is a reason for a longer delay than the backoff.
    let failed_at = if record.busy_since == 0 { record.retry_at.saturating_sub(DAY) } else { 0 };
    [record.created_at, record.busy_since, stored_at, window_checked_at, failed_at]
        .iter()
        .chain(&record.attempts)
        .any(|at| is_from_future(*at, now))
}

/// Forgets the delays that were computed from a wrong date.
pub fn correct_dates(record: &mut SiteCertificate, now: i64) {
    record.created_at = record.created_at.min(now);
    record.attempts.retain(|at| *at <= now);
    (record.retry_at, record.limited_until, record.busy_since) = (0, 0, 0);
    record.window_check_at = record.window_check_at.min(now);
    if let Some(issued) = record.issued.as_mut().filter(|issued| issued.stored_at > now) {
        issued.stored_at = now;
        record.renew_at = record.renew_at.min(default_renewal_time(issued));
    }
}

fn default_renewal_time(issued: &IssuedCertificate) -> i64 {
    let left = lifetime(issued) / if lifetime(issued) < 10 * DAY { 2 } else { 3 };
    renewal_time(issued, issued.not_after - left)
}

/// Leaves time for retries, and keeps a wrong window or clock from ordering again and again.
fn renewal_time(issued: &IssuedCertificate, wanted: i64) -> i64 {
    let earliest = issued.stored_at + (lifetime(issued) / 10).clamp(1, 6 * HOUR);
    wanted.min(issued.not_after - lifetime(issued) / 4).max(earliest)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 20_000 * DAY;
    const AHEAD: i64 = NOW + 400 * DAY;

    fn corrected(mut record: SiteCertificate) -> SiteCertificate {
        assert!(has_wrong_dates(&record, NOW));
        correct_dates(&mut record, NOW);
        assert!(!has_wrong_dates(&record, NOW));
        record
    }

    fn failed(at: i64) -> SiteCertificate {
        let mut record = SiteCertificate { failures: 9, ..Default::default() };
        note_attempt(&mut record, at);
        note_failure(&mut record, &HttpsError::Refused("no".into()), at);
        record
    }

    #[test]
    fn an_order_that_failed_at_a_wrong_date_is_retried() {
        assert!(order_at(&corrected(failed(AHEAD))) <= NOW);
    }

    #[test]
    fn the_longest_backoff_is_no_wrong_date() {
        assert!(!has_wrong_dates(&failed(NOW), NOW));
    }

    #[test]
    fn a_certificate_that_was_stored_at_a_wrong_date_is_renewed_in_time() {
        let mut record = SiteCertificate::default();
        let issued = IssuedCertificate {
            not_before: NOW,
            not_after: NOW + 90 * DAY,
            stored_at: AHEAD,
            ..Default::default()
        };
        note_certificate(&mut record, issued);
        assert_eq!(order_at(&corrected(record)), NOW + 60 * DAY);
    }
}
