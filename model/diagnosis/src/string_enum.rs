//! Enums that are sent and printed as strings, and to which newer releases may add values.

/// Defines an enum from a table of variants and their strings. Any other string is kept in `Other`.
macro_rules! string_enum {
    ($(#[$attribute:meta])* $Name:ident { $($Variant:ident = $text:literal,)* }) => {
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $Name {
            $(#[doc = concat!("`", $text, "`")] $Variant,)*
            /// A value that is not in this table, for example one of a newer release.
            Other(String),
        }

        impl $Name {
            /// The strings of all variants but `Other`.
            pub const KNOWN: &[&str] = &[$($text),*];

            /// Returns the variant's string form, which is the same in all releases.
            pub fn as_str(&self) -> &str {
                match self {
                    $($Name::$Variant => $text,)*
                    $Name::Other(text) => text,
                }
            }
        }

        impl From<&str> for $Name {
            fn from(text: &str) -> $Name {
                match text {
                    $($text => $Name::$Variant,)*
                    _ => $Name::Other(text.to_owned()),
                }
            }
        }

        impl std::fmt::Display for $Name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}

pub(crate) use string_enum;
