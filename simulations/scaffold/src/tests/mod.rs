//! Tests how the job that `tributary new` drafts from a realistic table uses each column.

mod cards;
mod coding;
mod features;
mod fixture;
mod remedies;
mod sites;
mod targets;

use std::fmt::Write as _;

use clap::Parser;
use tributary_drafting::{EpsilonTarget, Kind};
use tributary_job::JobSpec;
use tributary_job::spec::{FeatureSpec, LabelValues, PrivacyMode, Transform};

use super::*;

/// Runs `tributary new` non-interactively, so that prompts get no answer.
fn write(options: &Options) -> Result<DraftOutput, SimulationError> {
    super::write(options, &mut |_| None)
}

/// Returns a CSV table of patients in four wards, with semicolons and decimal commas as in a spreadsheet export.
fn patients() -> String {
    let mut text =
        "Nr;name;ward;age;weight;cost;seen;mood;machine_id;unit;came back;return code;remark\n"
            .to_owned();
    for index in 0..600_u32 {
        let came_back = index * 7 % 10 < 3;
        let cost = 90_000 / (1 + index * 7 % 599);
        let _ = writeln!(
            text,
            "{index};P{index} Smith;{};{};{},5;{cost};{}.3.2020;{};{};kg;{};{};seen by doctor number {index} today",
            ["Süd Eins", "north", "East", "west (old)"][index as usize % 4],
            20 + index % 61,
            50 + index % 37,
            1 + index % 28,
            if index % 5 == 0 { "" } else { ["good", "bad", "so so"][index as usize % 3] },
            7000 + index % 6,
            if came_back { "Yes" } else { "no" },
            if came_back { 3 + index % 2 } else { 1 },
        );
    }
    text
}

fn options(table: &Path, target: &str) -> Options {
    #[derive(Parser)]
    struct New {
        #[command(flatten)]
        options: Options,
    }
    let words = ["new", "table", "--target", target, "--epsilon", "1.5", "--family", "mlp"];
    Options {
        table: table.to_owned(),
        out: Some(table.with_file_name("new")),
        ..New::parse_from(words).options
    }
}

/// Saves `text` under the file name `table` and drafts a job from it, with the options adjusted by `change`. Returns
/// the job, the concatenated text of the job and scenario files, and the temporary directory.
fn draft_job(
    table: &str,
    text: &str,
    change: impl Fn(&mut Options),
) -> (JobSpec, String, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join(table);
    std::fs::write(&path, text).unwrap();
    let mut options = options(&path, "came back");
    change(&mut options);
    let written = write(&options).unwrap();
    let read = |name| std::fs::read_to_string(written.scenario.with_file_name(name)).unwrap();
    let (job, scenario) = (read("job.toml"), read("scenario.toml"));
    (JobSpec::from_toml(&job).unwrap(), job + &scenario, dir)
}

#[test]
fn every_column_is_read_or_left_out_with_a_reason() {
    let (job, text, dir) = draft_job("Patients 2020.csv", &patients(), |options| {
        options.site = Some("WARD".to_owned())
    });
    assert_eq!((job.name.as_str(), job.privacy.epsilon), ("patients-2020", Some(1.5)));
    assert_eq!(job.agencies, ["east", "north", "sued-eins", "west-old"]);
    let LabelValues::Binary { positive, .. } = &job.data.label.values else { panic!() };
    assert_eq!(positive, "Yes");
    let numeric =
        |column: &str, min, max, transform| FeatureSpec::numeric(column, min, max, transform);
    let category = |column: &str, values: &[&str]| FeatureSpec::Category {
        column: column.into(),
        values: values.iter().map(|value| (*value).to_owned()).collect(),
    };
    let machines = ["7000", "7001", "7002", "7003", "7004", "7005"];
    assert_eq!(
        job.data.features,
        [
            numeric("age", 20.0, 80.0, Transform::Identity),
            numeric("weight", 50.0, 87.0, Transform::Identity),
            numeric("cost", 150.0, 90_000.0, Transform::Log1p),
            category("mood", &["bad", "good", "so so"]),
            category("machine_id", &machines),
        ]
    );
    for (column, reason) in [
        ("Nr", "a row number"),
        ("name", "a name"),
        ("ward", "identifies the agency"),
        ("seen", "holds dates"),
        ("unit", "the same in every row"),
        ("return code", "gives the target away"),
        ("remark", "free text"),
    ] {
        let line = text.lines().find(|line| line.starts_with(&format!("#   {column}: ")));
        assert!(line.is_some_and(|line| line.contains(reason)), "{column}: {text}");
    }
    // A second run refuses to overwrite the files, because the user may have edited them.
    let mut rerun_options = options(&dir.path().join("Patients 2020.csv"), "came back");
    assert!(write(&rerun_options).unwrap_err().to_string().contains("--replace"));
    rerun_options.replace = true;
    write(&rerun_options).unwrap();
}

#[test]
fn multiclass_target_filters_out_rows_without_a_label() {
    let (job, text, _dir) = draft_job("p.csv", &patients(), |options| {
        options.draft.target = vec!["mood".to_owned()];
        options.draft.epsilon = Some(EpsilonTarget(None));
    });
    let LabelValues::Classes(classes) = &job.data.label.values else { panic!() };
    assert_eq!((classes.len(), job.privacy.mode), (3, PrivacyMode::None));
    assert_eq!((job.agencies.len(), job.agencies[0].as_str()), (5, "a001"));
    assert!(text.contains("rows = \"not missing(`mood`)\""), "{text}");
}

#[test]
fn job_is_drafted_from_json_lines() {
    let lines: String = (0..300)
        .map(|index| {
            format!(
                "{{\"came back\": {}, \"x\": {}.5, \"who\": \"p{}\"}}\n",
                index % 3 == 0,
                index % 17,
                index / 3
            )
        })
        .collect();
    let (job, text, dir) =
        draft_job("p.jsonl", &lines, |options| options.draft.person = Some("who".to_owned()));
    assert_eq!((job.privacy.mode, job.data.features.len()), (PrivacyMode::Person, 1));
    assert!(text.contains("table = \"../p.jsonl\""), "{text}");
    assert_loads(&dir, &job);
}

#[test]
fn duration_option_drafts_a_time_to_event_job() {
    let row = |index: u32| {
        format!("{},{},{}\n", index / 3 % 50, 1 + index * 7 % 90, ["No", "yes"][index as usize % 2])
    };
    let text = format!("x,weeks,came back\n{}", (0..600).map(row).collect::<String>());
    let set_duration = |options: &mut Options| options.draft.duration = Some("WEEKS".to_owned());
    for family in ["trees", "cox"] {
        let (job, text, _dir) = draft_job("p.csv", &text, |options| {
            set_duration(options);
            options.draft.family = Some(family.to_owned());
        });
        assert_eq!(job.data.label.duration.as_deref(), Some("weeks"));
        let ends = job.model.family().intervals();
        assert!(ends.len() > 5 && ends.last() == Some(&90.0), "{ends:?}");
        assert_eq!(job.data.features.len(), 1);
        assert!(text.contains("#   weeks: holds the follow-up time"), "{text}");
    }
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("p.csv");
    std::fs::write(&path, text).unwrap();
    for (target, duration, family, expected) in [
        ("came back", "weeks", "mlp", "does not support time-to-event targets"),
        ("came back", "week", "trees", "weeks"),
        ("x", "weeks", "trees", "the target must have two values"),
        ("weeks", "came back", "trees", "the target must have two values"),
        ("weeks", "weeks", "trees", "--target and --duration both name"),
    ] {
        let mut options = options(&path, target);
        (options.draft.duration, options.draft.family) =
            (Some(duration.to_owned()), Some(family.to_owned()));
        let error = write(&options).unwrap_err().to_string();
        assert!(error.contains(expected), "{target}, {duration}: {error}");
    }
}

#[test]
fn unusable_target_or_site_gives_a_clear_error() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("p.csv");
    std::fs::write(&path, patients()).unwrap();
    for (target, expected) in [
        ("unit", "needs at least two values"),
        ("name", "different values"),
        ("cam back", "came back"),
    ] {
        let error = write(&options(&path, target)).unwrap_err().to_string();
        assert!(error.contains(expected) && error.contains("p.csv"), "{target}: {error}");
    }
    // Each value of the site column becomes an agency, and this column has only two values.
    let mut sites = options(&path, "came back");
    sites.site = Some("came back".to_owned());
    assert!(write(&sites).unwrap_err().to_string().contains("three agencies"));
    assert!(!dir.path().join("new").exists(), "a failed command must not leave files behind");
}

/// A table of car drivers, with words that other programs read as numbers or as missing.
fn drivers() -> String {
    let mut text = "belt,young,airbag,region,died,crashes,exposure\n".to_owned();
    for index in 0..600_u32 {
        let _ = writeln!(
            text,
            "{},{},{},{},{},{},{}",
            ["Yes", "No"][index as usize % 2],
            ["True", "False"][index as usize * 7 % 5 % 2],
            ["none", "front", "none", "side"][index as usize * 3 % 11 % 4],
            ["NA", "EU", "AS"][index as usize * 5 % 13 % 3],
            ["ja", "nein", "NA", "nein", "nein", ""][index as usize * 17 % 101 % 6],
            [0, 0, 1, 0, 2, 3, 0, 1, 0, 9][index as usize * 13 % 97 % 10],
            if index % 100 == 0 { 0.0 } else { 0.5 + f64::from(index % 7) },
        );
    }
    text
}

#[test]
fn category_values_keep_their_original_spelling() {
    let (job, text, dir) =
        draft_job("p.csv", &drivers(), |options| options.draft.target = vec!["died".to_owned()]);
    let category = |column: &str, values: &[&str]| FeatureSpec::Category {
        column: column.into(),
        values: values.iter().map(|value| (*value).to_owned()).collect(),
    };
    // `True` and `False`, as data frames write them, are read as the numbers 1 and 0.
    let young = FeatureSpec::numeric("young", 0.0, 1.0, Transform::Identity);
    let expected = [
        category("belt", &["No", "Yes"]),
        young,
        category("airbag", &["front", "none", "side"]),
        category("region", &["AS", "EU", "NA"]),
    ];
    assert_eq!(job.data.features[..4], expected);
    let LabelValues::Binary { positive, negative } = &job.data.label.values else { panic!() };
    assert_eq!((positive.as_str(), negative.as_deref()), ("ja", Some("nein")));
    // In the target column `died`, `NA` means missing, so the rows with that value are excluded from training.
    assert!(text.contains("rows = \"not missing(`died`) and not in(`died`, 'NA')\""), "{text}");
    assert_loads(&dir, &job);
    let (job, ..) =
        draft_job("p.csv", &drivers(), |options| options.draft.target = vec!["airbag".to_owned()]);
    let LabelValues::Classes(classes) = &job.data.label.values else { panic!() };
    assert_eq!(classes, &["front", "none", "side"]);
}

#[test]
fn count_target_is_detected_and_can_be_overridden() {
    let label = |change: fn(&mut Options)| {
        let (job, text, dir) = draft_job("p.csv", &drivers(), |options| {
            options.draft.target = vec!["crashes".to_owned()];
            change(options);
        });
        assert_loads(&dir, &job);
        (job.data.label, text)
    };
    let (label_spec, _) = label(|_| {});
    assert_eq!((label_spec.values, label_spec.exposure), (LabelValues::Count { max: 9.0 }, None));
    let (label_spec, text) = label(|options| options.draft.exposure = Some("EXPOSURE".to_owned()));
    assert_eq!(
        (label_spec.values, label_spec.exposure),
        (LabelValues::Count { max: 9.0 }, Some("exposure".into()))
    );
    assert!(text.contains("# Non-negative integers are modelled as counts"), "{text}");
    assert!(text.contains("#   exposure: holds the exposure"), "{text}");
    assert!(text.contains("rows = \"`exposure` > 0\""), "{text}");
    let (label_spec, _) = label(|options| options.draft.kind = Some(Kind::Number));
    assert_eq!(label_spec.values, LabelValues::Number { min: 0.0, max: 9.0 });
    let (label_spec, _) = label(|options| options.draft.kind = Some(Kind::Classes));
    assert!(matches!(label_spec.values, LabelValues::Classes(classes) if classes.len() == 5));

    let error_for = |target: &str, exposure: Option<&str>| {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("p.csv");
        std::fs::write(&path, drivers()).unwrap();
        let mut options = options(&path, target);
        options.draft.kind = Some(Kind::Count);
        options.draft.exposure = exposure.map(str::to_owned);
        write(&options).unwrap_err().to_string()
    };
    assert!(error_for("exposure", None).contains("counts are non-negative integers"));
    assert!(error_for("airbag", None).contains("which is not a number"));
    assert!(error_for("crashes", Some("belt")).contains("no numbers above 0"));
}

/// Asserts that every row which passes the scenario's filter can be loaded, and that the table is split among the
/// default five agencies.
fn assert_loads(dir: &tempfile::TempDir, job: &JobSpec) {
    let scenario = Scenario::load(&dir.path().join("new/scenario.toml")).unwrap();
    let data = scenario.data(&dir.path().join("out")).unwrap();
    assert_eq!(data.load(&job.agencies, &job.data).unwrap().silos.len(), 5);
}

#[test]
fn a_category_that_is_not_utf8_needs_its_encoding() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("patients.csv");
    let bytes: Vec<u8> = patients().chars().map(|letter| u8::try_from(letter).unwrap()).collect();
    std::fs::write(&path, bytes).unwrap();
    let mut options = options(&path, "came back");
    let error = write(&options).map(drop).unwrap_err().to_string();
    assert!(error.contains("not UTF-8") && error.contains("--encoding"), "{error}");
    options.tables = toml::from_str("encoding = 'windows-1252'").unwrap();
    let job = write(&options).unwrap().scenario.with_file_name("job.toml");
    assert!(std::fs::read_to_string(job).unwrap().contains("Süd Eins"));
}

#[test]
fn hours_write_a_shorter_schedule_into_the_job() {
    let draft = |hours| {
        draft_job("p.csv", &drivers(), |options| {
            (options.draft.target, options.draft.family) =
                (vec!["died".to_owned()], Some("mlp".to_owned()));
            options.changes.hours = Some(hours);
        })
    };
    let [(usual, ..), (fitted, ..)] = [1.0, 3.0 / 3600.0].map(draft);
    assert!(fitted.training.rounds < usual.training.rounds);
}

#[test]
fn set_reaches_every_key_of_the_scenario_that_the_job_lacks() {
    let (job, text, _dir) = draft_job("p.csv", &patients(), |options| {
        let settings = ["protocol=full", "rounds=7", "data.row_account=false"];
        options.changes.settings = settings.map(|setting| setting.parse().unwrap()).into();
    });
    assert!(text.contains("protocol = \"full\"") && text.contains("\nrounds = 7"), "{text}");
    assert!(!job.data.row_account);
}
