//! Recognises trained values in a file by their content: a fingerprint holds the hashes of some runs of consecutive values.
//!
//! A run keeps its hash if its tensor is renamed, reshaped, joined with others or cut to fewer rows. Runs are also taken along
//! the columns of a matrix, and in half precision. Zeros are skipped, in a model and in the file, because most weights of a
//! model on words are zero. This module reads no store.

use std::collections::{HashMap, HashSet};

use half::{bf16, f16};

/// The values in a run. Even in `bf16` they have about 70 bits that training has decided, so unrelated files do not share one.
const RUN: usize = 8;

/// The values in a run of a tensor that has no usable long one, such as the few coefficients of a regression. They must
/// match exactly, and then have about as many bits.
const SHORT_RUN: usize = 3;

/// The first entry of a stored fingerprint. One without it has no short runs, no runs across zeros, and nothing of trees.
const VERSION_MARK: u64 = u64::from_le_bytes(*b"TRBRUNS2");

/// A tensor contributes a run from each of this many equal parts.
const PARTS: usize = 8;

/// The roundings with which checkpoints are commonly saved.
const HALF_PRECISIONS: [fn(f32) -> f32; 2] =
    [|value| f16::from_f32(value).to_f32(), |value| bf16::from_f32(value).to_f32()];

/// One tensor of a model, in row-major order.
pub(super) struct TrainedTensor<'a> {
    pub shape: &'a [usize],
    /// The values after training.
    pub values: &'a [f32],
    /// As many values from before it.
    pub start: &'a [f32],
    /// Whether it started from values that others may hold too. Rounding can hide the small differences between two models
    /// that were tuned from those, so only exact values identify it.
    pub is_fine_tuned: bool,
}

/// The hashes of a model's runs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(in crate::models) struct Fingerprint(Vec<u64>);

impl Fingerprint {
    /// Adds runs of a tensor. Values that training has not changed, and repeated ones, identify no model.
    pub(super) fn add(&mut self, tensor: &TrainedTensor<'_>) {
        self.add_runs(tensor, &|position| position);
        if let [rows @ (2..), columns @ (2..)] = *tensor.shape {
            self.add_runs(tensor, &|position| position % rows * columns + position / rows);
        }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        [VERSION_MARK].iter().chain(&self.0).flat_map(|hash| hash.to_le_bytes()).collect()
    }

    pub fn from_bytes(bytes: &[u8]) -> Self {
        let entries = bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes);
        Self(entries.filter(|entry| *entry != VERSION_MARK).collect())
    }

    /// Whether a stored fingerprint has all the runs that this software takes.
    pub fn is_complete(bytes: &[u8]) -> bool {
        bytes.starts_with(&VERSION_MARK.to_le_bytes())
    }

    /// Adds the runs of another fingerprint of the same model.
    pub fn join(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self.0.sort_unstable();
        self.0.dedup();
        self
    }

    /// Adds the first usable run of each part, reading the values in the order of `index_of`.
    fn add_runs(&mut self, tensor: &TrainedTensor<'_>, index_of: &dyn Fn(usize) -> usize) {
        let long_runs = find_runs::<RUN>(tensor, index_of);
        if long_runs.is_empty() {
            // Round numbers, such as 0.25, have too few bits.
            let is_round =
                |value: &f32| HALF_PRECISIONS.iter().any(|round| round(*value) == *value);
            let runs = find_runs::<SHORT_RUN>(tensor, index_of);
            self.0.extend(runs.iter().filter(|run| !run.iter().any(is_round)).map(|run| hash(run)));
        }
        for run in long_runs {
            self.0.push(hash(&run));
            if !tensor.is_fine_tuned {
                let rounded = HALF_PRECISIONS.map(|round| run.map(round));
                self.0.extend(rounded.iter().filter(|run| is_varied(run)).map(|run| hash(run)));
            }
        }
    }
}

/// Searches a safetensors file of `f32` values. For each run that it holds, returns the positions in `models` of those that
/// have the run. Several do if a job left values of its predecessor unchanged.
pub(super) fn search(file: &[u8], models: &[Fingerprint]) -> HashSet<Vec<usize>> {
    let mut owners: HashMap<u64, Vec<usize>> = HashMap::new();
    for (position, model) in models.iter().enumerate() {
        for hash in &model.0 {
            owners.entry(*hash).or_default().push(position);
        }
    }
    let values = file.split_first_chunk().and_then(|(header_bytes, rest)| {
        rest.get(usize::try_from(u64::from_le_bytes(*header_bytes)).ok()?..)
    });
    let (mut run, mut found) = ([0.0; RUN], HashSet::new());
    for bytes in values.unwrap_or_default().as_chunks().0 {
        let value = f32::from_le_bytes(*bytes);
        if value != 0.0 {
            shift_in(&mut run, value);
            found.extend(owners.remove(&hash(&run)));
            found.extend(owners.remove(&hash(&run[RUN - SHORT_RUN..])));
        }
    }
    found
}

/// Returns, for each part of a tensor, the first run of `N` trained and varied values that begins in it.
fn find_runs<const N: usize>(
    tensor: &TrainedTensor<'_>,
    index_of: &dyn Fn(usize) -> usize,
) -> Vec<[f32; N]> {
    let length = tensor.values.len();
    let read = |values: &[f32], position| values.get(index_of(position)).copied().unwrap_or(0.0);
    // Parts begin at multiples of a run, so that a tensor which two models share has the same runs in all stored fingerprints.
    let begin = |part| if part < PARTS { part * (length / RUN) / PARTS * RUN } else { length };
    let find_in = |part: usize| {
        let (mut run, mut positions, mut trained_count) = ([0.0; N], [0; N], 0);
        for position in begin(part)..length {
            let value = read(tensor.values, position);
            if value == 0.0 {
                continue;
            }
            shift_in(&mut run, value);
            shift_in(&mut positions, position);
            let is_trained = value != read(tensor.start, position);
            trained_count = if is_trained { trained_count + 1 } else { 0 };
            if positions[0] >= begin(part + 1) && run[0] != 0.0 {
                return None;
            }
            if trained_count >= N && is_varied(&run) {
                return Some(run);
            }
        }
        None
    };
    (0..PARTS).filter_map(find_in).collect()
}

/// Drops the first value, and appends another.
fn shift_in<T: Copy, const N: usize>(window: &mut [T; N], value: T) {
    window.copy_within(1.., 0);
    window[N - 1] = value;
}

/// Whether all values differ in size.
fn is_varied<const N: usize>(run: &[f32; N]) -> bool {
    let mut sizes = run.map(|value| value.abs().to_bits());
    sizes.sort_unstable();
    sizes.is_sorted_by(|smaller, larger| smaller < larger)
}

/// Stored fingerprints depend on this function. It need not be cryptographic, because a crafted match only burdens its
/// author's job.
fn hash(run: &[f32]) -> u64 {
    run.iter().fold(0, |state: u64, value| {
        (state ^ u64::from(value.to_bits())).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(31)
    })
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Returns values that look trained, and that differ for each seed.
    pub fn weights(seed: u32, count: u32) -> Vec<f32> {
        (0..count).map(|at| f64::from(seed * 100_000 + at).powi(2).sin() as f32).collect()
    }

    fn of_matrix(values: &[f32], start: &[f32], is_fine_tuned: bool) -> Fingerprint {
        let mut fingerprint = Fingerprint::default();
        let shape = [values.len() / 5, 5];
        fingerprint.add(&TrainedTensor { shape: &shape, values, start, is_fine_tuned });
        Fingerprint::from_bytes(&fingerprint.to_bytes())
    }

    /// Returns a safetensors file with these values, but without their description.
    pub fn file_of(values: &[f32]) -> Vec<u8> {
        let header = 2_u64.to_le_bytes().into_iter().chain(*b"{}");
        header.chain(values.iter().flat_map(|value| value.to_le_bytes())).collect()
    }

    fn is_found(model: Fingerprint, values: &[f32]) -> bool {
        !search(&file_of(values), &[model]).is_empty()
    }

    #[test]
    fn trained_values_are_found_in_other_arrangements() {
        let trained = weights(1, 200);
        let transposed = (0..200).map(|at| trained[at % 40 * 5 + at / 40]).collect();
        let joined = [weights(2, 3), trained.clone()].concat();
        let rounded = HALF_PRECISIONS.map(|round| trained.iter().copied().map(round).collect());
        for upload in [transposed, joined, trained[135..].to_vec()].into_iter().chain(rounded) {
            assert!(is_found(of_matrix(&trained, &[0.0; 200], false), &upload), "{upload:?}");
        }
        assert!(!is_found(of_matrix(&trained, &[0.0; 200], false), &weights(2, 10_000)));
    }

    #[test]
    fn sparse_and_short_tensors_are_found() {
        let keep_few = |(at, value): (usize, f32)| if at % 7 == 3 { value } else { 0.0 };
        let sparse: Vec<f32> = weights(1, 1000).into_iter().enumerate().map(keep_few).collect();
        let transposed = (0..1000).map(|at| sparse[at % 200 * 5 + at / 200]).collect();
        let rounded = sparse.iter().copied().map(HALF_PRECISIONS[0]).collect();
        for upload in [transposed, rounded, sparse[750..].to_vec()] {
            assert!(is_found(of_matrix(&sparse, &[0.0; 1000], false), &upload));
        }
        assert!(!is_found(of_matrix(&sparse, &sparse, false), &sparse));
        let short = weights(1, 5);
        assert!(is_found(of_matrix(&short, &[0.0; 5], false), &[&[1.0], &short[..]].concat()));
    }

    #[test]
    fn a_stored_hash_of_eight_adjacent_values_still_matches() {
        let stored = 0x7957_95be_38d5_e19c_u64.to_le_bytes();
        let upload = [0.0, 9.0, 1.0, 2.0, 3.0, 4.0, 5.0, 6.0, 7.0, 8.0, 0.0];
        assert!(!Fingerprint::is_complete(&stored));
        assert!(is_found(Fingerprint::from_bytes(&stored), &upload));
    }

    #[test]
    fn values_that_others_may_hold_identify_no_model() {
        for values in [
            vec![0.0; 200],
            vec![0.5; 200],
            [0.1, -0.1].repeat(100),
            vec![0.25, 0.5, 0.75, 1.0, 3.0],
        ] {
            let start = weights(2, values.len() as u32);
            assert!(!is_found(of_matrix(&values, &start, false), &values), "{values:?}");
        }
        let public: Vec<f32> = weights(1, 200).into_iter().map(HALF_PRECISIONS[1]).collect();
        let mut tuned = public.clone();
        tuned[100..].iter_mut().for_each(|value| *value *= 1.0001);
        assert!(!is_found(of_matrix(&tuned, &public, true), &public));
        assert!(is_found(of_matrix(&tuned, &public, true), &tuned));
    }

    #[test]
    fn a_damaged_file_holds_no_run() {
        for file in [&[][..], &[1; 7], &[255; 64]] {
            assert!(search(file, &[of_matrix(&weights(1, 200), &[0.0; 200], false)]).is_empty());
        }
    }
}
