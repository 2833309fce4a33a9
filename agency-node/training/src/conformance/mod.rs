//! The conformance suite for the [`Trainer`] contract, which each implementation runs in its tests.
//!
//! The suite uses only the trait. It compares a trainer with an f64 oracle and checks the guarantees that the
//! sensitivity bound relies on.
#![allow(clippy::expect_used, clippy::panic, reason = "a test suite fails by panicking")]

mod descent;
mod fixtures;
mod gradients;
mod oracle;
mod privacy;
mod robustness;
mod units;

use tributary_job::spec::ModelSpec;

use crate::trainer::Trainer;
pub use oracle::Told;

/// Creates a trainer from a model specification, an input count and an output count.
pub type Make<'a> = &'a dyn Fn(&ModelSpec, usize, usize) -> Box<dyn Trainer>;

/// A model to test: its specification, input count and output count.
pub type Model = (ModelSpec, usize, usize);

/// The configuration of one run of the suite.
struct Over<'a> {
    make: Make<'a>,
    models: &'a [Model],
    /// Whether a one-record unit gives bit-identical results to a plain record.
    one_way: bool,
    /// The type of the labels.
    told: Told,
    /// Whether the oracle implements these models.
    has_oracle: bool,
}

/// Runs every check over fully connected networks.
///
/// # Panics
/// If the trainer violates the contract. The message names the failed check.
pub fn suite(make: Make<'_>) {
    suite_over(make, &fixtures::perceptrons());
}

/// Runs every check over these models.
///
/// # Panics
/// As [`suite`].
pub fn suite_over(make: Make<'_>, models: &[Model]) {
    run(&Over { make, models, one_way: true, told: Told::Classes, has_oracle: true });
}

/// Runs every check on a trainer that has separate code paths for units and single records. One-record units may then
/// differ from plain records in the last bits.
///
/// # Panics
/// As [`suite`].
pub fn suite_of_two_ways(make: Make<'_>, models: &[Model]) {
    run(&Over { make, models, one_way: false, told: Told::Classes, has_oracle: true });
}

/// As [`suite_of_two_ways`], but without the oracle comparisons, for models that read files.
///
/// # Panics
/// As [`suite`].
pub fn suite_without_oracle(make: Make<'_>, models: &[Model]) {
    run(&Over { make, models, one_way: false, told: Told::Classes, has_oracle: false });
}

/// Runs every check on single-output fully connected networks with the given label type.
///
/// # Panics
/// As [`suite`].
pub fn suite_of_labels(make: Make<'_>, told: Told) {
    let models: Vec<_> = fixtures::perceptrons().into_iter().filter(|(_, _, n)| *n == 1).collect();
    run(&Over { make, models: &models, one_way: true, told, has_oracle: true });
}

fn run(over: &Over<'_>) {
    if over.has_oracle {
        gradients::match_finite_differences(over);
        gradients::clipped_sum_is_the_sum_of_clipped_gradients(over);
        gradients::prediction_is_the_forward_pass(over);
    }
    descent::leads_where_gradients_do(over);
    privacy::no_contribution_exceeds_the_clip_norm(over);
    privacy::one_record_moves_the_sum_by_at_most_the_clip_norm(over);
    privacy::bits_do_not_depend_on_the_company(over);
    privacy::non_finite_records_contribute_exact_zeros(over);
    robustness::padding_and_order_are_harmless(over);
    robustness::an_empty_batch_is_exact_zeros(over);
    robustness::wrong_shapes_are_refused(over);
    robustness::calls_are_pure(over);
    units::a_unit_is_clipped_by_the_norm_of_its_sum(over);
    units::no_unit_exceeds_the_clip_norm(over);
    units::one_unit_moves_the_sum_by_at_most_the_clip_norm(over);
    units::bits_do_not_depend_on_other_units(over);
    units::a_non_finite_record_takes_its_unit_along(over);
    units::units_of_one_record_are_records(over);
    units::labels_that_are_no_class_contribute_exact_zeros(over);
}
