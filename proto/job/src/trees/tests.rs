//! Tests of tree jobs: validation, exclusion of held-out records, and forged model parameters.

use super::*;
use crate::family::trees::Forest;
use crate::plan::Plan;
use crate::plan::tests::JOB;
use crate::{JobSpec, Operation, WrittenJob};

pub(crate) fn tree_job_toml() -> String {
    let (before, rest) = JOB.split_once("[model]").unwrap();
    let (_, thresholds) = rest.split_once("[secure_aggregation]").unwrap();
    let privacy = "mode = \"record\"\nepsilon = 2.0\ndelta = 1e-6\n";
    format!(
        "{before}[model]\nfamily = \"trees\"\n\n[privacy]\n{privacy}\n[secure_aggregation]{thresholds}"
    )
}

#[test]
fn excessive_depth_is_rejected_during_parsing() {
    for depth in [9, 40, 64, u32::MAX] {
        let deep = tree_job_toml().replace("\"trees\"", &format!("\"trees\"\ndepth = {depth}"));
        let error = JobSpec::from_toml(&deep).unwrap_err().to_string();
        assert!(error.contains("model.depth"), "{error}");
    }
}

#[test]
fn held_out_records_are_in_no_sum_that_the_model_learns_from() {
    let holdouts = |text: &str| {
        let spec = JobSpec::from_toml(&format!("{text}\n[evaluation]\nholdout = 0.25\n")).unwrap();
        let plan = Plan::expected(&spec, &[1000; 5], false).unwrap();
        [Operation::Statistics, Operation::Training]
            .map(|kind| plan.for_operation(kind).unwrap().holdout)
    };
    assert_eq!(holdouts(&tree_job_toml()), [0.25, 0.25]);
    // A neural network's statistics round estimates only feature means and variances, so it may use held-out records.
    assert_eq!(holdouts(JOB), [0.0, 0.25]);
}

/// Parameters may come from another job's state, which only that job's agencies have signed, so the parameters are
/// untrusted.
#[test]
fn no_parameter_makes_reading_a_forest_panic() {
    let spec = WrittenJob::from_toml(&tree_job_toml()).unwrap().resolve(&[1000; 5]);
    let trees = spec.model.family().forest().unwrap();
    let total = trees.parameter_count(1);
    for value in [0.0, -1.0, 1e9, f32::MAX, f32::MIN, f32::INFINITY, f32::NAN, 0.5] {
        let mut parameters = vec![value; total];
        // The first parameter is the number of trees grown so far. `Forest::new` rejects a number above the job's
        // limit.
        parameters[0] = trees.trees as f32;
        let forest = Forest::new(trees, 1, &parameters).unwrap();
        for number in [0, forest.tree_count() - 1] {
            let (splits, leaves) = forest.tree(number);
            assert_eq!((splits.len(), leaves.len()), (trees.depth as usize, 1 << trees.depth));
            assert!(splits.iter().all(|split| split.column < trees.columns.len()));
        }
        let grower = ForestGrower::for_job(&spec).unwrap();
        let _ = grower.continue_from(&parameters, &mut vec![0.0; total]);
    }
    assert!(Forest::new(trees, 1, &vec![0.0; total - 1]).is_none());
    assert!(Forest::new(trees, 1, &vec![1e9; total]).is_none());
}
