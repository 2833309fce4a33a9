//! Tests that records are sampled as the accountant assumes: independently, with equal probability, and afresh in every
//! round.
//!
//! Each node holds many copies of one background record, and one distinguishable record, the canary. The releases
//! (noisy sums) use a synthetic linear model, the probe model, with so little noise that the sum reveals which records
//! were sampled.

use statrs::distribution::{Binomial, Discrete, DiscreteCDF};
use tributary_data::Dataset;
use tributary_federation::error::SimulationError;

use super::moments::CorrelationSums;
use super::records::{Record, norm};
use super::report::Check;
use super::runner::{FAINT_NOISE_MULTIPLIER, Runner, Stream};
use super::setting::Setting;
use super::statistics::chi_square_upper_p;

/// Maximum number of nodes that have records in this check.
const NODES: usize = 4;

/// Expected number of sampled background records per node.
const EXPECTED_BATCH_SIZE: f64 = 12.0;

/// Minimum expected number of times that a canary is sampled, summed over all nodes and rounds of the check.
const MIN_CANARY_INCLUSIONS: f64 = 300.0;

/// Maximum number of rounds at any sampling rate.
const MAX_ROUNDS: u64 = 50_000;

/// Sampling rate to test if the job's own rate is 1.
const FALLBACK_SAMPLING_RATE: f64 = 0.5;

/// Minimum expected batches per bin of the chi-square test.
const MIN_EXPECTED_PER_BIN: f64 = 30.0;

/// The records sampled at one node in one release.
#[derive(Debug, Clone, Copy, Default)]
struct SampledUnits {
    background: u64,
    canary: bool,
}

impl Runner<'_> {
    /// Checks batch sizes, inclusion probability and independence.
    pub(super) fn check_sampling(
        &mut self,
        checks: &mut Vec<Check>,
    ) -> Result<(), SimulationError> {
        let q = match self.subject.release().parameters.sampling_rate {
            q if q < 1.0 => q,
            _ => FALLBACK_SAMPLING_RATE,
        };
        let background = (EXPECTED_BATCH_SIZE / q).ceil().clamp(20.0, 20_000.0) as usize;
        let honest = usize::from(self.subject.release().honest_survivors);
        let nodes = honest.min(NODES);
        let mut setting =
            self.subject.probe_setting(2 * NODES, background + 1, q, FAINT_NOISE_MULTIPLIER)?;
        let tables = (0..nodes).map(|node| table(&setting, node, background));
        let tables = tables.collect::<Result<Vec<_>, _>>()?;
        let record_shifts = shifts_per_record(&mut setting)?;
        let rounds_needed = (MIN_CANARY_INCLUSIONS / (q * nodes as f64)).ceil() as u64;
        let rounds = rounds_needed.max(self.effort.sampling).min(MAX_ROUNDS);

        let mut batch_size_counts = vec![0_u64; background + 1];
        let (mut undecodable_samples, mut canary_inclusions) = (0_u64, 0_u64);
        let (mut across_records, mut across_nodes, mut across_rounds) =
            (CorrelationSums::default(), CorrelationSums::default(), CorrelationSums::default());
        let mut previous_round = [SampledUnits::default(); NODES];
        let mean = q * background as f64;
        for round in 0..rounds {
            if round.is_multiple_of(256) {
                (self.progress)("sampling", round, rounds);
            }
            let seed = self.seed(Stream::Sampling, 0, round);
            let release = setting.release_sum(self.mechanism, &tables, seed)?;
            let release = setting.unrotate(&release);
            let mut current_round = [SampledUnits::default(); NODES];
            for node in 0..nodes {
                let Some(sampled) = decode_sample(&release, &record_shifts, node) else {
                    undecodable_samples += 1;
                    continue;
                };
                match batch_size_counts.get_mut(sampled.background as usize) {
                    Some(count) => *count += 1,
                    None => undecodable_samples += 1,
                }
                canary_inclusions += u64::from(sampled.canary);
                let (size, canary) = (sampled.background as f64 - mean, centred(sampled.canary, q));
                across_records.add(canary, size);
                if round > 0 {
                    across_rounds.add(previous_round[node].background as f64 - mean, size);
                    across_rounds.add(centred(previous_round[node].canary, q), canary);
                }
                if let Some(other) =
                    node.checked_sub(1).map(|other| current_round[other].background as f64)
                {
                    across_nodes.add(other - mean, size);
                }
                current_round[node] = sampled;
            }
            previous_round = current_round;
        }
        let draws = rounds * nodes as u64;
        checks.push(Check::within(
            "sampling.readable",
            undecodable_samples as f64,
            None,
            Some(0.0),
            format!("sums, out of {draws}, that match no possible sample of records"),
        ));
        let p = sizes_p(&batch_size_counts, background as u64, q);
        let description = format!("p-value of batch sizes against Poisson sampling at rate {q}");
        checks.push(Check::p_value("sampling.sizes", p, description));
        let p = included_p(canary_inclusions, draws, q);
        checks.push(Check::p_value(
            "sampling.inclusion",
            p,
            "p-value of how often a canary is sampled",
        ));
        let p = across_records.p_value();
        checks.push(Check::p_value(
            "sampling.records",
            p,
            "p-value: a canary is sampled independently of other records",
        ));
        let p = across_rounds.p_value();
        checks.push(Check::p_value(
            "sampling.rounds",
            p,
            "p-value: samples of successive rounds are independent",
        ));
        if nodes > 1 {
            checks.push(Check::p_value(
                "sampling.nodes",
                across_nodes.p_value(),
                "p-value: samples of different nodes are independent",
            ));
        }
        Ok(())
    }
}

/// Builds a node's table. Each background record sets the model input `node` to 1, and the canary sets the input
/// `NODES + node` to 1.
fn table(setting: &Setting, node: usize, background: usize) -> Result<Dataset, SimulationError> {
    let record = |input| Record::for_probe(2 * NODES, input, 1.0, false);
    let mut records = vec![record(node); background];
    records.push(record(NODES + node));
    setting.dataset(&records)
}

/// Returns, for every model input, what one record with that input set to 1 adds to the input's coordinate of the sum:
/// the clipped gradient at that coordinate, times the fixed-point scale.
fn shifts_per_record(setting: &mut Setting) -> Result<Vec<f64>, SimulationError> {
    let (scale, clip) = (setting.operation.scale(), setting.operation.clip_norm());
    let mut record_shifts = Vec::new();
    for input in 0..2 * NODES {
        let record = Record::for_probe(2 * NODES, input, 1.0, false);
        let gradient = setting.gradient(&record)?;
        let factor = (clip / norm(&gradient)).min(1.0);
        record_shifts.push(gradient.get(input).map_or(0.0, |g| scale * factor * g));
    }
    Ok(record_shifts)
}

/// Recovers a node's sample from a release. Returns `None` if no possible sample of records would give this sum.
fn decode_sample(release: &[f64], record_shifts: &[f64], node: usize) -> Option<SampledUnits> {
    let count = |input: usize| -> Option<u64> {
        let count = release.get(input)? / record_shifts.get(input)?;
        let rounded = count.round();
        // The rounding error of the per-record shift and the noise are both far below this tolerance.
        let is_whole_count = (count - rounded).abs() < 0.3 && rounded >= 0.0;
        is_whole_count.then_some(rounded as u64)
    };
    let canary = count(NODES + node)?;
    (canary <= 1).then_some(SampledUnits { background: count(node)?, canary: canary == 1 })
}

/// Returns the inclusion indicator (0 or 1) minus its expected value, the sampling rate `q`.
fn centred(included: bool, q: f64) -> f64 {
    f64::from(u8::from(included)) - q
}

/// Returns the chi-square p-value of the batch sizes against the binomial distribution. Adjacent sizes with small
/// expected counts share a bin.
fn sizes_p(counts: &[u64], background: u64, q: f64) -> f64 {
    let Ok(binomial) = Binomial::new(q, background) else { return 0.0 };
    let total = counts.iter().sum::<u64>() as f64;
    let mut bins: Vec<(f64, f64)> = Vec::new();
    let (mut expected, mut observed) = (0.0, 0.0);
    for (size, count) in counts.iter().enumerate() {
        expected += total * binomial.pmf(size as u64);
        observed += *count as f64;
        if expected >= MIN_EXPECTED_PER_BIN {
            bins.push((expected, observed));
            (expected, observed) = (0.0, 0.0);
        }
    }
    match bins.last_mut() {
        Some(last) => {
            last.0 += expected;
            last.1 += observed;
        }
        None => return 0.0,
    }
    let statistic = bins.iter().map(|(e, s)| (s - e).powi(2) / e).sum();
    chi_square_upper_p(statistic, (bins.len() as f64 - 1.0).max(1.0))
}

/// Returns the exact two-sided binomial p-value of `included` inclusions in `draws` draws at sampling rate `q`.
fn included_p(included: u64, draws: u64, q: f64) -> f64 {
    let Ok(binomial) = Binomial::new(q, draws) else { return 0.0 };
    let at_least = included.checked_sub(1).map_or(1.0, |below| binomial.sf(below));
    (2.0 * binomial.cdf(included).min(at_least)).min(1.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_sizes_are_tested_against_the_binomial_distribution() {
        let binomial = Binomial::new(0.25, 40).unwrap();
        let binomial_counts: Vec<u64> =
            (0..=40).map(|k| (4000.0 * binomial.pmf(k)).round() as u64).collect();
        assert!(sizes_p(&binomial_counts, 40, 0.25) > 0.9);
        assert!(sizes_p(&binomial_counts, 40, 0.3) < 1e-12);
        let mut fixed = vec![0; 41];
        fixed[10] = 4000;
        assert!(sizes_p(&fixed, 40, 0.25) < 1e-12);
        assert_eq!(sizes_p(&[0; 41], 40, 0.25), 0.0);
    }

    #[test]
    fn inclusion_p_value_is_two_sided() {
        assert!(included_p(250, 1000, 0.25) > 0.9);
        assert!(included_p(0, 1000, 0.25) < 1e-12 && included_p(1000, 1000, 0.25) < 1e-12);
    }

    #[test]
    fn decode_sample_accepts_only_whole_record_counts() {
        let record_shifts = [50.0; 2 * NODES];
        let mut release = [0.0; 2 * NODES + 1];
        (release[1], release[NODES + 1]) = (349.0, 52.0);
        let sampled = decode_sample(&release, &record_shifts, 1).unwrap();
        assert!(sampled.background == 7 && sampled.canary);
        // These sums imply 6.5 background records, -1 background record, two canaries, and half a canary.
        for (coordinate, impossible_sum) in
            [(1, 325.0), (1, -50.0), (NODES + 1, 100.0), (NODES + 1, 25.0)]
        {
            let mut changed = release;
            changed[coordinate] = impossible_sum;
            assert!(
                decode_sample(&changed, &record_shifts, 1).is_none(),
                "{coordinate} {impossible_sum}"
            );
        }
    }
}
