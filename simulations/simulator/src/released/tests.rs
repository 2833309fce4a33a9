//! Predictions for tables without labels.

use tributary_data::{Assets, Dataset};
use tributary_federation::tables::data::all_rows;
use tributary_job::Normalisation;
use tributary_job::family::Mlp;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, ModelSpec, Transform};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::export::write_model;
use tributary_results::summary::{self, Summary};
use tributary_training::scoring::evaluation;

use super::*;

/// A table in which one person has three rows, although the job allows two.
const ROWS: &str =
    "who,age,town,p0,p1\nada,31,Rome,0,4\nada,,Bern,1,9\nada,250,Oslo,,2\nbob,0,,4,3\n";

pub(super) fn example_model() -> ModelDescription {
    let features = vec![
        FeatureSpec::numeric("age", 0.0, 100.0, Transform::Log1p),
        FeatureSpec::Category { column: "town".into(), values: vec!["Bern".into(), "Rome".into()] },
        FeatureSpec::Block { prefix: "p".into(), count: 2, min: 0.0, max: 4.0 },
    ];
    let mut data = DataSpec::new(LabelSpec::classes("ill", ["no", "flu", "cold"]), features);
    (data.person_column, data.max_records_per_person) = (Some("who".into()), Some(2));
    ModelDescription {
        job: None,
        data,
        model: ModelSpec::Mlp(Mlp { hidden: vec![4] }),
        normalisation: Normalisation { mean: vec![0.3], inverse_sd: vec![1.7] },
        personal: Vec::new(),
        agency: None,
    }
}

/// Writes `table` to the file `name` and predicts its rows. Returns the contents of the output file `out`, and the
/// warnings. With `inputs` (the option `--inputs`), the output file holds the encoded model inputs instead of
/// predictions.
fn predict_table(
    model: &ModelDescription,
    (name, table): (&str, &str),
    (out, inputs): (&str, bool),
) -> Result<(Vec<u8>, Vec<String>), SimulationError> {
    predict_table_with_format(
        TableFormat::default(),
        model,
        (name, table.as_bytes()),
        (out, inputs),
    )
}

/// Like `predict_table`, for a table in the given format.
fn predict_table_with_format(
    format: TableFormat,
    model: &ModelDescription,
    (name, table): (&str, &[u8]),
    (out, inputs): (&str, bool),
) -> Result<(Vec<u8>, Vec<String>), SimulationError> {
    predict_table_in(
        tempfile::tempdir().unwrap().path(),
        format,
        model,
        (name, table),
        (out, inputs),
    )
}

/// Like `predict_table`, in a results folder.
fn predict_table_in(
    folder: &Path,
    format: TableFormat,
    model: &ModelDescription,
    (name, table): (&str, &[u8]),
    (out, inputs): (&str, bool),
) -> Result<(Vec<u8>, Vec<String>), SimulationError> {
    let (layout, metadata) = (model.layout(), model.to_metadata().unwrap());
    let parameters = layout.initial_parameters(1);
    write_model(&folder.join(MODEL), &layout, &parameters, &metadata).unwrap();
    let (table_path, out) = (folder.join(name), folder.join(out));
    std::fs::create_dir_all(table_path.parent().unwrap()).unwrap();
    std::fs::write(&table_path, table).unwrap();
    let mut options = predict_options(folder, table_path, out.clone());
    (options.request.inputs, options.tables.format) = (inputs, format);
    let notes = predict(&options, TrainerKind::Reference)?.warnings;
    Ok((std::fs::read(out).unwrap(), notes))
}

/// Returns the default options for the model in `folder`.
fn predict_options(folder: &Path, table: PathBuf, out: PathBuf) -> PredictOptions {
    PredictOptions {
        table,
        model: folder.to_owned(),
        request: prediction::Request { out, ..Default::default() },
        assets: None,
        tables: TableOptions { mapping: None, card: None, format: TableFormat::default() },
    }
}

/// Writes `model` and `table` into `folder`, and returns the options that predict the table into `out.csv`.
pub(super) fn prepare(folder: &Path, model: &ModelDescription, table: &[u8]) -> PredictOptions {
    let (layout, metadata) = (model.layout(), model.to_metadata().unwrap());
    write_model(&folder.join(MODEL), &layout, &layout.initial_parameters(1), &metadata).unwrap();
    std::fs::write(folder.join("rows.csv"), table).unwrap();
    predict_options(folder, folder.join("rows.csv"), folder.join("out.csv"))
}

/// Parses a CSV file into its column names and its values, row by row.
fn read(csv: Vec<u8>) -> (Vec<String>, Vec<f32>) {
    let text = String::from_utf8(csv).unwrap();
    let mut lines = text.lines().map(|line| line.split(','));
    let names = lines.next().unwrap().map(str::to_owned).collect();
    (names, lines.flatten().map(|cell| cell.parse().unwrap()).collect())
}

#[test]
fn a_class_name_cannot_run_as_a_spreadsheet_formula() {
    let mut model = example_model();
    model.data.label = LabelSpec::classes("ill", ["=1+1", "-1", "cold"]);
    let (written, _) =
        predict_table(&model, ("rows.csv", ROWS), ("predictions.csv", false)).unwrap();
    assert_eq!(read(written).0, ["'=1+1", "-1", "cold"]);
}

#[test]
fn output_may_not_overwrite_an_input() {
    for out in ["rows.csv", MODEL] {
        let error = predict_table(&example_model(), ("rows.csv", ROWS), (out, false)).unwrap_err();
        let error = error.to_string();
        assert!(error.contains(&format!("{out}: is an input of this command")), "{error}");
    }
}

#[test]
fn rows_without_labels_are_read_and_predicted_as_a_run_does() {
    let model = example_model();
    // Build the equivalent test table of a run: add a label, and give each row a different person.
    let labelled: String = (0..)
        .zip(ROWS.lines())
        .map(|(at, line)| {
            let (_, rest) = line.split_once(',').unwrap();
            if at == 0 { format!("ill,who,{rest}\n") } else { format!("flu,{at},{rest}\n") }
        })
        .collect();
    let data = Dataset::read_csv(labelled.as_bytes(), &model.data).unwrap();
    let (rows, mut inputs) = (all_rows(&data), Vec::new());
    data.features(&rows, &model.normalisation, &mut inputs);
    let (written, notes) = predict_table(&model, ("rows.csv", ROWS), ("inputs.csv", true)).unwrap();
    let names = ["age", "town=Bern", "town=Rome", "p0", "p1"].map(str::to_owned).to_vec();
    assert_eq!(read(written), (names, inputs));
    // The age 250 and the `p1` value 9 are out of bounds. The block `p0`, `p1` has seven non-empty cells.
    let [age, block, _unknown_town, _empty_cell] = &notes[..] else { panic!("{notes:?}") };
    assert!(
        age.contains("\"age\": 1 of 3 values") && block.contains("\"p1\": 1 of 7"),
        "{notes:?}"
    );

    let parameters = model.layout().initial_parameters(1);
    let specs = (&model.model, &model.data);
    let mut trainer = trainers::make(TrainerKind::Reference, specs, &Assets::none()).unwrap();
    let predictions =
        evaluation::predict(trainer.as_mut(), &parameters, &data, &rows, &model.normalisation)
            .unwrap();
    let (written, _) =
        predict_table(&model, ("rows.csv", ROWS), ("predictions.csv", false)).unwrap();
    assert_eq!(
        read(written),
        (["no", "flu", "cold"].map(str::to_owned).to_vec(), predictions.clone())
    );

    let (array, _) = predict_table(&model, ("rows.csv", ROWS), ("predictions.npy", false)).unwrap();
    let (header, values) = array.split_at(array.len() - 4 * predictions.len());
    assert!(header.len().is_multiple_of(64) && header.ends_with(b"\n"));
    let length = usize::from(u16::from_le_bytes([header[8], header[9]]));
    assert_eq!(header.len(), 10 + length);
    assert!(String::from_utf8_lossy(header).contains("'shape': (4, 3)"));
    let bytes: Vec<u8> = predictions.iter().flat_map(|value| value.to_le_bytes()).collect();
    assert_eq!(values, bytes);
}

#[test]
fn decimal_commas_are_read_and_unknown_categories_are_reported() {
    let model = example_model();
    let inputs = |name, table| predict_table(&model, (name, table), ("inputs.csv", true)).unwrap();
    let (reference, _) = inputs("a.csv", "age,town,p0,p1\n31.5,Oslo,0,4\n20.25,Paris,1,2\n");
    let (with_decimal_commas, notes) =
        inputs("a.csv", "age;town;p0;p1\n31,5;Oslo;0;4\n20,25;Paris;1;2\n");
    assert_eq!(read(reference), read(with_decimal_commas));
    assert!(
        matches!(&notes[..], [one] if one.starts_with("2 rows (100 %) were changed, because town")),
        "{notes:?}"
    );
}

#[test]
fn footnote_rows_cause_a_warning() {
    let table = "who;age;town;p0;p1\nada;31;Rome;0;4\n;;;;\nSource: registry;;;;\n";
    let (_, notes) =
        predict_table(&example_model(), ("a.csv", table), ("inputs.csv", true)).unwrap();
    let [note, _filled_block] = &notes[..] else { panic!("{notes:?}") };
    assert!(note.contains("empty in 2 of the rows, the first at line 3"), "{note}");
}

#[test]
fn format_errors_recommend_command_line_options() {
    let read_by = |settings: &str, table: &[u8]| {
        let format = toml::from_str(settings).unwrap();
        predict_table_with_format(
            format,
            &example_model(),
            ("rows.csv", table),
            ("inputs.csv", true),
        )
    };
    let (reference, _) = read_by("", "age,town,p0,p1\n1.204,Köln,0,4\n".as_bytes()).unwrap();
    // Each case is a table, the advice expected in its error, and the setting that makes it readable, if any.
    for (table, option, settings) in [
        (
            &b"age,town,p0,p1\n1.204,K\xf6ln,0,4\n"[..],
            "with --encoding \"windows-1252\"",
            "encoding = \"windows-1252\"",
        ),
        (b"age town p0 p1\n1.204 Bonn 0 4\n", "with --delimiter \" \"", "delimiter = \" \""),
        (
            b"age,town,p0,p1\n\"1,204\",Bonn,0,4\n",
            "use --decimal \".\" or \",\"",
            "decimal = \",\"",
        ),
        (b"age,town,p0,p1\n1.5,Bonn,0,4\n\"7,1\",Bonn,0,4\n", "with --decimal \",\"", ""),
    ] {
        let problem = read_by("", table).unwrap_err().to_string();
        assert!(problem.contains(option) && !problem.contains("scenario"), "{problem}");
        if !settings.is_empty() {
            assert_eq!(read_by(settings, table).unwrap().0, reference, "{settings}");
        }
    }
    let problem = read_by("decimal = \";\"", b"").unwrap_err().to_string();
    assert_eq!(problem, "--decimal: must be \".\" or \",\"");
}

#[test]
fn table_format_defaults_to_that_of_the_run() {
    let (dir, model) = (tempfile::tempdir().unwrap(), example_model());
    let inputs = |name: &str, table: &[u8], format: &str| {
        let format = toml::from_str(format).unwrap();
        predict_table_in(dir.path(), format, &model, (name, table), ("inputs.csv", true)).unwrap().0
    };
    let reference = "age,town,p0,p1\n31,Köln,0,4\n,Bern,1,2\n".as_bytes();
    let expected = inputs("rows.csv", reference, "");
    let set_run_format = |settings: &str| {
        let format = toml::from_str(settings).unwrap();
        let example = serde_json::from_str(include_str!("summary.json")).unwrap();
        let summary = Summary { tables: Some(format), ..example };
        summary.write(&dir.path().join(summary::FILE)).unwrap();
    };
    set_run_format(
        "encoding = \"windows-1252\"\nmissing = [\"-99\"]\ncolumns.age.expr = \"years(born, seen)\"",
    );
    let raw = b"born;seen;town;p0;p1\n1.2.1990;1.3.2021;K\xf6ln;0;4\n-99;1.3.2021;Bern;1;2\n";
    assert_eq!(inputs("rows.csv", raw, ""), expected);
    // The user has already computed the ages and saved the file as UTF-8.
    let preprocessed = "age,town,p0,p1\n31,Köln,0,4\n-99,Bern,1,2\n".as_bytes();
    assert_eq!(inputs("rows.csv", preprocessed, ""), expected);
    assert_ne!(inputs("rows.csv", preprocessed, "missing = [\"unknown\"]"), expected);
    // The run's format settings, here a scale factor, are not applied again to tables that the run itself wrote.
    set_run_format("columns.age.scale = 2.0");
    assert_eq!(inputs("data/test.csv", reference, ""), expected);
    let halved = "age,town,p0,p1\n15.5,Köln,0,4\n,Bern,1,2\n".as_bytes();
    assert_eq!(inputs("rows.csv", halved, ""), expected);
}

#[test]
fn coded_table_is_read_with_its_card() {
    let (dir, model) = (tempfile::tempdir().unwrap(), example_model());
    let inputs = |name: &str, table: &str| {
        let (table, out) = ((name, table.as_bytes()), ("inputs.csv", true));
        predict_table_in(dir.path(), TableFormat::default(), &model, table, out).unwrap().0
    };
    let expected = inputs("rows.csv", "age,town,p0,p1\n90,Rome,0,4\n,Bern,1,2\n");
    let card = "[columns.age]\nnumber = { min = 0, max = 100, coded = { \"90+\" = 90 } }\nmissing = [\"-9\"]\n\
                [columns.town]\ncategory = { values = [\"Bern\", \"Rome\"], codes = [\"1\", \"2\"] }";
    std::fs::write(dir.path().join("coded.card.toml"), card).unwrap();
    assert_eq!(inputs("coded.csv", "age,town,p0,p1\n90+,2,0,4\n-9,1,1,2\n"), expected);
}

#[test]
fn true_labels_are_missing_only_where_training_finds_them_missing() {
    let dir = tempfile::tempdir().unwrap();
    let model = age_model(LabelSpec::classes("ill", ["None", "flu", "cold"]));
    let mut options =
        prepare(dir.path(), &model, b"age,ill\n1,flu\n2,None\n3,NA\n4,-9\n5,\n6,mumps\n");
    options.tables.format = toml::from_str("missing = ['-9']").unwrap();
    options.request.labels = true;
    predict(&options, TrainerKind::Reference).unwrap();
    let csv = std::fs::read_to_string(&options.request.out).unwrap();
    assert_eq!(csv, "line,ill\n2,flu\n3,None\n4,\n5,\n6,\n7,mumps\n");
}

#[test]
fn id_column_is_copied_before_each_prediction() {
    let (dir, format) = (tempfile::tempdir().unwrap(), TableFormat::default());
    let rows = "who,age,town,p0,p1\n007,31,Rome,0,4\n,2,Bern,1,9\n\"Lee, Ann\",,Oslo,,2\n";
    let table = ("rows.csv", rows.as_bytes());
    let predictions =
        predict_table_in(dir.path(), format, &example_model(), table, ("a.csv", false));
    let predictions = String::from_utf8(predictions.unwrap().0).unwrap();
    let options = |out: &str, id: &str| {
        let folder = dir.path();
        let mut options = predict_options(folder, folder.join("rows.csv"), folder.join(out));
        options.request.id = Some(id.to_owned());
        options
    };
    predict(&options("b.csv", "who"), TrainerKind::Reference).unwrap();
    let expected: String = ["who", "007", "", "\"Lee, Ann\""]
        .iter()
        .zip(predictions.lines())
        .map(|(id, line)| format!("{id},{line}\n"))
        .collect();
    assert_eq!(std::fs::read_to_string(dir.path().join("b.csv")).unwrap(), expected);
    for (out, id, expected) in [
        ("c.npy", "who", "an array cannot hold identifiers"),
        ("c.csv", "name", "no column \"name\""),
    ] {
        let error = predict(&options(out, id), TrainerKind::Reference).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert!(!dir.path().join(out).exists());
    }
}

#[test]
fn invalid_tables_and_incomplete_models_are_rejected() {
    let refused = |model: &ModelDescription, table| {
        predict_table(model, ("rows.csv", table), ("predictions.csv", false))
            .unwrap_err()
            .to_string()
    };
    let missing = refused(&example_model(), "age,towns,p0,p1\n1,Rome,1,1\n");
    assert!(missing.contains("no column \"town\"; did you mean \"towns\"?"), "{missing}");
    let cell = refused(&example_model(), "age,town,p0,p1\n1,Rome,1,1\nold,Rome,1,1\n");
    assert!(cell.contains("rows.csv: line 3") && cell.contains("\"age\""), "{cell}");
    let personal = vec!["layers.1.weight".to_owned(), "layers.1.bias".to_owned()];
    let shared = refused(&ModelDescription { personal, ..example_model() }, ROWS);
    assert!(
        shared.contains(
            "lacks the personalised parameters layers.1.weight, layers.1.bias, which stay"
        ),
        "{shared}"
    );
}

#[test]
fn target_columns_may_be_absent_from_the_table() {
    let network = r#"{
        "family": "graph",
        "target": "features",
        "inputs": [{"shape": [1, 4]}],
        "steps": [{"op": "linear", "x": 0, "weight": "w"}],
        "tensors": [{"name": "w", "shape": [1, 4], "initial": {"fill": 0.0}}]
    }"#;
    let mut data = example_model().data;
    data.label = LabelSpec::next_token();
    let model =
        ModelDescription { data, model: serde_json::from_str(network).unwrap(), ..example_model() };
    let table = ("rows.csv", "age,town,p0\n31,Rome,3\n");
    let (names, values) = read(predict_table(&model, table, ("inputs.csv", true)).unwrap().0);
    assert_eq!(names, ["age", "town=Bern", "town=Rome", "p0"]);
    assert_eq!(values[1..], [0.0, 1.0, 0.75]);
}

/// The predictions for a table, and the warnings.
fn predictions_and_warnings(
    model: &ModelDescription,
    name: &str,
    table: &str,
) -> (Vec<f32>, Vec<String>) {
    let (written, warnings) =
        predict_table(model, (name, table), ("predictions.csv", false)).unwrap();
    (read(written).1, warnings)
}

/// A model whose only feature is the column `age`.
pub(super) fn age_model(label: LabelSpec) -> ModelDescription {
    let data = DataSpec::new(label, example_model().data.features[..1].to_vec());
    let normalisation = Normalisation::identity(data.numeric_count());
    ModelDescription {
        data,
        normalisation,
        model: ModelSpec::Mlp(Mlp { hidden: vec![] }),
        ..example_model()
    }
}

#[test]
fn empty_rows_get_predictions_and_keep_their_row_positions() {
    let model = age_model(LabelSpec::binary("ill", "1", "0"));
    let (expected, _) =
        predictions_and_warnings(&model, "a.csv", "n,age\n1,\n2,25\n3,\n4,85\n5,\n");
    assert!(expected.len() == 5 && expected[0] != expected[1] && expected[1] != expected[3]);
    for (name, table) in [
        ("a.csv", "n,age\n,\n2,25\n\"\",\"\"\n4,85\n,\n"),
        ("a.csv", "n,age\r\n,\r\n\r\n2,25\r\n , \r\n4,85\r\n,\r\n\r\n"),
        ("a.tsv", "n\tage\n\t\n2\t25\n\t\n4\t85\n\t\n"),
        ("a.csv", "age\n\n25\n\n85\n\n"),
        ("a.csv", "age\n\"\"\n25\n\"\"\n85\n\"\""),
        ("a.jsonl", "{}\n{\"age\":25}\n{\"age\":null}\n\n{\"age\":85}\n{}\n"),
    ] {
        let (found, warnings) = predictions_and_warnings(&model, name, table);
        assert_eq!(found, expected, "{table:?}");
        assert!(warnings[0].contains("empty in 3 of the rows"), "{table:?}: {warnings:?}");
    }
}

#[test]
fn absent_out_of_range_and_unknown_inputs_cause_warnings() {
    let line = |age: &str, town: &str| format!("{{{age},\"town\":\"{town}\",\"p0\":1,\"p1\":2}}\n");
    let warnings = |table: String| predictions_and_warnings(&example_model(), "a.jsonl", &table).1;
    let reference = line("\"age\":30", "Rome").repeat(200);
    // One value just beyond a bound and one unknown category are normal in new rows, so they cause no warning.
    assert_eq!(warnings(reference.clone() + &line("\"age\":101", "Oslo")), [""; 0]);
    for (table, expected) in [
        (line("\"years\":30", "Rome").repeat(3), "\"age\" is absent or empty in every row"),
        (line("\"age\":150", "Rome").repeat(3), "\"age\": 3 of 3 values are outside"),
        (
            reference.clone() + &line("\"age\":999999", "Rome"),
            "\"age\": 1 of 201 values are outside",
        ),
        (
            reference + &line("\"age\":30", "Oslo").repeat(50),
            "50 rows (20 %) were changed, because town has a value that is not listed",
        ),
        (line("\"age\":30", "NA"), "\"town\" is absent or empty in every row"),
    ] {
        let found = warnings(table);
        assert!(found.len() == 1 && found[0].contains(expected), "{expected}: {found:?}");
    }
}

#[test]
fn count_is_predicted_even_for_a_zero_or_missing_exposure() {
    let model =
        age_model(LabelSpec { exposure: Some("days".into()), ..LabelSpec::count("n", 1e6) });
    let (found, warnings) =
        predictions_and_warnings(&model, "a.csv", "age,DAYS\n30,1\n30,0.5\n30,\n30,0\n");
    assert!(found[0] > 0.0 && (found[1] / found[0] - 0.5).abs() < 1e-6, "{found:?}");
    // A missing exposure is treated as 1, and an exposure of 0 gives a count of 0.
    assert_eq!(found[2..], [found[0], 0.0]);
    assert!(warnings.len() == 1 && warnings[0].contains("empty in 1 of the rows"), "{warnings:?}");
    for (name, table) in [("a.csv", "age\n30\n"), ("a.jsonl", "{\"age\":30}\n")] {
        let (without_exposure, warnings) = predictions_and_warnings(&model, name, table);
        assert_eq!(without_exposure, found[..1]);
        assert!(warnings[0].contains("no column \"days\""), "{warnings:?}");
    }
    let refused = predict_table(&model, ("a.csv", "age,days\n30,-1\n"), ("predictions.csv", false));
    assert!(refused.unwrap_err().to_string().contains("line 2: the exposure \"days\""));
}

#[test]
fn a_mapping_translates_the_table_and_every_row_is_accounted_for() {
    let (expected, _) = predictions_and_warnings(
        &example_model(),
        "a.csv",
        "age,town,p0,p1\n30,Rome,0,4\n,Bern,1,2\n",
    );
    let dir = tempfile::tempdir().unwrap();
    let table = "mrn;months;town;p0;p1\n007;360;R;0;4\n8;12;R;9;9\n9;old;B;1;2\n11;360;R;0;4\n";
    let mut options = prepare(dir.path(), &example_model(), table.as_bytes());
    let mapping = dir.path().join("mapping.toml");
    let rules = "rows = 'p0 < 9'\n[columns.who]\nfrom = 'mrn'\n[columns.age]\nexpr = 'months / 12'\n\
        [columns.town]\nvalues = { R = 'Rome', B = 'Bern' }\n";
    std::fs::write(&mapping, rules).unwrap();
    options.tables.mapping = Some(mapping);
    let warnings = predict(&options, TrainerKind::Reference).unwrap().warnings.join("\n");
    let join = |values: &[f32]| values.iter().map(f32::to_string).collect::<Vec<_>>().join(",");
    let (first, second) = (join(&expected[..3]), join(&expected[3..]));
    assert_eq!(
        std::fs::read_to_string(&options.request.out).unwrap(),
        format!("who,line,no,flu,cold\n007,2,{first}\n9,4,{second}\n11,5,{first}\n")
    );
    for part in
        ["leaves out 1 of the rows", "1 row (33 %) was changed, because age cannot be parsed"]
    {
        assert!(warnings.contains(part), "{part}: {warnings}");
    }
}

/// A classifier of the column `note`, whose inputs are its first eight bytes.
pub(super) fn text_model() -> ModelDescription {
    let encoder = r#"{"family": "encoder", "kind": "bert", "layers": 1, "width": 8, "heads": 2, "hidden": 8,
        "vocabulary": 256, "positions": 8}"#;
    let text = r#"{"column": "note", "context": 8, "tokenizer": {"kind": "bytes"}}"#;
    let mut data = DataSpec::new(LabelSpec::binary("ill", "1", "0"), Vec::new());
    data.text = Some(serde_json::from_str(text).unwrap());
    let (model, normalisation) =
        (serde_json::from_str(encoder).unwrap(), Normalisation::identity(0));
    ModelDescription { data, model, normalisation, ..example_model() }
}

#[test]
fn every_file_of_a_folder_is_named_even_if_it_cannot_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let (folder, mapping) = (dir.path().join("notes"), dir.path().join("mapping.toml"));
    std::fs::create_dir_all(folder.join("ill")).unwrap();
    for (name, text) in [("a.txt", "aaaaaaaa"), ("b.txt", "%PDF-1.7"), ("c.txt", "cccccccc")] {
        std::fs::write(folder.join("ill").join(name), text).unwrap();
    }
    std::fs::write(&mapping, "columns.note.from = 'text'").unwrap();
    let mut options = prepare(dir.path(), &text_model(), b"");
    (options.table, options.tables.mapping, options.request.inputs) = (folder, Some(mapping), true);
    let warnings = predict(&options, TrainerKind::Reference).unwrap().warnings;
    assert!(warnings[0].contains("\"ill/b.txt\": is a PDF file"), "{warnings:?}");
    let csv = std::fs::read_to_string(&options.request.out).unwrap();
    let starts = [
        "file,label,line,token0",
        "ill/a.txt,ill,1,97",
        "ill/b.txt,ill,2,NaN",
        "ill/c.txt,ill,3,99",
    ];
    assert_eq!(csv.lines().count(), starts.len(), "{csv}");
    assert!(csv.lines().zip(starts).all(|(line, start)| line.starts_with(start)), "{csv}");
}

#[test]
fn a_text_model_answers_nan_for_a_row_without_text() {
    let model = text_model();
    let (written, warnings) =
        predict_table(&model, ("a.csv", "note\naaaaaaaa\n\nbbbbbbbb\n"), ("inputs.csv", true))
            .unwrap();
    let first_tokens: Vec<f32> = read(written).1.into_iter().step_by(8).collect();
    assert_eq!(format!("{first_tokens:?}"), "[97.0, NaN, 98.0]");
    assert!(warnings[0].contains("no text, the first is row 2"), "{warnings:?}");
}

#[test]
fn parts_of_a_date_are_derived_from_its_column() {
    let features = vec![
        FeatureSpec::numeric("decimal_year(seen)", 2020.0, 2022.0, Transform::Identity),
        FeatureSpec::Category {
            column: "month(seen)".into(),
            values: vec!["1".into(), "7".into()],
        },
    ];
    let data = DataSpec::new(LabelSpec::binary("y", "1", "0"), features);
    let data = DataSpec { dates: vec!["seen".into()], ..data };
    let model =
        ModelDescription { data, normalisation: Normalisation::identity(1), ..example_model() };
    let predict = |table| predict_table(&model, ("t.csv", table), ("p.csv", true));
    let (out, warnings) = predict("seen\n2021-07-02 12:00\n2030-01-31 00:00\n").unwrap();
    let expected = "decimal_year(seen),month(seen)=1,month(seen)=7\n0.5,0,1\n1,1,0\n";
    assert_eq!(String::from_utf8(out).unwrap(), expected);
    assert!(
        matches!(&warnings[..], [one] if one.contains("from 2021.5 to 2030.083")),
        "{warnings:?}"
    );
    let ambiguous = predict("seen\n1/7/2021\n").unwrap_err().to_string();
    assert!(
        ambiguous.contains("column \"seen\"") && ambiguous.contains("use --date"),
        "{ambiguous}"
    );
}

#[test]
fn a_misspelt_or_frequent_unknown_category_is_reported_but_a_rare_one_is_not() {
    let notes = |town: &str, rows: usize| {
        let (known, other) = ("30,Bern,0,4\n".repeat(60), format!("30,{town},0,4\n").repeat(rows));
        let table = format!("age,town,p0,p1\n{known}{other}");
        predict_table(&example_model(), ("a.csv", &table), ("inputs.csv", true)).unwrap().1.concat()
    };
    assert!(notes("Róme", 1).contains("\"Róme\" (1) resembles \"Rome\""));
    assert!(notes("Oslo", 19).contains("\"Oslo\" (19)"));
    assert_eq!(notes("Oslo", 2), "");
}

#[test]
fn a_named_card_applies_with_the_mapping_and_its_absence_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| {
        std::fs::write(folder.path().join(name), text).unwrap();
        folder.path().join(name)
    };
    let inputs = |age: &str, card: Option<PathBuf>| {
        let table = format!("who,age,town,p0,p1\nada,{age},Rome,0,4\nbob,30,Bern,1,2\n");
        let mut options = prepare(folder.path(), &example_model(), table.as_bytes());
        options.request.inputs = true;
        options.tables.mapping = Some(write("mapping.toml", ""));
        options.tables.card = card;
        let notes = predict(&options, TrainerKind::Reference).unwrap().warnings.concat();
        let written = std::fs::read_to_string(&options.request.out).unwrap();
        (written, notes.contains("no card was applied"))
    };
    let card =
        write("own.toml", "[columns.age]\nnumber = { min = 0, max = 100 }\nmissing = ['0']\n");
    let (missing, _) = inputs("", None);
    let (without_card, is_reported) = inputs("0", None);
    assert!(is_reported && without_card != missing);
    assert_eq!(inputs("0", Some(card)), (missing, false));
}

#[test]
fn a_working_state_is_recognised_as_unfinished() {
    let (folder, model) = (tempfile::tempdir().unwrap(), example_model());
    let (file, layout) = (folder.path().join(MODEL), model.layout());
    let mut metadata = model.to_metadata().unwrap();
    write_model(&file, &layout, &layout.initial_parameters(1), &metadata).unwrap();
    assert_eq!(unfinished_warning(&file), None);
    metadata.insert("tributary.working_state".into(), "the working state".into());
    write_model(&file, &layout, &layout.initial_parameters(1), &metadata).unwrap();
    assert_eq!(unfinished_warning(&file).unwrap(), "this model is the working state");
}

#[test]
fn rules_in_the_file_apply_unless_the_tables_card_describes_the_column() {
    let (dir, model) = (tempfile::tempdir().unwrap(), example_model());
    let write = |name: &str, text: &str| {
        std::fs::write(dir.path().join(name), text).unwrap();
        dir.path().join(name)
    };
    let shared = "rows = 'who != \"Ada\"'\ncolumns.nurse.missing = ['Bob']\ncard.columns.age.missing = ['99']\n";
    let formats = [shared.to_owned(), format!("{shared}card.columns.town.missing = ['?']")];
    let formats = formats.map(|text| toml::from_str::<TableFormat>(&text).unwrap());
    let entry = TableFormat::to_reading_rules(&formats, &[], &model.data).to_entry();
    assert!(!entry.1.contains("Ada") && !entry.1.contains("Bob"), "{entry:?}");
    let (layout, mut metadata) = (model.layout(), model.to_metadata().unwrap());
    metadata.extend([entry]);
    write_model(&dir.path().join(MODEL), &layout, &layout.initial_parameters(1), &metadata)
        .unwrap();
    // The summary of another run is ignored.
    write(summary::FILE, r#"{"tables": {"missing": ["30"]}}"#);
    let table = write("rows.csv", "age,town,p0,p1\n,Rome,0,4\n99,Rome,0,4\n30,Rome,0,4\n");
    // Returns whether 99 is missing, and whether the column with differing cards is named.
    let outcome = |mapping: Option<PathBuf>, card: Option<PathBuf>| {
        let mut options = predict_options(dir.path(), table.clone(), dir.path().join("out.csv"));
        (options.request.inputs, options.tables.mapping, options.tables.card) =
            (true, mapping, card);
        let notes = predict(&options, TrainerKind::Reference).unwrap().warnings.concat();
        let (names, values) = read(std::fs::read(&options.request.out).unwrap());
        let at = names.iter().position(|name| name == "age").unwrap();
        let ages: Vec<u32> = values.chunks(names.len()).map(|row| row[at].to_bits()).collect();
        assert_ne!(ages[0], ages[2]);
        (ages[0] == ages[1], notes.contains(r#"markers for ["town"]"#))
    };
    let (ages, towns) =
        ("columns.age.number = { min = 0, max = 110 }", "columns.town.category.values = ['Rome']");
    for mapping in [None, Some(write("mapping.toml", ""))] {
        write("rows.card.toml", "");
        assert_eq!(outcome(mapping.clone(), None), (true, true));
        write("rows.card.toml", &format!("from_records = true\n{ages}"));
        assert_eq!(outcome(mapping.clone(), None), (true, true));
        write("rows.card.toml", ages);
        assert_eq!(outcome(mapping.clone(), None), (false, true));
        assert_eq!(outcome(mapping, Some(write("named.toml", towns))), (true, false));
    }
}
