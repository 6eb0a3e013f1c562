//! A command line as it is typed, and candidates that stay text when they are inserted into it.

/// A command line up to the cursor.
#[derive(Debug, PartialEq, Eq)]
pub struct Line {
    /// The words of the line, unquoted. The last one, which may be empty, is being completed.
    pub words: Vec<String>,
    /// How many bytes of the last word bash keeps: it replaces only what follows a word break such
    /// as `=`.
    kept: usize,
    /// The quote that the last word is in.
    quote: Option<char>,
}

impl Line {
    /// A line that a shell has split already.
    pub fn of_words(words: Vec<String>) -> Line {
        Line { words, kept: 0, quote: None }
    }

    /// Splits `text` as a shell does. `breaks` are the characters after which bash begins a new
    /// word for completion.
    pub fn parse(text: &str, breaks: &str) -> Line {
        let mut words = Vec::new();
        let (mut word, mut kept, mut kept_before_quote) = (String::new(), 0, 0);
        let mut is_word = false;
        let mut quote = None;
        let mut chars = text.chars().peekable();

        while let Some(c) = chars.next() {
            match (quote, c) {
                (Some(open), _) if c == open => {
                    quote = None;
                    kept = kept_before_quote;
                }
                (Some('"'), '\\') => match chars.next_if(|next| "\"\\$`".contains(*next)) {
                    Some(escaped) => word.push(escaped),
                    None => word.push('\\'),
                },
                (Some(_), _) => word.push(c),
                (None, '\'' | '"') => {
                    (quote, is_word) = (Some(c), true);
                    (kept_before_quote, kept) = (kept, word.len());
                }
                (None, '\\') => {
                    is_word = true;
                    word.extend(chars.next());
                }
                (None, _) if c.is_whitespace() => {
                    if std::mem::take(&mut is_word) {
                        words.push(std::mem::take(&mut word));
                    }
                    kept = 0;
                }
                (None, _) => {
                    is_word = true;
                    word.push(c);
                    if breaks.contains(c) {
                        kept = word.len();
                    }
                }
            }
        }

        words.push(word);
        Line { words, kept, quote }
    }

    /// Returns the text that bash must insert so that the shell reads it as `candidate`, or `None`
    /// if the candidate does not continue what was typed.
    pub fn insertion(&self, candidate: &str) -> Option<String> {
        let kept = self.words.last().map_or("", |word| &word[..self.kept]);
        let rest = candidate.strip_prefix(kept)?;
        let mut text = String::new();
        for c in rest.chars() {
            match (self.quote, c) {
                (Some('\''), '\'') => text.push_str(r"'\''"),
                (Some('\''), _) => text.push(c),
                // Within double quotes nothing keeps bash from taking it for history.
                (Some(_), '!') => text.push_str("\"\\!\""),
                (Some(_), '"' | '\\' | '$' | '`') => text.extend(['\\', c]),
                (Some(_), _) => text.push(c),
                (None, _) if c.is_alphanumeric() || "_-./:=@%+,".contains(c) => text.push(c),
                (None, _) => text.extend(['\\', c]),
            }
        }
        Some(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BREAKS: &str = " \t\n\"'><=;|&(:";

    #[test]
    fn the_last_word_is_read_as_the_shell_reads_it() {
        for (text, last) in [
            ("skep service rm ", ""),
            ("skep service rm we", "we"),
            (r"skep service rm my\ w", "my w"),
            ("skep service rm 'my w", "my w"),
            (r#"skep service rm "a\"b\c"#, r#"a"b\c"#),
            ("skep service rm a'b c'd", "ab cd"),
            ("skep service rm $(x", "$(x"),
        ] {
            let line = Line::parse(text, BREAKS);
            assert_eq!(line.words[..3], ["skep", "service", "rm"], "{text}");
            assert_eq!(line.words[3..], [last], "{text}");
        }
    }

    #[test]
    fn only_what_bash_replaces_is_inserted_and_it_stays_text() {
        for (typed, candidate, inserted) in [
            ("", "web", r"web"),
            ("", "my web", r"my\ web"),
            ("", "$(reboot);*", r"\$\(reboot\)\;\*"),
            ("--network=ba", "--network=back", "back"),
            ("--network=name=", "--network=name=a b", r"a\ b"),
            ("'my w", "my web's", r"my web'\''s"),
            (r#""$"#, r#"$HOME "x""#, r#"\$HOME \"x\""#),
            (r#""wo"#, "wow!", r#"wow"\!""#),
            (r"a\=b", r"a=bc", r"a=bc"),
        ] {
            let line = Line::parse(&format!("skep x {typed}"), BREAKS);
            assert_eq!(line.insertion(candidate).as_deref(), Some(inserted), "{typed}");
        }
        assert_eq!(Line::parse("skep a=b", BREAKS).insertion("c=b"), None);
    }
}
