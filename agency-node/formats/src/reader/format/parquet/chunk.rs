//! Reads one column chunk as dictionary codes (see [`crate::batch`]).
//!
//! For a dictionary-encoded page the indices are decoded directly (`runs.rs`), and each dictionary value is assigned
//! its code once. All other pages go through the Parquet library, as in row-wise reading.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use ::parquet::basic::Encoding;
use ::parquet::column::page::{Page, PageMetadata, PageReader};
use ::parquet::column::reader::{ColumnReader, get_column_reader};
use ::parquet::errors::{ParquetError, Result};
use ::parquet::schema::types::{ColumnDescPtr, ColumnDescriptor};

use super::runs::IndexPage;
use super::values::Values;
use crate::batch::EncodedColumn;
use crate::dictionary::{Dictionary, MISSING};
use crate::row::Row;

/// The pages of a column in one row group.
pub(super) struct Chunk {
    pages: Box<dyn PageReader>,
    column: ColumnDescPtr,
    /// The number of undecoded rows of the current page. `index_page` holds that page if it is dictionary-encoded.
    remaining_rows: usize,
    index_page: Option<IndexPage>,
    decoder: Decoder,
    /// The values of this chunk's Parquet dictionary page. `dictionary_codes` has, at the same index, the batch code of
    /// each value that a row has used so far, and [`MISSING`] for the others.
    dictionary_values: Values,
    dictionary_codes: Vec<u32>,
    /// The definition levels of the current rows. `present` has the codes of those current rows that are not null.
    levels: Vec<i16>,
    present: Vec<u32>,
}

/// A library column reader that is fed one page at a time, and the values that it decoded last.
struct Decoder {
    pages: Sender<Page>,
    reader: ColumnReader,
    values: Values,
}

/// The queue of pages that feeds the library's reader.
struct PageQueue(Receiver<Page>);

impl Chunk {
    /// Creates a reader that is positioned before the first page.
    pub(super) fn new(column: ColumnDescPtr, pages: Box<dyn PageReader>) -> Self {
        Self {
            pages,
            remaining_rows: 0,
            index_page: None,
            decoder: Decoder::new(&column, column.max_def_level()),
            dictionary_values: Values::new(column.physical_type()),
            dictionary_codes: Vec::new(),
            levels: Vec::new(),
            present: Vec::new(),
            column,
        }
    }

    /// Appends the codes of rows to a batch column until that column has `wanted` rows or the chunk ends. `put`
    /// converts the value at an index to a cell.
    pub(super) fn read(
        &mut self,
        wanted: usize,
        (dictionary, column): (&mut Dictionary, &mut EncodedColumn),
        put: impl Fn(&Values, usize, (&mut Row, usize)),
    ) -> Result<()> {
        // `dictionary` is new or has been reset, so the cached codes are no longer valid.
        if column.known_codes == 0 {
            self.dictionary_codes.fill(MISSING);
        }
        let EncodedColumn { codes, new_cells, .. } = column;
        while codes.len() < wanted && (self.remaining_rows > 0 || self.next_page()?) {
            let rows = self.remaining_rows.min(wanted - codes.len());
            if let Some(page) = &mut self.index_page {
                let (dictionary_values, dictionary_codes) =
                    (&self.dictionary_values, self.dictionary_codes.as_mut_slice());
                let read = page.read(rows, (&mut self.levels, &mut self.present), |index| {
                    let (index, code) = (index as usize, dictionary_codes.get_mut(index as usize)?);
                    if *code == MISSING {
                        let store_code = |new_code| *code = new_code;
                        dictionary_values.codes(
                            index..index + 1,
                            (dictionary, new_cells),
                            &put,
                            store_code,
                        );
                    }
                    Some(*code)
                });
                read.ok_or_else(|| ParquetError::General("a page is damaged".into()))?;
            } else if self.decoder.read(rows, &mut self.levels)? == rows {
                let (values, present) = (&self.decoder.values, &mut self.present);
                present.clear();
                values.codes(0..values.len(), (dictionary, new_cells), &put, |code| {
                    present.push(code)
                });
            } else {
                break;
            }
            self.remaining_rows -= rows;
            if self.present.len() == rows {
                codes.extend_from_slice(&self.present);
            } else {
                let (mut next, max_level) = (0, self.column.max_def_level());
                codes.extend(self.levels.iter().map(|row_level| {
                    let code = self.present.get(next).copied().unwrap_or(MISSING);
                    next += usize::from(*row_level == max_level);
                    std::hint::select_unpredictable(*row_level == max_level, code, MISSING)
                }));
            }
        }
        Ok(())
    }

    /// Advances to the next data page. Returns `false` if there is none or it is empty, which is where the library also
    /// stops.
    fn next_page(&mut self) -> Result<bool> {
        while let Some(page) = self.pages.get_next_page()? {
            if page.is_dictionary_page() {
                self.read_dictionary(page)?;
                continue;
            }
            self.remaining_rows = page.num_values() as usize;
            self.index_page = IndexPage::from_page(&page, self.column.max_def_level())
                .filter(|_| !self.dictionary_codes.is_empty());
            if self.index_page.is_none() {
                self.decoder.push_page(page);
            }
            return Ok(self.remaining_rows > 0);
        }
        Ok(false)
    }

    /// Reads a dictionary page, which has the same layout as a `PLAIN`-encoded data page without nulls.
    fn read_dictionary(&mut self, page: Page) -> Result<()> {
        // With no data page queued this reads no row, but makes the library validate the dictionary page as in row-wise
        // reading.
        self.decoder.push_page(page.clone());
        self.decoder.read(1, &mut self.levels)?;
        let num_values = page.num_values();
        let mut decoder = Decoder::new(&self.column, 0);
        decoder.push_page(Page::DataPage {
            buf: page.buffer().clone(),
            num_values,
            encoding: Encoding::PLAIN,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        });
        decoder.read(num_values as usize, &mut self.levels)?;
        self.dictionary_values = decoder.values;
        self.dictionary_codes = vec![MISSING; self.dictionary_values.len()];
        Ok(())
    }
}

impl Decoder {
    /// Creates a decoder that treats `level` as the column's maximum definition level.
    fn new(column: &ColumnDescriptor, level: i16) -> Self {
        let (column_type, path) = (column.self_type_ptr(), column.path().clone());
        let column = Arc::new(ColumnDescriptor::new(column_type, level, 0, path));
        let (pages, receiver) = channel();
        let values = Values::new(column.physical_type());
        Self { pages, reader: get_column_reader(column, Box::new(PageQueue(receiver))), values }
    }

    fn push_page(&self, page: Page) {
        // Sending cannot fail, because the receiving reader lives as long as `self`.
        _ = self.pages.send(page);
    }

    fn read(&mut self, rows: usize, levels: &mut Vec<i16>) -> Result<usize> {
        levels.clear();
        self.values.read(&mut self.reader, rows, levels, None)
    }
}

impl Iterator for PageQueue {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}

impl PageReader for PageQueue {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        Ok(self.0.try_recv().ok())
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        Err(sequential_only_error())
    }

    fn skip_next_page(&mut self) -> Result<()> {
        Err(sequential_only_error())
    }
}

/// Returns the error for peeking at or skipping pages, which never happens: the library looks ahead only in repeated
/// (list) columns, and no row is skipped.
fn sequential_only_error() -> ParquetError {
    ParquetError::General("pages must be read sequentially".into())
}
