//! Which backups the retention keeps, and which ones are suspiciously small. Pure.
//!
//! A backup that the retention does not keep can still stay. `expiry` has the further rules.

use jiff::{Timestamp, tz::TimeZone};
use skep_ca::date_watch::is_from_future;
use skep_objects::backups::Retention;
use skep_proto::skep::Backup;

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// The minimum time to keep the backup that precedes a much smaller one, counted from the time of
/// the smaller one.
const SHRUNK_SECONDS: i64 = 30 * DAY;
/// The minimum sizes at which shrinking by half, or to a tenth, is significant.
const HALVED_BYTES_MIN: u64 = 1 << 20;
const DECIMATED_BYTES_MIN: u64 = 1 << 10;

/// Returns the size of the last good backup if `new` is much smaller than it.
pub fn shrunk_from(previous: &Backup, new: &Backup) -> Option<u64> {
    // The size of a dump cannot be compared with that of the files.
    if previous.kind != new.kind {
        return None;
    }
    // A previous backup that had shrunk too has recorded the last good size. So a broken dump does
    // not become the measure of the next one.
    let good = previous.shrunk_from_bytes.max(previous.size_bytes);
    let is_emptied = good > 0 && new.size_bytes == 0;
    let is_below_half = good >= HALVED_BYTES_MIN && new.size_bytes < good / 2;
    let is_below_tenth = good >= DECIMATED_BYTES_MIN && new.size_bytes < good / 10;
    if is_emptied || is_below_half || is_below_tenth { Some(good) } else { None }
}

/// Returns the backups of a series that the retention does not keep. `series` begins with the
/// newest backup, which is always kept.
pub fn not_kept<'b>(series: &[&'b Backup], keep: Retention, now: i64) -> Vec<&'b Backup> {
    // While the newest backups are much smaller, they must not take the place of the good ones.
    // So the retention applies to each of the two groups by itself.
    let shrunk = series.iter().take_while(|backup| backup.shrunk_from_bytes > 0).count();
    let (small, earlier) = series.split_at(shrunk);
    [small, earlier].into_iter().flat_map(|part| not_kept_among(part, keep, now)).collect()
}

fn not_kept_among<'b>(series: &[&'b Backup], keep: Retention, now: i64) -> Vec<&'b Backup> {
    // A backup with a date in the future is from a wrong clock. It does not expire, and it takes
    // the place of no other backup.
    let mut series = series.to_vec();
    series.retain(|backup| !is_from_future(backup.created_at, now));

    let mut is_kept = vec![false; series.len()];
    // The newest backup is kept even with `last=0`.
    for kept in is_kept.iter_mut().take(keep.last.max(1) as usize) {
        *kept = true;
    }
    keep_newest_of_periods(&series, keep, &mut is_kept);
    keep_around_drops(&series, now, &mut is_kept);
    series.iter().zip(is_kept).filter(|(_, kept)| !kept).map(|(backup, _)| *backup).collect()
}

/// Keeps the newest backup of each of the last hours, days, weeks, months and years, in UTC. Only
/// periods with a backup count, so nothing expires while backups fail.
fn keep_newest_of_periods(series: &[&Backup], keep: Retention, is_kept: &mut [bool]) {
    type Period = fn(i64) -> i64;
    let rules: [(u32, Period); 5] = [
        (keep.hourly, |time| time.div_euclid(HOUR)),
        (keep.daily, |time| time.div_euclid(DAY)),
        // A week begins on Monday, and 1970 began on a Thursday.
        (keep.weekly, |time| (time.div_euclid(DAY) + 3).div_euclid(7)),
        (keep.monthly, month),
        (keep.yearly, |time| month(time).div_euclid(12)),
    ];
    for (count, period_of) in rules {
        let mut periods = Vec::new();
        for (index, backup) in series.iter().enumerate() {
            let period = period_of(backup.created_at);
            if periods.len() < count as usize && !periods.contains(&period) {
                periods.push(period);
                is_kept[index] = true;
            }
        }
    }
}

/// Keeps the last good backup for 30 days after a much smaller one. Keeps the small one too,
/// because the next cleanup recognizes the pair by it.
fn keep_around_drops(series: &[&Backup], now: i64, is_kept: &mut [bool]) {
    for (index, pair) in series.windows(2).enumerate() {
        let (newer, older) = (pair[0], pair[1]);
        let is_drop = newer.shrunk_from_bytes > 0 && older.shrunk_from_bytes == 0;
        if is_drop && now.saturating_sub(newer.created_at) < SHRUNK_SECONDS {
            is_kept[index] = true;
            is_kept[index + 1] = true;
        }
    }
}

/// Months since the year 0, in UTC.
fn month(time: i64) -> i64 {
    let date = TimeZone::UTC.to_datetime(Timestamp::from_second(time).unwrap_or_default());
    i64::from(date.year()) * 12 + i64::from(date.month()) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Monday, 2024-01-01.
    const START: i64 = 1_704_067_200;

    /// Simulates a backup and a cleanup on each of `days` days, and returns the days whose backups
    /// remain.
    fn left(days: i64, keep: &str, shrunk: std::ops::Range<i64>) -> Vec<i64> {
        let mut all: Vec<Backup> = Vec::new();
        for day in 0..days {
            let created_at = START + day * DAY;
            let shrunk_from_bytes = shrunk.contains(&day).into();
            all.insert(0, Backup { created_at, shrunk_from_bytes, ..Default::default() });
            let gone = not_kept(&Vec::from_iter(&all), Retention::parse(keep).unwrap(), created_at);
            let gone = Vec::from_iter(gone.into_iter().cloned());
            all.retain(|backup| !gone.contains(backup));
        }
        all.iter().map(|backup| (backup.created_at - START) / DAY).collect()
    }

    #[test]
    fn each_rule_keeps_the_newest_backup_of_its_periods() {
        assert_eq!(left(70, "last=2", 0..0), [69, 68]);
        assert_eq!(left(70, "daily=2,weekly=3", 0..0), [69, 68, 62, 55]);
        assert_eq!(left(70, "monthly=3", 0..0), [69, 59, 30]);
        assert_eq!(left(370, "yearly=5", 0..0), [369, 365]);
    }

    #[test]
    fn the_backup_before_a_much_smaller_one_stays_for_a_month() {
        assert_eq!(left(35, "last=1", 5..6), [34, 5, 4]);
        assert_eq!(left(36, "last=1", 5..6), [35]);
    }

    #[test]
    fn the_good_backups_stay_as_long_as_the_new_ones_are_much_smaller() {
        assert_eq!(left(400, "daily=2", 5..400), [399, 398, 4, 3]);
    }

    #[test]
    fn a_backup_from_a_wrong_date_makes_no_other_expire() {
        let series =
            [81, 1, 0].map(|day| Backup { created_at: START + day * DAY, ..Default::default() });
        let keep = Retention::parse("daily=2").unwrap();
        assert!(not_kept(&Vec::from_iter(&series), keep, START + DAY).is_empty());
    }

    #[test]
    fn the_newest_backup_never_expires() {
        assert!(not_kept(&[&Backup::default()], Retention::default(), i64::MAX).is_empty());
    }

    #[test]
    fn a_backup_is_compared_with_the_last_good_one() {
        let of = |size_bytes| Backup { size_bytes, ..Default::default() };
        for (previous, new, has_shrunk) in [
            (4 << 20, 1 << 20, true),
            (4 << 20, 2 << 20, false),
            (9000, 20, true),
            (9000, 2000, false),
            (100, 1, false),
            (100, 0, true),
            (0, 0, false),
        ] {
            assert_eq!(shrunk_from(&of(previous), &of(new)), has_shrunk.then_some(previous));
        }
        let small = Backup { shrunk_from_bytes: 9000, ..of(20) };
        assert_eq!([20, 8000].map(|new| shrunk_from(&small, &of(new))), [Some(9000), None]);
    }
}
