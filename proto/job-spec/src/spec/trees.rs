//! Relates the other sections of a job to its tree settings, and validates them.

use crate::family::trees::{MAX_DEPTH, Method, Shape, SumKind, Trees};
use crate::spec::{ErrorCollector, JobSpec, OptimiserKind, PrivacyMode, SpecError};

/// Upper limit on `leaves * model outputs`, counting the leaves of all trees in one round's sum. A node holds up to
/// this many values for each person whose records it sums.
const MAX_LEAVES: u64 = 1 << 18;

/// Checks that the rest of a job is compatible with its tree settings.
///
/// # Errors
/// Reports every incompatible setting.
pub(super) fn check(spec: &JobSpec, trees: &Trees) -> Result<(), SpecError> {
    let (training, privacy) = (&spec.training, &spec.privacy);
    let mut errors = ErrorCollector::default();
    let trees_in_sum =
        if trees.method == Method::Greedy { 1 } else { Shape::new(trees, 1).candidate_count() };
    let leaves = (trees_in_sum as u64) << trees.depth.min(MAX_DEPTH);
    let is_valid = leaves.saturating_mul(spec.data.output_width().max(1) as u64) <= MAX_LEAVES;
    let too_many = "each round would have too many leaves for this many classes: use fewer trees per round, a smaller \
        depth, or family \"mlp\"";
    errors.require(is_valid, "model.candidates", too_many);
    let trees_added = u64::from(training.rounds) * u64::from(trees.trees_per_round);
    if trees_added > trees.trees.into() {
        let (rounds, trees) = (training.rounds, trees.trees);
        errors.report(
            "model.trees",
            format!("{trees} is too few: {rounds} rounds add {trees_added} trees"),
        );
    }
    let is_private = privacy.mode.is_private();
    let (field, adds_all_candidates) = ("model.method", trees.candidates == trees.trees_per_round);
    // The method by which an earlier job grew its trees does not limit the mode in which they are evaluated.
    let is_finished = spec.only_evaluates() && spec.from_job.is_some();
    match trees.method {
        _ if is_finished => {}
        Method::Random => {}
        Method::Centred => {
            errors.require(
                is_private,
                field,
                "\"centred\" is for private modes: use \"greedy\" in mode \"none\"",
            );
        }
        Method::Greedy => {
            errors.require(
                !is_private,
                field,
                "\"greedy\" needs exact sums: use \"centred\" in private modes",
            );
            errors.require(
                trees.trees_per_round == 1,
                "model.trees_per_round",
                "must be 1 with method \"greedy\"",
            );
            let fits = trees.candidates as usize <= trees.columns.len();
            errors.require(
                fits,
                "model.candidates",
                "exceeds the number of columns that the job reads",
            );
        }
    }
    let is_valid = !is_private || trees.sum_kind() == SumKind::Histograms || adds_all_candidates;
    let candidates_problem = "private modes add every candidate tree to the model, because a discarded one would \
        still increase the noise: omit this setting, or use mode \"none\"";
    errors.require(is_valid || is_finished, "model.candidates", candidates_problem);
    let unsupported_problem = "does not apply to trees, whose leaf values are computed directly from each round's \
        sum: omit this setting";
    for (field, is_unset) in [
        ("training.optimiser", training.optimiser == OptimiserKind::Sgd),
        ("training.momentum", training.momentum == 0.0),
        ("training.server", training.server.is_none()),
        ("training.shrinkage", training.shrinkage.is_none()),
        ("training.local", training.local.is_none()),
        ("training.personal", training.personal.is_empty()),
        ("privacy.adaptive_clip", privacy.adaptive_clip.is_none()),
        ("privacy.compact", privacy.compact.is_none()),
    ] {
        errors.require(is_unset, field, unsupported_problem);
    }
    let silo_problem = "\"silo\" protects updates from local training, which trees do not use: use \"record\" or \"person\", or another \
     family";
    errors.require(privacy.mode != PrivacyMode::Silo, "privacy.mode", silo_problem);
    errors.into_result()
}
