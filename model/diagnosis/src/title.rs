//! The title of a finding: one short line of fixed words.

/// Makes a [`Title`]. It takes only a literal, so no error and no name can get into a title, and
/// one that is too long does not compile.
#[macro_export]
macro_rules! title {
    ($text:literal) => {{
        const { assert!($crate::Title::fits($text), "a title is one short line") };
        $crate::Title::from_text($text)
    }};
}

/// One short line in lower case, which can follow the name of the object concerned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Title(String);

impl Title {
    /// The maximum length of a title.
    pub const CHARS_MAX: usize = 60;

    /// Whether the text is one line of at most [`Title::CHARS_MAX`] ASCII characters.
    pub const fn fits(text: &str) -> bool {
        let mut rest = text.as_bytes();
        while let [b' '..=b'~', tail @ ..] = rest {
            rest = tail;
        }
        rest.is_empty() && !text.is_empty() && text.len() <= Title::CHARS_MAX
    }

    /// Makes a title from the start of the first line of `text`. Checks use
    /// [`title!`](crate::title!) instead.
    pub fn from_text(text: &str) -> Title {
        Title(text.chars().take_while(|c| !c.is_control()).take(Title::CHARS_MAX).collect())
    }

    /// Returns the text of the title.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_title_is_one_short_line() {
        let (longest, too_long) = ("a".repeat(Title::CHARS_MAX), "a".repeat(Title::CHARS_MAX + 1));
        assert!(Title::fits(&longest));
        for text in ["", "two\nlines", &too_long] {
            assert!(!Title::fits(text), "{text:?}");
        }
        assert_eq!(Title::from_text(&too_long).as_str(), longest);
        assert_eq!(Title::from_text("two\nlines").as_str(), "two");
    }
}
