//! Tests that proposed and corrected rules make a table fit its card, and that a codebook reveals no hidden column.

use tributary_catalogue::SharedCodebook;
use tributary_profile::conformance;

use super::answers::Corrections;
use super::*;
use crate::commands::dataset::add::AddArgs;
use crate::commands::dataset::card::{self, codebook};
use crate::fixtures::steward::node_with_pending_job_from;

const COLUMNS: &str = "[columns.sex]\ncategory = { values = ['female', 'male'] }\n\
                       [columns.age]\nnumber = { min = 0, max = 120 }\n";

const FIELDS: &str = "title = 't'\ndescription = 'd'\ncontact = { name = 'n', email = 'n@a.example' }\n\
                      terms = { permission = 'GRU' }\n";

async fn load_row(dir: &DataDir) -> DatasetRow {
    dir.storage().await.unwrap().datasets().await.unwrap().remove(0)
}

/// Returns a node with a table `d` and its card.
async fn node_with(table: &str, mapping: &str, columns: &str) -> (tempfile::TempDir, DataDir) {
    let (root, dir) = crate::fixtures::enrolled_data_dir();
    let path = root.path().join("t.csv");
    std::fs::write(&path, table).unwrap();
    AddArgs::new(&dir, "d", path, 4.0).run_with(Some(mapping.to_owned())).await.unwrap();
    let (storage, text) = (dir.storage().await.unwrap(), format!("{FIELDS}{columns}"));
    // The card is not checked against the table, as if the table had been refreshed since.
    let (row, now) = (load_row(&dir).await, context::now(&storage).await.unwrap());
    let facts = card::card_facts(&dir, &storage, &row, &now).await.unwrap();
    card::publish_card(&storage, &DatasetCard::from_toml(&text, facts).unwrap(), &now)
        .await
        .unwrap();
    (root, dir)
}

#[tokio::test]
async fn each_refresh_that_breaks_the_fit_is_found_and_the_proposal_repairs_it() {
    let (root, dir) = node_with("sex,age\nF,30\nM,41\n", "# Our notes\n", COLUMNS).await;
    for table in [
        "sex,age\nF,30\nM,41\n",
        "sex,age\nF,30\nman,41\n",
        "Gender,AGE_YEARS\nWoman,30\nM,41\n",
        "sex,age\nFemales,30\nmale,41\n",
    ] {
        std::fs::write(root.path().join("t.csv"), table).unwrap();
        let before = load_row(&dir).await;
        assert!(check(&dir, "d", None, None, true).await.is_err(), "{table}");
        propose(&dir, "d", Confirmation::Unavailable).await.unwrap();
        assert_eq!(load_row(&dir).await, before, "nothing is applied without a confirmation");
        propose(&dir, "d", Confirmation::Given).await.unwrap();
        let row = load_row(&dir).await;
        check(&dir, "d", None, None, false).await.unwrap();
        let found =
            conformance::compare(&row.records().unwrap(), &Codebook::from_toml(COLUMNS).unwrap());
        assert_eq!(found.unwrap().columns[1].levels.len(), 2, "{table}");
    }
    let audit_log = dir.storage().await.unwrap().audit_lines().await.unwrap().concat();
    assert!(!audit_log.contains("Woman") && !audit_log.contains(" %"), "{audit_log}");
}

#[tokio::test]
async fn the_proposal_respells_each_code_of_a_list() {
    let columns = "columns.dx.codes.values = ['R50.9', 'R21.0']";
    let (_root, dir) = node_with("age,dx\n30,R509;R21.0\n41,R210\n52,none\n", "", columns).await;
    let error = check(&dir, "d", None, None, true).await.unwrap_err().to_string();
    assert!(error.contains("unfit_values"), "{error}");
    propose(&dir, "d", Confirmation::Given).await.unwrap();
    let mapping = load_row(&dir).await.source.mapping.unwrap();
    assert!(mapping.contains(r#""R509" = "R50.9""#), "{mapping}");
    check(&dir, "d", None, None, false).await.unwrap();

    let codebook = Codebook::from_toml(columns).unwrap();
    let is_accepted = |line: &str| Corrections::default().with_line(line, &codebook).is_ok();
    let lines = ["dx: 780.6 = r50.9", "dx: 780.6 = R51", "dx: 780.6 = missing"];
    assert_eq!(lines.map(is_accepted), [true, false, false]);
}

#[tokio::test]
async fn a_target_in_another_coding_system_is_named_except_in_the_log() {
    let job = crate::fixtures::JOB.replace(
        r#"label = { column = "y", positive = "1", negative = "0" }"#,
        r#"label = { targets = [{ column = "y", codes = ["R50.9", "R21"] }] }"#,
    );
    let (root, dir, _) = node_with_pending_job_from(&job).await;
    let (file, storage) = (root.path().join("job.toml"), dir.storage().await.unwrap());
    std::fs::write(&file, job).unwrap();
    let examine = async |cell: &str| {
        let table = format!("x,y\n{}", format!("1,{cell}\n").repeat(30));
        std::fs::write(root.path().join("t.csv"), table).unwrap();
        let mut problems = OpenProblems::load(&storage).await.unwrap().problems;
        problems.retain(|problem| problem.code == "other_codes");
        let (assets, codebook) = (dir.assets(), Codebook::default());
        let options = CheckOptions {
            job: &file,
            person: None,
            codes: false,
            assets,
            periods: None,
            codebook,
        };
        (problems, check::check_dataset(&load_row(&dir).await, &options))
    };
    // A job that nobody has approved causes only the columns on the card to be read.
    assert!(examine("780.6;782.1").await.0.is_empty());
    let text = format!("{FIELDS}columns.y.codes = {{}}\n");
    card::publish_text(&dir, &storage, &load_row(&dir).await, &text, Default::default())
        .await
        .unwrap();
    let (problems, verdict) = examine("780.6;782.1").await;
    let [problem] = &problems[..] else { panic!("{problems:?}") };
    assert!(problem.effect.fails_checks() && problem.message.contains("780.6"), "{problem}");
    assert!(!problem.to_log_line().contains("780.6"));
    assert!(format!("{:#}", verdict.unwrap_err()).contains("the codes in y do not fit"));
    let (problems, verdict) = examine("R21;782.1").await;
    assert!(problems.is_empty() && verdict.is_ok(), "{problems:?} {verdict:?}");
}

#[tokio::test]
async fn numeric_codes_are_never_guessed() {
    let (_root, dir) = node_with("sex,age\n1,30\n2,41\n", "", COLUMNS).await;
    let before = load_row(&dir).await;
    propose(&dir, "d", Confirmation::Given).await.unwrap();
    assert_eq!(load_row(&dir).await, before);
}

#[test]
fn corrections_override_the_proposal_and_merge_with_the_owners_rules() {
    let codebook = Codebook::from_toml(COLUMNS).unwrap();
    let correct = |line: &str| Corrections::default().with_line(line, &codebook);
    let mut edits = MappingEdits::default();
    edits.values.insert("sex".into(), [("M".to_owned(), "male".to_owned())].into());
    let line = "AGE = \"a;b\"; sex: w = F, \"2,\u{1b}\" = male, 9 = missing, M = none";
    correct(line).unwrap().apply(&mut edits);
    let expected = "[columns.age]\nfrom = \"a;b\"\n[columns.sex]\n\
                    values = { \"2,\\U0000001B\" = \"male\", \"9\" = \"\", \"w\" = \"female\" }\nkeep_others = true\n";
    assert_eq!(edits.add_to("# Our notes").unwrap(), format!("# Our notes\n{expected}"));
    let merged = edits.add_to("[columns.SEX]\nfrom = 's'\nvalues = { 1 = 'w' } # Ours\n").unwrap();
    assert!(merged.contains("from = 's'\n") && merged.contains("} # Ours\n"), "{merged}");
    let rule = &merged.parse::<toml::Table>().unwrap()["columns"]["SEX"];
    assert_eq!((rule["values"]["1"].as_str(), rule.get("keep_others")), (Some("female"), None));
    for wrong in ["sex", "town = x", "sex: 1 = other", "age: 1 = 2", "sex: 1 =", "sex: 1"] {
        assert!(correct(wrong).is_err(), "{wrong}");
    }
}

#[tokio::test]
async fn a_codebook_changes_neither_hidden_columns_nor_terms() {
    let own = "[columns.AGE]\nhidden = true\n[columns.gender]\nhidden = true\n[columns.ward]\n";
    let (root, dir) = node_with("gender,age,ward,town\nF,30,a,x\nM,41,b,y\n", "", own).await;
    let file = root.path().join("d.card.toml");
    let text = format!(
        "title = 'x'\nterms = {{ permission = 'NRES' }}\nperson = 'town'\n{COLUMNS}[columns.town]\n"
    );
    SharedCodebook::from_toml(&text).unwrap();
    std::fs::write(&file, text).unwrap();
    codebook::adopt(&dir, &load_row(&dir).await, &file, true, Default::default()).await.unwrap();
    let card = published_card(&dir.storage().await.unwrap(), "d").await.unwrap().unwrap();
    assert_eq!(Vec::from_iter(card.columns.keys()), ["age", "gender", "town", "ward"]);
    assert_eq!(hidden_columns(&card.codebook()), ["age", "gender"]);
    assert_eq!((&*card.title, &*card.terms.permission, card.person), ("t", "GRU", None));
}

#[tokio::test]
async fn one_record_changes_no_card_of_a_script_that_accepts_misfits() {
    let acceptance = card::Acceptance { named: &["illness".to_owned()], terminal: None };
    let shared = "columns.age.number = { min = 0, max = 120 }\ncolumns.name.hidden = true\n\
                  columns.illness.category.values = ['healthy', 'leprosy']\n";
    let lines = "{\"age\": 30}\n{\"age\": 31}\n";
    for (file, table, record, expected) in [
        ("t.csv", "age,dx\n30,healthy\n31,healthy\n", "40,leprosy\n", "age"),
        ("t.csv", "age,illness\n30,healthy\n31,healthy\n", "40,lepr.\n", "age illness"),
        ("t.jsonl", lines, "{\"age\": 40, \"illness\": \"leprosy\"}\n", "age illness name"),
        (
            "t.jsonl",
            lines,
            "{\"illness_code\": \"leprosy\", \"Name_\": \"x\"}\n",
            "age illness name",
        ),
    ] {
        for (added, accepts_mapping) in [("", true), (record, true), (record, false)] {
            // At a terminal, the command would prompt.
            if !accepts_mapping && crate::commands::support::terminal::Terminal::open().is_some() {
                continue;
            }
            let (root, dir) = crate::fixtures::enrolled_data_dir();
            let (path, codebook_file) = (root.path().join(file), root.path().join("d.card.toml"));
            std::fs::write(&path, format!("{table}{added}")).unwrap();
            std::fs::write(&codebook_file, shared).unwrap();
            AddArgs::new(&dir, "d", path, 4.0).run_with(None).await.unwrap();
            let (storage, row) = (dir.storage().await.unwrap(), load_row(&dir).await);
            card::publish_text(&dir, &storage, &row, FIELDS, Default::default()).await.unwrap();
            codebook::adopt(&dir, &row, &codebook_file, accepts_mapping, acceptance).await.unwrap();
            let card = published_card(&storage, "d").await.unwrap().unwrap();
            assert_eq!(
                Vec::from_iter(card.columns.into_keys()).join(" "),
                expected,
                "{table}{added}"
            );
        }
    }
}
