//! Tests of the proposed types, bounds, values and notes.

use tributary_catalogue::NumberCard;
use tributary_data::mapping::{MappedTable, Mapping};
use tributary_data::source::{CsvDialect, CsvTable, JsonLines};

use super::*;

/// Returns the profile of a column that has these cells in each table.
fn profile(tables: &[&[&str]]) -> Profile {
    let mut all = Profile::new(DistinctLimits::CARD);
    for cells in tables {
        let text: String = cells.iter().map(|cell| format!("{cell};a\n")).collect();
        let text = format!("x;other\n{text}");
        let mut table = CsvTable::new(text.as_bytes(), b';').unwrap();
        all.merge(
            survey(&mut table, &["x".to_owned()], DistinctLimits::CARD).unwrap().columns.remove(0),
        );
    }
    all
}

/// Returns the proposal for a column with each of `numbers` and `others` five times.
fn propose(numbers: impl IntoIterator<Item = i64>, others: &[&str]) -> Proposal {
    let numbers: Vec<String> = numbers.into_iter().map(|number| number.to_string()).collect();
    let cells: Vec<&str> =
        numbers.iter().map(String::as_str).chain(others.iter().copied()).collect();
    profile(&[&cells.repeat(5)]).propose("x")
}

fn values(proposal: &Proposal) -> Vec<&str> {
    proposal
        .card
        .category
        .iter()
        .flat_map(|category| &category.values)
        .map(String::as_str)
        .collect()
}

fn bounds(proposal: &Proposal) -> Option<(f64, f64)> {
    proposal.card.number.as_ref().map(|number| (number.min, number.max))
}

fn topics(proposal: &Proposal) -> Vec<NoteTopic> {
    assert!(proposal.notes.iter().all(|note| note.text.split([' ', ',']).any(|word| word == "x")));
    proposal.notes.iter().map(|note| note.topic).collect()
}

#[test]
fn plain_columns_get_their_type_without_a_note() {
    let card = |cells: &[&str]| {
        let proposal = profile(&[cells]).propose("x");
        assert_eq!(proposal.notes, [], "{cells:?}");
        proposal.card
    };
    let numbers = NumberCard { values: vec![-2.5, 1.0], ..NumberCard::from_bounds(-2.5, 1.0) };
    assert_eq!(card(&["1", "-2.5", "NA", "1.0"]).number, Some(numbers));
    let constant =
        NumberCard { whole: true, values: vec![7.0], ..NumberCard::from_bounds(7.0, 8.0) };
    assert_eq!(card(&["7", "7"]).number, Some(constant));
    assert_eq!(card(&["true", "FALSE", ""]), category(vec!["false".into(), "true".into()]));
    assert_eq!(card(&["yes", "NA", "no"]), category(vec!["no".into(), "yes".into()]));
    assert_eq!(card(&["", "NA"]), ColumnCard::default());
    let dates = DateCard { min: "2013-02-10".into(), max: "2013-02-12".into(), time: true };
    assert_eq!(card(&["2013-02-12 08:30", "NA", "10.2.2013"]).date, Some(dates));
}

#[test]
fn marker_is_a_value_only_where_it_fits_the_other_values() {
    for (cells, expected, is_noted) in [
        (&["male", "female", "NA"][..], &["female", "male"][..], false),
        (&["airbag", "none"], &["airbag", "none"], false),
        (&["Mild", "None", "NA"], &["Mild", "None"], false),
        (&["Mild", "None"], &["Mild", "None"], true),
        (&["mild", "None"], &["mild"], true),
        (&["ZA", "BW", "NA"], &["BW", "NA", "ZA"], true),
        (&["NY", "CA", "NA"], &["CA", "NY"], true),
        (&["Yes", "No", "N/A"], &["No", "Yes"], true),
        (&["yes", "?"], &["?", "yes"], true),
        (&["+", "-"], &["+", "-"], false),
    ] {
        let proposal = propose([], cells);
        assert_eq!(values(&proposal), expected);
        assert_eq!(topics(&proposal) == [NoteTopic::Marker], is_noted, "{cells:?}");
    }
    assert_eq!(topics(&propose([], &[&"long text ".repeat(40), "\\N"])), [NoteTopic::Marker]);
    assert_eq!(topics(&propose(1..4, &["None"])), [NoteTopic::Marker]);
}

#[test]
fn top_coded_and_suppressed_values_are_numbers() {
    for (numbers, limit, expected) in [
        (20..90, "90+", (20.0, 90.0)),
        (18..90, ">89", (18.0, 89.0)),
        (11..26, "<11", (11.0, 25.0)),
    ] {
        let proposal = propose(numbers.clone(), &[limit]);
        assert_eq!(
            (bounds(&proposal), topics(&proposal)),
            (Some(expected), vec![NoteTopic::Limit])
        );
        assert!(proposal.card.number.as_ref().unwrap().coded.contains_key(limit));
    }
    assert_eq!(values(&propose(5..7, &["<5", ">6"])), ["5", "6", "<5", ">6"]);
}

#[test]
fn words_are_missing_among_many_numbers_and_levels_among_few() {
    let many = propose(1..40, &["unknown", "?"]);
    assert_eq!((bounds(&many), topics(&many)), (Some((1.0, 39.0)), vec![NoteTopic::Words]));
    assert_eq!(many.card.missing, ["?", "unknown"]);
    assert!(many.notes[0].text.contains("\"?\", \"unknown\" in 10 rows"), "{:?}", many.notes);
    let few = propose(1..4, &["unknown"]);
    assert_eq!(
        (values(&few), topics(&few)),
        (vec!["1", "2", "3", "unknown"], vec![NoteTopic::Type])
    );
    assert_eq!(topics(&propose(1..4, &["4a"])), []);
}

#[test]
fn sentinels_are_noted_and_stay_numbers() {
    for (numbers, sentinel) in [(18..90, "999"), (0..60, "-99"), (1..4, "9"), (1..6, "99")] {
        let proposal = propose(numbers, &[sentinel]);
        assert_eq!(topics(&proposal), [NoteTopic::Sentinel], "{sentinel}");
        assert!(proposal.notes[0].remedy.contains(&format!("--missing x={sentinel} ")));
        assert!(proposal.card.number.unwrap().contains(sentinel.parse().unwrap()));
    }
    for (numbers, other) in [
        (0..26, "-7"),
        (18..90, "-1"),
        (-12..30, "31"),
        (0..99, "99"),
        (0..9, "9"),
        (0..2, "-1"),
        (1..40, "5000"),
    ] {
        assert_eq!(topics(&propose(numbers, &[other])), [], "{other}");
    }
    let dates = propose([], &["2020-01-05", "2020-03-01", "9999-12-31"]);
    assert_eq!(topics(&dates), [NoteTopic::Sentinel]);
}

#[test]
fn codes_keep_their_leading_and_trailing_zeros() {
    for codes in [
        &["01001", "1001"][..],
        &["038.9", "401.9"],
        &["03.09", "36.1"],
        &["250.00", "345.1", "345.10"],
        &["1.1", "1.10", "1.2", "2"],
        &["3.2", "3.20", "4.15"],
    ] {
        let proposal = propose([], codes);
        assert_eq!((values(&proposal), bounds(&proposal)), (codes.to_vec(), None));
    }
    let measured = propose([], &["2.5", "2.50", "12"]);
    assert_eq!(
        (bounds(&measured), topics(&measured)),
        (Some((2.5, 12.0)), vec![NoteTopic::Spelling])
    );
    for measurements in [["0.5", "1.1", "1.10"], ["1.05", "1.1", "1.10"]] {
        assert!(bounds(&propose([], &measurements)).is_some(), "{measurements:?}");
    }
    // Two agencies may write the same number with different precision.
    let apart = profile(&[&["345.1", "120.5"], &["345.10", "120.50"]]).propose("x");
    assert_eq!((bounds(&apart), topics(&apart)), (Some((120.5, 345.1)), vec![]));
}

#[test]
fn a_final_zero_decimal_distinguishes_codes_only_beside_lettered_ones() {
    let equal_codes = |other| {
        let table = profile(&[&["250", "250.0", "401.9", other]]);
        table.numerically_equal_codes(false)
    };
    for lettered in ["V45", "E880.1"] {
        assert_eq!(equal_codes(lettered), ["250", "250.0"]);
    }
    for other in ["unknown", ">300", "stage 2"] {
        assert!(equal_codes(other).is_empty(), "{other}");
    }
    let sites = profile(&[&["250", "401", "V45"], &["250.0", "401.0"]]);
    assert!(sites.numerically_equal_codes(false).is_empty());
}

#[test]
fn plain_numbers_are_codes_by_their_name_or_their_spacing() {
    let irregular = (1..16).map(|at| 10_000 + 131 * at * at);
    let spaced = propose(irregular, &[]);
    assert_eq!((values(&spaced).len(), topics(&spaced)), (15, vec![NoteTopic::Codes]));
    assert_eq!(topics(&propose((1..16).map(|at| 500 * at * at), &[])), []);
    let cells = ["10", "9", "11"].repeat(5);
    assert_eq!(values(&profile(&[&cells]).propose("ZipCode")), ["9", "10", "11"]);
    assert_eq!(profile(&[&cells]).propose("visits").notes, []);
    let visits = profile(&[&["0", "2", "4", "8", "99"].repeat(5)]).propose("AVISITN");
    assert_eq!(Vec::from_iter(visits.notes.iter().map(|note| note.topic)), [NoteTopic::Codes]);
    let unique = profile(&[&["1", "2", "3"]]).propose("patient_id");
    assert_eq!((bounds(&unique), unique.notes[0].topic), (Some((1.0, 3.0)), NoteTopic::Codes));
}

#[test]
fn zero_dates_are_no_dates_however_few_the_others_are() {
    for zero in ["0000-00-00", "00.00.0000", "0000-00-00 00:00:00", "0"] {
        let card = propose([], &["2021-05-01", zero, zero, zero]).card;
        assert_eq!(card.describe_range(), "2021-05-01 to 2021-05-01", "{zero}");
    }
}

#[test]
fn observations_add_lists_and_bounds_but_no_rule() {
    let observe = |cells: &[&str]| {
        let profile = profile(&[&cells.repeat(5)]);
        profile.add_observations(profile.propose("x").card)
    };
    let rating = observe(&["1", "2", "3", "unknown"]);
    assert_eq!((rating.describe_range().as_str(), rating.missing.len()), ("1 to 3", 0));
    assert_eq!(rating.category.unwrap().values.len(), 4);
    let ages: Vec<String> = (20..90).map(|age| age.to_string()).chain(["90+".to_owned()]).collect();
    let ages = observe(&Vec::from_iter(ages.iter().map(String::as_str)));
    assert_eq!((ages.number.unwrap().values.len(), ages.category), (71, None));
}

#[test]
fn two_spellings_of_one_value_are_noted() {
    for (cells, is_noted) in [
        (&["F", "female", "male"][..], true),
        (&["F", "M", "female", "male"], true),
        (&["non-smoker", "nonsmoker", "smoker"], true),
        (&["alive", "dead", "deceased"], true),
        (&["A", "B", "C", "Control"], false),
        (&["A", "AB", "B", "O"], false),
        (&["no", "none", "not sure", "yes"], false),
        (&["stage I", "stage II", "stage III"], false),
    ] {
        let topics = topics(&propose([], cells));
        assert_eq!(topics.contains(&NoteTopic::Variants), is_noted, "{cells:?}");
    }
}

#[test]
fn spellings_are_merged_across_tables() {
    let merged = |tables: &[&[&str]]| profile(tables).propose("x");
    assert_eq!(
        values(&merged(&[&["male"], &["Male", "female"], &["MALE", "male"]])),
        ["female", "male"]
    );
    assert_eq!(values(&merged(&[&["NA", "EU"], &["EU", "AS"]])), ["AS", "EU", "NA"]);
    assert_eq!(values(&merged(&[&["yes", "no"], &["TRUE", "FALSE"]])), ["false", "true"]);
    assert_eq!(bounds(&merged(&[&["5", "6"], &["7", "8"]])), Some((5.0, 8.0)));
}

#[test]
fn dates_are_recognised_whatever_the_other_tables_and_the_row_order() {
    let merged = |tables: &[&[&str]]| profile(tables).propose("x");
    let digits = merged(&[&["20130210", "20130211"], &["2013-02-10T00:00:00"]]);
    assert_eq!(digits.card.describe_range(), "2013-02-10 to 2013-02-11");
    // These numbers are Excel's serial day numbers.
    assert!(merged(&[&["41315", "41316", "41317"], &["2013-02-10"]]).card.date.is_some());
    let serial = profile(&[&["41315", "41316", "41317"], &["2013-02-10"]]).propose("x");
    assert!(serial.card.date.is_some() && serial.notes[0].remedy.contains("Excel"), "{serial:?}");
    assert_eq!(merged(&[&["20130210", "5"]]).card.date, None);
    let (gaps, days) = (["unknown"; 1200].to_vec(), ["2013-02-10"; 13_000].to_vec());
    let [first, last] =
        [[&gaps[..], &days], [&days, &gaps]].map(|parts| merged(&[&parts.concat()]));
    assert!(first.card.date.is_some() && first == last, "{first:?}");
    assert_eq!(topics(&propose(20_130_201..20_130_228, &[])), [NoteTopic::Type]);
}

#[test]
fn counts_stay_exact_beyond_the_limit_on_distinct_values() {
    let numbers: Vec<String> = (0..40_000).map(|row| (row / 2).to_string()).collect();
    let mut cells = vec!["n.d.", "n.d."];
    cells.extend(numbers.iter().map(String::as_str).chain(["n.d.", "NA"]));
    let profile = profile(&[&cells]);
    let proposal = profile.propose("x");
    assert_eq!((profile.numbers.count, bounds(&proposal)), (40_000, Some((0.0, 19_999.0))));
    assert!(proposal.notes[0].text.contains("\"n.d.\" in 3 rows"), "{:?}", proposal.notes);
    assert!(proposal.card.number.is_some_and(|number| number.whole && number.values.is_empty()));
}

#[test]
fn json_cells_are_codes_if_reading_them_as_numbers_would_merge_values() {
    let propose = |cells: [&str; 2]| {
        let text = cells.map(|cell| format!("{{\"x\": {cell}}}\n")).concat();
        let found =
            survey(&mut JsonLines::new(text.as_bytes()), &["x".to_owned()], DistinctLimits::CARD);
        found.unwrap().columns[0].propose("x").card
    };
    for (cells, is_code) in [
        (["\"01001\"", "\"1001\""], true),
        (["\"1E2\"", "\"100\""], true),
        (["\"1.10\"", "\"1.1\""], true),
        (["\"100\"", "\"1.5\""], false),
        // 2^53 + 1 and 2^53 are the same number in f64.
        (["9007199254740993", "9007199254740992"], true),
        (["1.10", "1.1"], false),
    ] {
        assert_eq!(propose(cells).category.is_some(), is_code, "{cells:?}");
    }
    assert!(propose(["[{\"role\": \"user\"}]"; 2]).messages);
}

#[test]
fn codebook_is_completed_after_its_own_rules_apply() {
    let card = "[columns.Age]\nabout = \"Years\"\nmissing = [\"-9\"]\n[columns.sex]\ncategory = { values = [\"m\", \"f\"] }";
    let described = Codebook::from_toml(card).unwrap();
    let mapping = Mapping::default().with_codebook(&described);
    let text = "age,sex,note\n-9,f,\"two\nlines\"\n30,x,a\n41,m,b\n";
    let table = CsvTable::with_dialect(text.as_bytes(), CsvDialect::default(), None).unwrap();
    let names = ["age", "sex", "note"].map(str::to_owned);
    let codebook =
        propose_codebook(&mut MappedTable::new(Box::new(table), &mapping), &described, &names)
            .unwrap()
            .codebook;
    let age = &codebook.columns["Age"];
    assert_eq!(
        (age.describe_range().as_str(), age.about.as_str(), age.missing.len()),
        ("30 to 41", "Years", 1)
    );
    assert_eq!(
        (&codebook.columns["sex"], &codebook.columns["note"]),
        (&described.columns["sex"], &ColumnCard::default())
    );
    assert_eq!(Codebook::from_toml(&codebook.to_toml().unwrap()), Ok(codebook));
}
