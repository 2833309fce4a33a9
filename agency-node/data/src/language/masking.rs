//! Token masking for masked language models (Devlin et al. 2019, "BERT", section 3.1). A fraction of the tokens is
//! selected for prediction. Of these, 80 % become the mask token, 10 % a random token, and 10 % are unchanged.
//!
//! The selection is a function of the token window (one record) and of a salt derived from the model's parameters, with
//! no other randomness. A record's gradient therefore depends only on that record and the parameters, yet different
//! tokens are masked in every round.

use aws_lc_rs::digest::{Context, SHA256};
use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};
use tributary_job::spec::masked_token_count;

use crate::language::tokens::{PADDING, read_token};

/// A per-round value. The random seed for masking a token window is derived from this value and the window's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Salt([u8; 32]);

impl Salt {
    /// Derives the salt from a model's parameters. It changes whenever any bit of them does.
    pub fn from_parameters(parameters: &[f32]) -> Self {
        let mut hash = Hash::new("tributary/masking/parameters/v1");
        hash.add(parameters);
        Self(hash.finish())
    }

    /// Returns a constant salt, so that evaluations of different models mask the same tokens.
    pub fn fixed() -> Self {
        Self([0; 32])
    }

    /// Uses a random key as the salt.
    pub fn from_key(key: [u8; 32]) -> Self {
        Self(key)
    }

    /// Derives a random seed for a row. `purpose` is a domain separator.
    pub fn row_seed(&self, purpose: &str, row: &[f32]) -> [u8; 32] {
        let mut hash = Hash::new(purpose);
        hash.context.update(&self.0);
        hash.add(row);
        hash.finish()
    }
}

/// Returns a hash that identifies a record by its values.
pub fn fingerprint(record: &[f32]) -> [u8; 32] {
    let mut hash = Hash::new("tributary/masking/record/v1");
    hash.add(record);
    hash.finish()
}

/// A window with masked tokens.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct MaskedWindow {
    /// The model's input tokens, without padding.
    pub tokens: Vec<u32>,
    /// The position and original token of each prediction target. Empty if the window has no maskable token.
    pub targets: Vec<(usize, u32)>,
}

/// Selects the fraction `share` of a row's maskable tokens for prediction, and masks them by the 80/10/10 rule. Padding
/// and input-only tokens, which the row stores as negative values, are not maskable. The row holds a window followed by
/// the mask token's ID. Returns `None` unless the window consists of vocabulary tokens followed by padding.
pub fn mask(row: &[f32], vocabulary: usize, share: f64, salt: &Salt) -> Option<MaskedWindow> {
    let (last, window) = row.split_last()?;
    let (mask, _) = read_token(*last, vocabulary).filter(|(_, maskable)| *maskable)?;
    let mut tokens = unmasked_tokens(row, vocabulary)?;
    let mut maskable: Vec<usize> =
        (0..tokens.len()).filter(|position| window[*position] >= 0.0).collect();
    let mut rng = ChaCha20Rng::from_seed(salt.row_seed("tributary/masking/window/v1", row));
    // A partial Fisher-Yates shuffle.
    let count = masked_token_count(share, maskable.len());
    for i in 0..count {
        let other = i + sample_below(&mut rng, maskable.len() - i);
        maskable.swap(i, other);
    }
    let mut targets = Vec::with_capacity(count);
    for position in maskable.into_iter().take(count) {
        let token = tokens[position];
        targets.push((position, token));
        tokens[position] = match sample_below(&mut rng, 10) {
            0..8 => mask,
            8 => sample_other_token(&mut rng, vocabulary, [token, mask]).unwrap_or(mask),
            _ => token,
        };
    }
    Some(MaskedWindow { tokens, targets })
}

/// Returns a row's tokens without masking, or `None` for an invalid window as in [`mask`].
pub fn unmasked_tokens(row: &[f32], vocabulary: usize) -> Option<Vec<u32>> {
    let (_, window) = row.split_last()?;
    let tokens = window.iter().map_while(|value| read_token(*value, vocabulary));
    let tokens: Vec<u32> = tokens.map(|(token, _)| token).collect();
    let mut rest = window.iter().skip(tokens.len());
    rest.all(|value| *value == PADDING).then_some(tokens)
}

/// Samples a token other than `a` and `b`, if the vocabulary has one.
fn sample_other_token(rng: &mut ChaCha20Rng, vocabulary: usize, [a, b]: [u32; 2]) -> Option<u32> {
    let excluded = if a == b { 1 } else { 2 };
    let others = vocabulary.checked_sub(excluded).filter(|others| *others > 0)?;
    let mut token = sample_below(rng, others) as u32;
    // Shift the sample past the excluded token IDs.
    token += u32::from(token >= a.min(b));
    if a != b {
        token += u32::from(token >= a.max(b));
    }
    Some(token)
}

/// Samples uniformly from `0..count`, up to a bias of `count / 2^64`.
fn sample_below(rng: &mut ChaCha20Rng, count: usize) -> usize {
    ((u128::from(rng.next_u64()) * count as u128) >> 64) as usize
}

/// SHA-256 over the bits of numbers.
struct Hash {
    context: Context,
}

impl Hash {
    fn new(purpose: &str) -> Self {
        let mut context = Context::new(&SHA256);
        context.update(purpose.as_bytes());
        Self { context }
    }

    fn add(&mut self, values: &[f32]) {
        let mut bytes = [0; 4096];
        for part in values.chunks(bytes.len() / 4) {
            for (to, value) in bytes.chunks_exact_mut(4).zip(part) {
                to.copy_from_slice(&value.to_le_bytes());
            }
            self.context.update(&bytes[..part.len() * 4]);
        }
    }

    fn finish(self) -> [u8; 32] {
        let mut out = [0; 32];
        out.copy_from_slice(self.context.finish().as_ref());
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::language::tokens::input_only_token;

    const MASK: u32 = 50;

    /// Twenty tokens, of which the first and the last are input-only, and four positions of padding.
    fn row(first: u32) -> Vec<f32> {
        let mut row: Vec<f32> = (0..20).map(|i| ((first + i * 7) % 50) as f32).collect();
        row[0] = input_only_token(first % 50);
        row[19] = input_only_token(3);
        row.resize(24, PADDING);
        row.push(MASK as f32);
        row
    }

    #[test]
    fn targets_are_masked_replaced_or_unchanged_at_80_10_10() {
        let (mut masked, mut changed, mut unchanged) = (0, 0, 0);
        for i in 0..2000 {
            let row = row(i);
            let MaskedWindow { tokens, targets } =
                mask(&row, 51, 0.15, &Salt::from_parameters(&[i as f32])).unwrap();
            assert_eq!(
                (tokens.len(), targets.len()),
                (20, 3),
                "the targets are 15 % of the 18 maskable tokens"
            );
            let target_positions: std::collections::BTreeSet<_> =
                targets.iter().map(|(at, _)| *at).collect();
            assert!(
                target_positions.len() == 3
                    && !target_positions.contains(&0)
                    && !target_positions.contains(&19)
            );
            for (position, token) in targets {
                assert_eq!(token as f32, row[position]);
                match tokens[position] {
                    MASK => masked += 1,
                    found if found == token => unchanged += 1,
                    _ => changed += 1,
                }
            }
            let mut kept = (0..20).filter(|at| !target_positions.contains(at));
            assert!(kept.all(|at| read_token(row[at], 51).unwrap().0 == tokens[at]));
        }
        assert_eq!(masked + changed + unchanged, 6000);
        assert!((4650..4950).contains(&masked), "{masked}");
        assert!(
            (500..700).contains(&changed) && (500..700).contains(&unchanged),
            "{changed} {unchanged}"
        );
    }

    #[test]
    fn masking_is_determined_by_window_and_parameters() {
        let parameters: Vec<f32> = (0..3000).map(|i| i as f32 / 7.0).collect();
        let mask_row = |row: &[f32], salt: &Salt| mask(row, 51, 0.3, salt).unwrap();
        let (first_row, salt) = (row(1), Salt::from_parameters(&parameters));
        assert_eq!(
            mask_row(&first_row, &salt),
            mask_row(&first_row, &Salt::from_parameters(&parameters))
        );
        let mut changed_parameters = parameters.clone();
        changed_parameters[2999] = -changed_parameters[2999];
        assert_ne!(salt, Salt::from_parameters(&changed_parameters));
        // The masked positions nearly always change with the parameters and with the window.
        let target_positions = |row: &[f32], salt: &Salt| -> Vec<usize> {
            mask_row(row, salt).targets.iter().map(|(at, _)| *at).collect()
        };
        let rows: Vec<_> = (0..40).map(row).collect();
        let unchanged_across_parameters = rows
            .iter()
            .filter(|row| {
                target_positions(row, &salt)
                    == target_positions(row, &Salt::from_parameters(&changed_parameters))
            })
            .count();
        let unchanged_across_windows = rows
            .windows(2)
            .filter(|two| target_positions(&two[0], &salt) == target_positions(&two[1], &salt))
            .count();
        assert!(
            unchanged_across_parameters < 3 && unchanged_across_windows < 3,
            "{unchanged_across_parameters} {unchanged_across_windows}"
        );
        assert_eq!(mask_row(&first_row, &Salt::fixed()), mask_row(&first_row, &Salt::fixed()));
    }

    #[test]
    fn invalid_window_is_rejected_and_separators_are_never_targets() {
        let salt = Salt::fixed();
        let mask_row = |row: &[f32]| mask(row, 51, 0.15, &salt);
        // The vocabulary has the tokens 0 to 50. The value -53 encodes 51 as an input-only token.
        for bad in [f32::NAN, f32::INFINITY, f32::NEG_INFINITY, 51.0, 0.5, -2.5, -53.0, PADDING] {
            let mut row = row(1);
            row[4] = bad;
            assert_eq!(mask_row(&row), None, "{bad}");
            row[4] = 1.0;
            row[24] = bad;
            assert_eq!(mask_row(&row), None, "{bad} as the mask token's ID");
        }
        assert_eq!(mask_row(&[]), None);
        let empty = mask_row(&[PADDING, PADDING, 50.0]).unwrap();
        assert_eq!(empty, MaskedWindow::default());
        let separators =
            mask_row(&[input_only_token(3), input_only_token(4), PADDING, 50.0]).unwrap();
        assert_eq!((separators.tokens, separators.targets), (vec![3, 4], vec![]));
        // In the smallest possible vocabulary, only the mask token can replace a token.
        for i in 0..50 {
            let two = mask(&[0.0, 1.0], 2, 0.5, &Salt::from_parameters(&[i as f32])).unwrap();
            assert!(two.targets == [(0, 0)] && two.tokens[0] <= 1);
        }
    }
}
