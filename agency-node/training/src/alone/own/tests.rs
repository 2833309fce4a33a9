//! Tests of an agency's own regression, on texts whose words decide their labels.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore as _, SeedableRng as _};
use tributary_data::Dataset;
use tributary_job::family::Mlp;
use tributary_job::spec::ModelSpec;

use super::*;
use crate::BuiltInTrainer;
use crate::alone::{Method, Task};

/// A table with its own random numbers, from which the tests derive texts, labels and shared scores.
struct Sample {
    data: DataSpec,
    dataset: Dataset,
    rows: Vec<u32>,
    numbers: Vec<u32>,
}

impl Sample {
    /// `write` gets a row's index and its random number, and returns the text and the labels.
    fn new(label: &str, (rows, seed): (u32, u64), write: impl Fn(u32, u32) -> String) -> Self {
        let spec =
            format!(r#"{{"features": [{{"kind": "words", "column": "text"}}], "label": {label}}}"#);
        let data = widen(&serde_json::from_str(&spec).unwrap()).unwrap();
        let mut rng = ChaCha20Rng::seed_from_u64(seed);
        let numbers: Vec<u32> = (0..rows).map(|_| rng.next_u32()).collect();
        let lines = (0..).zip(&numbers).map(|(row, number)| write(row, *number) + "\n");
        let columns: Vec<&str> = data.label.columns().map(String::as_str).collect();
        let table = format!("text,{}\n{}", columns.join(","), lines.collect::<String>());
        let dataset = Dataset::read_csv(table.as_bytes(), &data.for_scoring()).unwrap();
        Self { data, dataset, rows: (0..rows).collect(), numbers }
    }

    fn source(&self) -> Source<'_> {
        Source { dataset: &self.dataset, rows: &self.rows }
    }

    /// Returns the records, with the shared scores that `shared` derives from each random number.
    fn examples(&self, is_unseen: bool, shared: impl Fn(u32) -> Vec<f32>) -> Examples {
        let mut examples = Examples::default();
        examples.append((&mut trainer(), true), &self.data, self.source(), is_unseen).unwrap();
        examples.records.shared = self.numbers.iter().flat_map(|number| shared(*number)).collect();
        examples
    }

    fn score(&self, model: &OwnModel, shared: impl Fn(u32) -> Vec<f32>) -> Scores {
        model.score(&self.data, &self.examples(false, shared).records, self.source()).unwrap()
    }

    fn score_alone(&self, test: &Self) -> Scores {
        let task = Task {
            model: &linear(),
            data: &self.data,
            drops_base: false,
            start: None,
            seed: 1,
            method: Method::Best,
        };
        let candidates = task.train(&mut trainer(), &[self.source()], None, &mut |_| {}).unwrap();
        candidates[0].model.score(&mut trainer(), &self.data, test.source()).unwrap()
    }
}

fn linear() -> ModelSpec {
    ModelSpec::Mlp(Mlp { hidden: Vec::new() })
}

/// A regression on words does not use its trainer.
fn trainer() -> BuiltInTrainer {
    BuiltInTrainer::new(&linear(), 1, 1)
}

const TWO_TASKS: &str =
    r#"{"targets": [{"column": "a", "positive": "1"}, {"column": "b", "positive": "1"}]}"#;

/// A text with one of 200 numbers, whose parity is the label of both tasks. Only so many first rows have the second.
fn parity(labelled: u32) -> impl Fn(u32, u32) -> String {
    move |row, number| {
        let second = if row < labelled { (number % 2).to_string() } else { String::new() };
        format!("{},{},{second}", number % 200, number % 2)
    }
}

fn knows_parity(number: u32) -> Vec<f32> {
    vec![if number % 2 == 1 { 3.0 } else { -3.0 }; 2]
}

fn auc(scores: &Scores, task: usize) -> f64 {
    scores.tasks[task].whole.auc.unwrap()
}

#[test]
fn a_task_with_few_labels_learns_from_a_well_labelled_one() {
    let test = Sample::new(TWO_TASKS, (500, 2), parity(500));
    let with_archive = Sample::new(TWO_TASKS, (2000, 1), parity(40)).score_alone(&test);
    let without = Sample::new(TWO_TASKS, (40, 1), parity(40)).score_alone(&test);
    assert!(auc(&with_archive, 1) > 0.99 && auc(&without, 1) < 0.75, "{with_archive:?}");
}

#[test]
fn a_text_of_noise_does_not_weaken_the_other_columns() {
    let number = r#"{"kind": "numeric", "column": "x", "min": 0, "max": 1}"#;
    let auc = |features: &str| {
        let spec = format!(r#"{{"features": [{features}], "label": {TWO_TASKS}}}"#);
        let data: DataSpec = serde_json::from_str(&spec).unwrap();
        let data = widen(&data).unwrap_or(data);
        let [own, test] = [(1000, 1), (2000, 2)].map(|(rows, seed)| {
            let (mut rng, mut table) =
                (ChaCha20Rng::seed_from_u64(seed), "text,x,a,b\n".to_owned());
            for _ in 0..rows {
                let text = Vec::from_iter((0..8).map(|_| format!("w{}", rng.next_u32() % 300)));
                let [x, chance] = [(); 2].map(|()| f64::from(rng.next_u32() % 1000) / 1000.0);
                table += &format!("{},{x},{},\n", text.join(" "), u8::from(chance < x * x));
            }
            let dataset = Dataset::read_csv(table.as_bytes(), &data.for_scoring()).unwrap();
            Sample { data: data.clone(), dataset, rows: (0..rows).collect(), numbers: Vec::new() }
        });
        auc(&own.score_alone(&test), 0)
    };
    let (with, without) =
        (auc(&format!(r#"{{"kind": "words", "column": "text"}}, {number}"#)), auc(number));
    assert!(with > without - 0.005, "{with} against {without}");
}

#[test]
fn unseen_records_choose_the_weight_and_may_choose_zero() {
    let own = Sample::new(TWO_TASKS, (60, 1), parity(60));
    let fit = |is_unseen, shared: &dyn Fn(u32) -> Vec<f32>| {
        let base = Shared { data: &own.data, weight: None };
        let (model, losses) =
            OwnModel::fit(&own.data, &own.examples(is_unseen, shared), Some(base)).unwrap();
        (model.weight(), losses.len())
    };
    let unrelated =
        |number: u32| knows_parity(number >> 20).iter().map(|logit| 3.0 * logit).collect();
    assert_eq!(fit(true, &knows_parity), (1.0, 5));
    assert_eq!(fit(true, &unrelated), (0.0, 5));
    assert_eq!(fit(false, &unrelated), (FIXED_WEIGHT, 0));
}

#[test]
fn a_task_without_labels_keeps_the_shared_scores_unless_the_user_drops_them() {
    let (own, test) =
        (Sample::new(TWO_TASKS, (60, 1), parity(0)), Sample::new(TWO_TASKS, (50, 2), parity(50)));
    let predict = |weight| {
        let base = Shared { data: &own.data, weight: Some(weight) };
        let (model, _) =
            OwnModel::fit(&own.data, &own.examples(false, knows_parity), Some(base)).unwrap();
        model.predict(&test.examples(false, knows_parity).records).unwrap()
    };
    assert!((predict(0.25)[1] - sigmoid(knows_parity(test.numbers[0])[1])).abs() < 1e-6);
    let (alone, _) = OwnModel::fit(&own.data, &own.examples(false, |_| Vec::new()), None).unwrap();
    assert_eq!(predict(0.0), alone.predict(&test.examples(false, |_| Vec::new()).records).unwrap());
}

#[test]
fn a_new_task_reads_the_shared_scores_and_survives_storage() {
    let (own, test) = (
        Sample::new(TWO_TASKS, (60, 1), parity(25)),
        Sample::new(TWO_TASKS, (500, 2), parity(500)),
    );
    let data = &DataSpec::new(LabelSpec::one_versus_rest("a", "1"), Vec::new());
    let shared = |number| knows_parity(number)[..1].to_vec();
    let base = Shared { data, weight: Some(1.0) };
    let (model, _) = OwnModel::fit(&own.data, &own.examples(false, shared), Some(base)).unwrap();
    let scores = test.score(&model, shared);
    assert!(auc(&scores, 1) > 0.99);
    let tensors = model.to_tensors();
    let restored = OwnModel::from_tensors(&own.data, data, tensors.clone()).unwrap();
    assert_eq!(test.score(&restored, shared), scores);
    let without_shared = test.examples(false, |_| Vec::new());
    assert_eq!(restored.predict(&without_shared.records), Err(Mismatch));
    for name in
        tensors.keys().filter(|name| !tensors[*name].is_empty() && !name.ends_with("reads_tasks"))
    {
        let mut damaged = tensors.clone();
        damaged.get_mut(name).unwrap().pop();
        assert!(OwnModel::from_tensors(&own.data, data, damaged).is_none(), "{name}");
    }
}

#[test]
fn alone_codes_by_its_own_labels_and_by_the_titles_of_classes_that_it_never_used() {
    let target = r#""column": "job", "classes": ["1", "2", "3"], "titles": ["nurse", "pilot", "civil engineer"]"#;
    let cases = [("senior nurse", "1"), ("captain", "2"), ("cook", "own"), ("civil engineer", "3")];
    let write = |kinds: u32| {
        move |_, number: u32| <[_; 2]>::from(cases[(number % kinds) as usize]).join(",")
    };
    for label in [format!("{{{target}}}"), format!(r#"{{"targets": [{{{target}}}]}}"#)] {
        let scores = Sample::new(&label, (90, 1), write(3)).score_alone(&Sample::new(
            &label,
            (80, 2),
            write(4),
        ));
        assert_eq!(scores.whole.accuracy, Some(1.0), "{label}");
    }
}

#[test]
fn the_shared_outputs_are_found_behind_added_classes_and_codes() {
    let label = |classes: &str, codes: &str, more: &str| -> LabelSpec {
        let targets = format!(
            r#"{{"column": "a", "codes": [{codes}]}}, {{"column": "b", "classes": [{classes}]}}{more}"#
        );
        serde_json::from_str(&format!(r#"{{"targets": [{targets}]}}"#)).unwrap()
    };
    let mut shared = DataSpec::new(label(r#""x", "y""#, r#""p""#, ""), Vec::new());
    let own = label(r#""x", "y", "z""#, r#""p", "q""#, r#", {"column": "c", "positive": "1"}"#);
    assert_eq!(shared_outputs(&own, &shared), [0..1, 0..0, 1..3, 0..0]);
    shared.unoffered_targets = vec!["a".into()];
    assert_eq!(shared_outputs(&own, &shared), [0..0, 0..0, 1..3, 0..0]);
}

#[test]
fn alone_reads_a_large_array_which_an_adapted_model_sees_through_the_shared_one() {
    let spec = r#"{"features": [{"kind": "array", "column": "scan", "shape": [300], "min": 0, "max": 1}],
        "label": {"targets": [{"column": "y", "positive": "1"}]}}"#;
    let data: DataSpec = serde_json::from_str(spec).unwrap();
    let lines = (0..20).map(|row| format!("\"{:?}\",{}\n", [row % 2; 300], row % 2));
    let table = format!("scan,y\n{}", lines.collect::<String>());
    let dataset = Dataset::read_csv(table.as_bytes(), &data).unwrap();
    let sample = Sample { data, dataset, rows: (0..20).collect(), numbers: Vec::new() };
    assert_eq!(sample.score_alone(&sample).tasks[0].whole.auc, Some(1.0));
}

/// Returns the adapted probabilities of 100 records, of which only the first `cases` have the rare label. Both labels are
/// given as cells, and the common one may depend on the record's random number.
fn adapt_to_rare_label(
    (label, rare, common): (&str, &str, fn(u32) -> &'static str),
    shared: impl Fn(u32) -> Vec<f32>,
    (cases, weight): (u32, f32),
) -> (Sample, OwnModel, Vec<f32>) {
    let write = |row, number: u32| {
        format!("w{},{}", number % 7, if row < cases { rare } else { common(number) })
    };
    let own = Sample::new(label, (100, 1), write);
    let (examples, base) =
        (own.examples(false, shared), Shared { data: &own.data, weight: Some(weight) });
    let (model, _) = OwnModel::fit(&own.data, &examples, Some(base)).unwrap();
    let predicted = model.predict(&examples.records).unwrap();
    (own, model, predicted)
}

const ONE_TASK: &str = r#"{"targets": [{"column": "a", "positive": "1"}]}"#;

/// A logit of about 0.4 % or 3 %, which the text does not show.
fn rare_risk(number: u32) -> f32 {
    if number >> 31 == 1 { -3.5 } else { -5.5 }
}

#[test]
fn a_task_with_only_one_answer_keeps_the_shared_predictions() {
    let answers: [fn(u32) -> &'static str; 2] = [|_| "0", |_| "1"];
    for answer in answers {
        let (own, _, predicted) =
            adapt_to_rare_label((ONE_TASK, "", answer), |n| vec![rare_risk(n)], (0, 0.25));
        let shared = own.numbers.iter().map(|number| sigmoid(rare_risk(*number)));
        assert!(shared.zip(predicted).all(|(shared, own)| (shared - own).abs() < 1e-6));
    }
}

#[test]
fn few_cases_keep_the_shared_rate_and_ranking_at_any_weight() {
    for weight in [0.01, 0.5, 1.0] {
        let shared = |number| vec![rare_risk(number)];
        let (own, model, predicted) =
            adapt_to_rare_label((ONE_TASK, "1", |_| "0"), shared, (1, weight));
        for (number, predicted) in own.numbers.iter().zip(&predicted) {
            let ratio = predicted / sigmoid(rare_risk(*number));
            let is_ranked = (*predicted > 0.02) == (number >> 31 == 1);
            assert!((0.89..3.0).contains(&ratio) && is_ranked, "{weight}: {ratio}");
        }
        let (records, mut tensors) = (own.examples(false, shared).records, model.to_tensors());
        let restore = |tensors| OwnModel::from_tensors(&own.data, &own.data, tensors).unwrap();
        assert_eq!(restore(tensors.clone()).predict(&records).unwrap(), predicted);
        // A file without this tensor is applied with its regression alone.
        tensors.remove("tasks.0.evidence").unwrap();
        assert_ne!(restore(tensors).predict(&records).unwrap(), predicted);
    }
}

#[test]
fn a_class_without_cases_keeps_its_risk() {
    let label = r#"{"targets": [{"column": "a", "classes": ["x", "y", "z"]}]}"#;
    let common: fn(u32) -> &'static str = |number| if number % 7 < 3 { "x" } else { "y" };
    for weight in [0.01, 1.0] {
        let shared = |number| vec![0.0, 0.0, rare_risk(number)];
        let (own, _, predicted) = adapt_to_rare_label((label, "z", common), shared, (0, weight));
        for (number, predicted) in own.numbers.iter().zip(predicted.chunks(3)) {
            let risk = rare_risk(*number).exp() / 2.0;
            assert!((0.85 * risk..risk + 0.01).contains(&predicted[2]), "{weight}: {predicted:?}");
            assert!(predicted[usize::from(number % 7 >= 3)] > 0.6, "{predicted:?}");
        }
        let (_, _, predicted) =
            adapt_to_rare_label((label, "z", common), |_| vec![0.0; 3], (0, weight));
        assert!(predicted.chunks(3).all(|row| (row[2] - 1.0 / 3.0).abs() < 0.05), "{predicted:?}");
    }
}
