//! Sequential allocation of numbers: a freed number is reused after all others.

use super::range_set::RangeSet;

/// The numbers between two bounds, and which are allocated.
#[derive(Clone, Debug)]
pub struct SerialNumbers {
    first: u128,
    last: u128,
    taken: RangeSet,
    /// The number of allocated numbers between the bounds.
    count: u128,
    /// The last allocated number. Before the first allocation, the highest restored one.
    cursor: Option<u128>,
    given: bool,
}

impl SerialNumbers {
    /// Allocates from `first` to `last`, inclusive.
    pub fn new(first: u128, last: u128) -> SerialNumbers {
        debug_assert!(first <= last);
        SerialNumbers {
            first,
            last,
            taken: RangeSet::default(),
            count: 0,
            cursor: None,
            given: false,
        }
    }

    /// Allocates the next free number after the last allocated one, wrapping around. Returns `None`
    /// if all are allocated.
    pub fn assign(&mut self) -> Option<u128> {
        let after = self.cursor.and_then(|cursor| cursor.checked_add(1));
        let from = after.filter(|from| (self.first..=self.last).contains(from));
        let ahead = from.and_then(|from| self.taken.first_gap(from, self.last));
        let number = ahead.or_else(|| self.taken.first_gap(self.first, self.last))?;
        self.mark(number);
        self.cursor = Some(number);
        self.given = true;
        Some(number)
    }

    /// Allocates a given number, which may lie outside the bounds. Does not affect the order of the
    /// others. False if it is allocated.
    pub fn claim(&mut self, number: u128) -> bool {
        !self.taken.contains(number) && {
            self.mark(number);
            true
        }
    }

    /// Restores a number that an earlier instance allocated. Until the first new allocation, the
    /// search continues after the highest restored number, where the earlier instance most likely
    /// stopped. False if it is allocated.
    pub fn restore(&mut self, number: u128) -> bool {
        let taken = self.claim(number);
        if taken && !self.given && (self.first..=self.last).contains(&number) {
            self.cursor = self.cursor.max(Some(number));
        }
        taken
    }

    /// Makes a number free again. False if it was free.
    pub fn release(&mut self, number: u128) -> bool {
        let released = self.taken.remove(number, number);
        if released && (self.first..=self.last).contains(&number) {
            self.count -= 1;
        }
        released
    }

    /// Returns the size of the range, including allocated numbers.
    pub fn total(&self) -> u128 {
        // No pool of ours holds all 2^128: the callers leave at least one out.
        (self.last - self.first).saturating_add(1)
    }

    /// Returns how many numbers are allocated.
    pub fn count(&self) -> u128 {
        self.count
    }

    fn mark(&mut self, number: u128) {
        if self.taken.insert(number, number) && (self.first..=self.last).contains(&number) {
            self.count += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_became_free_comes_again_after_all_others() {
        let mut serial = SerialNumbers::new(10, 13);
        assert_eq!((serial.assign(), serial.assign()), (Some(10), Some(11)));
        assert!(serial.release(10));
        assert_eq!(
            (serial.assign(), serial.assign(), serial.assign()),
            (Some(12), Some(13), Some(10))
        );
        assert_eq!((serial.assign(), serial.count(), serial.total()), (None, 4, 4));
        assert!(serial.release(12) && !serial.release(12));
        assert_eq!((serial.assign(), serial.assign()), (Some(12), None));
    }

    #[test]
    fn numbers_that_are_asked_for_do_not_move_the_order() {
        let mut serial = SerialNumbers::new(10, 15);
        assert!(serial.claim(13) && !serial.claim(13));
        // Outside the bounds: held, and not counted.
        assert!(serial.claim(20) && !serial.claim(20) && serial.count() == 1);
        assert_eq!(
            (serial.assign(), serial.assign(), serial.assign()),
            (Some(10), Some(11), Some(12))
        );
        assert_eq!(serial.assign(), Some(14));
        assert!(serial.release(20) && serial.restore(15));
        assert_eq!(serial.assign(), None);
    }

    #[test]
    fn the_search_goes_on_behind_what_an_earlier_one_gave_out() {
        let mut serial = SerialNumbers::new(10, 15);
        assert!(serial.restore(13) && serial.restore(11) && serial.restore(30));
        assert_eq!(
            (serial.assign(), serial.assign(), serial.assign()),
            (Some(14), Some(15), Some(10))
        );
        assert_eq!((serial.assign(), serial.assign()), (Some(12), None));
    }
}
