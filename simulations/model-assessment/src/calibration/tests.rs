//! Tests of the calibration metrics on predictions whose calibration is known, for every kind of label.

use std::fmt::Write as _;

use tributary_model_files::card::calibration::warnings;
use tributary_training::scoring::metrics;
use tributary_training::scoring::numeric_targets::RegressionErrors;

use super::*;

const RECORDS: u32 = 4000;
const BINARY: &str = "positive = \"1\", negative = \"0\"";

/// The true risk of a record, from 0 to 0.5.
fn risk(record: u32) -> f64 {
    (f64::from(record) + 0.5) / f64::from(2 * RECORDS)
}

/// Returns a quasi-random number in `[0, 1)` from the golden-ratio sequence, unrelated to the record's risk.
fn draw(record: u32) -> f64 {
    (f64::from(record) * 0.618_033_988_75).fract()
}

/// Returns a job and its table. `label` and `model` are TOML keys to add to the job's settings of those names. `cells`
/// gives a record's CSV values for the columns `y,time`.
fn table(label: &str, model: &str, cells: impl Fn(u32) -> String) -> (JobSpec, Dataset) {
    let job = format!(
        "name = \"t\"\ndescription = \"Test.\"\nagencies = [\"a\", \"b\", \"c\"]\ndataset = \"d\"\n\
         model = {{ family = \"trees\"{model} }}\nprivacy = {{ mode = \"none\" }}\n[data]\n\
         label = {{ column = \"y\", {label} }}\nfeatures = [{{ kind = \"numeric\", column = \"x\", min = 0, max = 1 }}]\n"
    );
    let job = JobSpec::from_toml(&job).unwrap();
    let mut text = "x,y,time\n".to_owned();
    (0..RECORDS).for_each(|record| writeln!(text, "0,{}", cells(record)).unwrap());
    let table = Dataset::read_csv(text.as_bytes(), &job.data).unwrap();
    (job, table)
}

fn measure_calibration(
    (job, table): &(JobSpec, Dataset),
    predictions: &[f32],
    loss: Option<f64>,
) -> Calibration {
    let errors = Some(RegressionErrors { absolute: 0.0, explained: None, constant_loss: 1.0 });
    let evaluation = Evaluation { log_loss: loss, errors, ..Evaluation::default() };
    measure(job, (table, &Normalisation::identity(0)), predictions, &evaluation).unwrap()
}

#[test]
fn underestimated_probabilities_cause_a_calibration_warning() {
    let data = table(BINARY, "", |record| format!("{},1", u8::from(draw(record) < risk(record))));
    let labels = data.1.labels(&all_rows(&data.1));
    let calibration_for = |predict: fn(u32) -> f64| {
        let predictions: Vec<f32> = (0..RECORDS).map(|record| predict(record) as f32).collect();
        measure_calibration(&data, &predictions, metrics::log_loss(&predictions, &labels))
    };
    let calibrated = calibration_for(risk);
    assert_eq!((warnings(&calibrated), calibrated.curve.len()), (Vec::new(), 10));
    // The constant prediction's loss is the entropy of a Bernoulli(0.25) label.
    assert!((calibrated.loss.constant - 0.5623).abs() < 2e-3, "{calibrated:?}");
    assert!(
        calibrated.curve.iter().all(|group| group.records == 400.0 && group.gap() < group.margin)
    );

    let underestimate_warnings = warnings(&calibration_for(|record| risk(record) / 4.0));
    assert!(
        underestimate_warnings[0].starts_with("the model is worse than a constant prediction"),
        "{underestimate_warnings:?}"
    );
    assert!(
        underestimate_warnings[1].contains("% predicted, 25.0 % observed (y = 1)"),
        "{underestimate_warnings:?}"
    );
    assert_eq!(calibration_for(|_| 0.25).curve.len(), 1, "equal predictions share one bin");
}

#[test]
fn warning_names_an_underpredicted_rare_class() {
    let class = |record| [0.05, 0.5].iter().filter(|edge| draw(record) >= **edge).count();
    let names = ["rare", "b", "c"];
    let data =
        table("classes = [\"rare\", \"b\", \"c\"]", "", |r| format!("{},1", names[class(r)]));
    let calibration_for =
        |row: [f32; 3]| measure_calibration(&data, &row.repeat(RECORDS as usize), Some(0.8));
    // These are the true class frequencies. Their entropy, 0.8557, is the constant prediction's loss.
    let calibrated = calibration_for([0.05, 0.45, 0.5]);
    assert!(
        !calibrated.is_miscalibrated() && (calibrated.loss.constant - 0.8557).abs() < 3e-3,
        "{calibrated:?}"
    );
    let messages = warnings(&calibration_for([0.017, 0.465, 0.518]));
    assert!(messages.len() == 1 && messages[0].ends_with("observed (y = rare)"), "{messages:?}");
}

#[test]
fn censoring_does_not_bias_the_observed_event_rate() {
    // A record's risk is its probability of an event within 10 days, at a uniformly distributed time. Follow-up ends
    // after 2 days for every second record.
    let cells = |record: u32| {
        let (time, censoring_time) =
            (10.0 * draw(record) / risk(record), [2.0, 10.0][record as usize % 2]);
        format!("{},{}", u8::from(time <= censoring_time), time.min(censoring_time).max(0.001))
    };
    let data = table(&format!("{BINARY}, duration = \"time\""), ", intervals = [5, 10]", cells);
    let calibration_for = |factor: f64| {
        let predictions: Vec<f32> = (0..RECORDS).map(|r| (factor * risk(r)) as f32).collect();
        measure_calibration(&data, &predictions, Some(0.0))
    };
    let calibrated = calibration_for(1.0);
    assert!(
        calibrated.means[0].overall.gap() < 0.01 && !calibrated.is_miscalibrated(),
        "{calibrated:?}"
    );
    assert!(
        calibration_for(0.6).means[0].is_biased,
        "predicting only the uncensored share of events (0.6) is biased"
    );
}

#[test]
fn a_shifted_regression_is_biased() {
    let data = table("min = -1, max = 1", "", |r| format!("{},1", risk(r) + draw(r) / 5.0 - 0.1));
    let calibration_for = |shift: f64, loss| {
        let predictions: Vec<f32> = (0..RECORDS).map(|r| (risk(r) + shift) as f32).collect();
        measure_calibration(&data, &predictions, Some(loss))
    };
    assert_eq!(warnings(&calibration_for(0.0, 0.5)), Vec::<String>::new());
    // The mean label is 0.25, so the mean prediction is 0.35. The loss of 1.5 exceeds the constant prediction's loss
    // of 1.
    let messages = warnings(&calibration_for(0.1, 1.5));
    assert!(
        messages[0].contains("mean squared error") && messages[1].contains("0.3500 predicted"),
        "{messages:?}"
    );
}

#[test]
fn a_little_probability_on_an_absent_class_is_no_miscalibration() {
    let data = table("classes = [\"rare\", \"b\", \"c\"]", "", |r| {
        format!("{},1", ["b", "c"][r as usize % 2])
    });
    let found =
        measure_calibration(&data, &[0.01, 0.495, 0.495].repeat(RECORDS as usize), Some(0.7));
    assert!(!found.is_miscalibrated(), "{found:?}");
}
