//! The conformance suite for the [`Trainer`] contract, which every implementation must pass.
//!
//! The suite uses only the trait. It compares a trainer with an independent f64 implementation (the oracle) and checks
//! the guarantees that the sensitivity bound relies on.
#![allow(clippy::expect_used, clippy::panic, reason = "a test suite fails by panicking")]

mod descent;
mod fixtures;
mod gradients;
mod oracle;
mod privacy;
mod robustness;
#[cfg(test)]
mod tests;
mod units;

use tributary_job::spec::ModelSpec;
use tributary_training::trainer::Trainer;

pub use oracle::LabelKind;

/// Creates a trainer from a model specification, an input count and an output count.
pub type MakeTrainer<'a> = &'a dyn Fn(&ModelSpec, usize, usize) -> Box<dyn Trainer>;

/// A model to test: its specification, input count and output count.
pub type Model = (ModelSpec, usize, usize);

/// The configuration of one run of the suite.
struct SuiteConfig<'a> {
    make: MakeTrainer<'a>,
    models: &'a [Model],
    /// Whether records and multi-record privacy units share one code path, so that a one-record unit gives
    /// bit-identical results to the same record in a batch that is not grouped into units.
    single_path: bool,
    /// The type of the labels.
    label_kind: LabelKind,
    /// Whether the oracle implements these models.
    has_oracle: bool,
}

/// Runs every check over fully connected networks.
///
/// # Panics
/// If the trainer violates the contract. The message names the failed check.
pub fn suite(make: MakeTrainer<'_>) {
    suite_for_models(make, &fixtures::perceptrons());
}

/// Runs every check on `models`.
///
/// # Panics
/// As [`suite`].
pub fn suite_for_models(make: MakeTrainer<'_>, models: &[Model]) {
    run(&SuiteConfig {
        make,
        models,
        single_path: true,
        label_kind: LabelKind::Classes,
        has_oracle: true,
    });
}

/// Runs every check on a trainer that has separate code paths for batches that are grouped into privacy units and for
/// ungrouped records. The gradient of a one-record unit may then differ in the last bits from that of the same
/// ungrouped record.
///
/// # Panics
/// As [`suite`].
pub fn suite_with_separate_unit_path(make: MakeTrainer<'_>, models: &[Model]) {
    run(&SuiteConfig {
        make,
        models,
        single_path: false,
        label_kind: LabelKind::Classes,
        has_oracle: true,
    });
}

/// As [`suite_with_separate_unit_path`], but without the oracle comparisons, for models that load a base model from a
/// file.
///
/// # Panics
/// As [`suite`].
pub fn suite_without_oracle(make: MakeTrainer<'_>, models: &[Model]) {
    run(&SuiteConfig {
        make,
        models,
        single_path: false,
        label_kind: LabelKind::Classes,
        has_oracle: false,
    });
}

/// Runs every check on single-output fully connected networks with the given label type.
///
/// # Panics
/// As [`suite`].
pub fn suite_for_labels(make: MakeTrainer<'_>, label_kind: LabelKind) {
    let models: Vec<_> = fixtures::perceptrons().into_iter().filter(|(_, _, n)| *n == 1).collect();
    run(&SuiteConfig { make, models: &models, single_path: true, label_kind, has_oracle: true });
}

/// Whether this is `cargo xtask test --all`, in which the costly checks try all their cases.
fn is_full_test_run() -> bool {
    std::env::var_os("TRIBUTARY_ALL").is_some()
}

fn run(config: &SuiteConfig<'_>) {
    if config.has_oracle {
        gradients::match_finite_differences(config);
        gradients::clipped_sum_is_the_sum_of_clipped_gradients(config);
        gradients::prediction_is_the_forward_pass(config);
    }
    descent::matches_gradient_steps(config);
    privacy::no_contribution_exceeds_the_clip_norm(config);
    privacy::one_record_moves_the_sum_by_at_most_the_clip_norm(config);
    privacy::bits_do_not_depend_on_other_records(config);
    privacy::non_finite_records_contribute_exact_zeros(config);
    robustness::padding_and_order_are_harmless(config);
    robustness::an_empty_batch_is_exact_zeros(config);
    robustness::wrong_shapes_are_refused(config);
    robustness::calls_are_pure(config);
    units::a_unit_is_clipped_by_the_norm_of_its_sum(config);
    units::no_unit_exceeds_the_clip_norm(config);
    units::one_unit_moves_the_sum_by_at_most_the_clip_norm(config);
    units::bits_do_not_depend_on_other_units(config);
    units::a_non_finite_record_zeroes_its_unit(config);
    units::one_record_units_match_plain_records(config);
    units::invalid_class_labels_contribute_exact_zeros(config);
}
