//! Tests of queries with sample cards: agency selection, compilation and progress messages.

use std::time::Duration;

use tributary_job::catalogue::{DatasetCard, RegistrationFacts};
use tributary_job::query::{Column, Key, Person};
use tributary_job::{JobSpec, Manifest};
use tributary_sql::ParsedQuery;
use tributary_store::JobState;
use tributary_wire::control::CatalogueEntry;

use super::*;
use crate::catalogue::Entry;
use crate::fixtures::studies::approved;
use crate::jobs::status::JobStatus;
use crate::studies::StudyStatus;

pub(super) const DELAY: &str = "[columns.delay]\nnumber = { min = 0, max = 60 }\n";

const PORT: &str = "[columns.port]\ncategory = { values = [\"JFK\", \"EWR\"] }\n";

/// An agency with a card that describes these columns, or with none.
fn entry(agency: &str, columns: Option<&str>, unit: &str) -> Entry {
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
        agency: agency.parse().unwrap(),
        dataset: "flights".parse().unwrap(),
        declared_records: 20_000,
        signing_key: [7; 32],
        card: None,
        away: false,
        limits: None,
    };
    Entry { report, card }
}

/// Five agencies with the same card.
pub(super) fn five(columns: &str) -> Vec<Entry> {
    ["ua", "dl", "aa", "b6", "wn"].map(|agency| entry(agency, Some(columns), "record")).into()
}

fn inquire(sql: &str, entries: &[Entry]) -> anyhow::Result<PreparedQuery> {
    PreparedQuery::new(
        None,
        None,
        &ParsedQuery::parse(sql).unwrap(),
        entries,
        None,
        Noise::Multiplier(20.0),
    )
}

fn asked(inquiry: &PreparedQuery) -> JobSpec {
    inquiry.job(&inquiry.connected_agencies()).unwrap()
}

const BY_PORT: &str = "SELECT port, COUNT(*), AVG(delay) FROM Flights GROUP BY port";

#[test]
fn bounds_are_the_widest_and_categories_all_there_are() {
    let mut entries = five(&format!("{DELAY}{PORT}"));
    let wide = "[columns.delay]\nnumber = { min = -30, max = 45 }\n";
    let other = "[columns.port]\ncategory = { values = [\"LGA\", \"JFK\"] }\n";
    entries.push(entry("hp", Some(&format!("{wide}{other}")), "record"));
    let job = asked(&inquire(BY_PORT, &entries).unwrap());
    assert_eq!(job.agencies, ["aa", "b6", "dl", "hp", "ua", "wn"]);
    let query = job.query.unwrap();
    assert_eq!(query.columns["delay"], Column::Number { min: -30.0, max: 60.0 });
    let values = ["JFK", "EWR", "LGA"].map(str::to_owned).to_vec();
    assert_eq!(query.columns["port"], Column::Text { values });
}

#[test]
fn one_card_makes_no_answer_coarse_and_stops_no_question() {
    let mut entries = five(&format!("{DELAY}{PORT}"));
    let minutes = "[columns.delay]\nnumber = { min = -600, max = 3600 }\n";
    entries.push(entry("hp", Some(&format!("{minutes}{PORT}")), "record"));
    // Its values are too many for groups, and one of them has more blanks than that of others.
    let many: Vec<String> = (0..999).map(|i| format!("\"{i}x\"")).collect();
    let junk =
        format!("[columns.port]\ncategory = {{ values = [\" JFK\", {}] }}\n", many.join(", "));
    let endless = "[columns.delay]\nnumber = { min = -1.7e308, max = 1.7e308 }\n";
    entries.push(entry("zz", Some(&format!("{endless}{junk}")), "record"));
    let inquiry = inquire("SELECT AVG(delay) FROM flights", &entries).unwrap();
    let job = asked(&inquiry);
    assert_eq!(job.query.unwrap().columns["delay"], Column::Number { min: -600.0, max: 3600.0 });
    let why: Vec<String> = inquiry.omission_reasons(&job.agencies).collect();
    assert_eq!(why, ["zz: the bounds of delay on its card are far beyond those of others"]);
    let one = asked(&inquire("SELECT COUNT(*) FROM flights WHERE port = 'JFK'", &entries).unwrap());
    assert_eq!(one.agencies.len(), 7);
    assert_eq!(one.query.unwrap().columns["port"], Column::Text { values: vec!["JFK".into()] });
}

#[test]
fn whoever_asks_hears_of_agencies_with_another_unit() {
    let of =
        |unit: &str| format!("[columns.delay]\nnumber = {{ min = 0, max = 60{unit} }}\n{PORT}");
    let mut entries = five(&of(", unit = \"min\""));
    entries.push(entry("hp", Some(&of(", unit = \"s\"")), "record"));
    entries.push(entry("zz", Some(&of("")), "record"));
    let mut job = asked(&inquire("SELECT AVG(delay) FROM flights", &entries).unwrap());
    let said = mixed_units(&job, &entries).join("\n");
    let units =
        "delay has inconsistent units: according to the agencies' cards it is s at hp; min at ";
    assert!(said.starts_with(units) && said.contains("with a mapping"), "{said}");
    // Unread columns and agencies outside the query cause no warning.
    let count = asked(&inquire("SELECT COUNT(*) FROM flights", &entries).unwrap());
    assert!(mixed_units(&count, &entries).is_empty());
    job.agencies.retain(|agency| agency != "hp");
    assert!(mixed_units(&job, &entries).is_empty());
}

#[test]
fn lists_of_numbers_are_numbers_and_lists_of_true_and_false_are_truth_values() {
    let columns = "[columns.month]\ncategory = { values = [\"1\", \"10\", \"2\"] }\n\
                   [columns.zip]\ncategory = { values = [\"02139\", \"10001\"] }\n\
                   [columns.late]\ncategory = { values = [\"true\", \"false\"] }\n";
    let sql = "SELECT month, COUNT(*) FROM flights WHERE month BETWEEN 2 AND 11 AND zip = '02139' AND late \
               GROUP BY month";
    let query = asked(&inquire(sql, &five(columns)).unwrap()).query.unwrap();
    let values = vec![1.0, 2.0, 10.0];
    assert_eq!(query.groups, [Key::Numbers { column: "month".into(), values }]);
    assert!(matches!(&query.columns["zip"], Column::Text { values } if values.len() == 2));
    assert!(Column::is_boolean(query.columns["late"].values()));
}

/// Different spellings merge into one value, and a new agency does not change the others' values.
#[test]
fn a_value_is_one_however_cards_spell_it() {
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
    let job = asked(&inquire(sql, &entries).unwrap());
    assert_eq!(job.agencies.len(), 4);
    let query = job.query.unwrap();
    assert_eq!(query.columns["sex"].values(), ["male", "female"]);
    assert_eq!(query.columns["stage"], Column::Number { min: 1.0, max: 3.0 });
}

/// One card's values never exclude another agency or merge two of its codes.
#[test]
fn lists_of_one_agency_leave_those_of_others_as_they_are() {
    let of = |lists: &[&str]| {
        let card = |list: &&str| format!("[columns.x]\ncategory = {{ values = [{list}] }}\n");
        let entries = ["aa", "b6", "dl", "ua"].iter().zip(lists);
        let entries: Vec<Entry> =
            entries.map(|(agency, list)| entry(agency, Some(&card(list)), "record")).collect();
        let job = asked(&inquire("SELECT x, COUNT(*) FROM flights GROUP BY x", &entries).unwrap());
        assert_eq!(job.agencies.len(), lists.len(), "{lists:?}");
        job.query.unwrap().columns["x"].clone()
    };
    let values = |column: Column| column.values().to_vec();
    assert_eq!(
        values(of(&["'TRUE', 'FALSE'", "'yes'", "'0', '1'", "'Y', 'N'"])),
        ["false", "true"]
    );
    assert_eq!(values(of(&["'01001', '1001'", "'1001'", "'36061'"])), ["01001", "1001", "36061"]);
    assert_eq!(
        of(&["'0.5', '1', '1.5'", "'0,5', '1', '1,5'", "'1'"]),
        Column::Number { min: 0.5, max: 1.5 }
    );
    let kinds =
        of(&["'yes', 'no', 'unknown'", "'TRUE', 'FALSE', 'unknown'", "'1', '0', '9'", "'no'"]);
    assert!(values(kinds).starts_with(&["yes", "no", "unknown"].map(str::to_owned)));
}

#[test]
fn days_are_asked_for_by_bounds_or_lists() {
    let date = "[columns.day]\ndate = { min = 2013-01-01, max = \"2013-06-30\" }\n";
    let list = "[columns.day]\ncategory = { values = [\"2013-01-15\", \"2014-02-01\"] }\n";
    let mut entries = five(date);
    entries.push(entry("hp", Some(list), "record"));
    let sql = "SELECT MONTH(day), COUNT(*) FROM flights WHERE day >= '2013-02-01' GROUP BY 1";
    let job = asked(&inquire(sql, &entries).unwrap());
    let query = job.query.clone().unwrap();
    assert!(query.reads_dates() && job.agencies.len() == 6);
    assert!(matches!(query.columns["day"], Column::Time { min: 15706.0, max: 16102.0, .. }));
    assert_eq!(JobSpec::from_toml(&toml::to_string(&job).unwrap()).unwrap(), job);
    // A constant that no card covers is rejected before any budget is spent.
    let unknown = "SELECT COUNT(*) FROM flights WHERE day > '2015-01-01'";
    let error = inquire(unknown, &entries).unwrap_err().to_string();
    assert!(error.contains("day lies between 2013-01-01 and 2014-02-01"), "{error}");
    let texts = "[columns.day]\ncategory = { values = [\"monday\"] }\n";
    entries.push(entry("zz", Some(texts), "record"));
    let left_out = inquire(sql, &entries).unwrap().left_out;
    assert_eq!(left_out[0].to_string(), "zz: day holds texts there, and days elsewhere");
}

/// A query is submitted as a job file, and its answer is accepted only if the manifest matches.
#[test]
fn a_question_comes_back_from_its_job_file() {
    let sql = "SELECT port, COUNT(*) FILTER (WHERE delay > 15.5 OR delay IS NULL) / COUNT(*) AS late, MEDIAN(delay), \
               STDDEV(delay) FROM flights WHERE port IN ('JFK', 'EWR') AND NOT delay = 3 GROUP BY port \
               HAVING COUNT(*) > 100 ORDER BY late DESC LIMIT 5";
    let job = asked(&inquire(sql, &five(&format!("{DELAY}{PORT}"))).unwrap());
    let text = toml::to_string(&job).unwrap();
    assert_eq!(JobSpec::from_toml(&text).unwrap(), job, "{text}");
    let plain = asked(&inquire("SELECT COUNT(*) FROM flights", &five(DELAY)).unwrap());
    assert_eq!(JobSpec::from_toml(&toml::to_string(&plain).unwrap()).unwrap(), plain);
}

#[test]
fn who_cannot_answer_is_named_and_left_out() {
    let both = format!("{DELAY}{PORT}");
    let mut entries = five(&both);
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
    let inquiry = inquire(BY_PORT, &entries).unwrap();
    let there = inquiry.connected_agencies();
    assert_eq!(there, ["aa", "b6", "dl", "wn"]);
    let mut why: Vec<String> = inquiry.omission_reasons(&there).collect();
    why.sort();
    assert_eq!(
        why,
        [
            "ua: it is not connected",
            "x1: it has published no card",
            "x2: its card has no column port",
            "x3: its budget protects each person, and this query each record",
            "x4: delay holds texts there, and numbers elsewhere",
        ]
    );
    // A column that every card hides is reported as nonexistent.
    let secret = five("[columns.tail]\nhidden = true\n");
    let error = inquire("SELECT COUNT(tail) FROM flights", &secret).unwrap_err().to_string();
    assert!(error.contains("there is no column tail"), "{error}");
    let error = inquiry.job(&there[..2]).unwrap_err().to_string();
    let parts = ["2 agencies can be asked about flights", "at least 3", "\n  x1: it has published"];
    parts.iter().for_each(|part| assert!(error.contains(part), "{part}: {error}"));
    let silent = ["a", "b", "c"].map(|agency| entry(agency, None, "record"));
    let error = inquire("SELECT AVG(delay) FROM flights", &silent).unwrap_err().to_string();
    assert!(error.starts_with("0 agencies can be asked") && error.contains("no card"), "{error}");
    let error = inquire("SELECT COUNT(*) FROM flight", &entries).unwrap_err().to_string();
    assert!(error.contains("did you mean flights?"), "{error}");
}

#[test]
fn persons_are_protected_where_the_cards_say_so() {
    let entries: Vec<Entry> =
        ["a", "b", "c"].map(|agency| entry(agency, Some(DELAY), "person")).into();
    let question = ParsedQuery::parse("SELECT AVG(delay) FROM flights").unwrap();
    let of = |person| {
        PreparedQuery::new(None, None, &question, &entries, person, Noise::Multiplier(20.0))
    };
    let error = of(None).unwrap_err().to_string();
    assert!(error.contains("--person COLUMN"), "{error}");
    assert!(protects_persons("Flights", &entries) && !protects_persons("trains", &entries));
    assert!(!protects_persons("flights", &five(DELAY)));
    let job = asked(&of(Some(Person { column: "who".into(), records: 1 })).unwrap());
    assert_eq!(job.privacy.mode.name(), "person");
    assert_eq!(job.secure_aggregation.min_survivors, 3);
}

#[test]
fn the_noise_follows_from_the_wished_width() {
    let entries = five(DELAY);
    let question = ParsedQuery::parse("SELECT COUNT(*), AVG(delay) FROM flights").unwrap();
    let width = |noise| {
        let inquiry = PreparedQuery::new(None, None, &question, &entries, None, noise).unwrap();
        let forecast = inquiry.forecast(&inquiry.connected_agencies()).unwrap();
        let job = asked(&inquiry);
        assert_eq!(job.secure_aggregation.min_survivors, 5, "what most policies ask for");
        (forecast.count, job.query.unwrap().noise_multiplier)
    };
    let (usual, _) = width(Noise::Multiplier(20.0));
    let (narrow, multiplier) = width(Noise::Within(usual / 2.0));
    assert!(narrow <= usual / 2.0 && narrow > 0.48 * usual, "{narrow} {usual}");
    assert!(multiplier.to_string().len() <= 4, "{multiplier} has few digits");
    let tiny = PreparedQuery::new(None, None, &question, &entries, None, Noise::Within(0.001))
        .unwrap_err();
    assert!(tiny.to_string().contains("--within 0.001"), "{tiny}");
}

fn job(inquiry: &PreparedQuery, without: &[&str], state: JobState, reason: &str) -> JobStatus {
    let mut agencies = inquiry.connected_agencies();
    agencies.retain(|agency| !without.contains(&agency.as_str()));
    let name = inquiry.job(&agencies).unwrap().name;
    let text = format!(
        r#"{{"id":"{name}-1","name":"{name}","submitter":"local","state":"waiting","reason":"","round":0,
        "rounds":1,"attempt":0,"step":"","waiting_for":[],"missing":[],"sits_out":{{}},"survivors_last":[]}}"#
    );
    let status: JobStatus = serde_json::from_str(&text).unwrap();
    from_older_aggregator(&JobStatus { state, reason: reason.to_owned(), ..status })
}

/// A status as a client reads it from an aggregator that sends sentences and no codes.
fn from_older_aggregator(status: &JobStatus) -> JobStatus {
    let mut json = serde_json::to_value(status).unwrap();
    json.as_object_mut().unwrap().remove("deferrals");
    JobStatus::from_remote_json(&json.to_string()).unwrap()
}

#[test]
fn what_was_asked_before_is_found_also_behind_refusals() {
    let inquiry = inquire("SELECT COUNT(*) FROM flights", &five(DELAY)).unwrap();
    assert_eq!(find_earlier_query(&inquiry, &[]), None);
    let refusal = "ua refuses the job: policy-operation: operation query";
    let first = job(&inquiry, &[], JobState::Failed, refusal);
    assert_eq!(
        find_earlier_query(&inquiry, std::slice::from_ref(&first)),
        None,
        "nobody has answered"
    );
    let second = job(&inquiry, &["ua"], JobState::Done, "");
    let known = find_earlier_query(&inquiry, &[first.clone(), second]).unwrap();
    assert_eq!(known.agencies, ["aa", "b6", "dl", "wn"]);
    assert!(known.is_done && known.refused[0].agency == "ua");
    let said = known.refused[0].to_string();
    assert!(
        said.starts_with("it refuses (policy-operation: operation query): its policy"),
        "{said}"
    );
    // A job that waits for an agency is not reused, but a running one is.
    let waits = "waiting for agencies with dataset flights: wn, dl (not connected: wn, dl)";
    let waits = job(&inquiry, &[], JobState::Waiting, waits);
    assert_eq!(find_earlier_query(&inquiry, std::slice::from_ref(&waits)), None);
    assert_eq!(MissingAgencies::from_status(&waits).unwrap().agencies, ["wn", "dl"]);
    let late = "not every agency accepted in time; missing: wn, dl; not yet: dl (not-approved)";
    let failed = |reason| job(&inquiry, &[], JobState::Failed, reason);
    assert_eq!(MissingAgencies::from_timeout(&failed(late)).unwrap().agencies, ["wn", "dl"]);
    assert_eq!(MissingAgencies::from_timeout(&failed("cancelled by ada")), None);
    let runs = job(&inquiry, &[], JobState::Training, "");
    assert!(!find_earlier_query(&inquiry, &[first, runs]).unwrap().is_done);
}

#[test]
fn under_a_study_those_are_asked_who_have_approved_it() {
    let (sql, entries) = ("SELECT COUNT(*) FROM flights", five(DELAY));
    let question = ParsedQuery::parse(sql).unwrap();
    let under = |study: &StudyStatus| {
        PreparedQuery::new(None, Some(study), &question, &entries, None, Noise::Multiplier(20.0))
    };
    let mut study = approved(&["aa", "b6", "wn"]);
    let inquiry = under(&study).unwrap();
    let spec = asked(&inquiry);
    assert_eq!(spec.agencies, ["aa", "b6", "wn"]);
    assert_eq!(spec.study.as_ref(), Some(&study.hash));
    let why: Vec<String> = inquiry.omission_reasons(&spec.agencies).collect();
    let refused = "dl: it has not approved the study (refused by a data steward there)";
    assert_eq!(why, [refused, "ua: the study was not sent to it"]);

    // An answer that the same agencies gave outside the study is not reused for it.
    let mut plain = inquire(sql, &entries).unwrap();
    plain.agencies.retain(|agency| spec.agencies.contains(&agency.name));
    let done = job(&plain, &[], JobState::Done, "");
    assert_eq!(find_earlier_query(&inquiry, &[done]), None);
    let own = job(&inquiry, &[], JobState::Done, "");
    assert!(find_earlier_query(&inquiry, &[own]).is_some_and(|known| known.is_done));
    assert!(!spec.has_name_of_another_query());
    assert_ne!(spec.name, asked(&plain).name);

    study.is_over = true;
    assert!(under(&study).unwrap_err().to_string().contains("ended 2999-01-01"));
    (study.is_over, study.study.dataset) = (false, "trains".to_owned());
    assert!(under(&study).unwrap_err().to_string().contains("is about trains"));
    let few = under(&approved(&["aa"])).unwrap();
    assert!(
        few.job(&few.connected_agencies())
            .unwrap_err()
            .to_string()
            .contains("dl: it has not approved")
    );
}

#[test]
fn what_was_refused_for_its_study_is_asked_anew() {
    let inquiry = inquire("SELECT COUNT(*) FROM flights", &five(DELAY)).unwrap();
    for (code, words) in [("policy-terms", "catalogue show"), ("unknown-study", "access status")] {
        let reason = format!("ua refuses the job: {code}");
        let refused = QueryRefusal::from_status(&job(&inquiry, &[], JobState::Failed, &reason))
            .unwrap()
            .to_string();
        assert!(refused.contains(words), "{refused}");
        let jobs = [
            job(&inquiry, &[], JobState::Failed, &reason),
            job(&inquiry, &["ua"], JobState::Done, ""),
        ];
        assert_eq!(find_earlier_query(&inquiry, &jobs), None);
    }
}

#[test]
fn an_agency_whose_table_cannot_be_read_is_not_told_to_look_for_a_column() {
    let reason = "ua refuses the job: technical problem there: the dataset cannot be read now";
    let inquiry = inquire("SELECT COUNT(*) FROM flights", &five(DELAY)).unwrap();
    let refused = QueryRefusal::from_status(&job(&inquiry, &[], JobState::Failed, reason))
        .unwrap()
        .to_string();
    assert_eq!(refused, "it refuses (technical problem there: the dataset cannot be read now)");
}

#[test]
fn evidence_is_that_of_the_job_that_was_asked_for() {
    let inquiry = inquire("SELECT COUNT(*) FROM flights", &five(DELAY)).unwrap();
    let (spec, aggregator_key) = (asked(&inquiry), String::new());
    let job = format!("{}-1f2e3d4c", spec.name);
    let (nonce, roster) = (job.clone(), Vec::new());
    let manifest = Manifest { version: 5, spec, roster, aggregator_key, nonce, start: None };
    assert!(is_manifest_of(&manifest, &job));
    assert!(!is_manifest_of(&manifest, "query-0123456789ab-1f2e3d4c"));
    // The answer to a different query with the same job name.
    let mut other = manifest.clone();
    other.spec.dataset = "trains".to_owned();
    assert!(!is_manifest_of(&other, &job));
    other.spec.name = "query-0123456789ab".to_owned();
    assert!(!is_manifest_of(&other, &job));
}

#[test]
fn whoever_is_left_out_is_one_less() {
    let mut inquiry = inquire("SELECT COUNT(*) FROM flights", &five(DELAY)).unwrap();
    let ua = ["ua".to_owned()];
    assert!(inquiry.leave_out(&ua, "it refuses"));
    assert!(!inquiry.leave_out(&ua, "it refuses"), "or the same would be asked for ever");
}

#[test]
fn people_and_hours_are_named_once_and_what_is_usual_is_not() {
    let inquiry = inquire("SELECT COUNT(*) FROM flights", &five(DELAY)).unwrap();
    let mut status = job(&inquiry, &[], JobState::Training, "");
    let (mut words, soon) = (ProgressMessages::default(), Duration::from_millis(500));
    status.asked = vec!["ua".to_owned()];
    status.step = "agencies look at the offer".to_owned();
    assert!(words.new_lines(&status, soon).is_empty());
    let late = words.new_lines(&status, Duration::from_secs(9));
    assert_eq!(late, ["waiting for ua (agencies look at the offer)"]);
    status.step += "; not yet: va (not-approved), hp (outside-hours: until 2027-01-01T20:00:00Z), \
                    dl (technical problem there: the dataset cannot be read now)";
    let status = from_older_aggregator(&status);
    let lines = words.new_lines(&status, soon);
    assert!(lines[0].starts_with("va waits for a person: "), "{lines:?}");
    assert!(lines[1].contains("hp answers at certain hours only (outside-hours: until 2027"));
    assert_eq!(lines[2], "dl waits: technical problem there: the dataset cannot be read now");
    assert!(words.new_lines(&status, Duration::from_secs(9)).is_empty());
}

#[test]
fn waiting_ends_with_an_answer_or_with_those_who_give_none() {
    let inquiry = inquire("SELECT COUNT(*) FROM flights", &five(DELAY)).unwrap();
    let of = |state, reason: &str, is_late| {
        let ended = WaitOutcome::from_status(&job(&inquiry, &[], state, reason), is_late);
        ended.map_err(|error| error.to_string())
    };
    assert_eq!(of(JobState::Done, "", false), Ok(Some(WaitOutcome::Done)));
    assert_eq!(of(JobState::Training, "", true), Ok(None));
    let waits = "waiting for agencies with dataset flights: wn, dl (not connected: wn, dl)";
    assert_eq!(of(JobState::Waiting, waits, false), Ok(None));
    let late = "not every agency accepted in time; missing: wn, dl";
    for (state, reason, agencies) in [
        (JobState::Waiting, waits, vec!["wn", "dl"]),
        (JobState::Failed, late, vec!["wn", "dl"]),
        (JobState::Failed, "ua refuses the job: budget-spent", vec!["ua"]),
    ] {
        let ended = of(state, reason, true).unwrap().unwrap();
        assert_eq!(ended.blocking_agencies().unwrap().0, agencies);
    }
    assert_eq!(
        of(JobState::Failed, "cancelled by ada", true),
        Err("no answer: cancelled by ada".into())
    );
    // The agency can answer, so a retry need not exclude it.
    let closed = "ua refuses the job: unsupported: this job has ended here before";
    let said = of(JobState::Failed, closed, true).unwrap_err();
    assert!(said.contains("ua restarted") && said.contains("ask again"), "{said}");
    assert_eq!(QueryRefusal::from_status(&job(&inquiry, &[], JobState::Failed, closed)), None);
}

#[test]
fn an_earlier_question_goes_to_those_of_its_agencies_that_can_still_answer() {
    let (sql, mut entries) = ("SELECT COUNT(*) FROM flights", five(DELAY));
    let spec = asked(&inquire(sql, &entries).unwrap());
    entries.retain(|entry| entry.report.agency.as_str() != "ua");
    let again = PreparedQuery::from_earlier_job(&spec, &entries, None).unwrap();
    let there = again.connected_agencies();
    let why: Vec<String> = again.omission_reasons(&there).collect();
    assert_eq!(why, ["ua: it no longer offers this dataset"]);
    assert_eq!(asked(&again), asked(&inquire(sql, &entries).unwrap()), "its answer is found");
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
fn an_example_can_be_asked_whatever_columns_are_called() {
    let of = |columns: &str| {
        let entries = five(columns);
        let sql = example(entries[0].card.as_ref().unwrap()).unwrap();
        inquire(&sql, &entries).unwrap();
        sql
    };
    let usual = "SELECT port, COUNT(*), AVG(delay) FROM flights GROUP BY port";
    assert_eq!(of(&format!("{DELAY}{PORT}")), usual);
    let odd = "[columns.\"from / to\"]\ncategory = { values = [\"a\", \"b\"] }\n\
               [columns.select]\nnumber = { min = 0, max = 1 }\n";
    assert!(of(odd).contains("GROUP BY \"from / to\""));
    assert_eq!(of("[columns.port]\nhidden = true\n"), "SELECT COUNT(*) FROM flights");
}
