//! How long a training job takes at one node, from its preparation to its last round. The network, repeated attempts and waiting
//! for other agencies are not included. No computation that the parties share may depend on these estimates.

mod row;
#[cfg(test)]
mod tests;

use self::row::RowSeconds;
use super::disk::frozen_feature_bytes;
use super::memory::MAX_CACHE_BYTES;
use super::{Operation, OperationPlan, Placement, Plan, TableSize};
use crate::evaluation::ScoredModels;
use crate::spec::JobSpec;

/// The length of a short text, in tokens.
pub const SHORT_TEXT_TOKENS: u32 = 32;

/// The time to score a row with one model, relative to the time for its gradient.
const SCORING_COST: f64 = 0.5;

/// Seconds to start a trainer, and to hash and load one byte of a base.
const START_SECONDS: f64 = 1.0;
const SECONDS_PER_BASE_BYTE: f64 = 5e-9;

/// The threads of a small node, each of which computes rows of full length in the trial before a job.
const TRIAL_THREADS: f64 = 2.0;

/// Seconds of a round's messages, signatures and durable writes.
const SECONDS_PER_ROUND: f64 = 0.03;

/// Seconds per coordinate of a round's vector for its noise, masks and update.
const SECONDS_PER_COORDINATE: f64 = 4e-7;

/// Seconds per row of the table to draw a round's sample.
const SECONDS_PER_DRAW: f64 = 2e-8;

/// Estimates the time of a training job on one processor core, or at a measured speed.
#[derive(Debug, Clone, Copy)]
pub struct JobTime<'a> {
    spec: &'a JobSpec,
    plan: &'a Plan,
    placement: Placement,
    /// The trainer's time relative to the estimate for one core.
    trainer_factor: f64,
}

impl<'a> JobTime<'a> {
    /// Returns the estimator for a node that keeps prepared records on disk, or `None` for a query.
    #[must_use]
    pub fn new(spec: &'a JobSpec, plan: &'a Plan) -> Option<Self> {
        (!spec.is_query()).then_some(Self {
            spec,
            plan,
            placement: Placement::Disk,
            trainer_factor: 1.0,
        })
    }

    /// Adapts the estimates to a node. `trial_seconds` is its measured time for an unprepared row of full length.
    #[must_use]
    pub fn at_node(self, placement: Placement, trial_seconds: Option<f64>) -> Self {
        let row = self.row(&TableSize::upper_bound(0));
        let cost = if self.spec.only_evaluates() { SCORING_COST } else { 1.0 };
        let expected = row.frozen + cost * row.gradient + row.handling;
        let correction = trial_seconds.map_or(1.0, |seconds| seconds / expected);
        Self { placement, trainer_factor: self.trainer_factor * correction, ..self }
    }

    /// Returns the seconds of the whole job, including its preparation.
    #[must_use]
    pub fn job_seconds(&self, table: &TableSize) -> f64 {
        self.preparation_seconds(table) + self.seconds_of(table, |_| true)
    }

    /// Returns the seconds to load and try the model, read the records and compute their frozen features for the first time.
    #[must_use]
    pub fn preparation_seconds(&self, table: &TableSize) -> f64 {
        let base_bytes = self.spec.model.family().memory(&self.spec.data).frozen as f64;
        let (rows, row) = (self.plan.stored_rows(self.spec, table) as f64, self.row(table));
        START_SECONDS
            + self.trial_seconds()
            + SECONDS_PER_BASE_BYTE * base_bytes
            + rows * (row.reading + self.kept_share(table) * row.frozen)
    }

    /// Returns the seconds of all evaluations.
    #[must_use]
    pub fn evaluation_seconds(&self, table: &TableSize) -> f64 {
        self.seconds_of(table, Operation::is_evaluation)
    }

    /// Returns the seconds of one round of an operation, including its padding.
    #[must_use]
    pub fn round_seconds(&self, operation: &OperationPlan, table: &TableSize) -> f64 {
        self.seconds_with_rows(operation, table, operation.computed_rows(self.spec, table))
    }

    /// Like [`Self::round_seconds`], for a round that computes `rows` rows.
    fn seconds_with_rows(&self, operation: &OperationPlan, table: &TableSize, rows: u64) -> f64 {
        let cost = match operation.per_record {
            _ if operation.operation.is_training() => 1.0,
            Some(ScoredModels::ModelAndBase) => 2.0 * SCORING_COST,
            // Both models' losses are computed apart from the metrics.
            Some(ScoredModels::Model) | None => match operation.pairing {
                Some(pairing) if pairing.measures_both => 4.0 * SCORING_COST,
                Some(_) => 3.0 * SCORING_COST,
                None => SCORING_COST,
            },
        };
        let (rows, row) = (rows as f64, self.row(table));
        let recomputed = (1.0 - self.kept_share(table)) * row.frozen;
        Self::overhead_seconds(operation, table)
            + rows * (cost * row.gradient + row.handling + recomputed)
    }

    /// Like [`Self::round_seconds`], for a node that keeps no frozen features and does not limit its padding. Time limits
    /// must allow for such a node.
    #[must_use]
    pub fn unprepared_round_seconds(&self, operation: &OperationPlan, table: &TableSize) -> f64 {
        let drawable = operation.drawable_rows(self.spec, table) as usize;
        let rounded = operation.rounded_sample_rows(self.spec, table.declared(), drawable);
        let rows = operation.computed_rows(self.spec, table).max(rounded as u64);
        // Such a node may compute as many rows again to fill its cache.
        self.seconds_with_rows(operation, table, rows) + 2.0 * rows as f64 * self.row(table).frozen
    }

    /// Returns the part of a round's seconds that does not depend on its sample.
    #[must_use]
    pub fn overhead_seconds(operation: &OperationPlan, table: &TableSize) -> f64 {
        SECONDS_PER_ROUND
            + SECONDS_PER_COORDINATE * f64::from(operation.vector_len)
            + SECONDS_PER_DRAW * table.rows() as f64
    }

    /// Returns the processor seconds of all agencies' gradients in a simulation, which pads nothing.
    #[must_use]
    pub fn simulated_seconds(&self, tables: &[TableSize]) -> f64 {
        let main = self.plan.main();
        let rounds = (1.0 - main.holdout) * f64::from(self.plan.schedule.training);
        let seconds = tables.iter().map(|table| {
            let (rows, row) = (main.drawable_rows(self.spec, table) as f64, self.row(table));
            let passes = rounds * main.gradient_rate(self.spec, table.declared());
            rows * (row.frozen + passes * (row.gradient + row.handling))
        });
        seconds.sum()
    }

    /// Returns the table of an agency whose declared records are all short texts, if the job reads texts.
    #[must_use]
    pub fn short_texts(&self, declared: u64) -> Option<TableSize> {
        let context = self.spec.data.text.as_ref()?.context;
        Some(TableSize::of_texts(declared, SHORT_TEXT_TOKENS.min(context)))
    }

    /// Returns the table with the most work among `tables`, or else the bound for the most `declared` records.
    #[must_use]
    pub fn largest_table(&self, declared: &[u64], tables: &[TableSize]) -> TableSize {
        let timed = tables.iter().map(|table| (self.job_seconds(table), table));
        match timed.max_by(|one, other| one.0.total_cmp(&other.0)) {
            Some((_, table)) => table.clone(),
            None => TableSize::upper_bound(declared.iter().copied().max().unwrap_or(0)),
        }
    }

    /// Each thread scores one row and trains on one, and also on a unit of two rows if the job has such units.
    fn trial_seconds(&self) -> f64 {
        let row = self.row(&TableSize::upper_bound(0));
        let trained = if self.plan.main().rows_per_unit(self.spec) > 1 { 3.0 } else { 1.0 };
        TRIAL_THREADS * (trained + SCORING_COST) * (row.frozen + row.gradient)
    }

    fn seconds_of(&self, table: &TableSize, is_counted: fn(Operation) -> bool) -> f64 {
        let seconds = |operation: &OperationPlan| {
            let rounds = (self.plan.first_round..self.plan.rounds)
                .filter(|round| self.plan.schedule.operation(*round) == Some(operation.operation));
            rounds.count() as f64 * self.round_seconds(operation, table)
        };
        self.plan.releases().filter(|planned| is_counted(planned.operation)).map(seconds).sum()
    }

    fn row(&self, table: &TableSize) -> RowSeconds {
        let row = RowSeconds::new(self.spec, self.plan.full_layout().total() as f64, table.tokens);
        RowSeconds {
            frozen: self.trainer_factor * row.frozen,
            gradient: self.trainer_factor * row.gradient,
            ..row
        }
    }

    /// Returns the share of the rows whose frozen features the node keeps.
    fn kept_share(&self, table: &TableSize) -> f64 {
        if self.placement == Placement::Disk && self.spec.model.text_features().is_some() {
            return 1.0;
        }
        let bytes =
            frozen_feature_bytes(self.spec).saturating_mul(self.plan.stored_rows(self.spec, table));
        MAX_CACHE_BYTES as f64 / bytes.max(MAX_CACHE_BYTES) as f64
    }
}
