//! Tests which jobs get calibration rounds (final rounds that recalibrate the model's predictions), and how those
//! rounds update the model state. The engine's `contribution/tests/learning.rs` tests their effect on predictions.

use super::*;
use crate::WrittenJob;
use crate::family::trees::Method;
use crate::plan::Plan;
use crate::trees::tests::tree_job_toml;

fn tree_job(extra_toml: &str) -> JobSpec {
    WrittenJob::from_toml(&format!("{}\n{extra_toml}", tree_job_toml()))
        .unwrap()
        .resolve(&[1000; 5])
}

fn network_job_toml(extra_toml: &str) -> String {
    format!("{}\n{extra_toml}", tree_job_toml().replace("\"trees\"", "\"mlp\"\nhidden = [4]"))
}

#[test]
fn a_private_job_with_defaults_ends_with_calibration_rounds() {
    for spec in
        [tree_job(""), WrittenJob::from_toml(&network_job_toml("")).unwrap().resolve(&[1000; 5])]
    {
        assert_eq!((spec.training.rounds, spec.training.calibration_rounds), (100, 12));
        let calibration = Calibration::from_job(&spec).unwrap();
        let letter = |round| match calibration.scheduled_statistic(round) {
            None => '-',
            Some(Statistic::Totals) => 'T',
            Some(Statistic::Residuals) => 'R',
            Some(Statistic::Slope) => 'S',
            Some(Statistic::Tails) => '?',
        };
        assert_eq!((86..100).map(letter).collect::<String>(), "--TRSRSRSRRRRR");
    }
}

#[test]
fn calibration_rounds_have_the_same_privacy_cost_as_training_rounds() {
    let privacy = |rounds: u32| {
        let training = format!("[training]\nrounds = 50\ncalibration_rounds = {rounds}");
        let text = network_job_toml(&training).replace("delta =", "clip_norm = 1.0\ndelta =");
        let plan = Plan::expected(&JobSpec::from_toml(&text).unwrap(), &[1000; 5], false).unwrap();
        (plan.rounds, plan.main().attempts, plan.main().noise_in_units(5), plan.kinds())
    };
    assert_eq!(privacy(8), privacy(0));
}

#[test]
fn label_totals_of_a_large_table_do_not_overflow_the_lanes() {
    let plan = Plan::expected(&tree_job(""), &[5_000_000; 5], false).unwrap();
    assert!(plan.main().release().unwrap().has_room_for(5e6));
}

#[test]
fn uncalibrated_network_gets_a_larger_clip_norm() {
    let keeps_best_model = network_job_toml("[evaluation]\nevery = 10\nkeep = \"best\"");
    let spec = WrittenJob::from_toml(&keeps_best_model).unwrap().resolve(&[1000; 5]);
    // A job that keeps its best model cannot have calibration rounds.
    assert_eq!((spec.training.calibration_rounds, spec.privacy.clip_norm), (0, 4.0));
}

#[test]
fn explicit_zero_calibration_rounds_and_tree_method_survive_rewriting_the_job_file() {
    let text = tree_job_toml().replace("\"trees\"", "\"trees\"\nmethod = \"random\"");
    let round_trip = |text: &str| {
        JobSpec::from_toml(&WrittenJob::from_toml(text).unwrap().to_toml().unwrap()).unwrap()
    };
    assert_eq!(round_trip(&text).model.family().forest().unwrap().method, Method::Random);
    assert_eq!(
        round_trip(&network_job_toml("[training]\ncalibration_rounds = 0"))
            .training
            .calibration_rounds,
        0
    );
}

#[test]
fn impossible_calibration_rounds_are_refused_with_the_reason() {
    for (extra_toml, reason) in [
        ("[training]\ncalibration_rounds = 1", "at least 2"),
        ("[training]\nrounds = 5\ncalibration_rounds = 5", "fewer than training.rounds"),
        (
            "[training]\ncalibration_rounds = 5\n[evaluation]\nevery = 10\nkeep = \"best\"",
            "early stopping",
        ),
    ] {
        let error = JobSpec::from_toml(&network_job_toml(extra_toml)).unwrap_err().to_string();
        assert!(error.contains("training.calibration_rounds") && error.contains(reason), "{error}");
    }
}

#[test]
fn a_huge_model_is_refused_before_its_parameter_layout_is_computed() {
    let job = include_str!("../../../../simulations/scenarios/public/inventory-job.toml");
    let mut file: toml::Table = toml::from_str(job).unwrap();
    file["model"]["layers"] = 4_000_000_000i64.into();
    let privacy = "mode = \"record\"\nepsilon = 2.0\ndelta = 1e-6";
    file["privacy"] = toml::from_str::<toml::Table>(privacy).unwrap().into();
    let error = JobSpec::from_toml(&file.to_string()).unwrap_err().to_string();
    assert!(error.contains("model.layers"), "{error}");
}

/// The fit must tolerate any sum, because other agencies are untrusted and noise is unbounded.
#[test]
fn extreme_sums_leave_the_scale_positive_and_the_parameters_finite() {
    for response in [Response::Binary, Response::Classes(3), Response::Number, Response::Rate] {
        for (value, noise) in [(0.0, 0.0), (2e9, 0.0), (-2e9, 1.0), (1e-9, 1e9), (-1.0, 1e-9)] {
            let (mut fit, mut buffer) =
                (Fit::new(response, false), vec![0.0; response.stored_len()]);
            let steps = [Statistic::Residuals, Statistic::Slope].repeat(6);
            for statistic in [Statistic::Totals].into_iter().chain(steps) {
                fit.update(statistic, &[value, -value, value], noise);
                fit.store(&mut buffer);
                fit = Fit::load(response, &buffer);
            }
            let Adjustment { scale, shifts, .. } = fit.adjustment();
            assert!(scale > 0.0 && shifts.iter().chain([&scale]).all(|v| v.abs() < 1e4), "{fit:?}");
        }
    }
}

#[test]
fn sums_dominated_by_noise_leave_the_model_nearly_unchanged() {
    let mut fit = Fit::new(Response::Binary, true);
    // The last argument is the standard deviation of the noise in each sum.
    fit.update(Statistic::Totals, &[90.0, 10.0], 1000.0);
    fit.update(Statistic::Residuals, &[1000.0, 0.0], 1000.0);
    assert!(fit.adjustment().shifts[0].abs() < 0.1, "{fit:?}");
}
