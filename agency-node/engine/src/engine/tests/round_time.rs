//! Tests that the amount of work in a round that samples records does not depend on which or how many are drawn, even
//! if the trainer caches records. Otherwise the round's duration would leak information about the sample.

use std::sync::{Arc, Mutex};

use tributary_data::Dataset;
use tributary_dp::SecretRng;
use tributary_training::cache::{CacheStatus, RecordCache};
use tributary_training::{Batch, BuiltInTrainer, ClippedSum, Rows, Trainer, TrainerError};

use super::stopping::CertifiedProgress;
use crate::budget_ledger::BudgetLedger;
use crate::engine::Engine;
use crate::engine::constant_time::compute_padding;
use crate::fixtures::{Federation, JOB};

const TABLE_ROWS: usize = 992;

/// The rows that a tenth of the 1,000 declared records exceeds with a probability of at most 1e-9.
const PADDED_ROWS: u64 = 161;

/// A trainer's cache, in which each record counts as one byte, and the number of lookups.
type SharedCache = Arc<Mutex<(RecordCache<u32, ()>, u64)>>;

/// A trainer that looks up every row in a cache, like a trainer that caches the activations of frozen layers.
struct CachingTrainer {
    inner: BuiltInTrainer,
    shared: SharedCache,
    allows_writes: bool,
}

impl CachingTrainer {
    fn look_up(&self, rows: Rows<'_>) {
        let (cache, lookups) = &mut *self.shared.lock().unwrap();
        for row in rows.values().chunks(rows.width()) {
            *lookups += 1;
            if cache.get(&row[0].to_bits(), |()| ()).is_none() && self.allows_writes {
                cache.insert(row[0].to_bits(), (), 1);
            }
        }
    }
}

impl Trainer for CachingTrainer {
    fn name(&self) -> &'static str {
        "caching"
    }
    fn dimension(&self) -> usize {
        self.inner.dimension()
    }
    fn outputs(&self) -> usize {
        self.inner.outputs()
    }
    fn clipped_gradient_sum(
        &mut self,
        parameters: &[f32],
        batch: &Batch<'_>,
        clip_norm: f64,
    ) -> Result<ClippedSum, TrainerError> {
        self.look_up(batch.rows());
        self.inner.clipped_gradient_sum(parameters, batch, clip_norm)
    }
    fn gradient_sum(&mut self, p: &[f32], b: &Batch<'_>) -> Result<Vec<f64>, TrainerError> {
        self.inner.gradient_sum(p, b)
    }
    fn predict(&mut self, parameters: &[f32], rows: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.look_up(rows);
        self.inner.predict(parameters, rows)
    }
    fn cache_status(&mut self) -> Result<Option<CacheStatus>, TrainerError> {
        Ok(Some(self.shared.lock().unwrap().0.status()))
    }
    fn allow_cache_writes(&mut self, allowed: bool) {
        self.allows_writes = allowed;
    }
}

/// Runs six rounds and returns, for each, the number of rows, including padding, that the first agency's trainer
/// processed, and the number of cache misses. The cache holds `capacity` records and is cleared before round `restart`.
/// Every call draws different samples.
fn measure_work(capacity: usize, training_settings: &str, restart: Option<u32>) -> Vec<(u64, u64)> {
    let job = JOB
        .replace("max = 10.0", "max = 1000.0, scaling = \"unit\"")
        .replace("hidden = []", "hidden = [64]")
        .replace("rounds = 3", &format!("rounds = 6\n{training_settings}"))
        .replace("sampling_rate = 0.5", "sampling_rate = 0.1");
    let rows: String = (0..TABLE_ROWS).map(|row| format!("{row},{}\n", row % 2)).collect();
    measure_job(&job, &rows, capacity, restart)
}

fn measure_job(job: &str, rows: &str, capacity: usize, restart: Option<u32>) -> Vec<(u64, u64)> {
    let tables = vec![format!("x,y\n{rows}"); 5];
    let mut federation = Federation::with_declared_records(1000, job, tables);
    let shared = SharedCache::new(Mutex::new((RecordCache::new(capacity), 0)));
    let (mut setup, trainer_cache) = (federation.setup(0), shared.clone());
    setup.trainers = Arc::new(move |job, _| {
        let (model, data) = (&job.spec().model, &job.spec().data);
        let (inner, shared) = (BuiltInTrainer::from_spec(model, data), trainer_cache.clone());
        Ok(Box::new(CachingTrainer { inner, shared, allows_writes: true }))
    });
    federation.engines[0] =
        Engine::new(setup, BudgetLedger::replay(&federation.ledger_entries(0)).unwrap());
    let mut federation = federation.accepted();
    let epoch = federation.agree_keys(1);
    let mut certified = CertifiedProgress::initial(&federation);
    let counters = || {
        let (cache, lookups) = &*shared.lock().unwrap();
        (*lookups, cache.status().misses)
    };
    let round = |number| {
        if restart == Some(number) {
            shared.lock().unwrap().0 = RecordCache::new(capacity);
        }
        let before = counters();
        certified.run_round(&mut federation, &epoch, 0, false);
        let after = counters();
        (after.0 - before.0, after.1 - before.1)
    };
    (0..6).map(round).collect()
}

#[test]
fn the_work_of_each_round_is_the_same_for_all_samples() {
    for (capacity, training_settings) in
        [(2000, ""), (512, ""), (0, ""), (512, "calibration_rounds = 3")]
    {
        let first_run = measure_work(capacity, training_settings, None);
        for _ in 0..2 {
            assert_eq!(
                measure_work(capacity, training_settings, None),
                first_run,
                "{capacity} {training_settings}"
            );
        }
        // A round pads each of two strata to at most `PADDED_ROWS`, and filling the cache adds at most 256 rows.
        assert!(
            first_run.iter().all(|(rows, _)| (PADDED_ROWS..=2 * PADDED_ROWS + 256).contains(rows)),
            "{first_run:?}"
        );
        // By the last round, the cache holds as many records as it can.
        let (_, last_misses) = first_run[5];
        match capacity {
            2000 => assert_eq!(last_misses, 0),
            // The padding bound: five standard deviations above the expected sample size of 48, which is a tenth of the
            // 480 uncached rows.
            512 => assert_eq!(last_misses, 82),
            _ => assert_eq!(last_misses, PADDED_ROWS),
        }
    }
}

#[test]
fn a_round_computes_as_many_rows_for_every_table_within_the_declared_count() {
    let job = JOB
        .replace("rounds = 3", "rounds = 6")
        .replace("sampling_rate = 0.5", "sampling_rate = 0.1");
    // The cache has no room, which the first training round finds out.
    let computed = |rows| measure_job(&job, &"1,1\n".repeat(rows), 0, None)[5].0;
    assert_eq!([1, 700, 1000].map(computed), [PADDED_ROWS; 3]);
    assert_eq!(computed(1001), 256);
}

#[test]
fn a_lost_cache_is_filled_again_from_the_first_row() {
    let work = measure_work(2000, "", Some(3));
    assert_eq!(work[3..], work[..3]);
}

#[test]
fn persons_with_rows_inside_and_outside_the_cache_are_padded_in_both() {
    let text = JOB
        .replace("mode = \"record\"", "mode = \"person\"")
        .replace("[data]", "[data]\nperson_column = \"who\"");
    let job = Federation::new(&text).job;
    let (model, spec) = (&job.spec().model, &job.spec().data);
    // Each person has one of the first five rows, and one of the last five.
    let rows: String = (0..10).map(|row| format!("{row},{},p{}\n", row % 2, row % 5)).collect();
    let (data, _) = Dataset::read_tolerant(format!("x,y,who\n{rows}").as_bytes(), spec).unwrap();
    // A stratum is a range of rows that is padded separately: the cached rows, or the uncached rows.
    for stratum in [0..5, 5..10] {
        let shared = SharedCache::new(Mutex::new((RecordCache::new(10), 0)));
        let inner = BuiltInTrainer::from_spec(model, spec);
        let mut trainer = CachingTrainer { inner, shared: shared.clone(), allows_writes: true };
        let (state, mut rng) = (job.initial_state(), SecretRng::danger_deterministic([1; 32]));
        compute_padding((stratum, 200), job.plan().main(), &data, &mut trainer, &state, &mut rng)
            .unwrap();
        let (cache, lookups) = &*shared.lock().unwrap();
        // All 200 padding rows were computed, from only the five distinct rows of the stratum.
        assert_eq!((*lookups, cache.status().misses), (200, 5));
    }
}

#[test]
fn an_evaluation_scores_as_many_rows_whoever_is_held_out() {
    let job = JOB.replace("rounds = 3", "rounds = 4") + "\n[evaluation]\nholdout = 0.1\n";
    let scored = |rows| measure_job(&job, &"1,1\n".repeat(rows), 0, None)[5].0;
    // Of 1,000 declared records, 100 are expected. Five standard deviations are 47, and one more record has room.
    assert_eq!([1, 700, 1000, 2000].map(scored), [148, 148, 148, 296]);
}
