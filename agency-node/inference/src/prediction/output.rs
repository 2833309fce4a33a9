//! Writes predictions, batch by batch, as CSV or as a NumPy array.

use std::fs::File;
use std::io::{self, BufWriter, Seek as _, Write};
use std::path::Path;

use tributary_data::Dataset;
use tributary_value::spreadsheet::{escape_formula, is_formula};

use super::codes::{Coder, Obstacle};
use super::labelled::{BatchRows, RowState};

/// The values that each row has.
pub(super) struct Layout {
    pub names: Vec<String>,
    /// Whether each belongs to a target that the model does not predict. It is then an empty cell, or NaN in an array.
    pub is_empty: Vec<bool>,
    /// Their shape in an array.
    pub shape: Vec<usize>,
    /// Whether they are written with 64 bits instead of 32.
    pub is_wide: bool,
}

/// An output whose header has been written.
pub(super) struct Output<'a> {
    encoder: Encoder<'a>,
    coder: &'a Coder,
    layout: Layout,
    /// The number of columns that are copied from the table.
    id_count: usize,
    rows: usize,
    escaped_cells: usize,
}

enum Encoder<'a> {
    Csv(Box<csv::Writer<&'a File>>),
    Numpy(BufWriter<&'a File>),
}

/// Whether the path names a NumPy `.npy` file.
pub(super) fn is_npy_path(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "npy")
}

impl Layout {
    /// Returns the layout of a list of values.
    pub fn flat(names: Vec<String>) -> Self {
        Self { is_empty: vec![false; names.len()], shape: vec![names.len()], names, is_wide: false }
    }
}

impl<'a> Output<'a> {
    /// Writes the header into `file`, in the format that `path` names. A row of CSV has its identifiers, the coder's
    /// columns, and then its values.
    pub fn begin(
        (path, file): (&Path, &'a File),
        ids: Vec<String>,
        coder: &'a Coder,
        layout: Layout,
    ) -> io::Result<Self> {
        let encoder = if is_npy_path(path) {
            let mut file = BufWriter::new(file);
            file.write_all(&numpy_header(0, &layout.shape, layout.is_wide))?;
            Encoder::Numpy(file)
        } else {
            let mut csv = csv::Writer::from_writer(file);
            let added = coder.names(&[&ids[..], &layout.names[..]].concat());
            // The names come from the job, which another party may have written.
            let names = ids.iter().chain(&added).chain(&layout.names);
            csv.write_record(names.map(|name| escape_formula(name)))?;
            Encoder::Csv(Box::new(csv))
        };
        Ok(Self { encoder, coder, layout, id_count: ids.len(), rows: 0, escaped_cells: 0 })
    }

    /// Writes a batch. `values` has a row for each record of `data`. The batch's other rows get NaN, so that the output
    /// stays aligned with the table.
    pub fn write(
        &mut self,
        batch: &BatchRows,
        data: Option<&Dataset>,
        mut values: Vec<f64>,
    ) -> io::Result<()> {
        let width = self.layout.names.len();
        let mut records = (0..).zip(values.chunks_mut(width.max(1)));
        let (mut ids, mut nan_row) =
            (batch.ids.chunks(self.id_count.max(1)), vec![f64::NAN; width]);
        for state in &batch.states {
            let record = if matches!(state, RowState::Unscored(_)) { None } else { records.next() };
            let text_problem = record.as_ref().and_then(|(at, _)| data?.text_problem(*at));
            let row = record.map_or(&mut nan_row[..], |(_, row)| row);
            let unpredicted =
                row.iter_mut().zip(&self.layout.is_empty).filter(|(_, empty)| **empty);
            unpredicted.for_each(|(value, _)| *value = f64::NAN);
            self.write_row(
                ids.next().unwrap_or_default(),
                row,
                Obstacle::find(*state, text_problem),
            )?;
        }
        Ok(())
    }

    /// Completes the file. Returns a warning if it has cells that differ from the table's.
    pub fn finish(self) -> io::Result<Option<String>> {
        match self.encoder {
            Encoder::Csv(mut csv) => csv.flush()?,
            Encoder::Numpy(mut file) => {
                file.rewind()?;
                file.write_all(&numpy_header(self.rows, &self.layout.shape, self.layout.is_wide))?;
                file.flush()?;
            }
        }
        let count = self.escaped_cells;
        Ok((count > 0).then(|| {
            format!(
                "an apostrophe was put before {count} of the copied cells, which a spreadsheet would run as formulas: \
                 remove it before you join tables on them"
            )
        }))
    }

    fn write_row(
        &mut self,
        ids: &[Vec<u8>],
        row: &[f64],
        obstacle: Option<Obstacle>,
    ) -> io::Result<()> {
        self.rows += 1;
        let (is_wide, narrow) =
            (self.layout.is_wide, Vec::from_iter(row.iter().map(|value| *value as f32)));
        let csv = match &mut self.encoder {
            Encoder::Csv(csv) => csv,
            Encoder::Numpy(file) if is_wide => {
                return row.iter().try_for_each(|value| file.write_all(&value.to_le_bytes()));
            }
            Encoder::Numpy(file) => {
                return narrow.iter().try_for_each(|value| file.write_all(&value.to_le_bytes()));
            }
        };
        let codes = self.coder.cells(&narrow, obstacle).into_iter().map(String::into_bytes);
        let copied = ids.iter().cloned().chain(codes).map(|mut cell| {
            // The cell need not be UTF-8.
            if is_formula(&String::from_utf8_lossy(&cell)) {
                cell.insert(0, b'\'');
                self.escaped_cells += 1;
            }
            cell
        });
        let to_cell = |(value, is_empty): (&f64, &bool)| {
            if *is_empty {
                Vec::new()
            } else if is_wide {
                value.to_string().into_bytes()
            } else {
                (*value as f32).to_string().into_bytes()
            }
        };
        Ok(csv.write_record(copied.chain(row.iter().zip(&self.layout.is_empty).map(to_cell)))?)
    }
}

/// The header of a NumPy file, format 1.0, with an array of 32-bit or 64-bit floats. Its length does not depend on `rows`.
fn numpy_header(rows: usize, shape: &[usize], is_wide: bool) -> Vec<u8> {
    let bytes = if is_wide { 8 } else { 4 };
    const MAGIC: &[u8] = b"\x93NUMPY\x01\x00";
    let shape = shape.iter().map(usize::to_string).collect::<Vec<_>>().join(", ");
    let describe = |rows| {
        format!("{{'descr': '<f{bytes}', 'fortran_order': False, 'shape': ({rows}, {shape}), }}")
    };
    // Pad the header so that the array data begins at a multiple of 64 bytes. The count includes the header's two-byte
    // length field and its final line feed.
    let fixed = MAGIC.len() + 2 + 1;
    let width = (fixed + describe(usize::MAX).len()).next_multiple_of(64) - fixed;
    let header_dict = format!("{:width$}\n", describe(rows));
    [MAGIC, &(header_dict.len() as u16).to_le_bytes(), header_dict.as_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::prediction::labelled::RowProblem;

    #[test]
    fn copied_cells_are_never_formulas_and_rows_without_a_prediction_keep_their_place() {
        let (mut file, coder) = (tempfile::tempfile().unwrap(), Coder::default());
        let (names, layout) =
            (vec!["file".into(), "label".into()], Layout::flat(vec!["+p".into()]));
        let mut output =
            Output::begin((Path::new("out.csv"), &file), names, &coder, layout).unwrap();
        let cells: [&[u8]; 6] = [b"=1+1.png", b"@\xe9", b"b", b"", b"a=b", b"-5"];
        let states =
            vec![RowState::Scored, RowState::Unscored(RowProblem::Exposure), RowState::Scored];
        let batch = BatchRows { ids: cells.map(Vec::from).into(), states, ..BatchRows::default() };
        output.write(&batch, None, vec![0.5, -1.0]).unwrap();
        assert!(output.finish().unwrap().unwrap().contains("before 2 of"));
        let mut csv = Vec::new();
        file.rewind().and_then(|()| io::copy(&mut file, &mut csv)).unwrap();
        assert_eq!(csv, b"file,label,'+p\n'=1+1.png,'@\xe9,0.5\nb,,NaN\na=b,-5,-1\n");
    }
}
