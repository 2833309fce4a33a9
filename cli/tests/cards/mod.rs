//! Tests of what local queries and analyses take a column to mean, with and without a card beside the tables.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

mod notations;
mod one_reading;

use std::process::Command;

use serde_json::Value;

/// A folder with the table `t` of the agencies `a`, `b` and so on.
struct Folder(tempfile::TempDir);

/// What a command printed.
struct Printed {
    stdout: String,
    stderr: String,
}

impl Folder {
    fn new(tables: &[&str]) -> Self {
        let folder = Self(tempfile::tempdir().unwrap());
        for (agency, table) in ["a", "b", "c"].iter().zip(tables) {
            std::fs::create_dir(folder.0.path().join(agency)).unwrap();
            folder.write(&format!("{agency}/t.csv"), table);
        }
        folder
    }

    fn write(&self, path: &str, text: &str) {
        std::fs::write(self.0.path().join(path), text).unwrap();
    }

    fn read(&self, path: &str) -> String {
        std::fs::read_to_string(self.0.path().join(path)).unwrap()
    }

    fn try_run(&self, arguments: &[&str]) -> Result<Printed, String> {
        let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
        command.current_dir(self.0.path()).args(arguments).args(["--data", "."]);
        let output = command.output().unwrap();
        let [stdout, stderr] =
            [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        let stderr = stderr.lines().filter(|line| {
            !line.contains("nothing is protected") && !line.starts_with("note: Ranges")
        });
        let stderr = stderr.collect::<Vec<_>>().join("\n");
        if output.status.success() { Ok(Printed { stdout, stderr }) } else { Err(stderr) }
    }

    /// Returns the rows of the exact answer, separated by semicolons, and the remarks.
    fn query(&self, sql: &str) -> (String, String) {
        let printed = self.try_run(&["query", "--noise", "0", "--format", "csv", sql]).unwrap();
        let remarks = printed.stderr.lines().filter(|line| !line.starts_with("note: Rows: "));
        let remarks = remarks.collect::<Vec<_>>().join("\n");
        (printed.stdout.lines().skip(1).collect::<Vec<_>>().join(";"), remarks)
    }

    /// Returns the error of an exact query that must be withheld.
    fn withheld(&self, sql: &str) -> String {
        let error = self.try_run(&["query", "--noise", "0", sql]).err().unwrap();
        assert!(error.contains("the result is withheld"), "{error}");
        error
    }

    /// Returns the exact linear regression as JSON.
    fn regress(&self, formula: &str) -> Value {
        let printed =
            self.try_run(&["regress", "--epsilon", "none", "--format", "json", formula, "t"]);
        serde_json::from_str(&printed.unwrap().stdout).unwrap()
    }
}

fn table(header: &str, rows: usize, row: impl Fn(usize) -> String) -> String {
    (0..rows).map(row).fold(format!("{header}\n"), |text, row| text + &row + "\n")
}

/// Returns the terms of a fit after the intercept, each with its estimate to three decimals.
fn estimates(fit: &Value) -> Vec<String> {
    let terms = fit["terms"].as_array().unwrap().iter().skip(1);
    terms
        .map(|term| {
            format!("{} {:.3}", term["term"].as_str().unwrap(), term["estimate"].as_f64().unwrap())
        })
        .collect()
}

#[test]
fn na_is_missing_in_a_text_column_without_a_remark() {
    let cells = ["female,10", "female,12", "male,15", "male,17", "NA,100"];
    let folder = Folder::new(&[&table("sex,mass", 50, |row| cells[row % 5].to_owned())]);
    assert_eq!(folder.query("SELECT COUNT(sex) FROM t"), ("40".to_owned(), String::new()));
    let fit = folder.regress("mass ~ sex");
    assert_eq!(
        (estimates(&fit), fit["records"].as_f64()),
        (vec!["sex=male 5.000".to_owned()], Some(40.0))
    );
}

#[test]
fn two_spellings_in_one_table_are_named_until_a_card_merges_them() {
    let cells = ["female", "F", "male", "male"];
    let folder = Folder::new(&[&table("sex,x", 40, |row| format!("{},1", cells[row % 4]))]);
    let sql = "SELECT COUNT(*) FROM t WHERE sex = 'female'";
    let (count, remarks) = folder.query(sql);
    assert!(
        count == "10" && remarks.starts_with("warning: sex has \"F\" and \"female\""),
        "{remarks}"
    );
    let card = "[columns.sex]\ncategory = { values = ['female', 'male'], codes = ['F', 'M'] }";
    folder.write("t.card.toml", card);
    assert_eq!(folder.query(sql), ("20".to_owned(), String::new()));
}

#[test]
fn top_coded_age_is_a_number_that_a_condition_may_name() {
    let age =
        |row: usize| if row / 2 == 70 { "90+".to_owned() } else { (20 + row / 2).to_string() };
    let ages =
        table("age,cost", 142, |row| format!("{},{}", age(row), 20 * (20 + row / 2) + row % 2));
    let folder = Folder::new(&[&ages]);
    let fit = folder.regress("cost ~ age");
    assert_eq!(
        (estimates(&fit), fit["records"].as_f64()),
        (vec!["age 20.000".to_owned()], Some(142.0))
    );
    assert!(fit["warnings"].to_string().contains("age has \\\"90+\\\" in 2 rows"), "{fit}");
    let (mean, remarks) = folder.query("SELECT AVG(age) FROM t");
    assert!(mean == "55" && remarks.starts_with("warning: age has \"90+\""), "{mean} {remarks}");
    assert_eq!(folder.query("SELECT COUNT(*) FROM t WHERE age = '90+'").0, "2");
    for (condition, count) in
        [("age >= 65", "52"), ("age BETWEEN 80 AND 120", "22"), ("age = 90", "2")]
    {
        assert_eq!(folder.query(&format!("SELECT COUNT(*) FROM t WHERE {condition}")).0, count);
    }
    // The warning's remedy.
    folder.write(
        "t.card.toml",
        "[columns.age]\nnumber = { min = 0, max = 200, coded = { \"90+\" = 161 } }",
    );
    assert_eq!(folder.query("SELECT AVG(age) FROM t"), ("56".to_owned(), String::new()));
}

#[test]
fn sentinel_is_named_until_a_card_declares_it() {
    let school = |row: usize| if row < 3 { "-99".to_owned() } else { (row - 3).to_string() };
    let folder = Folder::new(&[&table("school,x", 24, |row| school(row) + ",1")]);
    let remarks = folder.query("SELECT AVG(school) FROM t").1;
    assert!(remarks.starts_with("warning: school has -99 in 3 rows"), "{remarks}");
    folder.write("a/t.card.toml", "[columns.School]\nmissing = [\"-99.0\"]");
    assert_eq!(
        folder.query("SELECT AVG(school), COUNT(school) FROM t"),
        ("10,21".to_owned(), String::new())
    );
}

#[test]
fn advice_about_a_code_changes_only_its_column_also_on_a_written_card() {
    let row = |row: usize| format!("{},{}", [1, 2, 7, 9][row % 4], 1 + row % 9);
    let folder = Folder::new(&[&table("smoker,household", 72, row)]);
    let sql = "SELECT AVG(smoker), AVG(household) FROM t";
    assert!(folder.query(sql).1.contains("use --missing smoker=9,7 or"));
    let advised = ["query", "--noise=0", "--format=csv", "--missing=smoker=9,7", sql];
    assert_eq!(folder.try_run(&advised).unwrap().stdout.lines().nth(1), Some("1.5,5"));
    folder.try_run(&["tables", "t", "--write-card", "--missing=smoker=9,7"]).unwrap();
    assert_eq!(folder.query(sql), ("1.5,5".to_owned(), String::new()));
}

#[test]
fn a_rule_that_names_a_listed_value_skips_it_with_a_warning() {
    let folder = Folder::new(&["ward,age\nPsychiatry,30\nSurgery,40\nSurgery,55\n"]);
    folder.write("t.card.toml", "columns.ward.category.values = ['Psychiatry', 'Surgery']");
    let (rule, sql) = ("--skip-rows=ward=Psychiatry", "SELECT COUNT(*) FROM t");
    let printed = folder.try_run(&["query", "--noise=0", "--format=csv", rule, sql]).unwrap();
    assert_eq!(printed.stdout.lines().nth(1), Some("2"));
    assert!(printed.stderr.contains("the card lists \"Psychiatry\""), "{}", printed.stderr);
}

#[test]
fn an_agency_without_times_of_day_is_named() {
    let [times, dates] =
        [" 08:30:00", ""].map(|time| table("seen,n", 9, |row| format!("2021-03-1{row}{time},1")));
    let folder = Folder::new(&[&times, &dates, &times]);
    let remarks = || folder.query("SELECT COUNT(seen) FROM t").1;
    assert!(remarks().contains("no value has a time of day at b, so"), "{}", remarks());
    folder.try_run(&["tables", "t", "--write-card"]).unwrap();
    assert!(remarks().contains("no value has a time of day at b, so"), "{}", remarks());
    folder.write("b/t.csv", &times);
    assert!(!remarks().contains("time of day"), "{}", remarks());
}

#[test]
fn an_unresolved_quantile_of_a_difference_advises_clamp() {
    let folder = Folder::new(&[&table("x,y", 200, |row| format!("{}.5,{}", row * 50, row * 50))]);
    let remarks = folder.withheld("SELECT MEDIAN(x - y) FROM t");
    assert!(remarks.contains("--derive 'NAME = clamp(I(`x` - `y`), LOW, HIGH)'"), "{remarks}");
}

#[test]
fn equality_with_arithmetic_advises_a_difference() {
    let folder = Folder::new(&["x,y\n3,1\n4,5\n"]);
    let query = ["query", "--noise=0", "SELECT COUNT(*) FROM t WHERE x = y + 2"];
    assert!(folder.try_run(&query).err().unwrap().contains("as in x - y = 2"));
    assert_eq!(folder.query("SELECT COUNT(*) FROM t WHERE x - y = 2").0, "1");
}

#[test]
fn results_show_the_range_of_the_cells_whatever_the_bounds() {
    let folder = Folder::new(&[
        "x,day,unused\n-0.99,2021-03-01,1\n0.2,2021-03-04,2\n",
        "x,day,unused\n0.4,2020-01-31,3\n0.1,2021-01-01,4\n",
    ]);
    let bounds = "columns.x.number = { min = -1, max = 1 }\n\
                  columns.day.date = { min = '2000-01-01', max = '2030-01-01' }";
    let expected = "Ranges in the files: day 2020-01-31 to 2021-03-04; x -0.99 to 0.4.";
    for card in ["", bounds] {
        folder.write("t.card.toml", card);
        let query = ["query", "--noise=0", "--format=report", "SELECT AVG(x), COUNT(day) FROM t"];
        assert!(folder.try_run(&query).unwrap().stdout.contains(expected), "{card}");
        assert!(folder.regress("x ~ year(day)")["notes"].to_string().contains(expected), "{card}");
    }
}

#[test]
fn a_trailing_minus_needs_a_declaration() {
    let row = |row: usize| format!("\"{}\",1.25", ["2,500-", "10,500"][row % 2]);
    let folder = Folder::new(&[&table("income,area", 40, row)]);
    let sql = "SELECT AVG(income) FROM t";
    assert!(folder.try_run(&["query", "--noise=0", sql]).err().unwrap().contains("trailing minus"));
    for (meaning, mean) in
        [("min = -9000", "4000"), ("min = 0, coded = { '2,500-' = 2500 }", "6500")]
    {
        folder
            .write("t.card.toml", &format!("columns.income.number = {{ {meaning}, max = 20000 }}"));
        assert_eq!(folder.query(sql).0, mean);
    }
}

#[test]
fn codes_that_differ_in_their_zeros_stay_apart() {
    let folder = Folder::new(&["b,x\n345.10,1\n345.1,1\n345.1,1\n038.9,1\n"]);
    assert_eq!(folder.query("SELECT COUNT(*) FROM t WHERE b = '345.10'").0, "1");
    assert_eq!(
        folder.query("SELECT b, COUNT(*) FROM t GROUP BY b ORDER BY b").0,
        "038.9,1;345.1,2;345.10,1"
    );
}

#[test]
fn other_spellings_withhold_an_answer_until_an_agencys_card_translates_them() {
    let folder = Folder::new(&["sex,x\nfemale,1\nmale,2\n", "sex,x\nF,3\nF,4\nM,5\n"]);
    let sql = "SELECT COUNT(*) FROM t WHERE sex = 'female'";
    let remarks = folder.withheld(sql);
    assert!(remarks.contains("sex has different values"), "{remarks}");
    let (groups, remarks) = folder.query("SELECT sex, COUNT(*) FROM t GROUP BY sex");
    assert!(
        groups.contains("F,2") && remarks.contains("sex has \"F\" and \"female\""),
        "{remarks}"
    );
    let shared = "[columns.sex]\ncategory = { values = [\"male\", \"female\"] }";
    folder.write("t.card.toml", shared);
    let remarks = folder.withheld(sql);
    assert!(remarks.contains("3 rows (60 %) were left out by the condition"), "{remarks}");
    folder.write("b/t.card.toml", &shared.replace(" }", ", codes = [\"M\", \"F\"] }"));
    assert_eq!(folder.query(sql), ("3".to_owned(), String::new()));
    assert_eq!(estimates(&folder.regress("x ~ sex")), ["sex=female -0.833"]);
}

#[test]
fn values_that_one_agency_has_side_by_side_are_no_other_spellings() {
    let folder =
        Folder::new(&["study,x\nA,1\nB,2\n", "study,x\nB,1\nC,2\n", "study,x\nC,1\nD,2\n"]);
    assert_eq!(folder.query("SELECT COUNT(study) FROM t"), ("6".to_owned(), String::new()));
}

#[test]
fn clamping_withholds_a_sum_and_a_card_hides_columns() {
    let folder = Folder::new(&["x,name\n1,Ada\n500,Bo\n"]);
    folder.write(
        "t.card.toml",
        "[columns.x]\nnumber = { min = 0, max = 9 }\n[columns.name]\nhidden = true",
    );
    let remarks = folder.withheld("SELECT SUM(x) FROM t");
    assert!(remarks.contains("1 row (50 %) was changed, because x is outside"), "{remarks}");
    let shown =
        ["query", "--noise=0", "--format=csv", "--show-withheld", "SELECT SUM(x) AS x FROM t"];
    assert_eq!(folder.try_run(&shown).unwrap().stdout, "x,unreliable\n10,true\n");
    assert_eq!(folder.query("SELECT SUM(x) FROM t WHERE x <= 9").0, "1");
    folder.withheld("SELECT COUNT(*) FROM t WHERE x < 5");
    let error =
        folder.try_run(&["query", "--noise", "0", "SELECT COUNT(name) FROM t"]).err().unwrap();
    assert!(error.contains("there is no column name"), "{error}");
    folder.write("t.card.toml", "[columns.x]\nnumber = { min = 9, max = 0 }");
    let error = folder.try_run(&["query", "--noise", "0", "SELECT SUM(x) FROM t"]).err().unwrap();
    assert!(error.contains("t.card.toml") && error.contains("columns.x.number"), "{error}");
}

#[test]
fn levels_that_no_row_has_are_left_out_of_an_analysis() {
    let folder = Folder::new(&["arm,y,id\n1,1,1\n1,3,2\n2,5,3\n2,7,4\n"]);
    let card = "[columns.arm.category]\nvalues = [\"Not asked\", \"Usual\", \"New\"]\ncodes = [\"-1\", \"1\", \"2\"]";
    folder.write("t.card.toml", card);
    assert_eq!(estimates(&folder.regress("y ~ arm")), ["arm=New 4.000"]);
}

#[test]
fn person_of_the_card_is_the_default_privacy_unit() {
    let visits = table("who,x", 4000, |row| format!("p{},1", row / 4));
    let folder = Folder::new(&[&visits, &visits, &visits]);
    let run = |options: &[&str]| {
        let query = ["query", "--seed", "1", "--format", "csv", "SELECT COUNT(*) FROM t"];
        folder.try_run(&[&query, options].concat()).map(|printed| printed.stdout)
    };
    let (by_row, by_option) = (run(&[]).unwrap(), run(&["--person", "who"]).unwrap());
    folder.write("t.card.toml", "person = \"who\"");
    assert_eq!(run(&[]), Ok(by_option.clone()));
    assert_ne!(by_row, by_option);
}

#[test]
fn an_identifier_with_a_zero_fraction_is_the_same_person_as_at_a_node() {
    let count = |suffix: &str| {
        let visits = table("who,x", 4000, |row| format!("{}{},1", row / 2, ["", suffix][row % 2]));
        let query = "SELECT COUNT(*) FROM t";
        let options = ["query", "--seed", "1", "--format", "csv", "--person", "who", query];
        Folder::new(&[&visits, &visits, &visits]).try_run(&options).unwrap().stdout
    };
    assert_eq!(count(".0"), count(""));
}

#[test]
fn card_may_state_only_the_event_and_a_misspelt_column_is_named() {
    let status = |row: usize| if row % 4 < 1 + row / 20 * 2 { "muerto" } else { "vivo" };
    let folder =
        Folder::new(&[&table("status,x", 40, |row| format!("{},{}", status(row), row / 20))]);
    folder.write(
        "t.card.toml",
        "[columns.status]\nevent = \"muerto\"\n[columns.xx]\nmissing = [\"1\"]",
    );
    let options = ["regress", "--family", "logistic", "--epsilon", "none", "--format", "json"];
    let printed = folder.try_run(&[&options[..], &["status ~ x", "t"]].concat()).unwrap();
    // The odds of death are 1 to 3 and 3 to 1.
    assert_eq!(estimates(&serde_json::from_str(&printed.stdout).unwrap()), ["x 2.197"]);
    assert!(printed.stderr.contains("no table has: \"xx\""), "{}", printed.stderr);
}

#[test]
fn written_card_gives_the_same_results_and_is_never_overwritten() {
    let age = |row: usize| if row == 0 { "90+".to_owned() } else { (20 + row).to_string() };
    let stays = table("age,sex,day,y", 60, |row| {
        format!(
            "{},{},2024-01-{:02},{}",
            age(row),
            ["f", "m", "NA"][row % 3],
            1 + row % 28,
            row % 7
        )
    });
    let folder = Folder::new(&[&stays, &stays]);
    let sql = "SELECT sex, AVG(age) FROM t WHERE day > '2024-01-05' GROUP BY sex";
    let before = (folder.query(sql).0, estimates(&folder.regress("y ~ age + sex")));
    folder.try_run(&["tables", "t", "--write-card"]).unwrap();
    assert!(folder.read("t.card.toml").contains("from_records = true\n# Check: age has \"90+\""));
    let (answer, remarks) = folder.query(sql);
    assert!(answer == before.0 && remarks.starts_with("warning: age has \"90+\""), "{remarks}");
    assert_eq!(estimates(&folder.regress("y ~ age + sex")), before.1);
    assert!(
        folder.try_run(&["tables", "t", "--write-card"]).err().unwrap().contains("already exists")
    );
    assert_eq!(folder.try_run(&["tables"]).unwrap().stdout.lines().count(), 3);
    folder.try_run(&["tables", "t", "--pool", "all.csv"]).unwrap();
    assert_eq!(folder.read("all.csv").lines().nth(1), Some("90,f,2024-01-01,0,a"));
    assert!(folder.read("all.card.toml").contains("[columns.sex.category]"));
}

#[test]
fn a_local_result_with_an_epsilon_says_in_every_format_that_it_protects_nobody() {
    let folder = Folder::new(&[table("x,y", 400, |i| format!("{},{}", i % 50, i % 2)).as_str(); 3]);
    let has_note = |text: &str| text.contains("its epsilon protects nobody");
    for (arguments, formats) in [
        (&["table1", "t"][..], ["table", "markdown", "json", "csv"]),
        (&["query", "SELECT COUNT(*) FROM t"], ["table", "report", "json", "csv"]),
    ] {
        for format in formats {
            let printed = folder.try_run(&[arguments, &["--format", format]].concat()).unwrap();
            assert!(has_note(&printed.stdout), "{arguments:?} as {format}: {}", printed.stdout);
        }
    }
    let out = tempfile::tempdir().unwrap();
    folder.try_run(&["synthesize", "t", "--out", out.path().to_str().unwrap()]).unwrap();
    assert!(has_note(&std::fs::read_to_string(out.path().join("t.measurement.json")).unwrap()));
}

#[test]
fn every_format_accounts_for_values_outside_the_bounds_until_the_card_declares_them_missing() {
    let school = |row: usize| if row.is_multiple_of(10) { -9 } else { 8 + row as i32 % 7 };
    let rows = table("school,pressure", 100, |row| format!("{},{}", school(row), 120 + row % 9));
    let folder = Folder::new(&[&rows, &rows, &rows]);
    let card = "[columns.school]\nnumber = { min = 0, max = 25 }\n";
    folder.write("t.card.toml", card);
    let commands: [(&[&str], &[&str]); 2] = [
        (&["query", "SELECT AVG(school) FROM t"], &["table", "csv", "json", "report"]),
        (&["table1", "--columns", "school", "t"], &["table", "csv", "json", "markdown"]),
    ];
    for (command, formats) in commands {
        for format in formats {
            let command = [command, &["--format", format]].concat();
            assert!(folder.try_run(&command).err().unwrap().contains("is withheld"));
            let printed = folder.try_run(&[&command[..], &["--show-withheld"]].concat()).unwrap();
            assert!(printed.stdout.to_lowercase().contains("unreliable"), "{}", printed.stdout);
            let all = printed.stdout + &printed.stderr;
            assert!(all.contains("300 read, 300 used; changed: 30 (school clamped)."), "{all}");
            assert!(
                all.contains("30 rows (10 %) were changed, because school is outside"),
                "{all}"
            );
        }
    }
    folder.write("t.card.toml", &card.replace("number", "missing = [\"-9\"]\nnumber"));
    assert_eq!(
        folder.regress("pressure ~ school")["row_account"]["summary"],
        "Rows: 300 read, 270 used; left out: 30 (school missing)."
    );
}

#[test]
fn untidy_values_in_a_condition_cause_warnings_until_the_card_explains_them() {
    let cells = ["90+,eyes", "-9,lung", "30,Pulmonary", "40,lung", "87,lung"];
    let rows = table("age,ward,y", 100, |row| format!("{},{}", cells[row % 5], row % 3));
    let folder = Folder::new(&[&rows, &rows, &rows]);
    let ward = "[columns.ward]\ncategory = { values = [\"eyes\", \"lung\"] }\n";
    folder
        .write("t.card.toml", &format!("{ward}[columns.age]\nnumber = {{ min = 0, max = 110 }}\n"));
    let warnings = |condition: &str| {
        let query = format!("SELECT COUNT(*) FROM t WHERE {condition}");
        let table = ["table1", "--columns", "y", "--where", condition, "t"];
        [&["query", &query][..], &table].map(|command| {
            folder.try_run(&[command, &["--show-withheld"]].concat()).unwrap().stderr
        })
    };
    for (condition, expected) in [
        ("age >= 85", "60 rows (20 %) were left out by the condition, which treats a value of age"),
        (
            "age >= 85",
            "60 rows (20 %) were left out by the condition, which tests a value of age outside",
        ),
        ("age < 35", "60 rows (50 %) were used, although age is outside its bounds"),
        (
            "ward = 'lung'",
            "60 rows (20 %) were left out by the condition, which treats an unlisted",
        ),
        ("age < 35", "age also has values that do not fit the card at b, c"),
        ("age < 35", "To read it as a number, set number.coded"),
    ] {
        for printed in warnings(condition) {
            assert!(printed.contains(expected), "{printed}");
        }
    }
    let age = "missing = [\"-9\"]\nnumber = { min = 0, max = 110, coded = { \"90+\" = 90 } }";
    folder.write("t.card.toml", &format!("{ward}[columns.age]\n{age}\n"));
    for printed in warnings("age >= 85 OR age < 35") {
        assert!(!printed.contains(" %) were "), "{printed}");
    }
}

#[test]
fn a_placeholder_identifier_causes_a_warning_until_the_card_declares_it_missing() {
    let row = |row: usize| format!("{},{},{}", row.saturating_sub(99), row % 7, row % 5);
    let rows = table("patient,x,y", 400, row);
    let folder = Folder::new(&[&rows, &rows, &rows]);
    let fit = || {
        let command =
            ["regress", "--person", "patient", "--seed", "1", "--json", "--show-withheld"];
        let printed = folder.try_run(&[&command[..], &["y ~ x", "t"]].concat()).unwrap();
        serde_json::from_str::<Value>(&printed.stdout).unwrap()["warnings"].to_string()
    };
    assert!(fit().contains("300 rows (25 %) were used, although a value of patient has far more"));
    folder.write("t.card.toml", "[columns.patient]\nmissing = [\"0\"]\n");
    let warnings = fit();
    assert!(warnings.contains("300 rows (25 %) were left out, because patient"), "{warnings}");
    assert!(!warnings.contains("far more"), "{warnings}");
}

#[test]
fn curves_of_averaged_periods_cause_a_warning_until_a_condition_selects_one_row_per_person() {
    let row = |row: usize| format!("{},{},{},{}", row / 2, 1 + row % 2, row % 4 / 3, row % 2);
    let rows = table("patient,years,died,is_last", 200, row);
    let folder = Folder::new(&[&rows, &rows, &rows]);
    let warning = "600 rows (100 %) were changed, because rows with the same patient differ";
    let curves =
        ["survival", "--person", "patient", "--epsilon", "none", "Surv(years, died) ~ 1", "t"];
    assert!(folder.try_run(&curves).unwrap().stderr.contains(warning));
    let last_rows = folder.try_run(&[&curves[..], &["--where", "is_last = 1"]].concat()).unwrap();
    assert!(!last_rows.stderr.contains("were changed"), "{}", last_rows.stderr);
}

#[test]
fn a_noisy_regression_counts_the_rows_that_it_clips() {
    let y = |row: usize| if row == 0 { 60 } else { row % 5 };
    let rows = table("x,y", 2000, |row| format!("{},{}", row % 7, y(row)));
    let folder = Folder::new(&[&rows, &rows, &rows]);
    let changed = |options: &[&str]| {
        let command = [&["regress", "--format", "json", "y ~ x", "t"], options].concat();
        let fit: Value = serde_json::from_str(&folder.try_run(&command).unwrap().stdout).unwrap();
        fit["row_account"]["changed"].clone()
    };
    let clipped =
        serde_json::json!([{ "reason": "clipped", "column": null, "count": 3.0, "sd": 0.0 }]);
    assert_eq!(changed(&["--seed", "1"]), clipped);
    assert_eq!(changed(&["--epsilon", "none"]), serde_json::json!([]));
}

#[test]
fn an_agency_with_another_unit_or_an_empty_column_is_named() {
    // More rows than the compared sample, which must not be taken from the first rows alone.
    let table = |cents: u32, sex: &str| {
        let row = |row: u32| {
            let (factor, sex) = if row < 3000 { (1, "f") } else { (cents, sex) };
            format!("{},{sex}\n", (550 + row % 400) * factor)
        };
        format!("income,sex\n{}", (0..20_000).map(row).collect::<String>())
    };
    let usual = table(1, "f");
    let folder = Folder::new(&[&usual, &usual, &table(100, "")]);
    let (_, remarks) = folder.query("SELECT AVG(income) FROM t WHERE sex = 'f'");
    let warning = |column: &str| {
        let start = format!("warning: column \"{column}\": ");
        remarks.lines().find(|line| line.starts_with(&start)).expect(&remarks)
    };
    assert!(warning("income").contains(" at c, against 7"), "{remarks}");
    assert!(warning("income").ends_with("check the unit there"), "{remarks}");
    assert!(warning("sex").contains("% is missing at c, against 0 % elsewhere"), "{remarks}");

    let (_, remarks) = Folder::new(&[&usual, &usual, &usual]).query("SELECT AVG(income) FROM t");
    assert_eq!(remarks, "");
}
