//! Opens a workbook, chooses a worksheet and streams its rows.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;
use std::sync::mpsc::SyncSender;

use calamine::{Reader as _, SheetType, SheetVisible, Xlsx, XlsxError};

use super::cell::Value;
use crate::error::DataError;
use crate::source::background::Background;
use crate::source::format::container::{archive, io_error, limits};
use crate::source::part::choice_needed;

/// Approximate size of a batch of rows in memory.
const BATCH_BYTES: usize = 1 << 18;

/// Maximum size of a row in bytes. Shared strings let a small file repeat a long text in each of 16,384 columns.
const MAX_ROW_BYTES: usize = 64 << 20;

/// Names of documentation sheets, in lower case and without spaces.
const DOCUMENTATION: [&str; 10] = [
    "readme",
    "notes",
    "about",
    "cover",
    "contents",
    "instructions",
    "legend",
    "codebook",
    "dictionary",
    "datadictionary",
];

type Workbook = Xlsx<BufReader<File>>;

/// A row with at least one cell that is not empty.
#[derive(Debug)]
pub(super) struct SheetRow {
    /// The zero-based row index.
    pub(super) index: u32,
    /// Zero-based column and value, ordered by column.
    pub(super) cells: Vec<(u32, Value)>,
}

impl SheetRow {
    pub(super) fn get(&self, column: u32) -> Option<&Value> {
        let at = self.cells.binary_search_by_key(&column, |(column, _)| *column).ok()?;
        self.cells.get(at).map(|(_, value)| value)
    }
}

/// Returns the name of the only visible, non-empty worksheet. If there are several, those with a name in
/// `DOCUMENTATION` are ignored.
pub(crate) fn default_sheet(path: &Path) -> Result<String, DataError> {
    open(path, None).map(|(_, name)| name)
}

/// Starts reading the worksheet `wanted` or, if that is `None`, the one that `default_sheet` names.
pub(super) fn stream(
    path: &Path,
    wanted: Option<&str>,
) -> Result<Background<Vec<SheetRow>>, DataError> {
    let (mut workbook, name) = open(path, wanted)?;
    Background::spawn(move |queue| send_rows(&mut workbook, &name, queue)).map_err(io_error(path))
}

fn open(path: &Path, wanted: Option<&str>) -> Result<(Workbook, String), DataError> {
    verify(path)?;
    let load = || {
        let file = BufReader::new(File::open(path).map_err(io_error(path))?);
        let mut workbook =
            Xlsx::new(file).map_err(|error| io_error(path)(corruption_error(&error)))?;
        let name = choose(&mut workbook, wanted)?;
        Ok((workbook, name))
    };
    let panicked = |_| Err(DataError::Unsupported("the workbook is corrupt: save it again".into()));
    std::panic::catch_unwind(load).unwrap_or_else(panicked)
}

/// Checks the size limits, then the size and checksum of every file in the workbook's ZIP archive. This needs a
/// separate pass, because the `calamine` parser does not read an archive member to its end, where the checksum would be
/// verified.
fn verify(path: &Path) -> Result<(), DataError> {
    let mut archive = archive::open(path, "workbook")?;
    let size = path.metadata().map_err(io_error(path))?.len();
    limits::check_workbook(size, &archive::members(&archive)).map_err(DataError::Unsupported)?;
    (0..archive.len())
        .try_for_each(|index| archive::unpack(&mut archive, index, "workbook", |_| true))
        .map_err(io_error(path))
}

fn corruption_error(error: &XlsxError) -> io::Error {
    // The parser's own message is omitted, because it may quote a cell's value.
    let detail = if matches!(error, XlsxError::XmlEof(_)) { "truncated" } else { "corrupt" };
    io::Error::other(format!("the workbook is {detail}: open it in Excel and save it again"))
}

fn choose(workbook: &mut Workbook, wanted: Option<&str>) -> Result<String, DataError> {
    let mut sheets = workbook.sheets_metadata().to_vec();
    sheets.retain(|sheet| sheet.typ == SheetType::WorkSheet);
    if let Some(wanted) = wanted {
        // Excel does not allow two sheets whose names differ only in case.
        let names: Vec<String> = sheets.into_iter().map(|sheet| sheet.name).collect();
        let matches_ignoring_case =
            |name: &&String| name.trim().to_lowercase() == wanted.trim().to_lowercase();
        let found = names
            .iter()
            .find(|name| *name == wanted)
            .or_else(|| names.iter().find(matches_ignoring_case));
        let problem = format!("the workbook has no sheet {wanted:?}");
        return found.cloned().ok_or_else(|| choice_needed(&problem, "sheet", &names));
    }
    let visible = sheets.into_iter().filter(|sheet| sheet.visible == SheetVisible::Visible);
    let mut names: Vec<String> = visible.map(|sheet| sheet.name).collect();
    names.retain(|name| !is_empty(workbook, name).unwrap_or(false));
    let is_table = |name: &&String| {
        !DOCUMENTATION.contains(&name.to_lowercase().replace([' ', '_', '-'], "").as_str())
    };
    let tables: Vec<&String> = names.iter().filter(is_table).collect();
    match (names.as_slice(), tables.as_slice()) {
        ([], _) => Err(DataError::Empty),
        ([only], _) | (_, &[only]) => Ok(only.clone()),
        _ => Err(choice_needed("the workbook has several sheets", "sheet", &names)),
    }
}

fn is_empty(workbook: &mut Workbook, name: &str) -> Result<bool, XlsxError> {
    let mut cells = workbook.worksheet_cells_reader(name)?;
    while let Some(cell) = cells.next_cell_with_formula_metadata()? {
        if Value::new(cell.value, cell.formula.is_some(), false).is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

fn send_rows(
    workbook: &mut Workbook,
    name: &str,
    queue: &SyncSender<Vec<SheetRow>>,
) -> io::Result<()> {
    // Excel counts dates from either 1900 or 1904, depending on the workbook.
    let is_1904 = workbook.has_1904_epoch();
    let mut cells =
        workbook.worksheet_cells_reader(name).map_err(|error| corruption_error(&error))?;
    let (mut batch, mut bytes, mut last): (Vec<SheetRow>, _, _) = (Vec::new(), 0, None);
    while let Some(cell) =
        cells.next_cell_with_formula_metadata().map_err(|e| corruption_error(&e))?
    {
        let Some(value) = Value::new(cell.value, cell.formula.is_some(), is_1904) else { continue };
        if last.replace(cell.pos).is_some_and(|last| last >= cell.pos) {
            return Err(corruption_error(&XlsxError::Unexpected("cells out of order")));
        }
        let (index, column) = cell.pos;
        if batch.last().is_none_or(|row| row.index != index) {
            let width = batch.last().map_or(0, |row| row.cells.len());
            if bytes >= BATCH_BYTES {
                bytes = 0;
                if queue.send(std::mem::take(&mut batch)).is_err() {
                    return Ok(());
                }
            }
            batch.push(SheetRow { index, cells: Vec::with_capacity(width) });
        }
        bytes +=
            size_of::<(u32, Value)>() + if let Value::Text(text) = &value { text.len() } else { 0 };
        if bytes > BATCH_BYTES + MAX_ROW_BYTES {
            let (row, limit) = (u64::from(index) + 1, MAX_ROW_BYTES >> 20);
            return Err(io::Error::other(format!(
                "row {row} is larger than {limit} MiB: shorten it"
            )));
        }
        if let Some(row) = batch.last_mut() {
            row.cells.push((column, value));
        }
    }
    // An error here only means that the receiver stopped reading before the last row.
    _ = queue.send(batch);
    Ok(())
}
