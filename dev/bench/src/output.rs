//! Results in files, and as tables.

use std::{fs, path::Path};

use anyhow::Context as _;
use comfy_table::{Row, Table, presets};
use serde::Serialize;

/// Writes a file.
pub fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

/// Writes results as JSON, if a file was named.
pub fn write_json(path: Option<&Path>, results: &impl Serialize) -> anyhow::Result<()> {
    path.map_or(Ok(()), |path| write(path, &serde_json::to_string_pretty(results)?))
}

/// A table without lines.
pub fn table(headings: impl Into<Row>, rows: impl IntoIterator<Item: Into<Row>>) -> String {
    Table::new().load_style(presets::NOTHING).set_header(headings).add_rows(rows).trim_fmt()
}
