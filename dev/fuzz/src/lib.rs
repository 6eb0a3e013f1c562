//! Fuzz targets for the parsers of Skep. A target panics if the parser does, or if a result breaks
//! a stated property.
//!
//! Seeds are made by the code that writes each format, so they cannot become outdated.

mod objects;
mod scratch;
mod targets;

pub use targets::TARGETS;

/// A parser to fuzz.
pub struct Target {
    /// The name of its file in `targets/`.
    pub name: &'static str,
    /// Parses an input. Returns whether it was accepted.
    pub run: fn(&[u8]) -> bool,
    /// Valid inputs to start from.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A target whose seeds are refused at once would fuzz only an error message.
    #[test]
    fn targets_accept_most_of_their_seeds_and_refuse_garbage() {
        for Target { name, run, seeds } in TARGETS {
            let seeds = seeds();
            let accepted = seeds.iter().filter(|seed| run(seed)).count();
            assert!(2 * accepted > seeds.len(), "{name}: {accepted} of {}", seeds.len());
            let garbage = |byte: u8| [&b"{{ }\xff\0\0"[..], &[byte; 40]].concat();
            assert!((0..8).any(|byte| !run(&garbage(byte))), "{name}");
        }
    }
}
