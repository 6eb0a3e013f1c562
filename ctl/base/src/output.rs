//! Prints the output of commands: tables, JSON, field lists, or only identifiers.

use std::{
    borrow::{Borrow, Cow},
    io::{self, Write},
};

use serde::Serialize;
use serde_json::Value;
use unicode_width::UnicodeWidthStr as _;

use crate::{
    console::Stream,
    errors::{Failure, one_line},
    fields::{self, FieldsError, Template},
};

/// Spaces between two columns.
const COLUMN_GAP: usize = 3;
/// Lines of a table are written together until they have this size.
const WRITE_BYTES: usize = 64 << 10;

/// The output format of a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Format {
    /// A table for a listing, and indented JSON for an inspection.
    #[default]
    Table,
    /// One JSON object a line.
    Json,
    /// One line of filled-in text per object.
    Template(Template),
    /// A table of these fields.
    Fields(Vec<String>),
    /// A table with a template for each column.
    Columns(Vec<Template>),
}

impl std::str::FromStr for Format {
    type Err = FieldsError;

    fn from_str(text: &str) -> Result<Format, FieldsError> {
        if let Some(template) = text.strip_prefix("table ") {
            return Ok(Format::Columns(Template::parse(template.trim_matches(' '))?.columns()));
        }
        Ok(match text {
            "" | "table" => Format::Table,
            "json" => Format::Json,
            _ if text.contains("{{") => Format::Template(Template::parse(text)?),
            list => Format::Fields(list.split(',').map(|f| f.trim().to_owned()).collect()),
        })
    }
}

/// The options of every listing.
#[derive(Clone, Debug, clap::Args)]
pub struct ListOptions {
    /// Output format: table, json, a template such as '{{.ID}} {{.Name}}', or fields such as
    /// id,name
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub format: Format,
    /// Show IDs only
    #[arg(short, long)]
    pub quiet: bool,
}

/// The option of every inspection.
#[derive(Clone, Debug, clap::Args)]
pub struct InspectOptions {
    /// Output format: json (one line), a template such as '{{.Spec.Name}}', or fields such as
    /// id,spec.name [default: indented JSON]
    #[arg(short, long, value_name = "FORMAT", default_value = "", hide_default_value = true)]
    pub format: Format,
}

/// A column of a listing: the field in JSON and templates, and the heading in a table.
#[derive(Clone, Copy)]
pub struct Column {
    /// The field's name.
    pub field: &'static str,
    /// The heading.
    pub heading: &'static str,
}

/// Shorthand for a list of columns.
pub const fn column(field: &'static str, heading: &'static str) -> Column {
    Column { field, heading }
}

/// Drops the last column if it is empty in every row.
pub fn without_empty_last<'c>(columns: &'c [Column], rows: &[Value]) -> &'c [Column] {
    match columns.split_last() {
        Some((last, others)) if rows.iter().all(|row| row[last.field] == "") => others,
        _ => columns,
    }
}

/// The standard output.
pub struct Output(Stream);

impl Output {
    /// Returns the standard output of the running command.
    pub fn stdout() -> Output {
        Output(Stream::Out)
    }

    /// Returns an output that writes to standard error, for use while another program owns stdout.
    pub fn stderr() -> Output {
        Output(Stream::Err)
    }

    /// Prints a line.
    pub fn line(&mut self, text: impl AsRef<str>) -> Result<(), Failure> {
        writeln!(self.0, "{}", text.as_ref())?;
        Ok(())
    }

    /// Prints text that ends its own lines, or bytes as they are.
    pub fn raw(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        self.0.write_all(bytes)?;
        self.0.flush()?;
        Ok(())
    }

    /// Prints a listing as asked. Every row has every field of `columns`, and "ID".
    pub fn list(
        &mut self,
        columns: &[Column],
        rows: &[Value],
        options: &ListOptions,
    ) -> Result<(), Failure> {
        self.list_values(columns, rows.iter(), options)
    }

    /// Prints rows like [`list`](Self::list), but takes a string for each column. Meant for long
    /// listings.
    pub fn list_texts<'r>(
        &mut self,
        columns: &[Column],
        rows: impl Iterator<Item: IntoIterator<Item = &'r str>> + Clone,
        options: &ListOptions,
    ) -> Result<(), Failure> {
        if options.format == Format::Table && !options.quiet {
            return self.grid(&headings(columns), rows);
        }
        let fields = || columns.iter().map(|column| column.field);
        let values = rows.map(|row| Value::from_iter(fields().zip(row)));
        self.list_values(columns, values, options)
    }

    fn list_values(
        &mut self,
        columns: &[Column],
        mut rows: impl Iterator<Item: Borrow<Value>>,
        options: &ListOptions,
    ) -> Result<(), Failure> {
        if options.quiet {
            return rows.try_for_each(|row| self.line(fields::plain(&row.borrow()["ID"])));
        }
        match &options.format {
            Format::Table => self.table(columns, rows),
            Format::Fields(names) => self.fields(names, columns, rows),
            Format::Columns(cells) => self.columns(cells, columns, rows),
            Format::Json => rows.try_for_each(|row| self.line(row.borrow().to_string())),
            Format::Template(template) => self.filled_in(template, rows),
        }
    }

    /// Prints inspected objects as asked: by default as one indented JSON array.
    pub fn inspect(&mut self, objects: &[Value], options: &InspectOptions) -> Result<(), Failure> {
        match &options.format {
            Format::Table => self.indented(&objects),
            Format::Fields(names) => self.fields(names, &[], objects),
            Format::Columns(cells) => self.columns(cells, &[], objects),
            Format::Json => objects.iter().try_for_each(|o| self.line(o.to_string())),
            Format::Template(template) => self.filled_in(template, objects),
        }
    }

    /// Prints JSON with four spaces a level, as Docker does.
    pub(crate) fn indented(&mut self, value: &impl Serialize) -> Result<(), Failure> {
        let mut text = Vec::new();
        let formatter = serde_json::ser::PrettyFormatter::with_indent(b"    ");
        let mut serializer = serde_json::Serializer::with_formatter(&mut text, formatter);
        value.serialize(&mut serializer).map_err(io::Error::from)?;
        text.push(b'\n');
        self.raw(&text)
    }

    /// Prints rows under headings.
    pub fn table(
        &mut self,
        columns: &[Column],
        rows: impl IntoIterator<Item: Borrow<Value>>,
    ) -> Result<(), Failure> {
        let cells = |row: &Value| columns.iter().map(|c| fields::plain(&row[c.field])).collect();
        let cells: Vec<Vec<String>> = rows.into_iter().map(|row| cells(row.borrow())).collect();
        self.grid(&headings(columns), cells.iter().map(|row| texts(row)))
    }

    fn fields(
        &mut self,
        names: &[String],
        columns: &[Column],
        rows: impl IntoIterator<Item: Borrow<Value>>,
    ) -> Result<(), Failure> {
        let heading = |name: &String| heading(name, columns);
        let paths: Vec<Vec<String>> =
            names.iter().map(|n| n.split('.').map(str::to_owned).collect()).collect();
        let cells = |row: &Value| -> Result<Vec<String>, Failure> {
            let cell = |path: &Vec<String>| fields::look_up(row, path).map(fields::plain);
            paths.iter().map(cell).collect::<Result<_, _>>().map_err(unknown_field)
        };
        let cells: Vec<_> =
            rows.into_iter().map(|row| cells(row.borrow())).collect::<Result<_, _>>()?;
        self.grid(&Vec::from_iter(names.iter().map(heading)), cells.iter().map(|row| texts(row)))
    }

    fn columns(
        &mut self,
        templates: &[Template],
        known: &[Column],
        rows: impl IntoIterator<Item: Borrow<Value>>,
    ) -> Result<(), Failure> {
        let cells = |row: &Value| templates.iter().map(|cell| cell.render(row)).collect();
        let cells: Result<Vec<Vec<String>>, FieldsError> =
            rows.into_iter().map(|row| cells(row.borrow())).collect();
        let headings = templates.iter().map(|cell| cell.heading(|name| heading(name, known)));
        self.grid(
            &Vec::from_iter(headings),
            cells.map_err(unknown_field)?.iter().map(|row| texts(row)),
        )
    }

    fn filled_in(
        &mut self,
        template: &Template,
        rows: impl IntoIterator<Item: Borrow<Value>>,
    ) -> Result<(), Failure> {
        rows.into_iter()
            .try_for_each(|row| self.line(template.render(row.borrow()).map_err(unknown_field)?))
    }

    fn grid<'r>(
        &mut self,
        headings: &[String],
        rows: impl Iterator<Item: IntoIterator<Item = &'r str>> + Clone,
    ) -> Result<(), Failure> {
        let mut widths: Vec<usize> = headings.iter().map(|heading| visible(heading).1).collect();
        for row in rows.clone() {
            for (widest, cell) in widths.iter_mut().zip(row) {
                *widest = visible(cell).1.max(*widest);
            }
        }
        let spaces = " ".repeat(widths.iter().max().unwrap_or(&0) + COLUMN_GAP);
        let mut text = String::new();
        append_row(&mut text, texts(headings), &widths, &spaces);
        for row in rows {
            append_row(&mut text, row, &widths, &spaces);
            if text.len() >= WRITE_BYTES {
                self.raw(text.as_bytes())?;
                text.clear();
            }
        }
        self.raw(text.as_bytes())
    }
}

fn heading(field: &str, columns: &[Column]) -> String {
    let known = columns.iter().find(|column| column.field.eq_ignore_ascii_case(field));
    known.map_or_else(|| field.to_uppercase(), |column| column.heading.to_owned())
}

fn headings(columns: &[Column]) -> Vec<String> {
    columns.iter().map(|column| column.heading.to_owned()).collect()
}

fn texts(row: &[String]) -> impl Iterator<Item = &str> {
    row.iter().map(String::as_str)
}

/// `spaces` has enough of them for any column.
fn append_row<'r>(
    text: &mut String,
    cells: impl IntoIterator<Item = &'r str>,
    widths: &[usize],
    spaces: &str,
) {
    let start = text.len();
    for (cell, widest) in cells.into_iter().zip(widths) {
        // Names come from other machines: nothing in them may drive the terminal.
        let (cell, width) = visible(cell);
        text.push_str(&cell);
        text.push_str(&spaces[..widest - width + COLUMN_GAP]);
    }
    text.truncate(start + text[start..].trim_end().len());
    text.push('\n');
}

/// Length of a shortened ID.
const SHORT_ID_LEN: usize = 12;

/// Truncates an ID to the length that tables show.
pub fn short_id(id: &str) -> &str {
    id.get(..SHORT_ID_LEN).unwrap_or(id)
}

/// A cell's text without what could drive the terminal or break the row, and its width on a
/// terminal. Spaces stay.
fn visible(cell: &str) -> (Cow<'_, str>, usize) {
    if cell.bytes().all(|byte| matches!(byte, b' '..=b'~')) {
        return (cell.into(), cell.len());
    }
    let text: Cow<'_, str> =
        if cell.chars().any(char::is_control) { one_line(cell).into() } else { cell.into() };
    let width = text.width();
    (text, width)
}

/// A number of bytes in its largest unit with a digit before the point.
pub fn bytes(count: u64) -> String {
    const UNITS: [&str; 4] = ["KiB", "MiB", "GiB", "TiB"];
    if count < 1024 {
        return format!("{count} B");
    }
    let mut value = count as f64 / 1024.0;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    format!("{value:.1} {}", UNITS[unit])
}

fn unknown_field(error: FieldsError) -> Failure {
    Failure::Usage(format!("--format: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_told_from_its_text() {
        let template = Template::parse("{{.ID}}").unwrap();
        let table = [
            ("table", Format::Table),
            ("json", Format::Json),
            ("{{.ID}}", Format::Template(template)),
            ("id, name", Format::Fields(vec!["id".into(), "name".into()])),
            (
                "table {{.ID}}\\t{{.Spec.Name}}",
                Format::Columns(
                    ["{{.ID}}", "{{.Spec.Name}}"].map(|cell| Template::parse(cell).unwrap()).into(),
                ),
            ),
        ];
        for (text, expected) in table {
            assert_eq!(text.parse(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn a_cell_cannot_drive_the_terminal() {
        assert_eq!(visible("host\u{1b}[2J\nroot").0, "host [2J root");
        assert_eq!(visible("a  b").0, "a  b");
    }

    #[test]
    fn columns_are_aligned_by_their_width_on_a_terminal() {
        let columns = [column("Name", "NAME"), column("Error", "ERROR")];
        let rows = [["日本語", "a\nb"], ["é", ""]];
        let list = |format: &str| {
            let options = ListOptions { format: format.parse().unwrap(), quiet: false };
            let rows = rows.into_iter();
            let (listed, captured) =
                crate::console::capture(|| Output::stdout().list_texts(&columns, rows, &options));
            listed.map(|()| String::from_utf8(captured.out).unwrap()).unwrap()
        };
        assert_eq!(list("table"), "NAME     ERROR\n日本語   a b\né\n");
        assert_eq!(list("name,error"), list("table"));
        assert_eq!(list("json").lines().last(), Some(r#"{"Name":"é","Error":""}"#));
    }

    #[test]
    fn sizes_are_said_in_their_largest_unit() {
        let table = [(0, "0 B"), (1023, "1023 B"), (1536, "1.5 KiB"), (5 << 20, "5.0 MiB")];
        for (count, expected) in table {
            assert_eq!(bytes(count), expected);
        }
    }
}
