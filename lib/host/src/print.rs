//! Prints lines for people. The macros of the standard library panic when the reader has closed the
//! pipe, as `head` does; these drop the line, and the program continues.

/// Like `println!`, but ignores a closed standard output.
#[macro_export]
macro_rules! outln {
    ($($format:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stdout(), $($format)*);
    }};
}

/// Like `eprintln!`, but ignores a closed standard error.
#[macro_export]
macro_rules! errln {
    ($($format:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stderr(), $($format)*);
    }};
}
