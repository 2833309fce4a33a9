//! Tests of query compilation, error messages, and robustness against arbitrary input.

use proptest::prelude::*;
use tributary_job::Version;
use tributary_job::analyses::Methods;
use tributary_job::query::{
    Accuracy, Answer, AnswerValue, Column, Filter, Formula, Key, Person, QuerySpec, TimeUnit,
};
use tributary_value::calendar::Moment;

use super::*;

fn schema() -> Schema {
    let texts = |values: &[&str]| Some(values.iter().map(|value| (*value).to_owned()).collect());
    let number = |min, max| Kind::Number { min, max, values: None };
    Schema::new(
        [
            ("origin", Kind::texts(texts(&["EWR", "JFK", "LGA"]))),
            ("tail", Kind::texts(None)),
            ("dep_delay", number(-30.0, 180.0)),
            ("distance", number(0.0, 5000.0)),
            ("month", Kind::Number { min: 1.0, max: 3.0, values: Some(vec![1.0, 2.0, 3.0]) }),
            ("Cancelled", Kind::Boolean),
            ("day", Kind::Time(days("2013-01-01", "2013-12-31", TimeUnit::Day))),
            ("landed", Kind::Time(days("2013-01-01", "2014-01-01", TimeUnit::Second))),
            ("grade", Kind::texts(texts(&["1", "10", "12", "2", "9", "K"]))),
            ("fips", Kind::texts(texts(&["01001", "1001", "06037"]))),
        ]
        .map(|(name, kind)| (name.to_owned(), kind)),
    )
}

fn days(first: &str, last: &str, unit: TimeUnit) -> TimeDomain {
    let [first, last] = [first, last].map(|text| Moment::parse(text).unwrap());
    TimeDomain { first, last, unit, values: None }
}

fn try_compile(text: &str) -> Result<QuerySpec, Refusal> {
    let person = Person { column: "pilot".into(), records: 4 };
    ParsedQuery::parse(text)?
        .compile(&schema(), &Options { person: Some(person), ..Options::default() })
}

/// Compiles a query that must be valid.
fn compile_valid(text: &str) -> QuerySpec {
    let spec = try_compile(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    spec.validate().unwrap_or_else(|error| panic!("{text}: {error}"));
    spec
}

/// Returns the squared norm of one row's contribution, and the number of sums per group.
fn norm_and_width(text: &str) -> (u64, usize) {
    let spec = QuerySpec { person: None, ..compile_valid(text) };
    (spec.norm_squared(Version::NEWEST), spec.layout().unwrap().width)
}

#[test]
fn query_compiles_to_the_minimal_sums_and_norm() {
    for (columns, squared_norm, sums_per_group) in [
        ("COUNT(*)", 1, 1),
        ("COUNT(*), COUNT(*) * 2 AS twice", 1, 1),
        ("COUNT(dep_delay)", 1, 2),
        ("COUNT(tail)", 1, 2),
        ("SUM(dep_delay)", 2, 3),
        ("AVG(dep_delay)", 2, 3),
        ("COUNT(*), AVG(dep_delay)", 2, 3),
        ("COUNT(*), SUM(dep_delay), AVG(dep_delay), COUNT(dep_delay)", 2, 3),
        ("COUNT(*), AVG(dep_delay), AVG(distance)", 3, 5),
        ("AVG(dep_delay), AVG(distance)", 3, 5),
        ("VARIANCE(dep_delay), STDDEV(dep_delay), VAR_POP(dep_delay)", 3, 4),
        ("CORR(dep_delay, distance)", 6, 7),
        ("SUM(distance * dep_delay), WEIGHTED_AVG(dep_delay, distance)", 4, 5),
        ("SUM(distance), WEIGHTED_AVG(dep_delay, distance)", 5, 7),
        ("REGR_SLOPE(dep_delay, distance)", 5, 6),
        ("COUNT(*), COUNT(*) FILTER (WHERE distance > 500)", 2, 2),
    ] {
        let text = format!("SELECT {columns} FROM flights");
        assert_eq!(norm_and_width(&text), (squared_norm, sums_per_group), "{text}");
    }
    // A median uses histogram bins, unless the schema lists a small set of values for the column. `month` needs five
    // sums: three for its values, one for unlisted values and one for missing values.
    assert_eq!(norm_and_width("SELECT MEDIAN(dep_delay) FROM flights"), (1, 130));
    assert_eq!(
        norm_and_width(
            "SELECT MEDIAN(month), PERCENTILE_CONT(0.9) WITHIN GROUP (ORDER BY month) FROM f"
        ),
        (1, 5)
    );
}

#[test]
fn weighted_aggregates_are_detected_in_every_clause() {
    for (rest, is_weighted) in [
        ("CORR(month, distance) FROM f", false),
        ("1 + SUM(month * distance) FROM f", true),
        ("origin FROM f GROUP BY 1 HAVING WAVG(month, distance) > 2", true),
        ("origin FROM f GROUP BY 1 ORDER BY SUM(month * distance)", true),
    ] {
        assert_eq!(
            compile_valid(&format!("SELECT {rest}")).has_weighted_figures(),
            is_weighted,
            "{rest}"
        );
    }
}

#[test]
fn output_columns_are_named_after_their_source_text() {
    let text = "SELECT origin, COUNT( * ), AVG(dep_delay) AS late, \"month\",\n 1 + COUNT(*) FROM flights GROUP BY 1, 4";
    let spec = compile_valid(text);
    let names: Vec<&str> = spec.answer.columns.iter().map(|output| output.name.as_str()).collect();
    assert_eq!(names, ["origin", "COUNT( * )", "late", "month", "1 + COUNT(*)"]);
    assert_eq!(ParsedQuery::parse(text).unwrap().table(), "flights");
    assert_eq!(ParsedQuery::parse(text).unwrap().columns(), ["origin", "dep_delay", "month"]);
}

#[test]
fn case_quoting_and_comments_do_not_change_the_query() {
    let reference_query = compile_valid(
        "SELECT origin AS o, COUNT(*) AS n FROM flights WHERE cancelled GROUP BY origin ORDER BY n DESC",
    );
    for text in [
        "select ORIGIN as o, count(*) as n from Flights where Cancelled group by o order by 2 desc;",
        "/* who */ SELECT f.origin AS o, COUNT(*) n -- how many\nFROM flights AS f WHERE f.cancelled = TRUE GROUP BY ALL ORDER BY COUNT(*) DESC;;",
        "SELECT \"origin\" AS o, COUNT() AS n FROM \"flights\" WHERE (\"cancelled\") GROUP BY 1 ORDER BY n DESC NULLS LAST",
    ] {
        assert_eq!(compile_valid(text), reference_query, "{text}");
    }
}

#[test]
fn bin_width_of_one_is_suggested_as_floor_without_a_divisor() {
    let hour = Kind::Number { min: 0.0, max: 20.0, values: None };
    let parsed = ParsedQuery::parse("SELECT hour, COUNT(*) FROM f GROUP BY hour").unwrap();
    let refusal = parsed.compile(&Schema::new([("hour".to_owned(), hour)]), &Options::default());
    let refusal = refusal.unwrap_err().to_string();
    assert!(refusal.ends_with("use FLOOR(hour)"), "{refusal}");
}

#[test]
fn conditions_compile_to_the_expected_filters() {
    let filter = |text: &str| {
        let spec = compile_valid(&format!("SELECT COUNT(*) FROM flights WHERE {text}"));
        spec.describe_condition(spec.filter.as_ref().unwrap(), tributary_job::Wording::Legacy)
    };
    for (text, description) in [
        (
            "dep_delay > 15 AND distance <= 1e3",
            "dep_delay is above 15 and distance is at most 1000",
        ),
        ("15 < dep_delay", "dep_delay is above 15"),
        ("dep_delay BETWEEN -5 AND 5", "dep_delay is at least -5 and dep_delay is at most 5"),
        ("dep_delay <> 0", "not (dep_delay is 0)"),
        ("origin IN ('JFK', 'EWR') OR origin = 'LGA'", "origin is JFK, EWR, LGA"),
        ("origin NOT IN ('JFK')", "not (origin is JFK)"),
        ("origin > 'F'", "origin is JFK, LGA"),
        ("tail = 'N1' OR tail IS NULL", "tail is missing or tail is N1"),
        ("month = '2'", "month is 2"),
        ("NOT cancelled", "not (Cancelled is true)"),
        ("cancelled IS NOT TRUE", "not (Cancelled is true and not (Cancelled is missing))"),
        ("dep_delay IS NOT NULL", "not (dep_delay is missing)"),
        ("dep_delay IS NOT DISTINCT FROM NULL", "dep_delay is missing"),
        ("origin IS DISTINCT FROM 'JFK'", "not (origin is JFK and not (origin is missing))"),
        // In the legacy wording, "anything is" means a condition that is always true.
        ("TRUE", "anything is"),
        // The numeric values of a text column are compared as numbers, even if the column has other values too.
        ("grade BETWEEN 2 AND 10", "grade is 10, 12, 2, 9 and grade is 1, 10, 2, 9"),
        ("grade >= 9", "grade is 10, 12, 9"),
        ("grade = 9 OR grade = 'k'", "grade is 9, K"),
        // A non-numeric value is neither greater nor less than a number.
        ("NOT (grade > 9)", "grade is 1, 2, 9"),
        ("grade NOT BETWEEN 2 AND 10", "grade is 1, 12"),
        ("NOT (grade > 9 AND origin = 'JFK')", "not (origin is JFK) or grade is 1, 2, 9"),
        ("fips = '1001'", "fips is 1001"),
        ("origin = 'jfk'", "origin is JFK"),
        ("cancelled = 'yes'", "Cancelled is true"),
        ("day = '2013-2-9'", "day is 2013-02-09"),
        ("day = '20130209'::DATE", "day is 2013-02-09"),
        ("day < CAST('2013-02-09' AS TIMESTAMP)", "day is below 2013-02-09"),
        ("origin > 'f'", "origin is JFK, LGA"),
        ("day > DATE '2013-02-09'", "day is above 2013-02-09"),
        ("day <= TIMESTAMP '2013-02-09 00:00:00'", "day is at most 2013-02-09"),
        ("grade >= '9'", "grade is 10, 12, 9"),
        ("fips > 2000", "fips is 06037"),
        ("fips > '02000'", "fips is 1001, 06037"),
        ("EXTRACT(MONTH FROM day) = 2", "the month of the year of day is 2"),
        (
            "year(day) < 2014 AND isodow(day) IN (6, 7)",
            "the year of day is below 2014 and (the day of the week of day is 6 or the day of the week of day is 7)",
        ),
        ("date_trunc('month', day) = '2013-02-01'", "the year and month of day is 2013-02-01"),
        (
            "date_trunc('month', day) >= '2013-02-09'",
            "the year and month of day is above 2013-02-01",
        ),
        ("landed < '2013-02-09'", "landed is below 2013-02-09 00:00:00"),
        ("landed::DATE = '2013-02-09'", "the day of landed is 2013-02-09"),
    ] {
        assert_eq!(filter(text), description, "{text}");
    }
    // The schema lists no values for `tail`, so the constants in the query become the values of the compiled column.
    let spec = compile_valid("SELECT COUNT(*) FROM flights WHERE tail IN ('N1', 'N2')");
    assert_eq!(spec.columns["tail"], Column::Text { values: vec!["N1".into(), "N2".into()] });
    assert!(matches!(&spec.filter, Some(Filter::In { values, .. }) if values.len() == 2));
}

#[test]
fn dates_and_date_parts_are_grouping_keys() {
    let key = |group: &str| {
        let spec = compile_valid(&format!("SELECT {group} AS g, COUNT(*) FROM f GROUP BY 1"));
        let Key::Numbers { values, .. } = &spec.groups[0] else { panic!("{:?}", spec.groups) };
        let name = |cell| format!("{:?}", spec.groups[0].label(cell, &spec.columns));
        (values.len(), name(0))
    };
    for (group, group_count, first_label) in [
        ("day", 365, "Text(\"2013-01-01\")"),
        ("DATE_TRUNC('month', day)", 12, "Text(\"2013-01-01\")"),
        ("DATE_TRUNC('week', landed)", 53, "Text(\"2012-12-31\")"),
        ("EXTRACT(YEAR FROM landed)", 2, "Number(2013.0)"),
        ("MONTH(day)", 12, "Number(1.0)"),
        ("EXTRACT(HOUR FROM landed)", 24, "Number(0.0)"),
    ] {
        assert_eq!(key(group), (group_count, first_label.to_owned()), "{group}");
    }
    // The compiled query has `day` and two columns derived from it, and all three read the source column `day`.
    let spec = compile_valid(
        "SELECT year(day), COUNT(*), AVG(month(day)) FROM f WHERE day > '2013-05-05' GROUP BY year(day)",
    );
    assert_eq!(spec.columns.len(), 3);
    assert_eq!(spec.sources().into_iter().collect::<Vec<_>>(), ["day"]);
}

#[test]
fn a_wildcard_beside_a_column_is_refused() {
    let compile =
        |sql| ParsedQuery::parse(sql)?.compile_with_remarks(&schema(), &Options::default());
    assert!(compile("SELECT COUNT(origin) FROM f").is_ok());
    let refusal = compile("SELECT COUNT(*, origin) FROM f").map(drop).unwrap_err();
    assert!(refusal.to_string().contains("beside other arguments"), "{refusal}");
}

#[test]
fn surprising_comparisons_produce_remarks() {
    let remarks = |text: &str, allows_unknown_values| {
        let parsed = ParsedQuery::parse(&format!("SELECT COUNT(*) FROM f WHERE {text}")).unwrap();
        let options = Options { allows_unknown_values, ..Options::default() };
        parsed.compile_with_remarks(&schema(), &options).unwrap().1
    };
    let notes = remarks("landed BETWEEN '2013-02-01' AND '2013-02-28'", false);
    assert!(notes.len() == 1 && notes[0].contains("compare landed::DATE"), "{notes:?}");
    assert!(remarks("landed >= '2013-02-01' AND landed < '2013-03-01'", false).is_empty());
    let notes = remarks("grade > 9", false);
    assert!(notes.len() == 1 && notes[0].ends_with("match no range: 'K'"), "{notes:?}");
    // If the query costs no privacy budget, a constant that no row can match gives a remark instead of an error.
    let notes = remarks("date_trunc('month', day) = '2013-02-09'", true);
    assert!(
        notes[0].contains("never '2013-02-09', which is truncated to '2013-02-01'"),
        "{notes:?}"
    );
    let notes = remarks("origin = 'JKF' OR origin = 'JKF'", true);
    assert!(notes.len() == 1 && notes[0].contains("did you mean 'JFK'?"), "{notes:?}");
}

#[test]
fn groups_are_values_numbers_or_bands() {
    let text = "SELECT FLOOR(dep_delay / 15) * 15 AS late, origin, month, COUNT(*) FROM flights GROUP BY late, origin, 3";
    let spec = compile_valid(text);
    let column = "dep_delay".to_owned();
    // A band is a bin. `first` is the index of the first band, and band k is labelled `k * times`.
    let bands = Key::Bands { column, width: 15.0, first: -3, count: 17, times: 15.0 };
    let months = Key::Numbers { column: "month".into(), values: vec![1.0, 2.0, 3.0] };
    assert_eq!(spec.groups, [bands, Key::Values { column: "origin".into() }, months]);
    assert_eq!(spec.answer.columns[0].formula, Formula::Group(0));
    // An expression over a bin's lower edge needs no grouping key of its own.
    let spec = compile_valid(
        "SELECT FLOOR(distance / 500) * 500 + 250, COUNT(*) FROM f GROUP BY FLOOR(distance / 500)",
    );
    assert_eq!((spec.groups.len(), spec.tables.len()), (1, 1));
    let spec = compile_valid(
        "SELECT origin, COUNT(*) FILTER (WHERE cancelled) FROM f GROUP BY origin HAVING AVG(dep_delay) > 3",
    );
    assert_eq!(spec.tables.len(), 2, "a second, unfiltered table of sums shows which groups exist");
}

#[test]
fn count_distinct_requires_person_level_privacy() {
    let spec = compile_valid("SELECT COUNT(DISTINCT Pilot), COUNT(*) FROM flights");
    assert_eq!(
        spec.norm_squared(Version::NEWEST),
        4 + 16,
        "a person adds 2 to the distinct count (scaled up to reduce its relative noise) and up to 4 to COUNT(*)"
    );
    let parsed = ParsedQuery::parse("SELECT COUNT(DISTINCT pilot) FROM flights").unwrap();
    assert!(parsed.columns().is_empty(), "the schema need not describe the person column");
    let error = parsed.compile(&schema(), &Options::default()).unwrap_err().to_string();
    assert!(error.contains("where the privacy unit is a person"), "{error}");
}

/// Each case has a query and a part of its error message, such as the location or the remedy.
#[test]
fn unsupported_sql_is_refused_with_a_remedy() {
    for (text, expected) in [
        (
            "SELECT origin, MAX(dep_delay) FROM f GROUP BY 1",
            "line 1, column 16: MAX would reveal a single record. Use PERCENTILE_CONT(0.99) WITHIN GROUP (ORDER BY \
             dep_delay)",
        ),
        (
            "SELECT COUNT(*)\nFROM f\nJOIN g ON f.a = g.a",
            "line 3, column 6: JOIN: records of two tables",
        ),
        ("SELECT COUNT(*) FROM f, g", "line 1, column 25: JOIN"),
        ("SELECT AVG(distance) FROM f AS g(distance, month)", "cannot rename columns"),
        ("SELECT * FROM f", "SELECT *: single rows are never shown"),
        (
            "SELECT COUNT(*) FROM f WHERE origin = 'JKF'",
            "column 30: origin is never 'JKF': did you mean 'JFK'?",
        ),
        (
            "SELECT COUNT(*) FROM f WHERE origin IN ('JFK', 'kidney')",
            "Its values are EWR, JFK, LGA",
        ),
        ("SELECT COUNT(*) FROM f WHERE distance > 6000", "distance lies between 0 and 5000"),
        ("SELECT COUNT(*) FROM f WHERE month = 5", "month lies between 1 and 3"),
        (
            "SELECT COUNT(*) FROM f WHERE distance BETWEEN 60 AND 50",
            "column 30: no row can meet all of these conditions",
        ),
        ("SELECT COUNT(*) FROM f WHERE day = '2014-02-01'", "between 2013-01-01 and 2013-12-31"),
        ("SELECT COUNT(*) FROM f WHERE day = 2013", "EXTRACT(YEAR FROM day)"),
        ("SELECT COUNT(*) FROM f WHERE day = '02/03/2013'", "write '2013-01-31'"),
        ("SELECT COUNT(*) FROM f WHERE day < '2013-02-09 12:00'", "has no time of day"),
        (
            "SELECT COUNT(*) FROM f WHERE landed < '2013-02-09 12:00+01'",
            "each agency's local time zone",
        ),
        (
            "SELECT COUNT(*) FROM f WHERE origin > '2013-02-09'",
            "no value of origin is written like",
        ),
        (
            "SELECT COUNT(*) FROM f WHERE date_trunc('week', day) = '2013-02-09'",
            "truncated to '2013-02-04'",
        ),
        ("SELECT COUNT(*) FROM f WHERE HOUR(day) = 3", "day has dates only"),
        (
            "SELECT COUNT(*) FROM f WHERE HOUR(landed) = 24",
            "the hour of the day of landed lies between 0 and 23",
        ),
        ("SELECT COUNT(*) FROM f WHERE origin > 5", "write '5' to compare alphabetically"),
        ("SELECT AVG(day) FROM f", "use EXTRACT(YEAR FROM day)"),
        ("SELECT COUNT(*) FROM f WHERE year(origin) = 5", "origin is not known to hold dates"),
        ("SELECT landed, COUNT(*) FROM f GROUP BY 1", "DATE_TRUNC('month', landed)"),
        ("SELECT EXTRACT(CENTURY FROM day), COUNT(*) FROM f GROUP BY 1", "EXTRACT takes YEAR"),
        ("SELECT COUNT(*) FROM f WHERE distance = 9007199254740993", "cannot be compared exactly"),
        ("SELECT interval, COUNT(*) FROM f GROUP BY 1", "\"interval\" in quotation marks"),
        ("SELECT origin FROM f", "line 1, column 8: origin: single rows are never shown"),
        ("SELECT origin, COUNT(*) FROM f", "or GROUP BY origin"),
        ("SELECT 1 FROM f", "the query has no aggregate"),
        ("SELECT COUNT(*)", "FROM is missing"),
        (
            "SELECT DISTINCT origin FROM f GROUP BY 1",
            "line 1, column 8: SELECT DISTINCT: use GROUP BY",
        ),
        ("SELECT COUNT(DISTINCT tail) FROM f", "counts persons"),
        ("SELECT SUM(DISTINCT dep_delay) FROM f", "SUM(DISTINCT ...)"),
        ("SELECT COUNT(*) FROM (SELECT * FROM f)", "run two separate queries"),
        ("SELECT COUNT(*) FROM f WHERE distance > (SELECT 1)", "run two separate queries"),
        ("SELECT COUNT(*) FROM f UNION SELECT 1 FROM f", "UNION is not supported: run the queries"),
        ("WITH a AS (SELECT 1) SELECT COUNT(*) FROM a", "line 1, column 1: WITH"),
        ("SELECT SUM(dep_delay) OVER () FROM f", "Use GROUP BY"),
        (
            "SELECT COUNT(*) FROM f WHERE tail LIKE 'N%'",
            "text patterns are not supported: name the values",
        ),
        ("SELECT SUM(CASE WHEN cancelled THEN 1 END) FROM f", "FILTER (WHERE x > 5)"),
        ("SELECT AVG(LN(dep_delay)) FROM f", "name any other expression with --derive"),
        ("SELECT SUM(distance * distance) FROM f", "two different columns"),
        ("SELECT WEIGHTED_AVG(distance, dep_delay) FROM f", "negative weights"),
        ("SELECT AVG(origin) FROM f", "origin holds text"),
        ("SELECT AVG(cancelled) FROM f", "COUNT(*) FILTER (WHERE Cancelled)"),
        (
            "SELECT COUNT(*) FROM f WHERE dep_dela > 5",
            "there is no column dep_dela; did you mean dep_delay?",
        ),
        (
            "SELECT COUNT(*) FROM f WHERE origin = JFK",
            "did you mean 'JFK', in single quotation marks?",
        ),
        ("SELECT COUNT(*) FROM f WHERE origin = NULL", "use IS NULL"),
        ("SELECT COUNT(*) FROM f WHERE dep_delay = 'late'", "dep_delay holds numbers"),
        ("SELECT COUNT(*) FROM f WHERE dep_delay", "compare it, as in dep_delay > 5"),
        ("SELECT COUNT(*) FROM f WHERE COUNT(*) > 5", "conditions on groups go into HAVING"),
        ("SELECT COUNT(*) FROM f HAVING origin", "conditions on rows go into WHERE"),
        ("SELECT dep_delay, COUNT(*) FROM f GROUP BY 1", "use FLOOR(dep_delay / 20) * 20"),
        ("SELECT FLOOR(distance), COUNT(*) FROM f GROUP BY 1", "use a larger bin width"),
        ("SELECT tail, COUNT(*) FROM f GROUP BY tail", "cannot be used in GROUP BY"),
        (
            "SELECT COUNT(*) FROM f GROUP BY 2",
            "GROUP BY 2: the select list has no groupable column",
        ),
        ("SELECT COUNT(*) FROM f ORDER BY 2", "give a position from 1 to 1"),
        ("SELECT COUNT(*) FROM f LIMIT 1.5", "whole number"),
        ("SELECT COUNT(*) AS n, SUM(distance) AS n_low FROM f", "causes a duplicate name"),
        ("SELECT MEDIAN(dep_delay, 1) FROM f", "MEDIAN takes 1 argument"),
        ("SELECT PERCENTILE_CONT(90) WITHIN GROUP (ORDER BY distance) FROM f", "between 0 and 1"),
        ("SELECT CORR(distance, distance) FROM f", "two different columns"),
        ("SELECT ROUND(AVG(distance), 1) FROM f", "ROUND is not supported: remove it"),
        ("SELECT COUNT(*)::INT FROM f", "conversions"),
        ("SELECT COUNT(*) % 2 FROM f", "use +, -, * or /"),
        ("SELECT FROBNICATE(distance) FROM f", "there is no function FROBNICATE"),
        ("DROP TABLE f", "only SELECT is supported"),
        ("DELETE FROM f", "only SELECT is supported"),
        ("SELECT COUNT(*) FROM f; SELECT COUNT(*) FROM f", "one query at a time"),
        ("SELECT COUNT(* FROM f", "line 1, column"),
        ("", "there is no query"),
    ] {
        let error = try_compile(text).map(|_| ()).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}\n  {error}");
    }
}

#[test]
fn long_or_deep_queries_compile_or_fail_without_crashing() {
    let and_chain = |part: &str, count: usize| {
        format!("SELECT COUNT(*) FROM f WHERE {}", vec![part; count].join(" AND "))
    };
    assert!(
        try_compile(&and_chain("distance > 5", 300)).is_ok(),
        "a chain of AND does not count as nesting"
    );
    for text in [
        and_chain("distance > 5", 5000),
        format!("SELECT {}COUNT(*){} FROM f", "(".repeat(5000), ")".repeat(5000)),
        format!("SELECT COUNT(*){} FROM f", " + COUNT(*)".repeat(300)),
        format!("SELECT COUNT(*) FROM f WHERE distance{} IS NULL", " IS NULL".repeat(900)),
        format!("SELECT COUNT(*) FROM f WHERE {}distance > 5", "NOT ".repeat(900)),
        format!("SELECT COUNT(*) FROM f WHERE tail = '{}'", "x".repeat(100_000)),
    ] {
        assert!(try_compile(&text).is_err(), "{}...", &text[..60]);
    }
    let values: Vec<String> = (0..900).map(|value| format!("'{value}'")).collect();
    compile_valid(&format!("SELECT COUNT(*) FROM f WHERE tail IN ({})", values.join(",")));
}

/// Tokens for random inputs, both valid and invalid in queries.
const WORDS: [&str; 64] = [
    "SELECT",
    "FROM",
    "WHERE",
    "GROUP BY",
    "HAVING",
    "ORDER BY",
    "LIMIT",
    "COUNT(*)",
    "COUNT(",
    "SUM(",
    "AVG(",
    "CORR(",
    "MEDIAN(",
    "PERCENTILE_CONT(0.5) WITHIN GROUP (ORDER BY",
    "QUANTILE_CONT(",
    "FLOOR(",
    "SQRT(",
    "(",
    ")",
    ",",
    "*",
    "/",
    "+",
    "-",
    "=",
    "<>",
    "<",
    ">=",
    "AND",
    "OR",
    "NOT",
    "IN (",
    "BETWEEN",
    "IS NULL",
    "IS TRUE",
    "FILTER (WHERE",
    "AS",
    "DESC",
    "NULLS FIRST",
    "OFFSET",
    "DISTINCT",
    "origin",
    "dep_delay",
    "month",
    "cancelled",
    "tail",
    "flights",
    "f.",
    "n",
    "1",
    "2.5",
    "1e309",
    "'JFK'",
    "\"origin\"",
    "NULL",
    "TRUE",
    ";",
    "--x\n",
    "/*",
    "JOIN",
    "CASE WHEN",
    "::INT",
    "é",
    "ALL",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1500))]

    #[test]
    fn arbitrary_tokens_are_parsed_or_refused(
        head in 0..3_usize, words in prop::collection::vec(0..WORDS.len(), 0..30),
    ) {
        let head = ["", "SELECT COUNT(*) AS n, ", "SELECT origin, AVG(dep_delay) FROM flights "][head];
        let words: Vec<&str> = words.into_iter().map(|word| WORDS[word]).collect();
        let text = format!("{head}{}", words.join(" "));
        if let Ok(spec) = try_compile(&text) {
            // Validation may reject a compiled query as too large, but must not panic.
            let _ = spec.validate();
            prop_assert!(spec.layout().is_some(), "{text}");
            spec.describe_query(tributary_job::Wording::Standard);
        }
    }

    #[test]
    fn arbitrary_text_is_parsed_or_refused(text in "\\PC{0,60}") {
        let _ = try_compile(&text);
        let _ = try_compile(&format!("SELECT {text} FROM flights WHERE {text}"));
    }
}

const AGENCIES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Answers a query whose only sums are one histogram, in which each of the `values` occurs 100 times.
fn answer_quantiles(text: &str, values: &[f64], methods: Methods) -> Answer {
    let spec = QuerySpec { person: None, methods, ..compile_valid(text) };
    let plan =
        tributary_job::JobSpec::from_query(spec.clone(), "d", &AGENCIES.map(str::to_owned), DELTA);
    let plan = tributary_job::Plan::expected(&plan.unwrap(), &[1000; 5], false).unwrap();
    let release = plan.main().release().unwrap();
    let (mut total, bands) =
        (vec![0; spec.vector_length()], spec.tables[0].bands.as_ref().unwrap());
    for value in values {
        total[bands.cell_for_number(*value).unwrap()] += 100 * release.scale as i64;
    }
    spec.answer(&total, Accuracy::from_release(release, AGENCIES.len())).unwrap()
}

#[test]
fn an_unresolved_quantile_is_withheld_and_the_remedy_resolves_it() {
    // The bins are 39 wide. Half of the values are below 5, and a tenth above 1,000.
    let values: Vec<f64> =
        (0..1000).map(|k| f64::from(k) / if k < 880 { 100.0 } else { 0.5 }).collect();
    let first_value = |answer: &Answer| match answer.rows[0][0] {
        AnswerValue::Figure(figure) => figure.value,
        AnswerValue::Group(_) => panic!(),
    };
    let answer = |text: &str| answer_quantiles(text, &values, Methods::Version14);
    for column in ["MEDIAN(distance)", "QUANTILE_CONT(distance, 0.95) - MEDIAN(distance)"] {
        let withheld = answer(&format!("SELECT {column} AS m FROM f"));
        assert_eq!(first_value(&withheld), None);
        assert!(
            withheld.method_warnings[0]
                .starts_with("m is withheld: the quantile of distance lies between 0 and 39.1")
        );
    }
    let text = "SELECT MEDIAN(distance) FROM f";
    let stored = answer_quantiles(text, &values, Methods::Version13);
    assert!(first_value(&stored) > Some(20.0) && stored.warnings()[0].contains("is unreliable"));

    let warning = &stored.warnings()[0];
    compile_valid(&format!("SELECT {} FROM f", warning.split_once("count them with ").unwrap().1));
    let remedy = warning.split_once("write ").unwrap().1.split_once(" in place").unwrap().0;
    let finer = answer(&text.replace("distance", remedy));
    assert!((first_value(&finer).unwrap() - 5.0).abs() < 0.2 && finer.method_warnings.is_empty());

    let sorted = answer("SELECT QUANTILE_CONT(distance, 0.95) FROM f ORDER BY MEDIAN(distance)");
    assert!(
        first_value(&sorted).is_some()
            && sorted.method_warnings[0].starts_with("HAVING or ORDER BY")
    );
    // One bin holds all values, although it is not next to 0. The same spread is resolved where a bin is 1 % wide.
    let crowded = |start: f64| {
        let values = [start, start + 1.0, start + 2.0].repeat(300);
        answer_quantiles("SELECT MEDIAN(distance) FROM f", &values, Methods::Version14)
    };
    assert!(crowded(200.0).method_warnings[0].contains("write LEAST(distance, 500)"));
    assert!(first_value(&crowded(200.0)).is_none() && first_value(&crowded(4000.0)).is_some());
    // A column that is spread around 0 is resolved, although its median is near 0.
    let centred: Vec<f64> = (-30..30).map(f64::from).collect();
    let centred = answer_quantiles("SELECT MEDIAN(dep_delay) FROM f", &centred, Methods::Version14);
    assert!(first_value(&centred).is_some() && centred.method_warnings.is_empty());
    assert!(
        try_compile("SELECT MEDIAN(LEAST(distance, 0)) FROM f")
            .unwrap_err()
            .to_string()
            .contains("above 0")
    );
}
