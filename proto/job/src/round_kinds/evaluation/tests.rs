//! Tests of periodic evaluations: the privacy budget reserved for them, early stopping, and rejection of forged
//! histories.

use crate::Job;
use crate::evaluation::Keep;
use crate::manifest::Manifest;
use crate::model::history::BestEvaluation;
use crate::model::state::ModelState;
use crate::plan::{Operation, Plan};
use crate::spec::JobSpec;

const PERIODIC_EVALUATION: &str = "\n[evaluation]\nholdout = 0.25\nbins = 4\nevery = 4\nkeep = \"best\"\n\
    noise_multiplier = 10.0\n[evaluation.stopping]\nmetric = \"accuracy\"\npatience = 1\nmin_improvement = 0.01\n";

/// Creates a job with manifest version 1, because that version uses exactly the number of bins that the job specifies.
fn version_1_job(text: &str) -> Job {
    Job::new(Manifest { version: 1, ..crate::plan::tests::manifest(text) }).unwrap()
}

fn job(extra_toml: &str) -> Job {
    version_1_job(&format!("{}{extra_toml}", crate::plan::tests::JOB))
}

/// An evaluation sum with 1000 records, of which `correct` are classified correctly.
fn sum(job: &Job, correct: i64) -> Vec<i64> {
    let scale = job.plan().evaluation().unwrap().scale();
    // Four probability bins for the negative records, four for the positive records, and the sum of the losses.
    let records =
        [correct / 2, 0, 0, (1000 - correct) / 2, (1000 - correct) / 2, 0, 0, correct / 2, 50];
    records.iter().map(|v| (*v as f64 * scale) as i64).collect()
}

/// Runs the job. `correct_counts` gives, for each evaluation, how many of 1000 records are classified correctly. Every
/// training round changes the parameters.
fn run(job: &Job, correct_counts: &[i64]) -> ModelState {
    let (plan, mut state) = (job.plan(), job.initial_state());
    let mut correct_counts = correct_counts.iter();
    while let Some(operation) = plan.next(&state) {
        let values = match operation.operation {
            Operation::Evaluation => {
                let Some(correct) = correct_counts.next() else { break };
                sum(job, *correct)
            }
            _ => vec![7_000; operation.vector_len as usize],
        };
        state = job.apply(&state, &values, 5).unwrap();
        plan.check_evaluations(&state).unwrap();
    }
    state
}

#[test]
fn planned_privacy_cost_includes_every_evaluation_attempt() {
    let plan = |extra_toml: &str| job(extra_toml).plan().clone();
    let (without, once, periodic) = (
        plan(""),
        plan("\n[evaluation]\nnoise_multiplier = 10.0\nbins = 4\n"),
        plan(PERIODIC_EVALUATION),
    );
    // One statistics round and ten training rounds are joined by zero, one or three evaluations. Three attempts are
    // reserved per evaluation.
    assert_eq!((without.rounds, once.rounds, periodic.rounds), (11, 12, 14));
    let attempts = |plan: &Plan| plan.evaluation().unwrap().attempts;
    assert_eq!((attempts(&once), attempts(&periodic)), (3, 9));
    let releases = |plan: &Plan| crate::plan::tests::charged(plan, "evaluation");
    assert_eq!((releases(&once), releases(&periodic)), (3, 9));
    // For the same target epsilon, budget spent on evaluations is unavailable for training.
    let noise = |plan: &Plan| plan.main().release().unwrap().parameters.noise_multiplier;
    assert!(noise(&periodic) > noise(&once) && noise(&once) > noise(&without));
    assert!(periodic.epsilon().unwrap().unwrap().epsilon <= 2.0);
    let hash = |plan: &Plan| plan.params_hash(plan.evaluation().unwrap()).unwrap();
    let other = plan(&PERIODIC_EVALUATION.replace("patience = 1", "patience = 2"));
    assert_ne!(hash(&periodic), hash(&other), "the parameter hash must cover the stopping rules");
}

#[test]
fn plateau_stops_the_job_and_the_best_model_is_released() {
    let job = job(PERIODIC_EVALUATION);
    let plan = job.plan();
    // The rounds are: statistics, four training rounds, an evaluation, four training rounds, and a worse evaluation.
    let state = run(&job, &[700, 650, 900]);
    assert_eq!(state.completed, 11);
    assert!(plan.stops_early(&state) && plan.next(&state).is_none());
    assert!(job.apply(&state, &sum(&job, 900), 5).is_err());
    let before = run(&job, &[700]);
    assert_eq!(state.evaluations.as_ref().unwrap().best.as_ref().unwrap().evaluation, 0);
    assert_ne!(state.released_parameters(), &state.parameters[..]);
    assert_eq!(state.released_parameters(), before.released_parameters());
    let choice = plan.model_selection(&state);
    assert_eq!((choice.trained, choice.evaluation, choice.planned_evaluations), (4, Some(0), 3));
    assert!(choice.stopped);
    // While the metric improves, the job runs to its last round.
    let full_run = run(&job, &[700, 750, 800]);
    assert_eq!((full_run.completed, plan.stops_early(&full_run)), (14, false));
    assert_eq!(plan.model_selection(&full_run).trained, 10);
    assert_eq!(full_run.released_parameters(), &full_run.parameters[..]);
    let contributing_rounds = |state: &ModelState| {
        plan.contributing_rounds(state.completed, &state.evaluations.as_ref().unwrap().sums)
    };
    assert_eq!(
        (contributing_rounds(&state), contributing_rounds(&full_run)),
        (5, 13),
        "only the rounds up to the released model's last training round contribute"
    );
}

#[test]
fn keep_last_releases_the_final_parameters() {
    let (best, last) =
        (job(PERIODIC_EVALUATION), job(&PERIODIC_EVALUATION.replace("keep = \"best\"\n", "")));
    assert_eq!(last.plan().rules.unwrap().keep, Keep::Last);
    let [a, b] = [&best, &last].map(|job| run(job, &[700, 650]));
    assert!(b.evaluations.as_ref().unwrap().best.is_none());
    assert_eq!(b.released_parameters(), &b.parameters[..]);
    assert_ne!(a.released_parameters(), b.released_parameters());
    let choice = last.plan().model_selection(&b);
    assert_eq!((choice.trained, choice.evaluation), (8, Some(1)));
}

#[test]
fn evaluations_do_not_advance_the_learning_rate_schedule() {
    // The learning rate decays with the number of training rounds. Evaluation rounds do not count.
    let run_with_decay = |extra_toml: &str| {
        let text = crate::plan::tests::JOB
            .replace("learning_rate = 0.5", "learning_rate = 0.5\nfinal_learning_rate = 0.1")
            .replace("epsilon = 2.0", "noise_multiplier = 1.0");
        run(&version_1_job(&format!("{text}{extra_toml}")), &[700, 750, 800])
    };
    let (one, periodic) = (
        run_with_decay("\n[evaluation]\nholdout = 0.25\nbins = 4\n"),
        run_with_decay("\n[evaluation]\nholdout = 0.25\nbins = 4\nevery = 4\n"),
    );
    assert_eq!(one.parameters, periodic.parameters);
    assert!(one.evaluations.is_none() && periodic.evaluations.is_some());
}

/// A model state is rejected if its evaluation history does not match its number of completed rounds, or if the
/// evaluation that it names as best is not the best according to its evaluation sums.
#[test]
fn state_with_a_forged_evaluation_history_is_rejected() {
    let job = job(PERIODIC_EVALUATION);
    let (plan, good) = (job.plan(), run(&job, &[700, 750]));
    let error_after = |change: &dyn Fn(&mut ModelState)| {
        let mut state = good.clone();
        change(&mut state);
        plan.check_evaluations(&state).unwrap_err().to_string()
    };
    let take_evaluations = |state: &mut ModelState| state.evaluations.take().unwrap();
    assert!(error_after(&|s| drop(take_evaluations(s))).contains("no evaluations"));
    assert!(error_after(&|s| s.evaluations.as_mut().unwrap().sums.truncate(1)).contains("number"));
    assert!(error_after(&|s| s.evaluations.as_mut().unwrap().best = None).contains("best"));
    assert!(
        error_after(&|s| {
            let parameters = s.parameters.clone();
            s.evaluations.as_mut().unwrap().best =
                Some(BestEvaluation { evaluation: 0, parameters });
        })
        .contains("best")
    );
    let ended = run(&job, &[700, 650]);
    plan.check_evaluations(&ended).unwrap();
    let mut further = ended.clone();
    further.completed += 1;
    let error = plan.check_evaluations(&further).unwrap_err().to_string();
    assert!(error.contains("evaluation that ended the job"), "{error}");
    let without = self::job("");
    let mut with_unplanned_evaluations = without.initial_state();
    with_unplanned_evaluations.evaluations = good.evaluations.clone();
    assert!(without.plan().check_evaluations(&with_unplanned_evaluations).is_err());
}

#[test]
fn evaluation_points_report_round_and_metrics() {
    let job = job(PERIODIC_EVALUATION);
    let operation = job.plan().evaluation().unwrap();
    let packed = operation.pack(&operation.to_lanes(&sum(&job, 800)));
    let training = [0; 4];
    // Each pair is a round number and that round's sum. Round 4 is a training round, and the last evaluation's sum is
    // empty.
    let sums = [(4, &training[..]), (5, &packed[..]), (10, &packed[..]), (13, &[][..])];
    let points = job.evaluation_points(sums);
    let trained: Vec<_> = points.iter().map(|p| (p.round, p.trained)).collect();
    assert_eq!(trained, [(5, 4), (10, 8), (13, 10)]);
    let (pointwise, simultaneous) = (points[0].measured.unwrap(), points[0].among_all.unwrap());
    let (pointwise, simultaneous) = (pointwise.accuracy.unwrap(), simultaneous.accuracy.unwrap());
    assert!((pointwise.value - 0.8).abs() < 1e-6);
    assert!(simultaneous.low < pointwise.low && simultaneous.high > pointwise.high);
    assert_eq!(points[2].measured, None);
}

#[test]
fn card_section_rejects_long_text_and_unknown_fields() {
    let parse_with =
        |line: &str| JobSpec::from_toml(&format!("{}\n[card]\n{line}\n", crate::plan::tests::JOB));
    assert!(parse_with("intended_use = \"Planning.\"\nname_agencies = true").is_ok());
    let error = parse_with(&format!("limits = \"{}\"", "x".repeat(2001))).unwrap_err();
    assert_eq!(error.field, "card.limits");
    assert!(parse_with("author = \"me\"").is_err());
}

#[test]
fn evaluation_counts_persons_once_only_with_a_large_holdout() {
    let text = crate::plan::tests::JOB
        .replace("mode = \"record\"", "mode = \"person\"")
        .replace("[data]", "[data]\nperson_column = \"who\"\nmax_records_per_person = 4");
    let persons = JobSpec::from_toml(&format!(
        "{text}\n[evaluation]\nnoise_multiplier = 10.0\nholdout = 0.2\n"
    ))
    .unwrap();
    // Whether evaluation counts each person once, as the mean of that person's records. `records` is per agency.
    let once = |spec: &JobSpec, records, version| {
        let version = crate::Version::new(version).unwrap();
        let plan = Plan::derive(spec, &[records; 5], version.into(), false, [0; 32]).unwrap();
        assert!(!plan.main().counts_once);
        plan.evaluation().unwrap().counts_once
    };
    // Five agencies with 20,000 records each hold out 20,000 records in total, or 5,000 persons with four records each,
    // which is exactly `MIN_PERSONS_TO_COUNT_ONCE`.
    assert_eq!([19_999, 20_000].map(|records| once(&persons, records, 11)), [false, true]);
    assert!(!once(&persons, 1_000_000, 10), "manifest version 10 must not count persons once");
    let mut records = persons;
    records.privacy.mode = crate::spec::PrivacyMode::Record;
    assert!(!once(&records, 1_000_000, 11));
}
