//! Looks at every cell of a table once, to say how its columns are [`ColumnFormat`].

mod seen;

use std::collections::{BTreeMap, HashMap};

use self::seen::Seen;
use super::column_format::ColumnFormat;
use super::decode::is_of_dos;
use super::row::{Cell, Defect, Row};
use super::{ColumnType, CsvForm, Notes, Table, TextRule};
use crate::error::DataError;
use tributary_value::matching::fold;
use tributary_value::number::EXACT;

/// Most names of columns that are told apart where every row may have its own: some write values as keys.
const MOST_NAMES: usize = 10_000;

/// What a table and its columns turned out to be.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Rows, if every one could be read.
    pub rows: Option<u64>,
    /// Columns whose cells agree on a way to write that is not the usual one.
    pub written: BTreeMap<String, ColumnFormat>,
    /// Columns that may mean two things, with what to set.
    pub unclear: Vec<(String, String)>,
    /// What stands before the decimals of columns whose own numbers show it.
    pub decimals: BTreeMap<String, char>,
    /// Columns with moments that are told by some clock only: they say how far theirs is from UTC, or are UTC's.
    pub instants: Vec<String>,
    /// What a CSV file looks like.
    pub form: Option<CsvForm>,
    /// What columns are, where another way to write them would change how their cells are read.
    pub types: BTreeMap<String, ColumnType>,
    /// Columns of whole numbers with more digits than decimals can hold.
    pub long_numbers: Vec<String>,
    /// Rows whose texts cannot be told from other rows, and the line of the first.
    pub lost_texts: Option<(u64, u64)>,
    /// Rows with text that is not UTF-8, and the line of the first.
    pub foreign: Option<(u64, u64)>,
    /// Whether that text looks like one of MS-DOS.
    pub of_dos: bool,
    /// Files of a folder that cannot be used, with what is wrong.
    pub files: Vec<(String, &'static str)>,
}

impl Findings {
    /// As part of a mapping; empty if nothing was found.
    pub fn to_toml(&self) -> String {
        let mut text = String::new();
        if let Some(CsvForm { above, header, multiline, texts, .. }) = self.form {
            let (above, multiline) = (above.unwrap_or(0), multiline.unwrap_or(true));
            text += &format!("[found]\nlines_above = {above}\n");
            header.iter().for_each(|lines| text += &format!("header_lines = {lines}\n"));
            text += &format!("multiline = {multiline}\n");
            if let Some(rule) = texts {
                let TextRule {
                    whole_rows,
                    quoted,
                    lines,
                    rows,
                    loose_marks,
                    open_ends,
                    backslashes,
                } = rule;
                let open_ends = open_ends.name();
                let rows = rows.map(|rows| format!("rows = {rows}, ")).unwrap_or_default();
                let quoted = if quoted { "quoted = true, " } else { "" };
                text += &format!(
                    "texts = {{ whole_rows = {whole_rows}, {quoted}lines = {lines}, {rows}loose_marks = {loose_marks}, \
                     open_ends = \"{open_ends}\", backslashes = {backslashes} }}\n"
                );
            }
        }
        // Names of spreadsheets go over several lines, and a key may not: JSON's escapes are TOML's, too.
        let key = |name: &String| serde_json::Value::from(name.as_str());
        text += if self.types.is_empty() { "" } else { "[found.types]\n" };
        for (name, kind) in &self.types {
            text += &format!("{} = \"{}\"\n", key(name), kind.name());
        }
        for (name, ColumnFormat { decimal, date, first_year, truth }) in &self.written {
            text += &format!("[written.{}]\n", key(name));
            decimal.iter().for_each(|mark| text += &format!("decimal = \"{mark}\"\n"));
            date.iter().for_each(|pattern| text += &format!("date = \"{pattern}\"\n"));
            first_year.iter().for_each(|year| text += &format!("first_year = {year}\n"));
            text += if *truth { "truth = true\n" } else { "" };
        }
        text
    }
}

/// Chooses all columns that can be asked for: not those whose name stands there twice, or whose type is not a cell.
///
/// # Errors
/// If there are columns and none can be read: what is wrong with the last.
pub fn select_all(table: &mut dyn Table, names: Vec<String>) -> Result<Vec<String>, DataError> {
    if table.select(&names).is_ok() {
        return Ok(names);
    }
    let (mut usable, mut problem) = (Vec::new(), None);
    for name in names {
        match table.select(std::slice::from_ref(&name)) {
            Ok(()) => usable.push(name),
            Err(error) => problem = Some(error),
        }
    }
    match problem.filter(|_| usable.is_empty()) {
        Some(problem) => Err(problem),
        None => table.select(&usable).map(|()| usable),
    }
}

/// Reads a table to its end. `missing` are texts that mean that a cell is missing.
///
/// # Errors
/// If it cannot be read on, or a row is broken. One of JSON lines is no error here: reading such a table strictly
/// names it.
pub fn survey(table: &mut dyn Table, missing: &[String]) -> Result<Findings, DataError> {
    match table.names() {
        Some(names) => survey_columns(table, names, missing),
        None => survey_texts(table, missing),
    }
}

/// As [`survey`], of these columns alone, whatever others say.
///
/// # Errors
/// As [`survey`].
pub fn survey_columns(
    table: &mut dyn Table,
    names: Vec<String>,
    missing: &[String],
) -> Result<Findings, DataError> {
    let mut survey = ColumnSurvey::new(select_all(table, names)?);
    let mut row = Row::default();
    while table.next(&mut row)? {
        survey.add(&row, missing)?;
    }
    Ok(survey.finish(table.notes()))
}

/// What was seen so far of columns, for somebody who reads their rows anyway.
#[derive(Debug)]
pub struct ColumnSurvey {
    names: Vec<String>,
    columns: Vec<Seen>,
    /// Whether a column has such a whole number.
    long_numbers: Vec<bool>,
    rows: u64,
    foreign: Option<(u64, u64)>,
    of_dos: bool,
}

impl ColumnSurvey {
    /// Of a table of which these columns are selected.
    pub fn new(names: Vec<String>) -> Self {
        let (columns, long_numbers) =
            (vec![Seen::default(); names.len()], vec![false; names.len()]);
        Self { names, columns, long_numbers, rows: 0, foreign: None, of_dos: false }
    }

    /// Looks at the next row.
    ///
    /// # Errors
    /// If it is broken.
    pub fn add(&mut self, row: &Row, missing: &[String]) -> Result<(), DataError> {
        let Self { columns, long_numbers, rows, foreign, of_dos, .. } = self;
        if let Some(defect) = row.defect() {
            return Err(DataError::of_defect(defect, row.line()));
        }
        *rows += 1;
        if !row.is_text() {
            foreign.get_or_insert((0, row.line())).0 += 1;
            let has_dos = |at| matches!(row.cell(at), Cell::Text(text) if is_of_dos(text));
            *of_dos = *of_dos || (0..row.len()).any(has_dos);
        }
        let both = columns.iter_mut().zip(long_numbers).enumerate();
        for (at, (seen, is_long)) in both.filter(|(_, (seen, _))| !seen.is_text()) {
            match (row.cell(at), row.meaning(at)) {
                (Cell::Text(text), None) => seen.add(text, missing),
                (Cell::Integer(number), _) => *is_long |= number.unsigned_abs() >= EXACT as u64,
                // What the format says to be a number leaves nothing else to find out.
                _ => {}
            }
        }
        Ok(())
    }

    /// Whether what the numbers of one of these columns mean depends on columns that were not looked at: it has some like
    /// 1,234, or like 1.234 and nothing shows that points stand before decimals.
    pub fn needs_other_columns(&self, is_meant: impl Fn(&str) -> bool) -> bool {
        let points =
            self.columns.iter().any(|seen| seen.points && !seen.commas && !seen.is_mixed());
        let mut meant = self.columns.iter().zip(&self.names).filter(|(_, name)| is_meant(name));
        meant.any(|(seen, _)| {
            !seen.is_mixed() && (seen.either || (seen.dotted && !seen.points && !points))
        })
    }

    /// What follows from all rows, and from what the table has noted.
    pub fn finish(self, notes: Notes) -> Findings {
        let Self { names, columns, long_numbers, rows, foreign, of_dos } = self;
        let long = names.iter().zip(long_numbers).filter(|(_, is_long)| *is_long);
        let long_numbers = long.map(|(name, _)| name.clone()).collect();
        let semicolons = notes.form.is_some_and(|form| form.delimiter == Some(b';'));
        let mut findings = finish(columns, &names, semicolons);
        findings.instants.extend(notes.instants.iter().cloned());
        let Notes { form, lost_texts, types, .. } = notes;
        let (rows, mut types) = (Some(rows), types);
        // The type says more than the cells.
        findings.types.retain(|name, _| !types.contains_key(name));
        types.append(&mut findings.types);
        Findings { form, types, long_numbers, lost_texts, rows, foreign, of_dos, ..findings }
    }
}

/// As [`survey`], where the rows name the columns.
fn survey_texts(table: &mut dyn Table, missing: &[String]) -> Result<Findings, DataError> {
    let (mut columns, mut rows) = (Named::default(), Some(0));
    while let Some(whole) = table.next_texts(&mut |name, text| columns.add(name, text, missing))? {
        rows = rows.filter(|_| whole).map(|rows| rows + 1);
    }
    let Named { names, columns, .. } = columns;
    Ok(Findings { rows: rows.filter(|rows| *rows > 0), ..finish(columns, &names, false) })
}

/// Columns that come up as rows are read.
#[derive(Default)]
struct Named {
    names: Vec<String>,
    columns: Vec<Seen>,
    /// Where each is, by its name as it is written and by its letters alone: jobs find it by either.
    places: HashMap<String, usize>,
}

impl Named {
    fn add(&mut self, name: &str, text: &[u8], missing: &[String]) {
        let known = self.places.get(name).copied();
        let Some(at) = known.or_else(|| self.place(name)) else { return };
        if let Some(seen) = self.columns.get_mut(at).filter(|seen| !seen.is_text()) {
            seen.add(text, missing);
        }
    }

    /// A place for a name that is new; `None` if there are too many.
    fn place(&mut self, name: &str) -> Option<usize> {
        if self.places.len() >= MOST_NAMES {
            return None;
        }
        let letters = fold(name);
        let at = self.places.get(&letters).copied().unwrap_or_else(|| {
            self.names.push(name.to_owned());
            self.columns.push(Seen::default());
            self.names.len() - 1
        });
        self.places.insert(letters, at);
        self.places.insert(name.to_owned(), at);
        Some(at)
    }
}

/// The files of a folder of texts or images that cannot be used, with what is wrong.
///
/// # Errors
/// If the folder cannot be read on, or none of its files can be used.
pub fn bad_files(table: &mut dyn Table) -> Result<Vec<(String, &'static str)>, DataError> {
    // The first column of what the files hold stands behind `file` and `label`.
    let content = table.names().and_then(|names| names.into_iter().nth(2));
    table.select(&["file".to_owned(), content.unwrap_or_default()])?;
    let (mut row, mut bad, mut scratch) = (Row::default(), Vec::new(), Vec::new());
    let mut files = 0;
    while table.next(&mut row)? {
        files += 1;
        let problem = match row.defect() {
            Some(Defect::Malformed(problem)) => problem,
            Some(Defect::Ragged { .. }) => "cannot be read",
            None if row.cell(1) == Cell::Missing => "is empty",
            None if !row.is_text() => "is not UTF-8: save it as UTF-8",
            None => continue,
        };
        let name = String::from_utf8_lossy(row.cell(0).text(&mut scratch)).into_owned();
        bad.push((name, problem));
    }
    match bad.first() {
        Some((file, problem)) if bad.len() == files => {
            let problem = format!("{problem}, and no other file of the folder can be used either");
            Err(DataError::Record { file: file.clone(), problem })
        }
        _ => Ok(bad),
    }
}

/// `semicolons`: whether these separate the cells, as they do where commas stand before decimals.
///
/// Other columns say what 1.234 or 1,234 means only where the whole file is written by one hand: decimal commas, no
/// decimal point anywhere and semicolons between cells, or the reverse. People also type 12,5 into a file whose numbers
/// come from a program: so 1.234 are thousands only where numbers below a thousand stand beside them without a point, and
/// none above. Three decimals that are always there look the same.
fn finish(columns: Vec<Seen>, names: &[String], semicolons: bool) -> Findings {
    let mut findings = Findings::default();
    let own = columns.iter().zip(names).filter_map(|(seen, name)| Some((name, seen.decimal()?)));
    findings.decimals = own.map(|(name, mark)| (name.clone(), mark)).collect();
    let commas = columns.iter().any(|seen| seen.commas && !seen.points && !seen.is_mixed());
    let points = columns.iter().any(|seen| seen.points && !seen.commas && !seen.is_mixed());
    for (mut seen, name) in columns.into_iter().zip(names) {
        let may_be_thousands = seen.dotted && !seen.points && !points;
        let are_thousands = may_be_thousands && seen.small && !seen.large;
        // Where semicolons separate cells a comma stands before decimals.
        let are_decimals = seen.either && !seen.dotted && !points;
        seen.commas |= (are_thousands || are_decimals) && commas && semicolons;
        seen.either |= may_be_thousands && (commas || semicolons) && !seen.commas;
        seen.points |= points && !commas && !semicolons && seen.either;
        findings.instants.extend(seen.instants.then(|| name.clone()));
        findings.types.extend(seen.kind().map(|kind| (name.clone(), kind)));
        match seen.finish() {
            Ok(None) => {}
            Ok(Some(written)) => _ = findings.written.insert(name.clone(), written),
            Err(unclear) => findings.unclear.push((name.clone(), unclear)),
        }
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mapping::Mapping;
    use crate::source::{CsvForm, CsvTable, JsonLines};

    #[test]
    fn columns_of_one_file_are_written_by_one_hand() {
        let of = |text: &str| {
            let table = CsvTable::written(text.as_bytes(), CsvForm::default(), None);
            survey(&mut table.unwrap(), &[]).unwrap()
        };
        let found = of("\"a \"\"b\"\"\";g;born\n12,5;2.947;6/15/1960\n1,0;310;1/2/1960\n");
        let decimals: Vec<_> = found.written.values().map(|written| written.decimal).collect();
        assert_eq!(decimals, [Some(','), None, Some(',')]);
        assert_eq!(found.rows, Some(2));
        let mapping = Mapping::parse(&found.to_toml()).unwrap();
        assert_eq!(mapping.written(), &found.written);
        let lines = of("\"height\n(\"\"m\"\")\";b\n1,5;2\n");
        assert_eq!(Mapping::parse(&lines.to_toml()).unwrap().written(), &lines.written);
        assert_eq!(lines.written["height\n(\"m\")"].decimal, Some(','));
        let alone = of("a;g\n1;2.947\n2;3.100\n");
        assert!(alone.written.is_empty() && alone.unclear[0].0 == "g", "{alone:?}");
        let points = of("a;g\n1.5;2.947\n2;3.100\n");
        assert!(points.written.is_empty() && points.unclear.is_empty(), "{points:?}");
        let thousands = of("a,g\n1.5,\"2,947\"\n2,950\n");
        assert_eq!((thousands.written.len(), thousands.written["g"].decimal), (1, Some('.')));
        // Doses that people typed say nothing about weights from a scale.
        for (text, unclear) in [
            ("kg,dose,temp\n62.611,\"5,25\",39.1\n80.250,\"1,5\",38.2\n", &[][..]),
            ("kg,dose\n62.611,\"5,25\"\n80.250,\"1,5\"\n", &["kg"]),
            ("kg;dose;temp\n62.611;5,25;39.1\n80.250;1,5;38.2\n", &[]),
            ("kg;dose\n62.611;5,25\n80.250;1,5\n", &["kg"]),
            ("kg;dose\n62.611;5,25\n1080;1,5\n", &["kg"]),
            ("kg\tdose\n62.611\t5,25\n80.250\t1,5\n", &["kg"]),
        ] {
            let found = of(text);
            let names: Vec<&str> = found.unclear.iter().map(|(name, _)| name.as_str()).collect();
            assert_eq!(names, unclear, "{text:?}");
            assert!(found.written.keys().eq(["dose"]), "{text:?}: {found:?}");
        }
        let foreign = CsvTable::new(&b"a,b\n1,x\n2,\xfc\n3,\xe4\n"[..], b',');
        assert_eq!(survey(&mut foreign.unwrap(), &[]).unwrap().foreign, Some((2, 3)));
        let plain = of("a,g\n1,2.947\n2,3.100\n");
        assert!(plain.written.is_empty() && plain.unclear.is_empty(), "{plain:?}");
    }

    #[test]
    fn columns_of_json_lines_say_how_they_are_written_wherever_they_stand() {
        let text = "{\"seen\": {\"on\": \"31/01/2024\"}, \"n\": 5, \"at\": \"2024-07-01T12:00:00Z\"}\n\n\
                    {\"Seen\": {\"On\": \"1/2/2024\"}, \"kg\": \"12,5\", \"n\": 1.5}\n";
        let found = survey(&mut JsonLines::new(text.as_bytes()), &[]).unwrap();
        assert_eq!(found.written["seen.on"].date.as_deref(), Some("D/M/YYYY"));
        assert_eq!(found.written["kg"].decimal, Some(','));
        assert_eq!((found.written.len(), found.rows), (2, Some(2)), "{found:?}");
        assert_eq!((found.instants, found.form), (vec!["at".to_owned()], None));
        let columns = &b"{\"a\": {\"0\": 1, \"1\": 2}, \"b\": {\"0\": 3, \"1\": 4}}\n"[..];
        let error = survey(&mut JsonLines::new(columns), &[]).unwrap_err().to_string();
        assert!(error.contains("whole columns") && error.contains("lines=True"), "{error}");
        assert_eq!(survey(&mut JsonLines::new(&columns.repeat(2)[..]), &[]).unwrap().rows, Some(2));
        // A line that is broken is named by whoever reads strictly.
        let broken = survey(&mut JsonLines::new(&b"{\"a\": \"12,5\"}\n7\n{}\n"[..]), &[]).unwrap();
        assert_eq!((broken.rows, broken.written.len()), (None, 1));
        assert_eq!(survey(&mut JsonLines::new(&b""[..]), &[]).unwrap(), Findings::default());
        let many: String =
            (0..2 * MOST_NAMES).map(|i| format!("{{\"{i}\": \"12,5\"}}\n")).collect();
        let many = survey(&mut JsonLines::new(many.as_bytes()), &[]).unwrap();
        assert!(many.written.len() <= MOST_NAMES, "{}", many.written.len());
    }
}
