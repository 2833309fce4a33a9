//! Handwritten digits by writer: the MNIST test set with the writer IDs from QMNIST (Yadav and Bottou 2019, "Cold Case:
//! The Lost MNIST Digits"), partitioned among ten agencies. Every fifth image of a writer is held out.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::path::Path;

use flate2::read::GzDecoder;
use tributary_federation::error::{SimulationError, read_text};

use super::tables::{Tables, line_error};

/// Number of agencies among which the writers are partitioned.
const AGENCIES: usize = 10;
/// Width and height of an image in pixels.
const SIDE: usize = 28;
/// Width and height of the sum-pooling window that yields one input feature.
const POOL: usize = 2;
/// Number of input features per image.
const INPUTS: usize = (SIDE / POOL) * (SIDE / POOL);
/// Maximum decompressed size of a file, in bytes.
const MAX_UNPACKED_BYTES: u64 = 64 << 20;

/// Reads the raw files of `dir`. With `validation`, the held-out images are discarded, and every fifth training image
/// of each writer is used for evaluation instead.
///
/// # Errors
/// A file that is missing, damaged, or does not fit the others.
pub fn read(dir: &Path, validation: bool) -> Result<Tables, SimulationError> {
    let images = read_idx(&dir.join("t10k-images-idx3-ubyte.gz"), 3)?;
    let labels = read_idx(&dir.join("t10k-labels-idx1-ubyte.gz"), 1)?;
    let path = dir.join("qmnist_labels_first10000.tsv");
    // Parses a line into `(digit, writer ID)`, which are its columns 0 and 2.
    let writer = |(number, line): (usize, &str)| {
        let cells: Vec<u32> = line.split_ascii_whitespace().map_while(|c| c.parse().ok()).collect();
        let found = cells.first().copied().zip(cells.get(2).copied());
        found.ok_or_else(|| line_error(&path, number, "has no digit or no writer"))
    };
    let writers = read_text(&path)?;
    let writers = writers.lines().enumerate().map(writer).collect::<Result<Vec<_>, _>>()?;
    if images.len() != labels.len() * SIDE * SIDE || writers.len() != labels.len() {
        let problem = "the numbers of images, labels and writers differ";
        return Err(SimulationError::Data(format!("{}: {problem}", dir.display())));
    }
    let columns = (0..INPUTS).fold("writer,digit".to_owned(), |all, i| format!("{all},p{i}"));
    let mut tables = Tables::new((0..AGENCIES).map(|i| format!("w{i}")), &columns, validation);
    let (silos, mut image_counts) = (assign_writers(&writers), BTreeMap::new());
    let rows = images.chunks_exact(SIDE * SIDE).zip(&labels).zip(&writers);
    for (number, ((image, label), (digit, writer))) in rows.enumerate() {
        if u32::from(*label) != *digit {
            return Err(line_error(&path, number, "has a digit that differs from the label file"));
        }
        let writer_image_count: &mut u32 = image_counts.entry(*writer).or_default();
        *writer_image_count += 1;
        let mut inputs = [0u32; INPUTS];
        for (i, pixel) in image.iter().enumerate() {
            inputs[(i / SIDE / POOL) * (SIDE / POOL) + (i % SIDE) / POOL] += u32::from(*pixel);
        }
        let mut row = format!("{writer},{label}");
        inputs.iter().for_each(|sum| row += &format!(",{sum}"));
        tables.push(silos[writer], *writer, writer_image_count.is_multiple_of(5), &row);
    }
    Ok(tables)
}

/// Maps each writer to an agency. Agencies get consecutive ranges of writer IDs with about equal numbers of images.
/// `writers` has the `(digit, writer ID)` of each image.
fn assign_writers(writers: &[(u32, u32)]) -> BTreeMap<u32, usize> {
    let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
    writers.iter().for_each(|(_, writer)| *counts.entry(*writer).or_default() += 1);
    let mut preceding_images = 0;
    let assignments = counts.into_iter().map(|(writer, count)| {
        // The midpoint of the writer's range of images selects the agency. The midpoint is doubled to keep it an
        // integer.
        let doubled_midpoint = 2 * preceding_images + count;
        preceding_images += count;
        (writer, (doubled_midpoint * AGENCIES / (2 * writers.len())).min(AGENCIES - 1))
    });
    assignments.collect()
}

/// Reads the data of a gzipped IDX file of unsigned bytes with the given number of dimensions.
fn read_idx(path: &Path, dimensions: u8) -> Result<Vec<u8>, SimulationError> {
    let file = std::fs::File::open(path).map_err(SimulationError::io(path))?;
    let mut bytes = Vec::new();
    let unpacked = GzDecoder::new(file).take(MAX_UNPACKED_BYTES).read_to_end(&mut bytes);
    unpacked.map_err(SimulationError::io(path))?;
    // The header is two zero bytes, the element type (8 for bytes), the number of dimensions, and a 32-bit size per
    // dimension.
    let header = 4 + 4 * usize::from(dimensions);
    let size = |s: &[u8]| s.iter().fold(0, |n, byte| n << 8 | u64::from(*byte));
    let header_is_valid = bytes.get(..header).is_some_and(|head| {
        let total = head.chunks_exact(4).skip(1).map(size).try_fold(1u64, u64::checked_mul);
        head.starts_with(&[0, 0, 8, dimensions]) && total == Some((bytes.len() - header) as u64)
    });
    if !header_is_valid {
        let text =
            format!("{}: not an IDX file of bytes with {dimensions} dimensions", path.display());
        return Err(SimulationError::Data(text));
    }
    Ok(bytes.split_off(header))
}
