//! Tests the counts of a comparison and the proposed spellings and columns.

use tributary_catalogue::CategoryCard;
use tributary_data::records::Source;
use tributary_job::spec::TargetSpec;

use super::*;

const CODEBOOK: &str = r#"
person = "patient"
[columns.age]
number = { min = 0, max = 120, coded = { "90+" = 90 } }
missing = ["-9"]
[columns.day]
date = { min = "2020-01-01", max = "2020-12-31" }
[columns.sex]
category = { values = ["female", "male"], codes = ["2", "1"] }
"#;

fn with_table<T>(file: &str, text: &str, mapping: &str, read: impl Fn(&Records) -> T) -> T {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join(file);
    std::fs::write(&path, text).unwrap();
    read(&Records::new(path, Source::File, Some(mapping)).unwrap())
}

fn compared(file: &str, text: &str, mapping: &str) -> Conformance {
    let codebook = Codebook::from_toml(CODEBOOK).unwrap();
    with_table(file, text, mapping, |records| compare(records, &codebook).unwrap())
}

fn serious(conformance: &Conformance) -> Vec<String> {
    let findings = conformance.findings(&Codebook::from_toml(CODEBOOK).unwrap());
    findings.into_iter().filter(|found| found.is_serious).map(|found| found.text).collect()
}

fn category(values: &[&str]) -> CategoryCard {
    CategoryCard::from_values(values.iter().map(|value| (*value).to_owned()).collect())
}

#[test]
fn cells_are_counted_as_jobs_read_them() {
    let table = "AGE,day,Sex,patient\n90+,2020-12-31 23:59,FEMALE,a\n-9,2021-01-01,1,b\n130,soon,F,\n\
                 old,NA,NA,d\nshort\n";
    let found = compared("t.csv", table, "");
    assert_eq!((found.rows, found.unreadable_rows, found.absent.len()), (4, 1, 0));
    let expected = [
        ["age", "25.0 %", "25.0 %", "25.0 %"],
        ["day", "25.0 %", "25.0 %", "25.0 %"],
        ["patient", "25.0 %", "0 %", "0 %"],
        ["sex", "25.0 %", "25.0 %", "0 %"],
    ];
    assert_eq!(found.shares(), expected);
    assert_eq!(found.columns[0].range, Some((90.0, 130.0)));
    assert_eq!(Vec::from_iter(found.columns[3].spellings.keys()), ["F"]);
    assert!(!serious(&found).concat().contains("soon"));
    assert!(
        serious(&found).concat().contains("patient: 1 (25.0 %) of the rows identify no person")
    );
}

#[test]
fn a_stored_number_that_two_listed_codes_spell_is_reported_but_a_text_is_not() {
    let codebook =
        Codebook::from_toml("columns.code.category.values = ['1.1', '1.10', '1.2']").unwrap();
    let findings = |rows: &str| {
        with_table("t.jsonl", rows, "", |records| {
            compare(records, &codebook).unwrap().findings(&codebook)
        })
    };
    let found = findings("{\"code\": 1.1}\n{\"code\": 1.2}\n");
    assert!(
        matches!(&found[..], [one] if one.text.starts_with("code: 1 (50.0 %) of the values are stored")),
        "{found:?}"
    );
    assert_eq!(findings("{\"code\": \"1.1\"}\n{\"code\": 1.2}\n"), []);
}

#[test]
fn a_rare_spelling_of_a_listed_value_is_serious_but_a_rare_other_value_is_not() {
    let table = |last: &str| {
        format!(
            "age,day,sex,patient\n{}1,2020-01-01,{last},b\n",
            "1,2020-01-01,male,a\n".repeat(2000)
        )
    };
    assert_eq!(serious(&compared("t.csv", &table("diverse"), "")), [""; 0]);
    let found = serious(&compared("t.csv", &table("F"), ""));
    assert!(found[0].starts_with("sex: 1 (<0.1 %) of the values are not listed"), "{found:?}");
}

#[test]
fn a_placeholder_identifier_is_found_until_the_card_declares_it_missing() {
    let row = |row: u32| format!("1,2020-01-01,male,{}\n", if row < 100 { 0 } else { row });
    let table = format!("age,day,sex,patient\n{}", (0..300).map(row).collect::<String>());
    let found = serious(&compared("t.csv", &table, ""));
    assert!(
        found[0].starts_with("patient: 100 (33.3 %) of the rows have an identifier"),
        "{found:?}"
    );
    let codebook = format!("{CODEBOOK}[columns.patient]\nmissing = [\"0\"]\n");
    let codebook = Codebook::from_toml(&codebook).unwrap();
    let found = with_table("t.csv", &table, "", |records| compare(records, &codebook).unwrap());
    assert_eq!((found.persons.placeholder_rows, found.columns[2].missing), (0, 100));
}

#[test]
fn codes_that_a_mapping_drops_count_as_unlisted() {
    let table = "age,day,gender,patient\n1,2020-01-01,w,a\n1,2020-01-01,Male,b\n";
    let mapping = "[columns.sex]\nfrom = 'gender'\nvalues = { w = 'female', m = 'male' }\n";
    for others in ["", "keep_others = true"] {
        let found = compared("t.csv", table, &format!("{mapping}{others}"));
        let sex = &found.columns[3];
        assert_eq!((sex.missing, sex.unlisted), (0, u64::from(others.is_empty())), "{others}");
    }
}

#[test]
fn absent_columns_and_empty_tables_are_found() {
    let header_only = serious(&compared("t.csv", "age,day,sex,patient\n", ""));
    assert_eq!(header_only, ["the table has no rows, so it adds only noise to every result"]);
    let renamed = compared("t.csv", "age,day,sex\n1,,male\n", "[columns.sex]\nfrom = 'gender'");
    assert_eq!(renamed.absent, ["patient", "sex"]);
    assert!(serious(&renamed).contains(&"day: every value is missing".to_owned()));
    let lines = compared("t.jsonl", "{\"age\": 3}\n{\"sex\": \"male\"}\n", "");
    assert_eq!(lines.absent, ["day", "patient"]);
}

#[test]
fn spellings_match_only_where_they_are_unambiguous() {
    let states = ["Maine", "Minnesota", "Missouri", "Montana", "New York"];
    for (values, text, expected) in [
        (&["female", "male"][..], "F", Some("female")),
        (&["female", "male"], "m.", Some("male")),
        (&["female", "male"], "Women", Some("female")),
        (&["female", "male"], "Females", Some("female")),
        (&["female", "male"], "W", Some("female")),
        (&["alive", "dead"], "Deceased", Some("dead")),
        (&["F", "M"], "Male", Some("M")),
        (&["F", "M"], "Missing", None),
        (&["female", "male"], "1", None),
        (&["female", "male", "missing"], "M", None),
        (&["no", "yes"], "Y", Some("yes")),
        (&["normal", "high"], "no", None),
        (&["heart", "lung"], "HRT", None),
        (&["heart", "lung"], "heat", None),
        (&["cardiology", "oncology"], "cardio", None),
        (&["married", "never married", "separated"], "S", None),
        (&["married", "widowed"], "M", None),
        (&["hs drop out", "college"], "hs", None),
        (&["smoker", "former"], "non-smoker", None),
        (&["man", "woman", "child"], "boy", None),
        (&["non-Hispanic", "Hispanic"], "NON_HISPANIC", Some("non-Hispanic")),
        (&["São Paulo"], "sao paulo", Some("São Paulo")),
        (&["18-24", "25-34"], "18 - 24", Some("18-24")),
        (&["1-5", "6-9"], "1.5", None),
        (&["<5", "5-9"], ">5", None),
        (&["A+", "B+"], "A-", None),
        (&["II", "V"], "I", None),
        (&["Nigeria", "Australia"], "Niger", None),
        (&["Nigeria", "Australia"], "Austria", None),
        (&states, "MO", None),
        (&states, "NY", None),
    ] {
        assert_eq!(match_spelling(text, &category(values)), expected, "{text} in {values:?}");
    }
    let coded = CategoryCard { codes: vec!["2".into(), "1".into()], ..category(&["f", "m"]) };
    assert_eq!(match_spelling("1.0", &coded), Some("m"));
}

#[test]
fn initials_are_not_proposed_if_another_letter_shows_that_they_are_codes() {
    let proposed = |letters: &[&str]| {
        let spellings = letters.iter().map(|letter| ((*letter).to_owned(), 10)).collect();
        let counts = ColumnCounts { rows: 30, spellings, ..ColumnCounts::default() };
        Vec::from_iter(propose_values(&counts, &category(&["female", "male"])).into_keys())
    };
    assert_eq!(proposed(&["F", "M", "U"]), ["F", "M"]);
    assert_eq!(proposed(&["H", "M"]), [""; 0]);
}

#[test]
fn columns_are_renamed_by_name_or_by_values_unless_another_competes() {
    let codebook = format!("{CODEBOOK}[columns.smoker]\ncategory = {{ values = ['no', 'yes'] }}\n");
    let codebook = Codebook::from_toml(&codebook).unwrap();
    let renames = |table: &str, reserved: &[String]| {
        with_table("t.csv", table, "", |records| {
            let absent = compare(records, &codebook).unwrap().absent;
            let sources = propose_renames(records, &codebook, &absent, reserved).unwrap().sources;
            Vec::from_iter(sources.iter().map(|(name, source)| format!("{name}={source}")))
                .join(" ")
        })
    };
    let table = "Age (years),PatientID,gender,insured,mother_age\n1,a,F,Y,30\n2,b,M,N,31\n";
    assert_eq!(renames(table, &[]), "age=Age (years) patient=PatientID sex=gender");
    assert_eq!(renames(table, &["Gender".to_owned()]), "age=Age (years) patient=PatientID");
    assert_eq!(renames("gender,doctor,visits,mother_age\nF,M,1,30\nM,F,2,31\n", &[]), "");
    assert_eq!(renames("visits\n1\n2\n", &[]), "");
    assert_eq!(renames("smoker_code\nyes\nno\n", &[]), "smoker=smoker_code");
    for other in ["no_smoker", "NonSmoker", "not_smoker", "smoker_years", "smoker_id", "age_no"] {
        assert_eq!(renames(&format!("{other}\nyes\nno\n"), &[]), "", "{other}");
    }
}

#[test]
fn no_proposal_bypasses_the_agencys_mapping() {
    let codebook = Codebook::from_toml(CODEBOOK).unwrap();
    for (mapping, expected) in [
        ("", "age sex"),
        ("unmapped = 'hide'\n[columns.day]", ""),
        // Jobs may see only rounded ages.
        ("[columns.age_years]\nexpr = 'floor(age_years / 10) * 10'", "sex"),
        ("[columns.age]\nexpr = 'floor(age_yrs / 10) * 10'", "sex"),
    ] {
        let sources =
            with_table("t.csv", "age_years,gender,day\n31,F,\n42,M,\n", mapping, |records| {
                let absent = compare(records, &codebook).unwrap().absent;
                propose_renames(records, &codebook, &absent, &[]).unwrap().sources
            });
        assert_eq!(Vec::from_iter(sources.into_keys()).join(" "), expected, "{mapping}");
    }
}

#[test]
fn an_unlisted_code_beside_an_unused_one_suggests_shifted_codes() {
    let is_suggested = |rows: &str| {
        serious(&compared("t.csv", &format!("sex\n{rows}"), "")).concat().contains("shifted")
    };
    assert!(is_suggested("0\n1\n") && !is_suggested("1\n2\n9\n"));
}

#[test]
fn identifiers_that_differ_only_in_spelling_are_counted_and_never_quoted() {
    for (identifiers, variants, lookalikes) in [
        ("1001|001001|1001|1002", 1, 0),
        ("1001|1001.0|01001", 2, 0),
        ("ab 1001|AB 1001|ab  1001", 1, 1),
        ("12345678901234567890|012345678901234567890", 1, 0),
        ("12345678901234567890|12345678901234567891", 0, 0),
        ("001001|001002|001001|NA|NA", 0, 0),
        ("7.1|7.10|1e3|1000|t|1", 0, 0),
    ] {
        let table = format!("patient\n{}\n", identifiers.replace('|', "\n"));
        let found = compared("t.csv", &table, "");
        assert_eq!(
            (found.persons.variants, found.persons.lookalikes),
            (variants, lookalikes),
            "{identifiers}"
        );
        let alone =
            with_table("t.csv", &table, "", |records| count_persons(records, "patient").unwrap());
        assert_eq!(alone, found.persons);
        let text = serious(&found).concat();
        assert_eq!(text.contains("only in spelling"), variants > 0, "{text}");
        assert!(!text.contains("1001"), "{text}");
    }
    let rare = PersonCounts { identifiers: 1000, variants: 1, ..PersonCounts::default() };
    assert!(rare.find_variants("patient").unwrap().is_serious);
    let exact = compared("t.csv", "patient\naB3x\nAb3x\n", "file.exact_identifiers = true");
    assert_eq!(exact.persons.find_variants("patient").map(|finding| finding.text), None);
}

#[test]
fn conversations_are_found_under_another_conventional_name() {
    let codebook = Codebook::from_toml("columns.messages.messages = true").unwrap();
    let row = r#"{"conversations":[{"from":"human","value":"Hi"},{"from":"gpt","value":"Hello"}]}"#;
    let sources = with_table("t.jsonl", &format!("{row}\n{row}\n"), "", |records| {
        let absent = compare(records, &codebook).unwrap().absent;
        propose_renames(records, &codebook, &absent, &[]).unwrap().sources
    });
    assert_eq!(Vec::from_iter(sources), [("messages".to_owned(), "conversations".to_owned())]);
}

#[test]
fn the_exclusion_of_a_listed_value_is_counted_and_reported() {
    let table = "age,sex\n30,female\n,male\n50,All\n";
    for (rule, is_listed) in
        [("sex=Male", true), ("sex=fem*", true), ("sex=All", false), ("sex=Male&age=", false)]
    {
        let found = compared("t.csv", table, &format!("[file]\nskip_rows = '{rule}'"));
        assert_eq!((found.rows, found.non_records.unwrap().rows), (2, 1), "{rule}");
        let findings = found.findings(&Codebook::from_toml(CODEBOOK).unwrap());
        let is_reported = findings.iter().any(|found| found.text.contains("skips such rows"));
        assert_eq!(is_reported, is_listed, "{rule}");
    }
}

#[test]
fn a_time_of_day_that_only_the_table_or_only_the_card_has_is_reported() {
    let findings = |time: bool, cell: &str| -> String {
        let card = format!(
            "columns.day.date = {{ min = '2020-01-01', max = '2020-12-31', time = {time} }}"
        );
        let codebook = Codebook::from_toml(&card).unwrap();
        let table = format!("age,day\n40,2020-03-01\n50,{cell}\n");
        let found = with_table("t.csv", &table, "", |records| compare(records, &codebook).unwrap());
        found.findings(&codebook).into_iter().map(|finding| finding.text).collect()
    };
    assert!(findings(false, "2020-03-02 08:30").starts_with("day: the time of day is ignored"));
    assert!(findings(true, "2020-03-02").starts_with("day: no value has a time of day"));
    assert_eq!(findings(true, "2020-03-02 08:30"), "");
    assert_eq!(findings(false, "2020-03-02 00:00"), "");
}

#[test]
fn texts_are_compared_with_their_stated_or_assumed_length() {
    let findings = |card: &str, long_rows: usize| {
        let codebook = Codebook::from_toml(&format!("columns.text = {{ {card} }}")).unwrap();
        let long = format!("{}\n", "é".repeat(2000)).repeat(long_rows);
        let table = format!("text\n{long}{}", "a short one\n".repeat(100 - long_rows));
        with_table("t.csv", &table, "", |records| compare(records, &codebook).unwrap())
            .findings(&codebook)
    };
    for (card, long_rows) in
        [("characters = 2000", 50), ("characters = 1999", 4), ("", 4), ("hidden = true", 50)]
    {
        assert_eq!(findings(card, long_rows), [], "{card}");
    }
    for (card, long_rows, is_serious, words) in [
        (
            "characters = 1999",
            10,
            false,
            "10.0 % of the rows have more than the 1,999 characters on the card",
        ),
        ("characters = 1999", 50, true, "Raise"),
        ("", 50, false, "1,024 characters that jobs assume"),
    ] {
        let found = findings(card, long_rows);
        assert!(
            matches!(&found[..], [one] if one.is_serious == is_serious && one.text.contains(words)),
            "{found:?}"
        );
    }
}

/// Returns a table with an identifier and these cells in the column `c`, each as often as stated.
fn table_of_lists(cells: &[(&str, usize)]) -> String {
    let rows = cells.iter().map(|(cell, count)| format!("1,\"{cell}\"\n").repeat(*count));
    format!("id,c\n{}", rows.collect::<String>())
}

fn compare_lists(card: &str, mapping: &str, cells: &[(&str, usize)]) -> (Codebook, Conformance) {
    let codebook = Codebook::from_toml(&format!("columns.c.codes = {card}")).unwrap();
    let read = |records: &Records| compare(records, &codebook).unwrap();
    let conformance = with_table("t.csv", &table_of_lists(cells), mapping, read);
    (codebook, conformance)
}

#[test]
fn lists_of_codes_are_counted_by_cell_and_their_invalid_codes_by_code() {
    let cells = [("{R50.9,R21}", 2), ("R509;R21;R509;x", 2), ("none", 1), ("", 2), ("{R21", 1)];
    let card = "{ values = ['R50.9', 'R21'] }";
    let (codebook, found) = compare_lists(card, "", &cells);
    assert_eq!(found.shares(), [["c", "25.0 %", "37.5 %", "0 %"]]);
    let spellings = found.columns[0].spellings.iter().map(|(text, cells)| (text.as_str(), *cells));
    assert_eq!(Vec::from_iter(spellings), [("R509", 2), ("x", 2), ("{R21", 1)]);
    let findings = found.findings(&codebook);
    assert!(matches!(&findings[..], [one] if one.is_serious && !one.text.contains("R509")));

    let mapping = "columns.c = { values = { R509 = 'R50.9', x = '' }, keep_others = true }";
    assert_eq!(compare_lists(card, mapping, &cells).1.columns[0].unlisted, 1);
    assert_eq!(compare_lists("{}", "", &cells).1.columns[0].unlisted, 1);
}

#[test]
fn a_dot_is_added_or_removed_only_if_one_valid_code_results() {
    let propose = |card: &str, cell: &str| {
        let (codebook, found) = compare_lists(card, "", &[(cell, 1)]);
        let codes = propose_codes(&found.columns[0], codebook.columns["c"].codes.as_ref().unwrap());
        Vec::from_iter(codes.iter().map(|(text, code)| format!("{text}={code}"))).join(" ")
    };
    assert_eq!(propose("{ values = ['R50.9', 'I10'] }", "r509;I1.0;R5.09"), "I1.0=I10 r509=R50.9");
    assert_eq!(propose(r"{ pattern = '[A-Z]\d\d(\.\d+)?' }", "E119;fever"), "E119=E11.9");
    assert_eq!(propose(r"{ pattern = '\d+\.\d+' }", "111;x"), "");
    assert_eq!(propose("{ values = ['41', '4.1'] }", "410;4.10"), "");
    assert_eq!(propose("{ values = ['R50.9'], dots_matter = true }", "R509"), "");
}

#[test]
fn codes_that_differ_only_in_dots_are_reported_unless_dots_matter() {
    let kinds = |card: &str, cell: &str| {
        let (codebook, found) = compare_lists(card, "", &[(cell, 1), ("1.11;2.5", 1)]);
        Vec::from_iter(found.findings(&codebook).iter().map(|finding| finding.kind))
    };
    assert_eq!(kinds("{}", "11.1;2.5"), [FindingKind::AmbiguousDots]);
    assert_eq!(kinds("{}", "111;2.5"), []);
    assert_eq!(kinds("{ dots_matter = true }", "11.1;2.5"), []);
}

#[test]
fn a_target_without_the_jobs_codes_is_reported_with_its_common_codes() {
    let find = |card: &str, cells: &[(&str, usize)]| {
        let codebook = Codebook::from_toml(&format!("columns.c.{card}")).unwrap();
        let target = |column: &str| TargetSpec {
            column: column.to_owned(),
            codes: vec!["R50.9".to_owned()],
            ..TargetSpec::default()
        };
        let targets = ["absent", "c", "c"].map(target);
        let read = |records: &Records| compare_code_targets(records, &codebook, &targets).unwrap();
        with_table("t.csv", &table_of_lists(cells), "", read)
    };
    let other_system = [("780.6", 30), ("780.6;782.1", 30), ("rare", 1), ("{780.6", 10)];
    let found = find("about = 'Symptoms'", &other_system);
    let [other, damaged] = &found[..] else { panic!("{found:?}") };
    assert!(other.is_serious && other.text.ends_with(r#"are "780.6", "782.1""#), "{other:?}");
    assert!(damaged.is_serious && damaged.text.starts_with("c: 10 (14.1 %)"), "{damaged:?}");
    assert_eq!(find("codes = {}", &other_system), std::slice::from_ref(other));
    assert_eq!(find("codes.pattern = '.*'", &other_system), []);

    // Cells without codes say nothing about the coding system.
    assert_eq!(find("codes = {}", &[("R50.9", 2), ("R21", 28), ("none", 500)]), []);
    let empty = find("codes.pattern = '.*'", &[("R50.9", 30), ("", 10)]);
    assert!(matches!(&empty[..], [one] if one.text.starts_with("c: 10 (25")), "{empty:?}");
    assert_eq!(find("codes = {}", &[("R50.9", 30), ("", 10), ("none", 1)]), []);
    let rare = find("codes = {}", &[("R50.9", 1), ("R21", 99)]);
    assert!(matches!(&rare[..], [one] if !one.is_serious), "{rare:?}");
}
