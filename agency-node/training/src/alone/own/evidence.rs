//! Keeps an adapted prediction near the shared model's where the agency has too few cases to correct it.
//!
//! The *evidence* about an output is a share from 0 to 1. The regression's probability counts with that share, and the shared
//! model's with the rest. So neither the weight of the shared model nor an overconfident regression can erase a rare outcome.

use crate::numerics::softmax::softmax;
use crate::numerics::target::sigmoid;

/// The number of cases from which the regression alone decides. Their rate then has a relative error of about a third.
pub const ENOUGH_CASES: usize = 10;

/// From this probability on, the shared model expects a record to be a case of a class. Smaller ones add up to many cases even
/// where there is none.
const CONFIDENT: f32 = 0.9;

/// From this share of the records on, wrongly expected cases are no outliers: the agency has another code for the class.
const MIN_CONTRADICTED_SHARE: f32 = 0.02;

/// The floor of probabilities, which keeps their logarithms finite.
const MIN_PROBABILITY: f32 = 1e-20;

/// Returns the evidence about each of a task's shared outputs, or nothing if it is complete for all. `records` has each
/// labelled record's shared logits and its label.
pub(super) fn measure<'a>(
    outputs: usize,
    records: impl Iterator<Item = (&'a [f32], u32)>,
) -> Vec<f32> {
    let cases = match outputs {
        0 => Vec::new(),
        1 => vec![count_rarer_answer(records.map(|(_, label)| label))],
        _ => count_for_classes(outputs, records),
    };
    let to_share = |cases: f32| (cases / ENOUGH_CASES as f32).min(1.0);
    let evidence = Vec::from_iter(cases.into_iter().map(to_share));
    if evidence.iter().all(|share| *share >= 1.0) { Vec::new() } else { evidence }
}

/// Moves a record's `logits` towards the `shared` ones, as far as the `evidence` is incomplete. The agency's own classes follow
/// the shared ones in `logits`.
pub(super) fn restore_shared(evidence: &[f32], shared: &[f32], logits: &mut [f32]) {
    match (evidence, shared, logits) {
        ([], ..) => {}
        ([share], [shared], [logit]) => {
            let [yes, no] =
                [1.0, -1.0].map(|sign| mix(*share, sigmoid(sign * *logit), sigmoid(sign * shared)));
            *logit = yes.max(MIN_PROBABILITY).ln() - no.max(MIN_PROBABILITY).ln();
        }
        (_, _, logits) => restore_classes(evidence, shared, logits),
    }
}

fn mix(share: f32, own: f32, shared: f32) -> f32 {
    share * own + (1.0 - share) * shared
}

fn count_rarer_answer(labels: impl Iterator<Item = u32>) -> f32 {
    let mut counts = [0_usize; 2];
    labels.for_each(|label| counts[usize::from(label == 1)] += 1);
    counts[0].min(counts[1]) as f32
}

/// Counts for each class the cases of all classes that are at most as frequent, or the cases that the shared model expects of
/// them if those are more. Many rare classes together show how the agency codes. A class without any case has no evidence,
/// because the agency may only not have seen one yet, unless the shared model expects it of many records that have other labels.
fn count_for_classes<'a>(
    classes: usize,
    records: impl Iterator<Item = (&'a [f32], u32)>,
) -> Vec<f32> {
    let (mut cases, mut expected) = (vec![0_usize; classes], vec![0.0_f32; classes]);
    for (logits, label) in records {
        if let Some(count) = cases.get_mut(label as usize) {
            *count += 1;
        }
        let confident = expected
            .iter_mut()
            .zip(to_probabilities(logits))
            .filter(|(_, share)| *share >= CONFIDENT);
        confident.for_each(|(sum, share)| *sum += share);
    }
    let count_up_to = |most: usize| {
        let rare = || cases.iter().zip(&expected).filter(move |(count, _)| **count <= most);
        let observed: usize = rare().map(|(count, _)| count).sum();
        rare().map(|(_, expected)| expected).sum::<f32>().max(observed as f32)
    };
    let totals = Vec::from_iter((0..ENOUGH_CASES).map(count_up_to));
    let contradicted =
        (MIN_CONTRADICTED_SHARE * cases.iter().sum::<usize>() as f32).max(ENOUGH_CASES as f32);
    let evidence = |(count, expected): (&usize, &f32)| match count {
        0 if *expected < contradicted => 0.0,
        _ => totals.get(*count).copied().unwrap_or(*count as f32),
    };
    cases.iter().zip(&expected).map(evidence).collect()
}

/// Gives each class with incomplete evidence a mixture of its two probabilities. The other classes divide the
/// rest in their own proportions.
fn restore_classes(evidence: &[f32], shared: &[f32], logits: &mut [f32]) {
    let (own, shared) = (to_probabilities(logits), to_probabilities(shared));
    let blend = |(at, own): (usize, &f32)| {
        let share = evidence.get(at).filter(|share| **share < 1.0)?;
        Some(mix(*share, *own, *shared.get(at)?))
    };
    let blended = Vec::from_iter(own.iter().enumerate().map(blend));
    let rest = (1.0 - blended.iter().flatten().sum::<f32>()).max(f32::EPSILON);
    let others = own.iter().zip(&blended).filter(|(_, blended)| blended.is_none());
    let own_rest: f32 = others.map(|(own, _)| own).sum();
    for ((logit, own), blended) in logits.iter_mut().zip(&own).zip(blended) {
        *logit = blended.unwrap_or_else(|| own / own_rest * rest).max(MIN_PROBABILITY).ln();
    }
}

fn to_probabilities(logits: &[f32]) -> Vec<f32> {
    let mut probabilities = logits.to_vec();
    softmax(&mut probabilities);
    probabilities.iter_mut().for_each(|value| *value = value.max(MIN_PROBABILITY));
    probabilities
}
