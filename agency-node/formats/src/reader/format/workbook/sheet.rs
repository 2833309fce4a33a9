//! Opens a workbook, chooses a worksheet and streams its rows.

use std::collections::HashSet;
use std::fs::File;
use std::io::{self, BufReader, Cursor, Read, Seek};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use calamine::{
    DataRef, Reader as _, SheetType, SheetVisible, Xlsx, XlsxError, XlsxFormulaMetadata,
};

use super::cell::{Value, parse_iso_serial};
use super::declarations::{Declarations, Summarised, summarised_column};
use super::repair::verify_and_repair;
use crate::background::Background;
use crate::error::DataError;
use crate::reader::format::container::{archive, io_error, limits};
use crate::reader::format::conventions::only_table;
use crate::reader::part::choice_needed;

/// Approximate size of a batch of rows in memory.
const BATCH_BYTES: usize = 1 << 18;

/// Maximum size of a row in bytes. Shared strings let a small file repeat a long text in each of 16,384 columns.
const MAX_ROW_BYTES: usize = 64 << 20;

/// The serial number below which an ISO date may be a duration. It is that of 1 January 1910.
const MAX_DURATION_DAYS: f64 = 3654.0;

type Workbook = Xlsx<Box<dyn Seekable>>;

trait Seekable: Read + Seek + Send {}

impl<T: Read + Seek + Send> Seekable for T {}

/// A verified workbook: its file, or a repaired copy in memory.
enum Verified {
    File(PathBuf),
    Repaired(Arc<[u8]>),
}

impl Verified {
    /// Checks the size limits, then the size and checksum of every file in the workbook's ZIP archive. This needs a
    /// separate pass, because the `calamine` parser does not read an archive member to its end, where the checksum
    /// would be verified.
    fn new(path: &Path) -> Result<Self, DataError> {
        let mut archive = archive::open(path, "workbook")?;
        let size = path.metadata().map_err(io_error(path))?.len();
        limits::check_workbook(size, &archive::members(&archive))
            .map_err(DataError::Unsupported)?;
        let repaired = verify_and_repair(&mut archive).map_err(io_error(path))?;
        Ok(repaired.map_or_else(|| Self::File(path.to_owned()), |copy| Self::Repaired(copy.into())))
    }

    fn load(&self) -> io::Result<Workbook> {
        let bytes: Box<dyn Seekable> = match self {
            Self::File(path) => Box::new(BufReader::new(File::open(path)?)),
            Self::Repaired(copy) => Box::new(Cursor::new(Arc::clone(copy))),
        };
        Xlsx::new(bytes).map_err(|error| corruption_error(&error))
    }
}

/// A row with at least one cell that is not empty.
#[derive(Debug)]
pub(super) struct SheetRow {
    /// The zero-based row index.
    pub(super) index: u32,
    /// Zero-based column and value, ordered by column.
    pub(super) cells: Vec<(u32, Value)>,
    /// The columns of the cells that hold a formula, in order.
    pub(super) formulas: Vec<u32>,
    /// The columns of the cells whose formula summarises a column, each with that column.
    pub(super) summaries: Vec<(u32, Summarised)>,
}

impl SheetRow {
    pub(super) fn get(&self, column: u32) -> Option<&Value> {
        let at = self.cells.binary_search_by_key(&column, |(column, _)| *column).ok()?;
        self.cells.get(at).map(|(_, value)| value)
    }
}

/// Returns the name of the only visible, non-empty worksheet. If there are several, those that are named like
/// documentation are ignored.
pub(crate) fn default_sheet(path: &Path) -> Result<String, DataError> {
    open(path, &Verified::new(path)?, None).map(|(_, name)| name)
}

/// Starts reading the worksheet `wanted` or, if that is `None`, the one that `default_sheet` names. Also returns
/// what the workbook declares about that sheet.
pub(super) fn stream(
    path: &Path,
    wanted: Option<&str>,
) -> Result<(Background<Vec<SheetRow>>, Declarations), DataError> {
    let verified = Verified::new(path)?;
    let (mut workbook, name) = open(path, &verified, wanted)?;
    let declarations = Declarations::read(&mut archive::open(path, "workbook")?, &name);
    let rows = Background::spawn(move |queue| send_rows(&verified, &mut workbook, &name, queue));
    Ok((rows.map_err(io_error(path))?, declarations))
}

fn open(
    path: &Path,
    verified: &Verified,
    wanted: Option<&str>,
) -> Result<(Workbook, String), DataError> {
    let load = || {
        let mut workbook = verified.load().map_err(io_error(path))?;
        let name = choose(&mut workbook, wanted)?;
        Ok((workbook, name))
    };
    let panicked = |_| Err(DataError::Unsupported("the workbook is corrupt: save it again".into()));
    std::panic::catch_unwind(load).unwrap_or_else(panicked)
}

/// Calls `read` until it gives a cell, the end of the sheet, or an error that concerns more than one cell. A cell whose
/// value does not fit its type is thus missing, like an error value, and does not make the workbook unreadable.
fn skip_invalid_cells<T>(mut read: impl FnMut() -> Result<T, XlsxError>) -> Result<T, XlsxError> {
    use XlsxError::{CellTAttribute, ParseFloat, Unexpected, UnexpectedNode, Unrecognized};
    loop {
        match read() {
            Err(
                ParseFloat(_)
                | Unrecognized { .. }
                | CellTAttribute(_)
                | UnexpectedNode(_)
                | Unexpected(_),
            ) => {}
            result => return result,
        }
    }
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
    if names.is_empty() {
        return Err(DataError::Empty);
    }
    let several = || choice_needed("the workbook has several sheets", "sheet", &names);
    only_table(&names, String::as_str).cloned().ok_or_else(several)
}

fn is_empty(workbook: &mut Workbook, name: &str) -> Result<bool, XlsxError> {
    let mut cells = workbook.worksheet_cells_reader(name)?;
    while let Some(cell) = skip_invalid_cells(|| cells.next_cell_with_formula_metadata())? {
        if Value::new(cell.value, cell.formula.is_some(), false).is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the positions of the ISO dates that are formatted as durations, such as `[h]:mm`. This takes a pass of its
/// own, because the parser gives either a cell's formula or its style.
fn find_iso_durations(verified: &Verified, name: &str) -> Result<HashSet<(u32, u32)>, XlsxError> {
    let mut workbook = verified.load()?;
    let (mut cells, mut found) = (workbook.worksheet_cells_reader(name)?, HashSet::new());
    while let Some((cell, style)) = skip_invalid_cells(|| cells.next_cell_with_style_id())? {
        let format = cells.styles().get(style).and_then(|style| style.number_format.as_ref());
        let is_elapsed =
            |code: &str| ["[h", "[m]", "[mm]", "[s"].iter().any(|unit| code.contains(unit));
        if matches!(cell.get_value(), DataRef::DateTimeIso(_))
            && format.is_some_and(|format| is_elapsed(&format.format_code))
        {
            found.insert(cell.get_position());
        }
    }
    Ok(found)
}

fn send_rows(
    verified: &Verified,
    workbook: &mut Workbook,
    name: &str,
    queue: &SyncSender<Vec<SheetRow>>,
) -> io::Result<()> {
    // Excel counts dates from either 1900 or 1904, depending on the workbook.
    let is_1904 = workbook.has_1904_epoch();
    let mut cells =
        workbook.worksheet_cells_reader(name).map_err(|error| corruption_error(&error))?;
    let (mut batch, mut bytes, mut last): (Vec<SheetRow>, _, _) = (Vec::new(), 0, None);
    let (mut durations, mut row_bytes) = (None, 0);
    while let Some(mut cell) = skip_invalid_cells(|| cells.next_cell_with_formula_metadata())
        .map_err(|e| corruption_error(&e))?
    {
        if let DataRef::DateTimeIso(iso) = &cell.value
            && let Some(days) = parse_iso_serial(iso).filter(|days| *days < MAX_DURATION_DAYS)
        {
            let find = || find_iso_durations(verified, name).unwrap_or_default();
            if durations.get_or_insert_with(find).contains(&cell.pos) {
                cell.value = DataRef::Float(days);
            }
        }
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
            row_bytes = 0;
            let (formulas, summaries) = Default::default();
            batch.push(SheetRow { index, cells: Vec::with_capacity(width), formulas, summaries });
        }
        let size =
            size_of::<(u32, Value)>() + if let Value::Text(text) = &value { text.len() } else { 0 };
        (bytes, row_bytes) = (bytes + size, row_bytes + size);
        let value = if row_bytes > MAX_ROW_BYTES { Value::TooLarge } else { value };
        if let Some(row) = batch.last_mut() {
            row.cells.push((column, value));
            row.formulas.extend(cell.formula.is_some().then_some(column));
            if let Some(summarised) =
                cell.formula.as_ref().and_then(own_formula).and_then(summarised_column)
            {
                row.summaries.push((column, summarised));
            }
        }
    }
    // An error here only means that the receiver stopped reading before the last row.
    _ = queue.send(batch);
    Ok(())
}

/// Returns a cell's formula, unless other rows share it. Only the first of those rows holds the text, so treating it as
/// a total would let one record decide whether the next is read.
fn own_formula(metadata: &XlsxFormulaMetadata) -> Option<&str> {
    match metadata {
        XlsxFormulaMetadata::Normal { formula } => Some(formula),
        XlsxFormulaMetadata::Shared { formula, range, .. } => range
            .as_ref()
            .is_none_or(|range| range.start.0 == range.end.0)
            .then_some(formula.as_str()),
        _ => None,
    }
}
