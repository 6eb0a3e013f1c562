//! Environment variables, from options and from files with a variable on each line.

use std::{
    env::{self, VarError},
    path::PathBuf,
};

use skep_ctl_base::{errors::Failure, input};
use skep_input::{InvalidLine, InvalidValue, assignment, assignments};

/// A variable from its text; a name alone takes the value that it has here, and stays alone if it
/// has none.
pub fn variable(text: &str) -> Result<String, InvalidValue> {
    assignment(text, &value_here)
}

/// Reads the variables from these files, in order.
pub fn in_files(files: &[PathBuf]) -> Result<Vec<String>, Failure> {
    let mut variables = Vec::new();
    for file in files {
        let refused = |error: InvalidLine| Failure::Invalid(format!("{}, {error}", file.display()));
        variables.extend(assignments(&input::text(file)?, &value_here).map_err(refused)?);
    }
    Ok(variables)
}

fn value_here(name: &str) -> Result<Option<String>, InvalidValue> {
    if skep_ctl_base::console::is_captured() {
        return Err(InvalidValue::new("write NAME=VALUE"));
    }
    match env::var(name) {
        Ok(value) => Ok(Some(value)),
        Err(VarError::NotPresent) => Ok(None),
        Err(VarError::NotUnicode(_)) => {
            Err(InvalidValue::new(format!("the value of {name} in this shell is not UTF-8")))
        }
    }
}
