//! Private classifiers on vectors with a large common component: the measured centre, its gain, and the sensitivity.

use rand_core::RngCore as _;
use tributary_training::scoring::evaluation::predict;

use super::learning::{AGENCIES, RECORD_PRIVACY, job_from_text, largest_change, run_on, trainer};
use super::*;

const LENGTH: usize = 64;
const BINARY: &str = "positive = \"1\", negative = \"0\"";
const CLASSES: &str = "classes = [\"0\", \"1\", \"2\", \"3\"]";

fn job(label: &str, privacy: &str, settings: &str, records: usize) -> Job {
    let text = format!(
        "name = \"j\"\ndescription = \"d\"\nagencies = [\"x\", \"y\", \"z\"]\ndataset = \"d\"\n\
         model = {{ family = \"mlp\", hidden = [] }}\nprivacy = {{ {privacy} }}\n[data]\n\
         label = {{ column = \"y\", {label} }}\n\
         features = [{{ kind = \"vector\", column = \"v\", length = {LENGTH}, norm = 4.0 }}]\n{settings}"
    );
    job_from_text(&text, records)
}

/// Returns rows whose vectors are 1 in every coordinate, plus noise, plus 0.5 in the coordinate of their class.
fn rows(count: usize, classes: usize, seed: u8) -> String {
    let mut rng = SecretRng::danger_deterministic([seed; 32]);
    let row = |index: usize| {
        let class = index % classes;
        let value = |at| {
            0.6 + 0.8 * f64::from(rng.next_u32()) / 4_294_967_296.0 + 0.5 * f64::from(at == class)
        };
        format!("{},{class},\"{:?}\"\n", index / 3, (0..LENGTH).map(value).collect::<Vec<_>>())
    };
    (0..count).map(row).collect()
}

fn table(job: &Job, rows: &str) -> Dataset {
    Dataset::read_csv(format!("who,y,v\n{rows}").as_bytes(), &job.spec().data).unwrap()
}

fn tables(job: &Job, records: usize, classes: usize) -> Vec<Dataset> {
    (0..AGENCIES).map(|index| table(job, &rows(records, classes, index as u8))).collect()
}

#[test]
fn default_jobs_measure_the_mean_and_gain_from_it() {
    let accuracy = |settings: &str| {
        let job = job(CLASSES, RECORD_PRIVACY, settings, 500);
        let state = run_on(&job, &tables(&job, 500, 4), |state| {
            assert_eq!(&job.plan().read_state(&state.encode()).unwrap(), state);
        });
        let centre = job.plan().main().centring.map(|centring| centring.centre(&state).unwrap());
        let test = table(&job, &rows(400, 4, 9));
        let rows: Vec<u32> = (0..400).collect();
        let found =
            predict(trainer(&job).as_mut(), &state.parameters, &test, &rows, &state.normalisation)
                .unwrap();
        let is_right = |(row, p): &(usize, &[f32])| p.iter().all(|other| *other <= p[row % 4]);
        (found.chunks(4).enumerate().filter(is_right).count() as f64 / 400.0, centre)
    };
    let ((plain, none), (centred, centre)) =
        (accuracy("[training]\ncentring_rounds = 0"), accuracy(""));
    assert!(none.is_none() && centred > plain + 0.05, "{centred} {plain}");
    // A vector's mean square is 1.07, so at the norm 4 each coordinate has a mean of 0.5 / sqrt(1.07).
    let centre = centre.unwrap();
    let mean = centre.mean.iter().sum::<f32>() / LENGTH as f32;
    assert!((mean - 0.487).abs() < 0.04 && centre.scale > 2.0, "{centre:?}");
}

#[test]
fn class_weights_do_not_weaken_the_measurement() {
    for (label, classes) in [(BINARY, 2), (CLASSES, 4)] {
        let label = format!("{label}, class_weights = {{ 1 = 100.0 }}");
        let job = job(&label, RECORD_PRIVACY, "[training]\nrounds = 16", 500);
        let state = run_on(&job, &tables(&job, 500, classes), |_| {});
        let centre = job.plan().main().centring.unwrap().centre(&state).unwrap();
        assert!(centre.scale > 2.0 && centre.mean.iter().all(|mean| *mean > 0.2), "{centre:?}");
    }
}

#[test]
fn no_unit_moves_a_centring_round_or_a_centred_one_by_more_than_the_clip_norm() {
    // The first vector is opposite to the mean, so centring lengthens it the most.
    let outliers = [-1.0, 1.0].map(|value| format!("p,1,\"{:?}\"\n", [value; LENGTH]));
    let records = (RECORD_PRIVACY.replace("2.0", "8.0"), "", 1);
    let persons = (records.0.replace("record", "person"), "person_column = \"who\"\n", 4);
    for (privacy, person_column, copies) in [records, persons] {
        for (label, classes) in [(BINARY, 2), (CLASSES, 4)] {
            let settings = format!(
                "{person_column}[training]\nrecount = true\nrounds = 6\ncentring_rounds = 2"
            );
            let job = job(
                label,
                &format!("{privacy}, sampling_rate = 1.0, clip_norm = 1.0"),
                &settings,
                90,
            );
            let neighbours = ["", outliers[0].as_str(), outliers[1].as_str()]
                .map(|row| table(&job, &(rows(90, classes, 5) + &row.repeat(copies))));
            let centring = job.plan().main().centring.unwrap();
            let (mut measuring, mut centred) = (0.0_f64, 0.0_f64);
            run_on(&job, &tables(&job, 90, classes), |state| {
                if job.plan().next(state).unwrap().operation.is_training() {
                    let largest = if centring.centre(state).is_some() {
                        &mut centred
                    } else {
                        &mut measuring
                    };
                    *largest = largest.max(largest_change(&job, state, &neighbours));
                }
            });
            let is_tight = |change: f64| (0.99..=1.000_01).contains(&change);
            assert!(
                is_tight(measuring) && is_tight(centred),
                "{privacy}, {label}: {measuring} {centred}"
            );
        }
    }
}
