//! Recognises trained values in a file by their content: a fingerprint holds the hashes of some runs of consecutive values.
//!
//! A run keeps its hash if its tensor is renamed, reshaped, joined with others or cut to fewer rows. Runs are also taken along
//! the columns of a matrix, and in half precision. This module reads no store.

use std::collections::{HashMap, HashSet};

use half::{bf16, f16};

/// The values in a run. Even in `bf16` they have about 70 bits that training has decided, so unrelated files do not share one.
const RUN: usize = 8;

/// A tensor contributes a run from each of this many equal parts.
const PARTS: usize = 8;

type Run = [f32; RUN];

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
pub(super) struct Fingerprint(Vec<u64>);

impl Fingerprint {
    /// Adds runs of a tensor. Values that training has not changed, and repeated ones such as zeros, identify no model.
    pub fn add(&mut self, tensor: &TrainedTensor<'_>) {
        self.add_runs(tensor, &|position| position);
        if let [rows @ (2..), columns @ (2..)] = *tensor.shape {
            self.add_runs(tensor, &|position| position % rows * columns + position / rows);
        }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        self.0.iter().flat_map(|hash| hash.to_le_bytes()).collect()
    }

    pub fn from_bytes(bytes: &[u8]) -> Self {
        Self(bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect())
    }

    /// Adds the first usable run of each part, reading the values in the order of `index_of`.
    fn add_runs(&mut self, tensor: &TrainedTensor<'_>, index_of: &dyn Fn(usize) -> usize) {
        let read = |values: &[f32], number: usize| -> Run {
            std::array::from_fn(|at| {
                values.get(index_of(number * RUN + at)).copied().unwrap_or(0.0)
            })
        };
        let runs = tensor.values.len() / RUN;
        for part in 0..PARTS {
            let found = (part * runs / PARTS..(part + 1) * runs / PARTS).find_map(|number| {
                let (run, start) = (read(tensor.values, number), read(tensor.start, number));
                let is_trained = run.iter().zip(start).all(|(value, before)| *value != before);
                (is_trained && is_varied(&run)).then_some(run)
            });
            let Some(run) = found else { continue };
            self.0.push(hash(&run));
            if !tensor.is_fine_tuned {
                let rounded = HALF_PRECISIONS.map(|round| run.map(round));
                self.0.extend(rounded.iter().filter(|run| is_varied(run)).map(hash));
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
        run.copy_within(1.., 0);
        run[RUN - 1] = f32::from_le_bytes(*bytes);
        found.extend(owners.remove(&hash(&run)));
    }
    found
}

/// Whether all values differ in size.
fn is_varied(run: &Run) -> bool {
    let mut sizes = run.map(|value| value.abs().to_bits());
    sizes.sort_unstable();
    sizes.is_sorted_by(|smaller, larger| smaller < larger)
}

/// Stored fingerprints depend on this function. It need not be cryptographic, because a crafted match only burdens its
/// author's job.
fn hash(run: &Run) -> u64 {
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
    fn values_that_others_may_hold_identify_no_model() {
        for values in [vec![0.0; 200], vec![0.5; 200], [0.1, -0.1].repeat(100), weights(1, 5)] {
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
