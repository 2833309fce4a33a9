//! Reading typed cells of a CSV table by column name, with errors that name table, row and column.

use std::str::FromStr;

use anyhow::{Context, Result, anyhow};
use csv::{Reader, StringRecord};

/// A cell of a row.
#[derive(Debug, Clone, Copy)]
pub struct Cell<'a> {
    /// The cell's text, or an empty string if the file has `NA` in this cell.
    text: &'a str,
    column: &'a str,
}

/// Calls `visit_row` with the cells of these columns, for every row of the CSV table `text`, which has a header. `name`
/// identifies the table in errors.
pub fn for_each<const N: usize>(
    (name, text): (&str, &[u8]),
    columns: [&str; N],
    mut visit_row: impl FnMut([Cell<'_>; N]) -> Result<()>,
) -> Result<()> {
    let mut reader = Reader::from_reader(text);
    let header = reader.headers().with_context(|| format!("{name}: no header"))?;
    let mut column_indices = columns.map(|column| (column, 0));
    for (column, at) in &mut column_indices {
        let found = header.iter().position(|header_name| header_name == *column);
        *at = found.with_context(|| format!("{name}: no column {column}"))?;
    }
    let (mut row, mut line) = (StringRecord::new(), 1);
    while reader.read_record(&mut row).with_context(|| name.to_owned())? {
        line += 1;
        let text = |at| row.get(at).filter(|text| *text != "NA").unwrap_or_default();
        let cells = column_indices.map(|(column, at)| Cell { text: text(at), column });
        visit_row(cells).with_context(|| format!("{name}, row {line}"))?;
    }
    Ok(())
}

impl Cell<'_> {
    /// Returns the cell's text.
    pub fn text(self) -> String {
        self.text.to_owned()
    }

    /// Parses the cell, or returns `None` if it is empty.
    pub fn optional<T: FromStr>(self) -> Result<Option<T>> {
        let Self { text, column } = self;
        let number = || text.parse().map_err(|_| anyhow!("column {column}: cannot read {text:?}"));
        (!text.is_empty()).then(number).transpose()
    }

    /// Parses the cell. An empty cell is an error.
    pub fn required<T: FromStr>(self) -> Result<T> {
        self.optional()?.ok_or_else(|| anyhow!("column {}: empty", self.column))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_table_row_and_column() {
        let table = ("t.csv", &b"a,b\n1,NA\nx,2\n"[..]);
        let error = for_each(table, ["c"], |_| Ok(())).unwrap_err();
        assert!(error.to_string().contains("no column c"));
        let mut seen = Vec::new();
        let read = for_each(table, ["b", "a"], |[b, a]| {
            seen.push((a.required::<i32>()?, b.optional::<i32>()?));
            Ok(())
        });
        assert_eq!(seen, [(1, None)]);
        let text = format!("{:#}", read.unwrap_err());
        assert!(text.contains("t.csv, row 3") && text.contains("column a"), "{text}");
    }

    #[test]
    fn ragged_rows_are_refused() {
        assert!(for_each(("t.csv", b"a,b\n1\n"), ["a"], |_| Ok(())).is_err());
    }
}
