//! Tests feature effects of networks and trees with a dominant column, a weaker one and a noise column.

use std::fmt::Write as _;

use tributary_data::Assets;
use tributary_evidence::replay::Replay;
use tributary_federation::rounds::{Setup, run};
use tributary_federation::tables::data::{DataDir, all_rows};
use tributary_federation::trainers;
use tributary_job::family::Mlp;
use tributary_job::spec::{FeatureSpec, LabelSpec, Transform};
use tributary_job::{JobSpec, ModelState, WrittenJob};
use tributary_training::{Batch, Rows, TrainerKind};

use super::*;

/// Returns a CSV table of 1,000 rows with a noise column, a city, an hour and a label. `label` receives the hour and
/// whether the city is `north`.
fn table(label: impl Fn(f64, bool) -> f64) -> String {
    let mut text = "noise,city,hour,y\n".to_owned();
    for row in 0..1000_u32 {
        let (hour, noise, city) = (row * 7 % 24, row * 7919 % 997, row / 24 % 3);
        let y = label(f64::from(hour), city == 0);
        // The hour is missing in one row of every hundred.
        let hour = if row % 100 == 99 { String::new() } else { hour.to_string() };
        let city = ["north", "east", "west"][city as usize];
        let _ = writeln!(text, "{noise},{city},{hour},{y}");
    }
    text
}

/// Trains a linear model on the table `text` and returns its feature effects.
fn linear_effects(label: LabelSpec, text: &str) -> Effects {
    let values = ["west", "south", "north", "east"].map(str::to_owned).to_vec();
    let features = vec![
        FeatureSpec::numeric("noise", 0.0, 1000.0, Transform::Identity),
        FeatureSpec::Category { column: "city".into(), values },
        FeatureSpec::numeric("hour", 0.0, 24.0, Transform::Identity),
    ];
    let spec = DataSpec::new(label, features);
    let table = Dataset::read_csv(text.as_bytes(), &spec).unwrap();
    let norm = Normalisation::identity(table.numeric_count());
    let model = ModelSpec::Mlp(Mlp { hidden: Vec::new() });
    let trainer = trainers::make(TrainerKind::Reference, (&model, &spec), &Assets::none());
    let mut trainer = trainer.unwrap();
    let (rows, mut inputs) = ((0..table.len() as u32).collect::<Vec<_>>(), Vec::new());
    table.features(&rows, &norm, &mut inputs);
    let labels = table.training_targets(&rows, &norm);
    let batch = Batch::new(Rows::new(&inputs, table.input_width()).unwrap(), &labels).unwrap();
    let mut parameters = vec![0.0_f32; trainer.dimension()];
    for _ in 0..400 {
        let gradient = trainer.gradient_sum(&parameters, &batch).unwrap();
        let steps = parameters.iter_mut().zip(gradient);
        steps.for_each(|(parameter, sum)| *parameter -= (2.0 * sum / rows.len() as f64) as f32);
    }
    let models = [parameters];
    let effects = measure(trainer.as_mut(), (&model, &spec), &models, &table, &norm).unwrap();
    let repeated = measure(trainer.as_mut(), (&model, &spec), &models, &table, &norm).unwrap();
    assert_eq!(effects, repeated, "row sampling and permutations are deterministic");
    effects.unwrap()
}

/// Asserts that the dominant column ranks first, and the noise column last with a negligible importance.
fn assert_order(effects: &Effects) {
    let columns: Vec<&str> = effects.importance.iter().map(|each| each.column.as_str()).collect();
    assert_eq!(columns, ["hour", "city", "noise"], "{effects:?}");
    let [hour, city, noise] = [0, 1, 2].map(|at: usize| effects.importance[at].loss_rise);
    assert!(hour > 2.0 * city && city > 10.0 * noise.abs(), "{effects:?}");
}

/// Returns the partial dependence on the hour.
fn hour_curve(effects: &Effects) -> Vec<(f64, f64)> {
    let points = effects.curves[0].points.iter().map(|point| match point.value {
        Value::Number(hour) => (hour, point.means[0]),
        Value::Category(_) => panic!("the hour column should be numeric"),
    });
    points.collect()
}

/// Returns the mean prediction for a city.
fn city_mean(effects: &Effects, name: &str) -> f64 {
    let city = effects.curves.iter().find(|curve| curve.column == "city").unwrap();
    let is_city = |point: &&Point| point.value == Value::Category(name.to_owned());
    city.points.iter().find(is_city).unwrap().means[0]
}

#[test]
fn dominant_feature_ranks_first_and_has_a_rising_curve() {
    let late =
        |hour: f64, north: bool| f64::from(u8::from(hour + if north { 4.0 } else { 0.0 } > 13.0));
    let effects = linear_effects(LabelSpec::binary("y", "1", "0"), &table(late));
    assert_order(&effects);
    assert_eq!((effects.rows, &effects.answers[0][..]), (1000, "probability that y is 1"));
    let hours = hour_curve(&effects);
    assert_eq!(hours.len(), MAX_POINTS);
    assert!(hours.iter().all(|(hour, _)| hour.fract() == 0.0), "{hours:?}");
    assert!(hours.windows(2).all(|pair| pair[0].0 < pair[1].0 && pair[0].1 < pair[1].1));
    assert!(hours[0].1 < 0.1 && hours[MAX_POINTS - 1].1 > 0.9, "{hours:?}");
    assert!(city_mean(&effects, "north") > city_mean(&effects, "east") + 0.05);
    // No row has the city `south`, so no curve has a point for that city.
    assert!(
        effects
            .curves
            .iter()
            .flat_map(|curve| &curve.points)
            .all(|point| { point.value != Value::Category("south".to_owned()) })
    );
}

#[test]
fn regression_effects_are_in_label_units() {
    let price = |hour: f64, north: bool| 900.0 - 30.0 * hour + if north { 50.0 } else { 0.0 };
    let effects = linear_effects(LabelSpec::number("y", 0.0, 2000.0), &table(price));
    assert_order(&effects);
    let hours = hour_curve(&effects);
    let (first, last) = (hours[0], hours[MAX_POINTS - 1]);
    let slope = (last.1 - first.1) / (last.0 - first.0);
    assert!((slope + 30.0).abs() < 3.0, "{hours:?}");
    assert!((city_mean(&effects, "north") - city_mean(&effects, "west") - 50.0).abs() < 10.0);
}

#[test]
fn feature_effects_are_not_measured_for_wide_blocks_or_large_models() {
    let block = |count| {
        let (prefix, min, max) = ("p".to_owned(), 0.0, 255.0);
        let features = vec![FeatureSpec::Block { prefix, count, min, max }];
        DataSpec::new(LabelSpec::binary("y", "1", "0"), features)
    };
    let model = ModelSpec::Mlp(Mlp { hidden: Vec::new() });
    assert_eq!(columns(&model, &block(64)).map(|all| all.len()), Some(64));
    assert!(columns(&model, &block(65)).is_none());
    assert_eq!(affordable_rows(&model, &[vec![0.0; 1000]], 10), Some(MAX_ROWS));
    assert_eq!(affordable_rows(&model, &[vec![0.0; 10_000_000]], 10), None);
}

/// Trains trees on [`table`] with the default hyperparameters for the given privacy settings. Returns the job, its
/// final state and the table.
fn trained_trees(
    label: &str,
    model: &str,
    privacy: &str,
    text: &str,
) -> (JobSpec, ModelState, Dataset) {
    let job = format!(
        "name = \"t\"\ndescription = \"Test.\"\nagencies = [\"a\", \"b\", \"c\", \"d\", \"e\"]\ndataset = \"d\"\n\
         model = {{ family = \"trees\"{model} }}\ntraining = {{ rounds = 30 }}\nprivacy = {{ {privacy} }}\n\
         [data]\nlabel = {{ column = \"y\", {label} }}\nfeatures = [\n\
         {{ kind = \"numeric\", column = \"hour\", min = 0, max = 24 }},\n\
         {{ kind = \"category\", column = \"city\", values = [\"west\", \"north\", \"east\"] }}]\n"
    );
    let job = WrittenJob::from_toml(&job).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let (data, declared) = (DataDir::new(dir.path()), [1000; 5]);
    for agency in &job.agencies {
        std::fs::create_dir(dir.path().join(agency)).unwrap();
        std::fs::write(data.train(agency), text).unwrap();
    }
    let job = job.resolve(&declared);
    let (trainer, conditions) = (TrainerKind::Reference, &Default::default());
    let setup = Setup { job: &job, data: &data, declared: &declared, trainer, seed: 1, conditions };
    let evidence = run(&setup, &mut |_| ()).unwrap().evidence.write(&dir.path().join("run"));
    let state = Replay::verify(&evidence.unwrap()).unwrap().released();
    let table = Dataset::read_csv(text.as_bytes(), &job.data).unwrap();
    (job, state, table)
}

#[test]
fn fast_paths_for_trees_agree_with_predicting_from_inputs() {
    let late = table(|hour, north| f64::from(u8::from(hour > if north { 9.0 } else { 15.0 })));
    let three_class_table = table(|hour, north| (hour / 9.0).floor() * f64::from(u8::from(!north)));
    let binary = "positive = \"1\", negative = \"0\"";
    let survival_label = format!("{binary}, duration = \"noise\"");
    for privacy in ["mode = \"none\"", "mode = \"record\", epsilon = 4.0, delta = 1e-6"] {
        for (label, model, text) in [
            (binary, "", &late),
            ("classes = [\"0\", \"1\", \"2\"]", "", &three_class_table),
            ("min = 0, max = 2", "", &three_class_table),
            (&survival_label, ", intervals = [300, 600, 900]", &late),
        ] {
            let (job, state, table) = trained_trees(label, model, privacy, text);
            let (model, norm) = ((&job.model, &job.data), &state.normalisation);
            let mut trainer =
                trainers::make(TrainerKind::Reference, model, &Assets::none()).unwrap();

            let (rows, mut inputs) = (all_rows(&table), Vec::new());
            table.features(&rows, norm, &mut inputs);
            let inputs = Rows::new(&inputs, table.input_width()).unwrap();
            let cached = trainer.predict_table(&state.parameters, &table, &rows).unwrap();
            assert_eq!(
                cached,
                Some(trainer.predict(&state.parameters, inputs).unwrap()),
                "{label}"
            );

            // A single forest uses the fast `ForestPredictor`. Two copies of it force the generic `InputPredictor`.
            let [fast_path, generic_path] = [1, 2].map(|copies| {
                let models = vec![state.parameters.clone(); copies];
                let effects =
                    measure(trainer.as_mut(), model, &models, &table, norm).unwrap().unwrap();
                let means =
                    effects.curves.iter().flat_map(|c| &c.points).flat_map(|p| p.means.clone());
                let rises = effects.importance.iter().map(|column| column.loss_rise);
                rises.chain(means).chain([effects.loss, effects.rows as f64]).collect::<Vec<f64>>()
            });
            assert!(
                fast_path[0] > 0.01 && fast_path.len() == generic_path.len(),
                "{label}: {fast_path:?}"
            );
            let max_difference =
                fast_path.iter().zip(&generic_path).map(|(a, b)| (a - b).abs()).fold(0.0, f64::max);
            assert!(max_difference < 1e-4, "{label}, {privacy}: {max_difference}");
        }
    }
}
