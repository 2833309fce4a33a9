//! An independent implementation of the loss for each label type.

use super::log_sum_exp;

/// The type of label on which a network is trained.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum LabelKind {
    /// Binary or multiclass labels.
    Classes,
    /// Binary labels, with the given weight for negatives and weight 1 for positives.
    Weighted(f64),
    /// A standardised number. The loss is the squared error divided by 8.
    Number,
    /// A count with Poisson loss. The label's second value is the offset, which is the log of the record's expected
    /// count at the mean rate.
    Count,
}

impl LabelKind {
    /// Number of values per label.
    pub(crate) fn width(self) -> usize {
        if self == Self::Count { 2 } else { 1 }
    }

    /// Returns one record's loss from its logits, up to an additive constant.
    pub(super) fn loss(self, logits: &[f64], label: &[f32]) -> f64 {
        let (z, observed) = (logits[0], f64::from(label[0]));
        match self {
            Self::Number => (z - observed) * (z - observed) / 8.0,
            Self::Count => {
                let log_expected_count = z + f64::from(label[1]);
                log_expected_count.exp() - observed * log_expected_count
            }
            Self::Weighted(negative_weight) => {
                let weight = if observed == 1.0 { 1.0 } else { negative_weight };
                weight * Self::Classes.loss(logits, label)
            }
            Self::Classes if logits.len() == 1 => {
                z.max(0.0) + (-z.abs()).exp().ln_1p() - observed * z
            }
            Self::Classes => log_sum_exp(logits) - logits[label[0] as usize],
        }
    }
}
