//! One agency adapts shared classifiers to its own records with `tributary model adapt`, and applies and compares the result.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

const WORDS: &str = r#"
data.features = [{ kind = "words", column = "text", buckets = 256, max_words = 8 }]
data.label.targets = [{ column = "fire", positive = "yes" }, { column = "place", classes = ["home", "road"] }]
model = { family = "mlp", hidden = [] }"#;

const CODES: &str = r#"
data.features = [{ kind = "words", column = "text", buckets = 256, max_words = 8 }]
data.label.targets = [{ column = "fire", positive = "yes" }, { column = "place", codes = ["home", "road"] }]
model = { family = "mlp", hidden = [] }"#;

const NUMBERS: &str = r#"
data.features = [{ kind = "numeric", column = "size", min = 0, max = 3 }]
data.label = { column = "place", classes = ["home", "road"] }
model = { family = "mlp", hidden = [4] }"#;

/// A folder with the results `shared` of a private job, and an agency's tables. Only that agency has the place `ship` and the
/// column `urgent`, and its `own.csv` has no label for `fire`.
struct Agency(TempDir);

impl Agency {
    fn new(job: &str) -> Self {
        let agency = Self(tempfile::tempdir().unwrap());
        for name in ["a/train", "b/train", "c/train", "test"] {
            agency.write_table(&format!("data/{name}.csv"), 0..600, (2, true));
        }
        agency.write_table("own.csv", 1000..1150, (3, false));
        agency.write_table("unseen.csv", 2000..2048, (3, true));
        agency.write_table("test.csv", 3000..3120, (3, true));
        let common = "name = 'reports'\ndescription = 'Reports.'\nagencies = ['a', 'b', 'c']\ndataset = 'reports'\n\
            training = { rounds = 20, learning_rate = 2.0 }\n\
            privacy = { mode = 'record', epsilon = 8.0, delta = 1e-6, sampling_rate = 0.5 }";
        fs::write(agency.0.path().join("job.toml"), format!("{common}{job}")).unwrap();
        let scenario = "job = 'job.toml'\ndata = 'data'\nseed = 1\nprotocol = 'sums'\n";
        fs::write(agency.0.path().join("scenario.toml"), scenario).unwrap();
        agency.call("run scenario.toml --out shared --no-comparisons").unwrap();
        agency
    }

    fn write_table(
        &self,
        name: &str,
        rows: std::ops::Range<usize>,
        (places, has_fire): (usize, bool),
    ) {
        let row = |at: usize| {
            let (fire, urgent, place) = (at % 2, at / 2 % 2, at / 4 % places);
            let words = [
                ["calm", "flame"][fire],
                ["later", "now"][urgent],
                ["house", "street", "deck"][place],
            ];
            let (fire, name) =
                (if has_fire { ["no", "yes"][fire] } else { "" }, ["home", "road", "ship"][place]);
            format!("{} {at},{place}.0{at},{fire},{name},{urgent}\n", words.join(" "))
        };
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(
            path,
            "text,size,fire,place,urgent\n".to_owned() + &rows.map(row).collect::<String>(),
        )
        .unwrap();
    }

    /// Returns the command's output, or its errors if it fails.
    fn call(&self, line: &str) -> Result<String, String> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tributary"));
        let output = command.args(line.split(' ')).current_dir(self.0.path()).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    /// Returns the output and the warnings of a command that succeeds.
    fn call_with_warnings(&self, line: &str) -> [String; 2] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tributary"));
        let output = command.args(line.split(' ')).current_dir(self.0.path()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap())
    }

    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.call(&format!("{line} --json")).unwrap()).unwrap()
    }
}

fn score(task: &Value, model: &str) -> f64 {
    task[model].as_f64().unwrap()
}

#[test]
fn an_agency_keeps_the_shared_tasks_and_adds_its_own() {
    let agency = Agency::new(WORDS);
    let card = agency.json("model adapt shared own.csv --target urgent --test test.csv --out own");
    assert_eq!(card["strength"]["source"], "fixed");
    assert!(card["warnings"].to_string().contains("has the fixed weight"), "{card}");
    let [fire, place, urgent] = &card["scores"]["tasks"].as_array().unwrap()[..] else {
        panic!("{card}")
    };
    assert!(
        fire["labels"] == 0 && score(fire, "adapted") > 0.99 && score(fire, "alone") < 0.6,
        "{fire}"
    );
    assert!(score(place, "shared") < 0.7 && score(place, "adapted") == 1.0, "{place}");
    assert!(urgent["shared"].is_null() && score(urgent, "adapted") > 0.99, "{urgent}");
    assert_eq!(
        agency.json("model compare own own.csv --test test.csv")["tasks"],
        card["scores"]["tasks"]
    );
    assert_eq!(
        agency.json("model compare shared own.csv --test test.csv")["tasks"][0]["shared"],
        fire["shared"]
    );

    // The file needs nothing beside it, and only its owner can read it.
    let file = agency.0.path().join("only.safetensors");
    fs::rename(agency.0.path().join("own/model.safetensors"), &file).unwrap();
    fs::remove_dir_all(agency.0.path().join("shared")).unwrap();
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    assert!(
        String::from_utf8_lossy(&fs::read(&file).unwrap()).contains("without differential privacy")
    );
    fs::write(agency.0.path().join("new.csv"), "id,text\n7,flame on deck now\n").unwrap();
    let predicted = agency.call("predict new.csv --model only.safetensors --out -").unwrap();
    let (header, row) = predicted.trim().split_once('\n').unwrap();
    assert_eq!(header, "fire,place=home,place=road,place=ship,urgent");
    let is_likely = row.split(',').map(|cell| cell.parse::<f32>().unwrap() > 0.5);
    assert!(is_likely.eq([true, false, false, true, true]), "{row}");
    let [_, notes] =
        agency.call_with_warnings("predict new.csv --model only.safetensors --out p.csv");
    assert!(notes.contains("can reveal the records"), "{notes}");
    let written = fs::metadata(agency.0.path().join("p.csv")).unwrap();
    assert_eq!(written.permissions().mode() & 0o777, 0o600);
    let again = agency.call("model adapt only.safetensors own.csv --out twice").unwrap_err();
    assert!(again.contains("is an adapted classifier"), "{again}");
}

#[test]
fn unseen_records_choose_the_strength_and_bad_requests_are_refused() {
    let agency = Agency::new(WORDS);
    let card = agency.json("model adapt shared own.csv --validation unseen.csv --out own");
    assert!(
        card["strength"]["source"] == "validation" && card["records"]["validation"] == 48,
        "{card}"
    );
    assert_eq!(card["scores"]["tasks"][0]["labels"], 48);
    let warnings = agency.json("model compare own own.csv --test test.csv")["warnings"].to_string();
    assert!(warnings.contains("from only 150"), "{warnings}");
    for (arguments, reason) in [
        ("own.csv --target absent", "absent or empty"),
        ("own.csv --target place", "already a target"),
        ("own.csv --target urgent=maybe", "never has the value"),
        ("own.csv --target text", "cannot be a feature"),
        ("own.csv --passes 3", "omit --learning-rate and --passes"),
        ("own.csv --out own", "already contains files"),
        ("own.csv --test own.csv", "no label to learn from"),
    ] {
        let error = agency.call(&format!("model adapt shared {arguments}")).unwrap_err();
        assert!(error.contains(reason), "{arguments}: {error}");
    }
}

#[test]
fn own_labels_keep_their_meaning_however_they_are_written() {
    let agency = Agency::new(&WORDS.replace(r#""yes" }"#, r#""yes", negative = "no" }"#));
    let row = |at: usize| {
        let (harm, fire) = (["None", "Mild", "Severe"][at % 3], ["yes", "no", "unsure"][at % 3]);
        format!("{harm} harm {at},{harm},{fire},{}\n", ["Y", ""][at % 2])
    };
    let table = "text,harm,fire,ticked\n".to_owned() + &(0..90).map(row).collect::<String>();
    fs::write(agency.0.path().join("odd.csv"), table).unwrap();
    let error = agency.call("model adapt shared odd.csv --target ticked --out own").unwrap_err();
    assert!(error.contains("only the answer yes in ticked"), "{error}");
    let card = agency.json("model adapt shared odd.csv --target harm --out own");
    assert!(card["warnings"].to_string().contains("is a missing label"), "{card}");
    let tasks = &card["scores"]["tasks"];
    assert!(tasks[0]["labels"] == 60 && tasks[2]["labels"] == 90, "{tasks}");
}

#[test]
fn flags_are_matched_to_the_models_codes_only_by_a_mapping() {
    let agency = Agency::new(CODES);
    let row = |at: usize| ["street,\"[1, 0]\"\n", "house,\"[0, 1]\"\n"][at % 2];
    let table = "text,place\n".to_owned() + &(0..60).map(row).collect::<String>();
    fs::write(agency.0.path().join("flags.csv"), table).unwrap();
    let adapt = "model adapt shared flags.csv --out own";
    let error = agency.call(&format!("{adapt} --list-format place=flags")).unwrap_err();
    assert!(error.contains("pass it with --mapping"), "{error}");
    let mapping = "columns.place.flags = ['road', 'home']";
    fs::write(agency.0.path().join("flags.toml"), mapping).unwrap();
    agency.call(&format!("{adapt} --mapping flags.toml")).unwrap();
    let predicted = agency.call("predict flags.csv --model own --out -").unwrap();
    let cells = predicted.lines().nth(1).unwrap().split(',');
    let street = Vec::from_iter(cells.map(|cell| cell.parse::<f64>().unwrap()));
    assert!(predicted.starts_with("fire,place=home,place=road") && street[2] > street[1]);
}

#[test]
fn a_cell_with_the_title_of_a_class_adds_no_class() {
    let agency =
        Agency::new(&WORDS.replace(r#""road"]"#, r#""road"], titles = ["house", "street"]"#));
    let row = |at: usize| format!("{0} {at},{0}\n", ["house", "street"][at % 2]);
    let table = "text,place\n".to_owned() + &(0..40).map(row).collect::<String>();
    fs::write(agency.0.path().join("titled.csv"), table).unwrap();
    agency.call("model adapt shared titled.csv --out own").unwrap();
    let predicted = agency.call("predict titled.csv --model own --out -").unwrap();
    assert_eq!(predicted.lines().next(), Some("fire,place=home,place=road"));
}

#[test]
fn a_perceptron_on_a_table_learns_an_own_class() {
    let agency = Agency::new(NUMBERS);
    let card =
        agency.json("model adapt shared own.csv --validation unseen.csv --test test.csv --out own");
    let place = &card["scores"]["tasks"][0];
    assert!(
        score(place, "shared") < 0.7
            && score(place, "adapted") == 1.0
            && score(place, "alone") == 1.0,
        "{place}"
    );
    assert!(
        agency
            .call("predict test.csv --model own --out -")
            .unwrap()
            .starts_with("home,road,ship\n")
    );
    let printed = agency.call("model compare own own.csv --test test.csv").unwrap();
    assert!(printed.contains("1.000 adapted, 1.000 alone"), "{printed}");
}

#[test]
fn codes_of_another_system_are_named_and_erase_nothing() {
    let agency = Agency::new(CODES);
    let own = fs::read_to_string(agency.0.path().join("own.csv")).unwrap();
    let recoded = own.replace(",home,", ",Y92.0,").replace(",road,", ",Y92.4,");
    fs::write(agency.0.path().join("recoded.csv"), recoded).unwrap();
    let card =
        agency.json("model adapt shared recoded.csv --strength 0.25 --test test.csv --out own");
    let warnings = card["warnings"].to_string();
    for words in ["no case of", "place=home", "place=road", "Y92.0", "Y92.4"] {
        assert!(warnings.contains(words), "{words}: {warnings}");
    }
    assert!(!warnings.contains("ignored"), "{warnings}");
    let home = &card["scores"]["tasks"][1]["calibration"];
    assert!((score(home, "observed") - 1.0 / 3.0).abs() < 1e-9, "{home}");
    for number in [&home["predicted"], &home["loss"]] {
        assert!((score(number, "adapted") - score(number, "shared")).abs() < 1e-3, "{home}");
    }
    assert!(score(&home["predicted"], "alone") < 0.05, "{home}");
    let [printed, warnings] =
        agency.call_with_warnings("model adapt shared own.csv --test test.csv --out right");
    assert!(printed.contains("observed rate") && printed.contains("adapted loss"), "{printed}");
    assert!(!warnings.contains("the shared model expects"), "{warnings}");
}

#[test]
fn a_target_without_labels_takes_one_line_of_a_comparison() {
    let agency = Agency::new(CODES);
    for (name, rows) in [("fires.csv", 0..80), ("new.csv", 100..180)] {
        let row =
            |at: usize| format!("{} {at},{}\n", ["calm", "flame"][at % 2], ["no", "yes"][at % 2]);
        let table = "text,fire\n".to_owned() + &rows.map(row).collect::<String>();
        fs::write(agency.0.path().join(name), table).unwrap();
    }
    agency.call("model adapt shared fires.csv --out own").unwrap();
    for other in ["fires.csv", "own"] {
        let printed = agency.call(&format!("model compare shared {other} --test new.csv")).unwrap();
        let lines = Vec::from_iter(printed.lines().filter(|line| line.contains("place")));
        assert!(lines.len() == 1 && lines[0].contains("no labels"), "{printed}");
        assert!(!printed.contains("undefined"), "{printed}");
    }
}

#[test]
fn a_spreadsheet_error_is_predicted_as_a_missing_number_with_a_warning() {
    let agency = Agency::new(NUMBERS);
    let predict = |cell: &str| {
        let table = format!("id,size\n1,0.25\n2,{cell}\n3,1.25\n");
        fs::write(agency.0.path().join("new.csv"), table).unwrap();
        agency.call_with_warnings("predict new.csv --model shared --out -")
    };
    let ([with_error, warnings], [with_gap, _]) = (predict("#DIV/0!"), predict(""));
    assert_eq!(with_error, with_gap);
    assert!(warnings.contains("cannot be parsed and was treated as missing"), "{warnings}");
}
