//! Tests of queries with sample cards: agency selection, compilation and progress messages.

use std::time::Duration;

use tributary_analysis_client::SqlQuery;
use tributary_catalogue::{DatasetCard, RegistrationFacts};
use tributary_daemon::process::{CodedError, ErrorCode};
use tributary_job::query::{Column, Key, Person};
use tributary_job::spec::LabelValues;
use tributary_job::{JobSpec, Manifest};
use tributary_store::JobState;
use tributary_wire::control::CatalogueEntry;

use super::*;
use crate::catalogue::Entry;
use crate::catalogue::job_cards::training_warnings;
use crate::fixtures::studies::approved;
use crate::jobs::status::JobStatus;
use crate::studies::StudyStatus;

pub(super) const DELAY: &str = "[columns.delay]\nnumber = { min = 0, max = 60 }\n";

const PORT: &str = "[columns.port]\ncategory = { values = [\"JFK\", \"EWR\"] }\n";

/// Returns an agency's catalogue entry for `flights`. Its dataset card has these columns (in TOML) and the privacy unit
/// `unit`. If `columns` is `None`, the entry has no card.
pub(super) fn entry(agency: &str, columns: Option<&str>, unit: &str) -> Entry {
    let card = columns.map(|columns| {
        let text = format!(
            "title = \"Flights\"\ndescription = \"x\"\ncontact = {{ name = \"x\", email = \"a@b.example\" }}\n\
             terms = {{ permission = \"GRU\" }}\n{columns}"
        );
        let facts = RegistrationFacts {
            agency: agency.into(),
            dataset: "flights".into(),
            records: 20_000,
            unit: unit.into(),
            version: 1,
            date: "2026-12-01".into(),
        };
        DatasetCard::from_toml(&text, facts).unwrap()
    });
    let report = CatalogueEntry {
        manifest_version: tributary_job::manifest::MANIFEST_VERSION,
        agency: agency.parse().unwrap(),
        dataset: "flights".parse().unwrap(),
        declared_records: 20_000,
        signing_key: [7; 32],
        card: None,
        away: false,
        untrusted: Vec::new(),
        limits: None,
    };
    Entry { report, card }
}

/// Five agencies with the same card.
pub(super) fn five_agencies(columns: &str) -> Vec<Entry> {
    ["ua", "dl", "aa", "b6", "wn"].map(|agency| entry(agency, Some(columns), "record")).into()
}

fn prepare(sql: &str, entries: &[Entry]) -> anyhow::Result<PreparedQuery> {
    PreparedQuery::new(
        None,
        None,
        &SqlQuery::parse(sql, &[]).unwrap(),
        entries,
        None,
        Noise::Multiplier(20.0),
    )
}

fn job_for_connected(prepared: &PreparedQuery) -> JobSpec {
    prepared.job(&prepared.connected_agencies()).unwrap()
}

#[test]
fn only_a_count_of_persons_does_without_a_limit_on_their_rows() {
    let card = |agency| {
        let limit = if agency == "e" { "" } else { "max_records_per_person = 3" };
        entry(agency, Some(&format!("person = \"who\"\n{limit}\n{DELAY}")), "person")
    };
    let entries = ["a", "b", "c", "d", "e"].map(card);
    let refusal = prepare("SELECT COUNT(*) FROM flights", &entries).unwrap_err().to_string();
    assert!(refusal.contains("--records-per-person"), "{refusal}");
    let persons = prepare("SELECT COUNT(DISTINCT who) FROM flights", &entries).unwrap();
    assert_eq!(persons.query.person.unwrap().records, 1);
}

const BY_PORT: &str = "SELECT port, COUNT(*), AVG(delay) FROM Flights GROUP BY port";

#[test]
fn merged_schema_has_widest_bounds_and_union_of_categories() {
    let mut entries = five_agencies(&format!("{DELAY}{PORT}"));
    let wide = "[columns.delay]\nnumber = { min = -30, max = 45 }\n";
    let other = "[columns.port]\ncategory = { values = [\"LGA\", \"JFK\"] }\n";
    entries.push(entry("hp", Some(&format!("{wide}{other}")), "record"));
    let job = job_for_connected(&prepare(BY_PORT, &entries).unwrap());
    assert_eq!(job.agencies, ["aa", "b6", "dl", "hp", "ua", "wn"]);
    let query = job.query.unwrap();
    assert_eq!(query.columns["delay"], Column::Number { min: -30.0, max: 60.0 });
    let values = ["JFK", "EWR", "LGA"].map(str::to_owned).to_vec();
    assert_eq!(query.columns["port"], Column::Text { values });
}

#[test]
fn outlier_card_neither_inflates_noise_nor_blocks_a_query() {
    let mut entries = five_agencies(&format!("{DELAY}{PORT}"));
    // The range of `hp` is 70 times the median range, below the outlier limit of 100 times. Only `zz` is an outlier.
    let wide_bounds = "[columns.delay]\nnumber = { min = -600, max = 3600 }\n";
    entries.push(entry("hp", Some(&format!("{wide_bounds}{PORT}")), "record"));
    // This card lists too many values for grouping, and one of them has extra whitespace.
    let many: Vec<String> = (0..999).map(|i| format!("\"{i}x\"")).collect();
    let oversized_list =
        format!("[columns.port]\ncategory = {{ values = [\" JFK\", {}] }}\n", many.join(", "));
    let extreme_bounds = "[columns.delay]\nnumber = { min = -1.7e308, max = 1.7e308 }\n";
    entries.push(entry("zz", Some(&format!("{extreme_bounds}{oversized_list}")), "record"));
    let prepared = prepare("SELECT AVG(delay) FROM flights", &entries).unwrap();
    let job = job_for_connected(&prepared);
    assert_eq!(job.query.unwrap().columns["delay"], Column::Number { min: -600.0, max: 3600.0 });
    let why: Vec<String> = prepared.omission_reasons(&job.agencies).collect();
    assert_eq!(why, ["zz: the bounds of delay on its card are far beyond those of other agencies"]);
    let filtered = job_for_connected(
        &prepare("SELECT COUNT(*) FROM flights WHERE port = 'JFK'", &entries).unwrap(),
    );
    assert_eq!(filtered.agencies.len(), 7);
    assert_eq!(
        filtered.query.unwrap().columns["port"],
        Column::Text { values: vec!["JFK".into()] }
    );
}

#[test]
fn stored_answer_is_out_of_date_if_a_card_reads_a_queried_column_differently() {
    let delay = "[columns.delay]\nnumber = { min = 0, max = 60 }\n";
    let entries = five_agencies(&format!("{delay}{PORT}"));
    let earlier: Vec<_> = entries.iter().filter_map(|entry| entry.card.clone()).collect();
    let now = five_agencies(&format!("{delay}missing = [\"-9\"]\n{PORT}"));
    let warnings = |sql: &str, catalogue| {
        let job = job_for_connected(&prepare(sql, &entries).unwrap());
        columns::changed_reading_doubts(&job, &earlier, catalogue).concat()
    };
    let message = warnings("SELECT AVG(delay) FROM flights", &now);
    assert!(message.contains("of delay have changed") && message.contains("--again"), "{message}");
    assert_eq!(warnings("SELECT AVG(delay) FROM flights", &entries), "");
    assert_eq!(warnings("SELECT port, COUNT(*) FROM flights GROUP BY port", &now), "");
}

#[test]
fn a_count_of_persons_is_recognised_after_its_manifest_has_derived_the_weights() {
    let columns = format!("person = \"who\"\nmax_records_per_person = 1\n{DELAY}");
    let entries = ["a", "b", "c", "d", "e"].map(|agency| entry(agency, Some(&columns), "person"));
    let job = |sql| job_for_connected(&prepare(sql, &entries).unwrap());
    let submitted = job("SELECT COUNT(DISTINCT who) FROM flights");
    let query = submitted
        .query
        .clone()
        .map(|query| query.with_person_weights(tributary_job::Version::NEWEST));
    let answered = JobSpec { query, ..submitted.clone() };
    assert!(answered != submitted && driver::is_same_query(&answered, &submitted, false));
    assert!(!driver::is_same_query(&answered, &job("SELECT COUNT(*) FROM flights"), false));
}

#[test]
fn mixed_measurement_units_cause_a_warning() {
    let columns_with_unit =
        |unit: &str| format!("[columns.delay]\nnumber = {{ min = 0, max = 60{unit} }}\n{PORT}");
    let mut entries = five_agencies(&columns_with_unit(", unit = \"min\""));
    entries.push(entry("hp", Some(&columns_with_unit(", unit = \"s\"")), "record"));
    entries.push(entry("zz", Some(&columns_with_unit("")), "record"));
    let mut job = job_for_connected(&prepare("SELECT AVG(delay) FROM flights", &entries).unwrap());
    let message = card_warnings(&job, &entries).join("\n");
    let units =
        "delay has inconsistent units: according to the agencies' cards it is s at hp; min at ";
    assert!(message.starts_with(units) && message.contains("with a column mapping"), "{message}");
    let mut training = job.clone();
    training.query = None;
    training.data.label.column = "delay".to_owned();
    training.data.label.values = LabelValues::Number { min: 0.0, max: 60.0 };
    assert_eq!(training_warnings(&training, &entries).join("\n"), message);
    assert!(training_warnings(&job, &entries).is_empty());
    // A different unit causes no warning if the query does not read that column or does not include that agency.
    let count = job_for_connected(&prepare("SELECT COUNT(*) FROM flights", &entries).unwrap());
    assert!(card_warnings(&count, &entries).is_empty());
    job.agencies.retain(|agency| agency != "hp");
    assert!(card_warnings(&job, &entries).is_empty());
}

#[test]
fn category_lists_are_inferred_as_numeric_or_boolean() {
    let columns = "[columns.month]\ncategory = { values = [\"1\", \"10\", \"2\"] }\n\
                   [columns.zip]\ncategory = { values = [\"02139\", \"10001\"] }\n\
                   [columns.late]\ncategory = { values = [\"true\", \"false\"] }\n";
    let sql = "SELECT month, COUNT(*) FROM flights WHERE month BETWEEN 2 AND 11 AND zip = '02139' AND late \
               GROUP BY month";
    let query = job_for_connected(&prepare(sql, &five_agencies(columns)).unwrap()).query.unwrap();
    let values = vec![1.0, 2.0, 10.0];
    assert_eq!(query.groups, [Key::Numbers { column: "month".into(), values }]);
    assert!(matches!(&query.columns["zip"], Column::Text { values } if values.len() == 2));
    assert!(Column::is_boolean(query.columns["late"].values()));
}

/// Different spellings of a category value, such as `male` and `MALE` or `1` and `01`, merge into one value.
#[test]
fn spellings_of_a_category_value_are_merged() {
    let card = |sex: &str, stage: &str| {
        format!(
            "[columns.sex]\ncategory = {{ values = {sex} }}\n[columns.stage]\ncategory = {{ values = {stage} }}\n"
        )
    };
    let all = [
        ("aa", "[\"male\", \"female\"]", "[\"1\", \"2\"]"),
        ("b6", "[\"Male\", \"Female\"]", "[\"01\", \"02\"]"),
        ("dl", "[\"male\", \"female\"]", "[\"1\", \"2\"]"),
        ("ua", "[\"MALE\", \"male\", \"female\"]", "[\"1.0\", \"2\", \"3\"]"),
    ];
    let entries = all.map(|(agency, sex, stage)| entry(agency, Some(&card(sex, stage)), "record"));
    let sql = "SELECT sex, COUNT(*) FROM flights WHERE sex = 'MALE' AND stage >= 2 GROUP BY sex";
    let job = job_for_connected(&prepare(sql, &entries).unwrap());
    assert_eq!(job.agencies.len(), 4);
    let query = job.query.unwrap();
    assert_eq!(query.columns["sex"].values(), ["male", "female"]);
    assert_eq!(query.columns["stage"], Column::Number { min: 1.0, max: 3.0 });
}

/// One card's value list never excludes another agency from the query, and never merges two codes that another card
/// distinguishes, such as `01001` and `1001`.
#[test]
fn one_cards_value_list_does_not_alter_the_others() {
    let merged_column = |lists: &[&str]| {
        let card = |list: &&str| format!("[columns.x]\ncategory = {{ values = [{list}] }}\n");
        let entries = ["aa", "b6", "dl", "ua"].iter().zip(lists);
        let entries: Vec<Entry> =
            entries.map(|(agency, list)| entry(agency, Some(&card(list)), "record")).collect();
        let job = job_for_connected(
            &prepare("SELECT x, COUNT(*) FROM flights GROUP BY x", &entries).unwrap(),
        );
        assert_eq!(job.agencies.len(), lists.len(), "{lists:?}");
        job.query.unwrap().columns["x"].clone()
    };
    let values = |column: Column| column.values().to_vec();
    assert_eq!(
        values(merged_column(&["'TRUE', 'FALSE'", "'yes'", "'0', '1'", "'Y', 'N'"])),
        ["false", "true"]
    );
    assert_eq!(
        values(merged_column(&["'01001', '1001'", "'1001'", "'36061'"])),
        ["01001", "1001", "36061"]
    );
    assert_eq!(
        merged_column(&["'0.5', '1', '1.5'", "'0,5', '1', '1,5'", "'1'"]),
        Column::Number { min: 0.5, max: 1.5 }
    );
    let mixed_spellings = merged_column(&[
        "'yes', 'no', 'unknown'",
        "'TRUE', 'FALSE', 'unknown'",
        "'1', '0', '9'",
        "'no'",
    ]);
    assert!(values(mixed_spellings).starts_with(&["yes", "no", "unknown"].map(str::to_owned)));
}

#[test]
fn date_columns_accept_bounds_or_value_lists() {
    let date = "[columns.day]\ndate = { min = 2013-01-01, max = \"2013-06-30\" }\n";
    let list = "[columns.day]\ncategory = { values = [\"2013-01-15\", \"2014-02-01\"] }\n";
    let mut entries = five_agencies(date);
    entries.push(entry("hp", Some(list), "record"));
    let sql = "SELECT MONTH(day), COUNT(*) FROM flights WHERE day >= '2013-02-01' GROUP BY 1";
    let job = job_for_connected(&prepare(sql, &entries).unwrap());
    let query = job.query.clone().unwrap();
    assert!(query.reads_dates() && job.agencies.len() == 6);
    // The bounds are 2013-01-01 and 2014-02-01, in days since 1970-01-01.
    assert!(matches!(query.columns["day"], Column::Time { min: 15706.0, max: 16102.0, .. }));
    assert_eq!(JobSpec::from_toml(&toml::to_string(&job).unwrap()).unwrap(), job);
    // A query that compares `day` with a date beyond the bounds of every card is rejected before any budget is spent.
    let unknown = "SELECT COUNT(*) FROM flights WHERE day > '2015-01-01'";
    let error = prepare(unknown, &entries).unwrap_err().to_string();
    assert!(error.contains("day lies between 2013-01-01 and 2014-02-01"), "{error}");
    let texts = "[columns.day]\ncategory = { values = [\"monday\"] }\n";
    entries.push(entry("zz", Some(texts), "record"));
    let left_out = prepare(sql, &entries).unwrap().left_out;
    assert_eq!(
        left_out[0].to_string(),
        "zz: its column day holds text, but dates at other agencies"
    );
}

/// A query is submitted as a job file, and its answer is accepted only if the job's manifest matches the submitted job.
#[test]
fn query_round_trips_through_its_job_file() {
    let sql = "SELECT port, COUNT(*) FILTER (WHERE delay > 15.5 OR delay IS NULL) / COUNT(*) AS late, MEDIAN(delay), \
               STDDEV(delay) FROM flights WHERE port IN ('JFK', 'EWR') AND NOT delay = 3 GROUP BY port \
               HAVING COUNT(*) > 100 ORDER BY late DESC LIMIT 5";
    let job = job_for_connected(&prepare(sql, &five_agencies(&format!("{DELAY}{PORT}"))).unwrap());
    let text = toml::to_string(&job).unwrap();
    assert_eq!(JobSpec::from_toml(&text).unwrap(), job, "{text}");
    let plain =
        job_for_connected(&prepare("SELECT COUNT(*) FROM flights", &five_agencies(DELAY)).unwrap());
    assert_eq!(JobSpec::from_toml(&toml::to_string(&plain).unwrap()).unwrap(), plain);
}

#[test]
fn ineligible_agencies_are_omitted_with_reasons() {
    let both = format!("{DELAY}{PORT}");
    let mut entries = five_agencies(&both);
    entries[0].report.away = true;
    let hidden = format!("{DELAY}[columns.port]\nhidden = true\n");
    let texts = format!("{PORT}[columns.delay]\ncategory = {{ values = [\"much\"] }}\n");
    for (agency, columns, unit) in [
        ("x1", None, "record"),
        ("x2", Some(&hidden), "record"),
        ("x3", Some(&both), "person"),
        ("x4", Some(&texts), "record"),
    ] {
        entries.push(entry(agency, columns.map(String::as_str), unit));
    }
    let prepared = prepare(BY_PORT, &entries).unwrap();
    let connected = prepared.connected_agencies();
    assert_eq!(connected, ["aa", "b6", "dl", "wn"]);
    let mut why: Vec<String> = prepared.omission_reasons(&connected).collect();
    why.sort();
    assert_eq!(
        why,
        [
            "ua: it is not connected",
            "x1: it has published no card",
            "x2: its card has no column port",
            "x3: its budget protects each person, but this query protects each record",
            "x4: its column delay holds text, but numbers at other agencies",
        ]
    );
    // A column that every card hides is reported as nonexistent.
    let secret = five_agencies("[columns.tail]\nhidden = true\n");
    let error = prepare("SELECT COUNT(tail) FROM flights", &secret).unwrap_err().to_string();
    assert!(error.contains("there is no column tail"), "{error}");
    let error = prepared.job(&connected[..2]).unwrap_err().to_string();
    let parts =
        ["2 of the 3 required agencies are available for flights", "\n  x1: it has published"];
    parts.iter().for_each(|part| assert!(error.contains(part), "{part}: {error}"));
    let without_cards = ["a", "b", "c"].map(|agency| entry(agency, None, "record"));
    let error = prepare("SELECT AVG(delay) FROM flights", &without_cards).unwrap_err().to_string();
    assert!(error.starts_with("0 of the 3 required") && error.contains("no card"), "{error}");
    let error = prepare("SELECT COUNT(*) FROM flight", &entries).unwrap_err().to_string();
    assert!(error.contains("did you mean flights?"), "{error}");
}

#[test]
fn a_query_takes_the_person_column_that_most_cards_name() {
    let card = |column: &str| format!("person = \"{column}\"\nmax_records_per_person = 7\n{DELAY}");
    let agencies = [("a", "who"), ("b", "who"), ("c", "who"), ("d", "id")];
    let parsed = SqlQuery::parse("SELECT AVG(delay) FROM flights", &[]).unwrap();
    let prepare = |unit| {
        let entries = agencies.map(|(agency, column)| entry(agency, Some(&card(column)), unit));
        assert!(!protects_persons("flights", &entries));
        PreparedQuery::new(None, None, &parsed, &entries, None, Noise::Multiplier(20.0)).unwrap()
    };
    let prepared = prepare("person");
    assert_eq!(prepared.query.person, Some(Person { column: "who".into(), records: 7 }));
    let left_out = Vec::from_iter(prepared.left_out.iter().map(ToString::to_string));
    assert_eq!(left_out, ["d: it identifies persons by the column id, but this query by who"]);
    assert_eq!(prepare("record").query.person, None);
}

#[test]
fn person_level_cards_require_a_person_column() {
    let entries: Vec<Entry> =
        ["a", "b", "c"].map(|agency| entry(agency, Some(DELAY), "person")).into();
    let parsed = SqlQuery::parse("SELECT AVG(delay) FROM flights", &[]).unwrap();
    let build =
        |person| PreparedQuery::new(None, None, &parsed, &entries, person, Noise::Multiplier(20.0));
    let error = build(None).unwrap_err().to_string();
    assert!(error.contains("--person COLUMN"), "{error}");
    assert!(protects_persons("Flights", &entries) && !protects_persons("trains", &entries));
    assert!(!protects_persons("flights", &five_agencies(DELAY)));
    let job = job_for_connected(&build(Some(Person { column: "who".into(), records: 1 })).unwrap());
    assert_eq!(job.privacy.mode.name(), "person");
    assert_eq!(job.secure_aggregation.min_survivors, 3);
}

#[test]
fn noise_multiplier_is_derived_from_the_target_accuracy() {
    let entries = five_agencies(DELAY);
    let parsed = SqlQuery::parse("SELECT COUNT(*), AVG(delay) FROM flights", &[]).unwrap();
    let half_width_and_multiplier = |noise| {
        let prepared = PreparedQuery::new(None, None, &parsed, &entries, None, noise).unwrap();
        let forecast = prepared.forecast(&prepared.connected_agencies()).unwrap();
        let job = job_for_connected(&prepared);
        assert_eq!(job.secure_aggregation.min_survivors, 5, "most policies require five survivors");
        (forecast.count_half_width, job.query.unwrap().noise_multiplier)
    };
    let (default_width, _) = half_width_and_multiplier(Noise::Multiplier(20.0));
    let (narrow_width, multiplier) =
        half_width_and_multiplier(Noise::CountAccuracy(default_width / 2.0));
    assert!(
        narrow_width <= default_width / 2.0 && narrow_width > 0.48 * default_width,
        "{narrow_width} {default_width}"
    );
    assert!(
        multiplier.to_string().len() <= 4,
        "{multiplier} must be rounded to three significant digits"
    );
    let error =
        PreparedQuery::new(None, None, &parsed, &entries, None, Noise::CountAccuracy(0.001))
            .unwrap_err();
    assert!(error.to_string().contains("--within 0.001"), "{error}");
}

/// Returns the status of a job that sends the query to all connected agencies except those in `without`.
pub(super) fn job_status(
    prepared: &PreparedQuery,
    without: &[&str],
    state: JobState,
    reason: &str,
) -> JobStatus {
    let mut agencies = prepared.connected_agencies();
    agencies.retain(|agency| !without.contains(&agency.as_str()));
    let name = prepared.job(&agencies).unwrap().name;
    let text = format!(
        r#"{{"id":"{name}-1","name":"{name}","submitter":"local","state":"waiting","reason":"","round":0,
        "rounds":1,"attempt":0,"step":"","waiting_for":[],"missing":[],"sits_out":{{}},"survivors_last":[]}}"#
    );
    let status: JobStatus = serde_json::from_str(&text).unwrap();
    from_older_aggregator(&JobStatus { state, reason: reason.to_owned(), ..status })
}

/// Returns the status as a client parses it from an older aggregator, which sends reason texts without codes.
fn from_older_aggregator(status: &JobStatus) -> JobStatus {
    let mut json = serde_json::to_value(status).unwrap();
    json.as_object_mut().unwrap().remove("deferrals");
    JobStatus::from_remote_json(&json.to_string()).unwrap()
}

#[test]
fn earlier_query_is_found_even_after_refusals() {
    let prepared = prepare("SELECT COUNT(*) FROM flights", &five_agencies(DELAY)).unwrap();
    assert_eq!(find_earlier_query(&prepared, &[]), None);
    let refusal = "ua refuses the job: policy-operation: operation query";
    let first = job_status(&prepared, &[], JobState::Failed, refusal);
    assert_eq!(
        find_earlier_query(&prepared, std::slice::from_ref(&first)),
        None,
        "a refused job has no answer to reuse"
    );
    let second = job_status(&prepared, &["ua"], JobState::Done, "");
    let earlier = find_earlier_query(&prepared, &[first.clone(), second]).unwrap();
    assert_eq!(earlier.agencies, ["aa", "b6", "dl", "wn"]);
    assert!(earlier.is_done && earlier.refused[0].agency == "ua");
    let message = earlier.refused[0].to_string();
    assert!(
        message.starts_with("it refuses (policy-operation: operation query): its policy"),
        "{message}"
    );
    // A job that waits for an agency is not reused, but a running one is.
    let waiting = "waiting for agencies with dataset flights: wn, dl (not connected: wn, dl)";
    let waiting = job_status(&prepared, &[], JobState::Waiting, waiting);
    assert_eq!(find_earlier_query(&prepared, std::slice::from_ref(&waiting)), None);
    assert_eq!(MissingAgencies::from_status(&waiting).unwrap().agencies, ["wn", "dl"]);
    let late = "not every agency accepted in time; missing: wn, dl; not yet: dl (not-approved)";
    let failed = |reason| job_status(&prepared, &[], JobState::Failed, reason);
    assert_eq!(MissingAgencies::from_timeout(&failed(late)).unwrap().agencies, ["wn", "dl"]);
    assert_eq!(MissingAgencies::from_timeout(&failed("cancelled by ada")), None);
    let running_job = job_status(&prepared, &[], JobState::Training, "");
    assert!(!find_earlier_query(&prepared, &[first, running_job]).unwrap().is_done);
}

#[test]
fn study_query_goes_only_to_approving_agencies() {
    let (sql, entries) = ("SELECT COUNT(*) FROM flights", five_agencies(DELAY));
    let parsed = SqlQuery::parse(sql, &[]).unwrap();
    let prepare_under_study = |study: &StudyStatus| {
        PreparedQuery::new(None, Some(study), &parsed, &entries, None, Noise::Multiplier(20.0))
    };
    // In this fixture, the listed agencies have approved the study and `dl` has refused it.
    let mut study = approved(&["aa", "b6", "wn"]);
    let prepared = prepare_under_study(&study).unwrap();
    let spec = job_for_connected(&prepared);
    assert_eq!(spec.agencies, ["aa", "b6", "wn"]);
    assert_eq!(spec.study.as_ref(), Some(&study.hash));
    let why: Vec<String> = prepared.omission_reasons(&spec.agencies).collect();
    let refused = "dl: it has not approved the study (refused by the agency's data steward)";
    assert_eq!(why, [refused, "ua: the study was not sent to the agency"]);

    // An answer that the same agencies gave outside the study is not reused for the study's query.
    let mut query_without_study = prepare(sql, &entries).unwrap();
    query_without_study.agencies.retain(|agency| spec.agencies.contains(&agency.name));
    let done = job_status(&query_without_study, &[], JobState::Done, "");
    assert_eq!(find_earlier_query(&prepared, &[done]), None);
    let study_job = job_status(&prepared, &[], JobState::Done, "");
    assert!(find_earlier_query(&prepared, &[study_job]).is_some_and(|earlier| earlier.is_done));
    assert!(!spec.has_name_of_another_query());
    assert_ne!(spec.name, job_for_connected(&query_without_study).name);

    study.is_over = true;
    assert!(prepare_under_study(&study).unwrap_err().to_string().contains("ended 2999-01-01"));
    (study.is_over, study.study.dataset) = (false, "trains".to_owned());
    let error: CodedError = prepare_under_study(&study).unwrap_err().downcast().unwrap();
    assert!(error.code == ErrorCode::Refused && error.text.contains("is about trains"), "{error}");
    let query_with_one_approval = prepare_under_study(&approved(&["aa"])).unwrap();
    assert!(
        query_with_one_approval
            .job(&query_with_one_approval.connected_agencies())
            .unwrap_err()
            .to_string()
            .contains("dl: it has not approved")
    );
}

#[test]
fn answer_without_an_agency_is_not_reused_if_its_refusal_was_about_a_study() {
    let prepared = prepare("SELECT COUNT(*) FROM flights", &five_agencies(DELAY)).unwrap();
    for (code, expected) in [("policy-terms", "catalogue show"), ("unknown-study", "study status")]
    {
        let reason = format!("ua refuses the job: {code}");
        let refused =
            QueryRefusal::from_status(&job_status(&prepared, &[], JobState::Failed, &reason))
                .unwrap()
                .to_string();
        assert!(refused.contains(expected), "{refused}");
        let jobs = [
            job_status(&prepared, &[], JobState::Failed, &reason),
            job_status(&prepared, &["ua"], JobState::Done, ""),
        ];
        assert_eq!(find_earlier_query(&prepared, &jobs), None);
    }
}

#[test]
fn technical_refusal_gets_no_schema_advice() {
    let reason = "ua refuses the job: technical problem there: the dataset cannot be read now";
    let prepared = prepare("SELECT COUNT(*) FROM flights", &five_agencies(DELAY)).unwrap();
    let refused = QueryRefusal::from_status(&job_status(&prepared, &[], JobState::Failed, reason))
        .unwrap()
        .to_string();
    assert_eq!(refused, "it refuses (technical problem there: the dataset cannot be read now)");
}

#[test]
fn manifest_must_match_the_requested_job() {
    let prepared = prepare("SELECT COUNT(*) FROM flights", &five_agencies(DELAY)).unwrap();
    let (spec, aggregator_key) = (job_for_connected(&prepared), String::new());
    let job = format!("{}-1f2e3d4c", spec.name);
    let (nonce, roster) = (job.clone(), Vec::new());
    let manifest = Manifest { version: 5, spec, roster, aggregator_key, nonce, start: None };
    assert!(is_manifest_of(&manifest, &job));
    assert!(!is_manifest_of(&manifest, "query-0123456789ab-1f2e3d4c"));
    // The manifest of a different query is rejected, even if it has the same job name.
    let mut other = manifest.clone();
    other.spec.dataset = "trains".to_owned();
    assert!(!is_manifest_of(&other, &job));
    other.spec.name = "query-0123456789ab".to_owned();
    assert!(!is_manifest_of(&other, &job));
}

#[test]
fn leave_out_reports_whether_an_agency_was_removed() {
    let mut prepared = prepare("SELECT COUNT(*) FROM flights", &five_agencies(DELAY)).unwrap();
    let ua = [crate::planning::selection::OmittedAgency::new("ua", "it refuses")];
    assert!(prepared.leave_out(ua.clone()));
    assert!(
        !prepared.leave_out(ua),
        "a repeated removal must return false, or callers would retry forever"
    );
}

#[test]
fn deferrals_are_reported_once_and_short_waits_not_at_all() {
    let prepared = prepare("SELECT COUNT(*) FROM flights", &five_agencies(DELAY)).unwrap();
    let mut status = job_status(&prepared, &[], JobState::Training, "");
    let (mut messages, soon) = (ProgressMessages::default(), Duration::from_millis(500));
    status.asked = vec!["ua".to_owned()];
    status.step = "agencies look at the offer".to_owned();
    assert!(messages.new_lines(&status, soon).is_empty());
    let late = messages.new_lines(&status, Duration::from_secs(9));
    assert_eq!(late, ["waiting for ua (agencies look at the offer)"]);
    status.step += "; not yet: va (not-approved), hp (outside-hours: until 2027-01-01T20:00:00Z), \
                    dl (technical problem there: the dataset cannot be read now)";
    status.deferrals = tributary_wire::reasons::stored::parse_deferrals(&status.step);
    let lines = messages.new_lines(&status, soon);
    assert!(lines[0].starts_with("va is waiting for approval: "), "{lines:?}");
    assert!(
        lines[1]
            .contains("hp accepts queries only during certain hours (outside-hours: until 2027")
    );
    assert_eq!(
        lines[2],
        "dl has deferred the query: technical problem there: the dataset cannot be read now"
    );
    assert!(messages.new_lines(&status, Duration::from_secs(9)).is_empty());
}

#[test]
fn wait_outcome_is_an_answer_or_the_blocking_agencies() {
    let prepared = prepare("SELECT COUNT(*) FROM flights", &five_agencies(DELAY)).unwrap();
    let outcome = |state, reason: &str, is_late| {
        let ended = WaitOutcome::from_status(&job_status(&prepared, &[], state, reason), is_late);
        ended.map_err(|error| error.to_string())
    };
    assert_eq!(outcome(JobState::Done, "", false), Ok(Some(WaitOutcome::Done)));
    assert_eq!(outcome(JobState::Training, "", true), Ok(None));
    let waiting = "waiting for agencies with dataset flights: wn, dl (not connected: wn, dl)";
    assert_eq!(outcome(JobState::Waiting, waiting, false), Ok(None));
    let late = "not every agency accepted in time; missing: wn, dl";
    for (state, reason, agencies) in [
        (JobState::Waiting, waiting, vec!["wn", "dl"]),
        (JobState::Failed, late, vec!["wn", "dl"]),
        (JobState::Failed, "ua refuses the job: budget-spent", vec!["ua"]),
    ] {
        let ended = outcome(state, reason, true).unwrap().unwrap();
        assert_eq!(ended.blocking_agencies().unwrap().0, agencies);
    }
    assert_eq!(
        outcome(JobState::Failed, "cancelled by ada", true),
        Err("no answer: cancelled by ada".into())
    );
    // This refusal means only that the agency's node restarted. The agency can still answer, so a retry need not
    // exclude it.
    let closed = "ua refuses the job: unsupported: this job has ended here before";
    let message = outcome(JobState::Failed, closed, true).unwrap_err();
    assert!(message.contains("ua restarted") && message.contains("ask again"), "{message}");
    assert_eq!(
        QueryRefusal::from_status(&job_status(&prepared, &[], JobState::Failed, closed)),
        None
    );
}

#[test]
fn repeated_query_goes_to_agencies_that_are_still_eligible() {
    let (sql, mut entries) = ("SELECT COUNT(*) FROM flights", five_agencies(DELAY));
    let spec = job_for_connected(&prepare(sql, &entries).unwrap());
    entries.retain(|entry| entry.report.agency.as_str() != "ua");
    let repeated = PreparedQuery::from_earlier_job(&spec, &entries, None).unwrap();
    let connected = repeated.connected_agencies();
    let why: Vec<String> = repeated.omission_reasons(&connected).collect();
    assert_eq!(why, ["ua: it no longer offers this dataset"]);
    assert_eq!(
        job_for_connected(&repeated),
        job_for_connected(&prepare(sql, &entries).unwrap()),
        "the repeated query must have the same specification as a fresh one"
    );
    let study = approved(&["aa", "b6", "wn"]);
    assert_eq!(
        PreparedQuery::from_earlier_job(&spec, &entries, Some(&study))
            .unwrap()
            .connected_agencies(),
        ["aa", "b6", "wn"]
    );
    assert!(
        PreparedQuery::from_earlier_job(&JobSpec { query: None, ..spec }, &entries, None).is_none()
    );
}

#[test]
fn example_query_compiles_for_any_column_names() {
    let example_sql = |columns: &str| {
        let entries = five_agencies(columns);
        let sql = example(entries[0].card.as_ref().unwrap()).unwrap();
        prepare(&sql, &entries).unwrap();
        sql
    };
    let usual = "SELECT port, COUNT(*), AVG(delay) FROM flights GROUP BY port";
    assert_eq!(example_sql(&format!("{DELAY}{PORT}")), usual);
    let unusual_names = "[columns.\"from / to\"]\ncategory = { values = [\"a\", \"b\"] }\n\
               [columns.select]\nnumber = { min = 0, max = 1 }\n";
    assert!(example_sql(unusual_names).contains("GROUP BY \"from / to\""));
    assert_eq!(example_sql("[columns.port]\nhidden = true\n"), "SELECT COUNT(*) FROM flights");
}

#[test]
fn a_query_goes_without_an_outdated_agency_and_says_that_it_must_upgrade() {
    let mut entries = five_agencies(&format!("{DELAY}{PORT}"));
    entries[0].report.manifest_version -= 1;
    let prepared = prepare(BY_PORT, &entries).unwrap();
    let job = job_for_connected(&prepared);
    assert!(job.agencies.len() == 4 && job.query.as_ref().unwrap().has_current_methods());
    let reasons: Vec<_> = prepared.omission_reasons(&job.agencies).collect();
    assert!(
        matches!(&reasons[..], [one] if one.contains("ua") && one.contains("must upgrade")),
        "{reasons:?}"
    );
}
