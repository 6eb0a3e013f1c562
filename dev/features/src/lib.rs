//! This crate has no code. Cargo builds a library with the features that the selected packages ask
//! for, so each selection would compile most of the workspace again. With `skep-features/tests`,
//! every selection gets the features of the whole workspace and its tests.
//!
//! `dev/tidy` names a library whose features differ. Add it to `Cargo.toml` here.
