//! The order of names in lists.

/// A key that sorts `s2` before `s10`, as Docker's CLI does.
pub fn natural(name: &str) -> Vec<u8> {
    let mut key = Vec::new();
    for run in name.as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit()) {
        if run[0].is_ascii_digit() {
            // Numbers come before all text, and shorter ones first.
            let digits = &run[run.iter().take_while(|digit| **digit == b'0').count()..];
            key.extend([0, u8::try_from(digits.len()).unwrap_or(u8::MAX)]);
            key.extend(digits);
        } else {
            key.extend(run);
        }
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_compared_by_their_values() {
        assert!(
            ["S", "s", "s2", "s2b", "s09", "s10", "s-1", "t"]
                .is_sorted_by_key(|name| natural(name))
        );
    }
}
