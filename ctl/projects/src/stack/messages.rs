//! The warnings and notes of one deploying command. An adoption prepares its deployment twice, and
//! asks about the warnings of the first time before it stops anything.

use std::{
    collections::BTreeSet,
    fmt::Display,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};

use skep_ctl_base::errors::one_line;

/// Prints each text once.
#[derive(Debug, Default)]
pub struct Messages {
    printed: Mutex<BTreeSet<String>>,
    has_warned: AtomicBool,
}

impl Messages {
    /// Prints a warning. Returns whether it is new.
    pub fn warn(&self, text: impl Display) -> bool {
        let is_new = self.print("Warning", text);
        self.has_warned.fetch_or(is_new, Ordering::Relaxed);
        is_new
    }

    pub fn warn_of_all(&self, texts: impl IntoIterator<Item: Display>) {
        for text in texts {
            self.warn(text);
        }
    }

    /// Prints a note. A later warning with the same text is left out.
    pub fn note(&self, text: impl Display) {
        self.print("Note", text);
    }

    pub fn has_warned(&self) -> bool {
        self.has_warned.load(Ordering::Relaxed)
    }

    fn print(&self, kind: &str, text: impl Display) -> bool {
        let text = one_line(&text.to_string());
        let mut printed = self.printed.lock().unwrap_or_else(PoisonError::into_inner);
        let is_new = printed.insert(text.clone());
        if is_new {
            eprintln!("{kind}: {text}");
        }
        is_new
    }
}
