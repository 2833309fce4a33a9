//! Classification metrics: accuracy, log-loss and, for binary models, AUC.
//!
//! A metric computed on real records is as confidential as any other statistic of those records. The caller decides
//! whether to disclose it.

use crate::numerics::softmax;

/// Whether a label is beyond the classes of a model with so many outputs: see
/// [`DataSpec::for_scoring`](tributary_job::spec::DataSpec::for_scoring). Accuracy counts such a record as an error. The
/// loss and the AUC, which are undefined for it, leave it out.
pub fn is_unlisted(label: f32, outputs: usize) -> bool {
    label >= outputs.max(2) as f32
}

/// Returns the predicted class and its probability, or `None` if a probability is NaN. A single probability is that of
/// class 1, which is predicted from 0.5 on. Of several, the first wins a tie.
pub fn predicted_class(probabilities: &[f32]) -> Option<(usize, f32)> {
    match *probabilities {
        _ if probabilities.iter().any(|p| p.is_nan()) => None,
        [p] => Some(if p >= 0.5 { (1, p) } else { (0, 1.0 - p) }),
        _ => probabilities.iter().copied().enumerate().rev().max_by(|a, b| a.1.total_cmp(&b.1)),
    }
}

/// Area under the ROC curve: the probability that a positive scores above a negative, ties counting
/// one half (Mann-Whitney U, exact, with averaged ranks). `None` if either class is absent, the
/// lengths differ, or a score is NaN. Labels above 0.5 are positive.
pub fn auc(scores: &[f32], labels: &[f32]) -> Option<f64> {
    if scores.len() != labels.len() || scores.iter().any(|s| s.is_nan()) {
        return None;
    }
    let listed = scores.iter().zip(labels).filter(|(_, y)| !is_unlisted(**y, 1));
    let mut pairs: Vec<(f32, bool)> = listed.map(|(s, y)| (*s, *y > 0.5)).collect();
    pairs.sort_unstable_by(|a, b| a.0.total_cmp(&b.0));
    let positives = pairs.iter().filter(|(_, y)| *y).count() as u64;
    let negatives = pairs.len() as u64 - positives;
    if positives == 0 || negatives == 0 {
        return None;
    }
    // Twice U, in integers: each positive record adds 2 per negative record with a lower score, and 1 per negative
    // record with the same score.
    let (mut twice_u, mut negatives_below) = (0u128, 0u64);
    for tied in pairs.chunk_by(|a, b| a.0 == b.0) {
        let tied_positives = tied.iter().filter(|(_, y)| *y).count() as u64;
        let tied_negatives = tied.len() as u64 - tied_positives;
        twice_u += u128::from(tied_positives) * u128::from(2 * negatives_below + tied_negatives);
        negatives_below += tied_negatives;
    }
    Some(twice_u as f64 / (2.0 * positives as f64 * negatives as f64))
}

/// Returns the fraction of correct predictions, where a probability of at least 0.5 predicts the positive class.
/// Returns `None` for no records or differing lengths. A NaN counts as incorrect.
pub fn accuracy(probabilities: &[f32], labels: &[f32]) -> Option<f64> {
    if probabilities.len() != labels.len() || labels.is_empty() {
        return None;
    }
    let is_correct =
        |(p, y): &(&f32, &f32)| !p.is_nan() && !is_unlisted(**y, 1) && (**p >= 0.5) == (**y > 0.5);
    let count = probabilities.iter().zip(labels).filter(is_correct).count();
    Some(count as f64 / labels.len() as f64)
}

/// Mean binary cross-entropy in nats, with probabilities clamped to `[1e-7, 1 - 1e-7]`. `None` for no
/// records, differing lengths, or a NaN.
pub fn log_loss(probabilities: &[f32], labels: &[f32]) -> Option<f64> {
    if probabilities.len() != labels.len() || labels.is_empty() {
        return None;
    }
    let loss = |(p, y): (&f32, &f32)| {
        let (p, y) = (f64::from(*p).clamp(1e-7, 1.0 - 1e-7), f64::from(*y));
        -(y * p.ln() + (1.0 - y) * (1.0 - p).ln())
    };
    let listed = probabilities.iter().zip(labels).filter(|(_, y)| !is_unlisted(**y, 1));
    let mean = listed.clone().map(loss).sum::<f64>() / listed.count() as f64;
    (!mean.is_nan()).then_some(mean)
}

/// Returns the fraction of records whose true class has the largest probability; the first class wins a tie. Each
/// record has a row of `classes` probabilities. Returns `None` for no records or mismatched lengths. A row with a NaN,
/// or a label that is not a class, counts as incorrect.
pub fn class_accuracy(probabilities: &[f32], classes: usize, labels: &[f32]) -> Option<f64> {
    let is_correct = |(row, y): (&[f32], &f32)| {
        predicted_class(row).is_some_and(|(class, _)| softmax::class(*y, classes) == Some(class))
    };
    let count =
        labelled_rows(probabilities, classes, labels)?.filter(|pair| is_correct(*pair)).count();
    Some(count as f64 / labels.len() as f64)
}

/// Returns the mean cross-entropy in nats from rows of `classes` probabilities, each clamped to at least 1e-7. Returns
/// `None` for no records of a listed class, mismatched lengths, an invalid label, or a NaN.
pub fn class_log_loss(probabilities: &[f32], classes: usize, labels: &[f32]) -> Option<f64> {
    let (mut total, mut records) = (0.0, 0.0);
    let rows = labelled_rows(probabilities, classes, labels)?;
    for (row, y) in rows.filter(|(_, y)| !is_unlisted(**y, classes)) {
        records += 1.0;
        let p = f64::from(row[softmax::class(*y, classes)?]);
        total -= if p.is_nan() { p } else { p.max(1e-7).ln() };
    }
    let mean: f64 = total / records;
    (!mean.is_nan()).then_some(mean)
}

fn labelled_rows<'a>(
    probabilities: &'a [f32],
    classes: usize,
    labels: &'a [f32],
) -> Option<impl Iterator<Item = (&'a [f32], &'a f32)>> {
    if classes == 0 || labels.is_empty() || probabilities.len() != labels.len() * classes {
        return None;
    }
    Some(probabilities.chunks_exact(classes).zip(labels))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn binary_metrics_match_worked_examples() {
        let labels = [0.0, 0.0, 1.0, 1.0];
        assert_eq!(auc(&[0.1, 0.4, 0.35, 0.8], &labels), Some(0.75));
        assert_eq!(auc(&[0.1, 0.2, 0.3, 0.4], &labels), Some(1.0));
        assert_eq!(auc(&[0.4, 0.3, 0.2, 0.1], &labels), Some(0.0));
        assert_eq!(auc(&[0.5; 4], &labels), Some(0.5));
        assert_eq!(auc(&[0.0, -0.0, 0.0, 1.0], &labels), Some(0.75), "-0 ties with 0");
        assert_eq!(accuracy(&[0.1, 0.6, 0.5, 0.4], &labels), Some(0.5));
        let expected = -(0.9f64.ln() + 0.2f64.ln()) / 2.0;
        assert!((log_loss(&[0.1, 0.2], &[0.0, 1.0]).unwrap() - expected).abs() < 1e-7);
        // Clamping limits a record's loss to -ln(1e-7), which is about 16.1.
        assert!(log_loss(&[0.0, 1.0], &[1.0, 0.0]).unwrap() < 17.0);
    }

    #[test]
    fn multiclass_metrics_match_worked_examples() {
        let p = [0.2, 0.5, 0.3, 0.4, 0.4, 0.2, 0.1, 0.1, 0.8];
        assert_eq!(class_accuracy(&p, 3, &[1.0, 0.0, 0.0]), Some(2.0 / 3.0));
        assert_eq!(
            class_accuracy(&p, 3, &[1.0, 1.0, 2.0]),
            Some(2.0 / 3.0),
            "the first class wins a tie"
        );
        let expected = -(0.5f64.ln() + 0.4f64.ln() + 0.1f64.ln()) / 3.0;
        assert!((class_log_loss(&p, 3, &[1.0, 0.0, 0.0]).unwrap() - expected).abs() < 1e-6);
        assert!(class_log_loss(&[0.0, 1.0], 2, &[0.0]).unwrap() < 17.0);
        let broken = [f32::NAN, 1.0];
        assert_eq!(class_accuracy(&broken, 2, &[1.0]), Some(0.0));
        assert_eq!(class_log_loss(&broken, 2, &[0.0]), None);
        assert_eq!(class_accuracy(&[0.5, 0.5], 2, &[2.0]), Some(0.0));
        for (p, labels) in [(&[][..], &[][..]), (&[0.1, 0.9], &[0.0, 1.0])] {
            assert_eq!(class_accuracy(p, 2, labels), None);
            assert_eq!(class_log_loss(p, 2, labels), None);
        }
        assert_eq!(class_log_loss(&[0.5, 0.5], 2, &[2.0]), None);
    }

    #[test]
    fn an_unlisted_label_is_an_error_and_has_no_loss() {
        let (p, labels) = ([0.7, 0.9, 0.6], [0.0, 1.0, 77.0]);
        assert_eq!((accuracy(&p, &labels), auc(&p, &labels)), (Some(1.0 / 3.0), Some(1.0)));
        assert_eq!(log_loss(&p, &labels), log_loss(&p[..2], &labels[..2]));
        let p = [0.8, 0.2, 0.3, 0.7];
        assert_eq!(class_accuracy(&p, 2, &[0.0, 2.0]), Some(0.5));
        assert_eq!(class_log_loss(&p, 2, &[0.0, 2.0]), class_log_loss(&p[..2], 2, &[0.0]));
    }

    #[test]
    fn undefined_metrics_are_none() {
        assert_eq!(auc(&[0.1, 0.2], &[1.0, 1.0]), None);
        assert_eq!(auc(&[f32::NAN, 0.2], &[1.0, 0.0]), None);
        assert_eq!(auc(&[0.1], &[1.0, 0.0]), None);
        assert_eq!(accuracy(&[], &[]), None);
        assert_eq!(log_loss(&[], &[]), None);
        assert_eq!(log_loss(&[f32::NAN], &[1.0]), None);
        assert_eq!(accuracy(&[f32::NAN, f32::NAN], &[1.0, 0.0]), Some(0.0));
    }

    proptest! {
        #[test]
        fn auc_is_the_fraction_of_ordered_pairs(pairs in
            proptest::collection::vec((0u8..6, any::<bool>()), 2..40)) {
            let scores: Vec<f32> = pairs.iter().map(|(s, _)| f32::from(*s)).collect();
            let labels: Vec<f32> = pairs.iter().map(|(_, y)| f32::from(u8::from(*y))).collect();
            // `total` counts the pairs of a positive and a negative record, and `twice` those in which the positive
            // record scores higher. Both counts are doubled, so that a tie can add half a pair.
            let (mut twice, mut total) = (0u32, 0u32);
            for (s, y) in &pairs {
                for (t, z) in &pairs {
                    if *y && !z {
                        total += 2;
                        twice += match s.cmp(t) {
                            std::cmp::Ordering::Greater => 2,
                            std::cmp::Ordering::Equal => 1,
                            std::cmp::Ordering::Less => 0,
                        };
                    }
                }
            }
            let expected = (total > 0).then(|| f64::from(twice) / f64::from(total));
            match (auc(&scores, &labels), expected) {
                (Some(a), Some(b)) => prop_assert!((a - b).abs() < 1e-12),
                (a, b) => prop_assert_eq!(a, b),
            }
        }
    }
}
