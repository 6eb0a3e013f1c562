//! Kinds of differences that are meant.

use std::{cell::RefCell, collections::BTreeSet};

use super::script::{self, Command};

pub struct Kinds {
    all: Vec<Command>,
    unseen: RefCell<BTreeSet<String>>,
}

impl Kinds {
    pub fn read(text: &str) -> Kinds {
        let all = script::parse(text);
        let unseen = all.iter().map(|kind| kind.line.clone()).collect();
        Kinds { all, unseen: RefCell::new(unseen) }
    }

    /// Whether the lines that only one of the two answers are of one kind.
    pub fn explain(&self, [stock, ours]: &[Vec<String>; 2]) -> bool {
        let begin = |lines: &[String], known: &[String]| {
            lines.iter().all(|line| known.iter().any(|begin| line.starts_with(begin)))
        };
        let is_it = |kind: &&Command| begin(stock, &kind.stock) && begin(ours, &kind.ours);
        let kind = self.all.iter().find(is_it).filter(|_| !stock.is_empty() || !ours.is_empty());
        if let Some(kind) = kind {
            self.unseen.borrow_mut().remove(&kind.line);
        }
        kind.is_some()
    }

    /// Those that no request had.
    pub fn unseen(self) -> BTreeSet<String> {
        self.unseen.into_inner()
    }
}
