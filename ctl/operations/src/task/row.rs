//! A row of a long listing. Its cells share one allocation, because 100,000 rows of separate
//! strings are slow to read and free.

pub struct Row<const CELLS: usize> {
    text: String,
    lengths: [usize; CELLS],
}

impl<const CELLS: usize> Row<CELLS> {
    pub fn new(cells: [&str; CELLS]) -> Self {
        Row { text: cells.concat(), lengths: cells.map(str::len) }
    }

    /// Inserts text at the start of a cell.
    pub fn prefix(&mut self, cell: usize, text: &str) {
        self.text.insert_str(self.lengths[..cell].iter().sum(), text);
        self.lengths[cell] += text.len();
    }

    pub fn cells(&self) -> [&str; CELLS] {
        let mut rest = self.text.as_str();
        self.lengths.map(|length| {
            let cell;
            (cell, rest) = rest.split_at(length);
            cell
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_changes_only_its_cell() {
        let mut row = Row::new(["日本", "", "é", ""]);
        row.prefix(1, "→ ");
        assert_eq!(row.cells(), ["日本", "→ ", "é", ""]);
    }
}
