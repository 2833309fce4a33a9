//! One column of a row group as codes (see [`crate::source::batch`]).
//!
//! The library decodes every page, as it does for rows, and finds the same damage. But it gives out values alone, and of a
//! page that refers to a dictionary the places in it are wanted. So such pages go to a reader of whole numbers whose
//! dictionary is 0, 1, 2 and so on, and all others to a reader of the column's own type.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

use ::parquet::basic::{Encoding, Type as Physical};
use ::parquet::column::page::{Page, PageMetadata, PageReader};
use ::parquet::column::reader::{ColumnReader, get_column_reader};
use ::parquet::errors::{ParquetError, Result};
use ::parquet::schema::types::{ColumnDescPtr, ColumnDescriptor, Type, TypePtr};

use super::values::Values;
use crate::source::batch::Coded;
use crate::source::dictionary::{Dictionary, MISSING};
use crate::source::row::Row;

/// The pages of a column in one row group.
pub(super) struct Chunk {
    pages: Box<dyn PageReader>,
    column: ColumnDescPtr,
    /// Rows of the page in hand that are not decoded yet, and whether it refers to the dictionary.
    left: usize,
    refers: bool,
    of_values: Decoder,
    of_places: Decoder,
    /// The values of the file's dictionary, and the codes of those that a row has had; [`MISSING`] of the others.
    listed: Values,
    listed_codes: Vec<u32>,
    /// Of the rows in hand: which have a value, and the codes of these.
    levels: Vec<i16>,
    present: Vec<u32>,
}

/// A reader of the library that is handed its pages one by one, and what it has read last.
struct Decoder {
    pages: Sender<Page>,
    reader: ColumnReader,
    values: Values,
}

/// Pages that were handed over.
struct Handed(Receiver<Page>);

impl Chunk {
    /// Before the first page.
    pub(super) fn new(column: ColumnDescPtr, pages: Box<dyn PageReader>) -> Result<Self> {
        let place = Type::primitive_type_builder(column.name(), Physical::INT32).build()?;
        let level = column.max_def_level();
        Ok(Self {
            pages,
            left: 0,
            refers: false,
            of_values: Decoder::new(&column, column.self_type_ptr(), level),
            of_places: Decoder::new(&column, Arc::new(place), level),
            listed: Values::of(column.physical_type()),
            listed_codes: Vec::new(),
            levels: Vec::new(),
            present: Vec::new(),
            column,
        })
    }

    /// Gives a column of a batch the codes of the next `wanted` rows, or of as many as there are. `put` writes one of some
    /// values into a cell.
    pub(super) fn read(
        &mut self,
        wanted: usize,
        (dictionary, column): (&mut Dictionary, &mut Coded),
        put: impl Fn(&Values, usize, (&mut Row, usize)),
    ) -> Result<()> {
        if column.known == 0 {
            self.listed_codes.fill(MISSING);
        }
        let Coded { codes, fresh, .. } = column;
        while codes.len() < wanted && (self.left > 0 || self.next_page()?) {
            let rows = self.left.min(wanted - codes.len());
            let decoder = if self.refers { &mut self.of_places } else { &mut self.of_values };
            if decoder.read(rows, &mut self.levels)? != rows {
                break;
            }
            self.left -= rows;
            let values = &decoder.values;
            let is_whole = values.len() == rows;
            self.present.clear();
            let present = if is_whole { &mut *codes } else { &mut self.present };
            match values {
                Values::Int32(places) if self.refers => {
                    let (listed, known) = (&self.listed, self.listed_codes.as_mut_slice());
                    present.extend(places.iter().map(|place| {
                        let place = *place as usize;
                        let Some(code) = known.get_mut(place) else { return MISSING };
                        if *code == MISSING {
                            let found = |found| *code = found;
                            listed.codes(place..place + 1, (dictionary, fresh), &put, found);
                        }
                        *code
                    }));
                }
                _ => values.codes(0..values.len(), (dictionary, fresh), &put, |code| {
                    present.push(code);
                }),
            }
            if !is_whole {
                let (mut next, level) = (0, self.column.max_def_level());
                codes.extend(self.levels.iter().map(|found| {
                    let code = self.present.get(next).copied().unwrap_or(MISSING);
                    next += usize::from(*found == level);
                    std::hint::select_unpredictable(*found == level, code, MISSING)
                }));
            }
        }
        Ok(())
    }

    /// Goes on to the next page with rows; `false` if there is none or it is empty, where the library ends, too.
    fn next_page(&mut self) -> Result<bool> {
        while let Some(page) = self.pages.get_next_page()? {
            if page.is_dictionary_page() {
                self.list(page)?;
                continue;
            }
            self.left = page.num_values() as usize;
            self.refers =
                matches!(page.encoding(), Encoding::PLAIN_DICTIONARY | Encoding::RLE_DICTIONARY);
            if self.refers { &self.of_places } else { &self.of_values }.hand(page);
            return Ok(self.left > 0);
        }
        Ok(false)
    }

    /// Reads a dictionary, which is written like a plain page of a column without missing cells.
    fn list(&mut self, page: Page) -> Result<()> {
        // With no page behind it this reads no row: the library checks the dictionary, as it does for rows.
        self.of_values.hand(page.clone());
        self.of_values.read(1, &mut self.levels)?;
        let (num_values, encoding) = (page.num_values(), page.encoding());
        let mut decoder = Decoder::new(&self.column, self.column.self_type_ptr(), 0);
        decoder.hand(Page::DataPage {
            buf: page.buffer().clone(),
            num_values,
            encoding: Encoding::PLAIN,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        });
        decoder.read(num_values as usize, &mut self.levels)?;
        self.listed = decoder.values;
        self.listed_codes = vec![MISSING; self.listed.len()];
        let places: Vec<[u8; 4]> = (0..self.listed.len() as u32).map(u32::to_le_bytes).collect();
        let buf = places.into_flattened().into();
        self.of_places.hand(Page::DictionaryPage { buf, num_values, encoding, is_sorted: false });
        Ok(())
    }
}

impl Decoder {
    /// For pages of a column as if it had this type, and values at this level of definition.
    fn new(column: &ColumnDescriptor, of: TypePtr, level: i16) -> Self {
        let column = Arc::new(ColumnDescriptor::new(of, level, 0, column.path().clone()));
        let (pages, handed) = channel();
        let values = Values::of(column.physical_type());
        Self { pages, reader: get_column_reader(column, Box::new(Handed(handed))), values }
    }

    fn hand(&self, page: Page) {
        // The reader, which receives it, lives as long.
        _ = self.pages.send(page);
    }

    fn read(&mut self, rows: usize, levels: &mut Vec<i16>) -> Result<usize> {
        levels.clear();
        self.values.read(&mut self.reader, rows, levels)
    }
}

impl Iterator for Handed {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}

impl PageReader for Handed {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        Ok(self.0.try_recv().ok())
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        Err(in_order())
    }

    fn skip_next_page(&mut self) -> Result<()> {
        Err(in_order())
    }
}

/// Only readers of lists look ahead, and no row is skipped.
fn in_order() -> ParquetError {
    ParquetError::General("pages are read one after the other".into())
}
