//! Tests of the baseline boosted trees on synthetic tables.

use std::fmt::Write as _;

use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, LabelValues, Transform};

use super::*;

/// Returns a table with a nullable numeric feature and a categorical one. The label depends on both, and is not
/// linearly separable by the numeric feature.
fn table(is_multiclass: bool) -> (DataSpec, Dataset) {
    let x = FeatureSpec::numeric("x", 0.0, 10.0, Transform::Identity);
    let values = ["a", "b", "c", "d"].map(str::to_owned).to_vec();
    let kind = FeatureSpec::Category { column: "kind".into(), values };
    let mut label = LabelSpec::binary("y", "1", "0");
    if is_multiclass {
        label.values = LabelValues::Classes(["0", "1", "2"].map(str::to_owned).to_vec());
    }
    let spec = DataSpec::new(label, vec![x, kind]);
    let mut text = "x,kind,y\n".to_owned();
    for row in 0..3000u32 {
        let (number, kind) = (row / 5 * 7 % 100, ["a", "b", "c", "d", "else"][row as usize % 5]);
        let in_positive_range = (30..60).contains(&number) || number >= 90;
        let class = match (in_positive_range, ["a", "c"].contains(&kind)) {
            (true, true) => 1,
            (true, false) if is_multiclass => 2,
            _ => 0,
        };
        let cell =
            if number >= 90 { String::new() } else { (f64::from(number) / 10.0).to_string() };
        writeln!(text, "{cell},{kind},{class}").unwrap();
    }
    let data = Dataset::read_csv(text.as_bytes(), &spec).unwrap();
    (spec, data)
}

#[test]
fn splits_on_category_subsets_numeric_ranges_and_missing_values_are_learned() {
    for is_multiclass in [false, true] {
        let (spec, dataset) = table(is_multiclass);
        let parts = [0..2400, 2400..2700, 2700..3000].map(|part| part.collect::<Vec<u32>>());
        let [training, validation] =
            [&parts[0], &parts[1]].map(|rows| [Source { dataset: &dataset, rows }]);
        let model = BoostedTrees::fit((&spec, &[]), &training, &validation, 7).unwrap();
        let found = model.evaluate(&dataset, &parts[2]);
        assert_eq!((found.accuracy, found.auc.is_some()), (Some(1.0), !is_multiclass));
        let validation_loss = model.evaluate(&dataset, &parts[1]).log_loss.unwrap();
        assert!(
            validation_loss < 0.05 && (model.loss() - validation_loss).abs() < 1e-4,
            "{validation_loss}"
        );
        let refitted = BoostedTrees::fit((&spec, &[]), &training, &validation, 7).unwrap();
        assert_eq!(refitted.evaluate(&dataset, &parts[2]), found);
    }
}

#[test]
fn survival_times_are_learned_and_validation_loss_matches_evaluation() {
    let x = vec![FeatureSpec::numeric("x", 0.0, 100.0, Transform::Identity)];
    let spec = DataSpec::new(LabelSpec::time_to_event("y", "1", "0", "days"), x);
    // The event rate is four times higher for mid-range x. Follow-up lasts ten days.
    let quasi_random = |row: u32, irrational_step: f64| (f64::from(row) * irrational_step).fract();
    let row = |row: u32| {
        let x = 100.0 * quasi_random(row, 0.618_034);
        let rate = if (30.0..60.0).contains(&x) { 0.4 } else { 0.1 };
        let days = -(1.0 - quasi_random(row, 0.414_214)).ln() / rate;
        format!("{x},{},{}\n", days.min(10.0), u8::from(days < 10.0))
    };
    let text = (0..4000).map(row).collect::<String>();
    let dataset = Dataset::read_csv(format!("x,days,y\n{text}").as_bytes(), &spec).unwrap();
    let parts = [0..3000, 3000..3500, 3500..4000].map(|part| part.collect::<Vec<u32>>());
    let [training, validation] =
        [&parts[0], &parts[1]].map(|rows| [Source { dataset: &dataset, rows }]);
    let model = BoostedTrees::fit((&spec, &[2.0, 5.0, 10.0]), &training, &validation, 7).unwrap();
    let found = model.evaluate(&dataset, &parts[2]);
    // The model can separate mid-range records from the others, but cannot rank within either group.
    assert!((0.6..0.7).contains(&found.auc.unwrap()), "{found:?}");
    assert!(found.accuracy.unwrap() > 0.6 && found.errors.is_none(), "{found:?}");
    let validation_loss = model.evaluate(&dataset, &parts[1]).log_loss.unwrap();
    assert!((model.loss() - validation_loss).abs() < 1e-9, "{} {validation_loss}", model.loss());
    // A survival model cannot be fitted without time intervals.
    assert!(BoostedTrees::fit((&spec, &[]), &training, &validation, 7).is_none());
}

#[test]
fn random_labels_are_not_overfitted() {
    let spec = DataSpec::new(
        LabelSpec::binary("y", "1", "0"),
        vec![FeatureSpec::numeric("x", 0.0, 1.0, Transform::Identity)],
    );
    // Multiples of the golden ratio and of the square root of 2 give uncorrelated sequences.
    let quasi_random = |row: u32, step: f64| (f64::from(row) * step).fract();
    let row = |row| {
        format!(
            "{},{}\n",
            quasi_random(row, 0.618_034),
            u8::from(quasi_random(row, 0.414_214) < 0.3)
        )
    };
    let text = (0..2000).map(row).collect::<String>();
    let dataset = Dataset::read_csv(format!("x,y\n{text}").as_bytes(), &spec).unwrap();
    let parts = [0..1800, 1800..2000].map(|part| part.collect::<Vec<u32>>());
    let [training, validation] =
        [&parts[0], &parts[1]].map(|rows| [Source { dataset: &dataset, rows }]);
    let model = BoostedTrees::fit((&spec, &[]), &training, &validation, 7).unwrap();
    // The labels are positive with probability 0.3, so the best possible loss is their entropy, 0.611 nats.
    assert!((model.loss() - 0.611).abs() < 0.03, "{}", model.loss());
    // Early stopping needs validation records.
    assert!(BoostedTrees::fit((&spec, &[]), &training, &[], 7).is_none());
}

#[test]
fn numbers_and_counts_are_predicted_on_the_original_label_scale() {
    let x = || vec![FeatureSpec::numeric("x", 0.0, 100.0, Transform::Identity)];
    let mut visits = LabelSpec::count("y", 1000.0);
    visits.exposure = Some("days".into());
    // One record in ten has ten times the exposure (`days`).
    for (label, is_count) in [(LabelSpec::number("y", -500.0, 500.0), false), (visits, true)] {
        let row = |row: u32| {
            let (x, days) = (row * 37 % 100, if row.is_multiple_of(10) { 100 } else { 10 });
            let rate_per_day = if (20..50).contains(&x) { 3.0 } else { 0.5 };
            let y =
                if is_count { rate_per_day * f64::from(days) } else { 40.0 * rate_per_day - 100.0 };
            format!("{x},{days},{y}\n")
        };
        let text = (0..2000).map(row).collect::<String>();
        let spec = DataSpec::new(label, x());
        let dataset = Dataset::read_csv(format!("x,days,y\n{text}").as_bytes(), &spec).unwrap();
        let parts = [0..1500, 1500..1800, 1800..2000].map(|part| part.collect::<Vec<u32>>());
        let [training, validation] =
            [&parts[0], &parts[1]].map(|rows| [Source { dataset: &dataset, rows }]);
        let model = BoostedTrees::fit((&spec, &[]), &training, &validation, 7).unwrap();
        let found = model.evaluate(&dataset, &parts[2]);
        let errors = found.errors.unwrap();
        assert!(errors.explained.unwrap() > 0.98 && errors.absolute < 3.0, "{errors:?}");
        assert!(found.auc.is_none() && found.accuracy.is_none());
        let loss = model.evaluate(&dataset, &parts[1]).log_loss.unwrap();
        assert!((loss - model.loss()).abs() < 1e-3 * (1.0 + loss), "{loss} {}", model.loss());
    }
}

#[test]
fn a_tree_scores_each_record_with_the_newton_step_of_its_leaf() {
    let (spec, dataset) = table(false);
    let columns = columns(&spec);
    // These sizes give no split, early leaves and a deep tree, and none fills its last group of records.
    for (count, leaf_counts) in [(3, 1..=1), (21, 2..=10), (2999, 11..=32)] {
        let mut rows: Vec<u32> = (0..count).collect();
        let bins = Bins::from_sources(&columns, &[Source { dataset: &dataset, rows: &rows }]);
        let gradient = |row: &u32| {
            let [x, kind] = [0, 1].map(|column| f32::from(bins.cell(*row as usize, column)));
            [(x / 9.0 + 2.0 * kind).sin(), 0.5]
        };
        let gradients: Vec<[f32; 2]> = rows.iter().map(gradient).collect();
        let builder = TreeBuilder {
            columns: &columns,
            bins: &bins,
            gradients: &gradients,
            learning_rate: 0.1,
        };
        let mut scores = vec![0.0; 2 * rows.len()];
        Tree::grow(builder, &mut rows).add_to_scores(&bins, &mut scores, (1, 2));
        let mut leaves = std::collections::BTreeMap::<u32, split::Sums>::new();
        for (scores, gradient) in scores.chunks(2).zip(&gradients) {
            assert_eq!(scores[0], 0.0);
            let sums = leaves.entry(scores[1].to_bits()).or_default();
            *sums = split::add(*sums, &gradient.map(f64::from));
        }
        assert!(leaf_counts.contains(&leaves.len()), "{count}: {leaves:?}");
        for (value, [gradient, curvature]) in leaves {
            let step = -0.1 * gradient / (curvature + split::LAMBDA);
            assert!((f64::from(f32::from_bits(value)) - step).abs() < 1e-6, "{count}: {step}");
        }
    }
}
