//! Tests of jobs drafted from dataset cards, read back with the job file parser.

use tributary_catalogue::{DatasetCard, Limits, RegistrationFacts};
use tributary_drafting::{Kind, TuningOptions};
use tributary_job::spec::{BoundsFrom, FeatureSpec, LabelValues, PrivacyMode, Transform};
use tributary_job::{JobSpec, WrittenJob};
use tributary_messages::to_lines;
use tributary_wire::control::CatalogueEntry;

use super::*;
use crate::fixtures::limits::{generous, with_remaining};
use crate::fixtures::studies::approved;

const CARD: &str = "title = \"Flights\"\ndescription = \"x\"\ncontact = { name = \"x\", email = \"a@b.example\" }\n\
                    terms = { permission = \"GRU\" }\n[columns.Late]\ncategory = { values = [\"0\", \"1\"] }\n\
                    [columns.distance]\nnumber = { min = 50, max = 5000 }\n\
                    [columns.day]\ndate = { min = \"2013-01-01\", max = \"2013-12-31\" }\n";

/// Returns an agency's catalogue entry with the privacy unit `unit`. `columns` is TOML that is appended to `CARD`, or
/// `None` for an entry without a dataset card.
fn entry(agency: &str, columns: Option<&str>, unit: &str) -> Entry {
    let facts = RegistrationFacts {
        agency: agency.into(),
        dataset: "flights".into(),
        records: 20_000,
        unit: unit.into(),
        version: 1,
        date: "2026-12-01".into(),
    };
    let card = columns.map(|more| DatasetCard::from_toml(&format!("{CARD}{more}"), facts).unwrap());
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

fn draft_request(target: &str) -> DraftRequest {
    request_with(target, JobOptions::default())
}

fn request_with(target: &str, options: JobOptions) -> DraftRequest {
    let (dataset, family) = ("Flights".into(), Some("mlp".into()));
    let options = JobOptions { target: Some(target.into()), ..options };
    DraftRequest { dataset, options, family, ..DraftRequest::default() }
}

/// Drafts the job non-interactively, and returns the job file and the notes for the user.
fn draft_job(request: &DraftRequest, entries: &[Entry]) -> Result<(String, Vec<String>), String> {
    let (text, notes) = write(request, &Scope { entries, ..Scope::default() }, &mut |_| None)
        .map_err(|error| error.text)?;
    Ok((text, to_lines(&notes)))
}

/// Returns dataset card TOML for a categorical column `port` with these values, and for a hidden column `tail`.
fn port_column_toml(values: &str) -> String {
    format!("[columns.port]\ncategory = {{ values = [{values}] }}\n[columns.tail]\nhidden = true\n")
}

#[test]
fn survival_intervals_end_at_the_published_maximum_duration() {
    let entries = ["ua", "dl", "aa"]
        .map(|agency| entry(agency, Some(&port_column_toml("\"EWR\"")), "record"));
    let survival_request = |duration: &str| DraftRequest {
        family: Some("trees".into()),
        ..request_with(
            "late",
            JobOptions { duration: Some(duration.into()), ..JobOptions::default() },
        )
    };
    let job =
        JobSpec::from_toml(&draft_job(&survival_request("Distance"), &entries).unwrap().0).unwrap();
    assert_eq!(job.data.label.duration.as_deref(), Some("distance"));
    assert_eq!(job.model.family().intervals().last(), Some(&5000.0));
    assert_eq!(job.data.features.len(), 1);
    for (duration, expected) in
        [("port", "is not numeric"), ("day", "is not numeric"), ("weeks", "no dataset card")]
    {
        let error = draft_job(&survival_request(duration), &entries).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn an_agency_may_lack_some_of_several_targets() {
    let story = "[columns.story]\ncharacters = 40\n";
    let cause =
        |values: &str| format!("{story}[columns.cause]\ncategory = {{ values = [{values}] }}\n");
    let entries = [
        entry("ua", Some(&cause("'ice', 'crew'")), "record"),
        entry("dl", Some(&cause("'crew', 'fog'")), "record"),
        entry("aa", Some(story), "record"),
        entry("wn", Some(&format!("{story}[columns.cause]\nhidden = true\n")), "record"),
        entry("b6", Some(""), "record"),
    ];
    let request = |targets: &str| DraftRequest {
        family: None,
        ..request_with(targets, JobOptions { text: vec!["story".into()], ..JobOptions::default() })
    };
    let (text, notes) = draft_job(&request("late,cause"), &entries).unwrap();
    let job = JobSpec::from_toml(&text).unwrap();
    assert_eq!(job.agencies, ["ua", "dl", "aa"]);
    assert_eq!(job.data.label.targets()[1].classes, ["ice", "crew", "fog"]);
    assert_eq!(job.data.words().next().map(|(_, words)| words.max_words), Some(80));
    for line in [
        "of cause come from 2 of 3 agencies: ua, dl.",
        "of Late come from all 3",
        "hides \"cause\"",
    ] {
        assert!(notes.iter().any(|note| note.contains(line)), "{line}: {notes:?}");
    }
    for (targets, expected) in
        [("late,cuase", "did you mean \"cause\""), ("late,distance", "a job of its own")]
    {
        let error = draft_job(&request(targets), &entries).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    let mut unknown = request("weather");
    unknown.options.more_targets = vec!["wind".into()];
    assert!(draft_job(&unknown, &entries).unwrap_err().contains("nor any other"));
    let (_, notes) = draft_job(&draft_request("late"), &entries[..3]).unwrap();
    assert!(notes.iter().any(|note| note.ends_with("[--text story]")), "{notes:?}");

    // A target that no card offers stays in the draft, and the submission marks it.
    let (text, notes) = draft_job(&request("late,weather,cause"), &entries).unwrap();
    assert!(notes.concat().contains("No agency of the job offers weather"), "{notes:?}");
    let mut job = WrittenJob::from_toml(&text).unwrap();
    crate::catalogue::job_cards::apply_offers(&mut job, &entries).unwrap();
    assert_eq!(job.data.unoffered_targets, ["weather"]);
    assert_eq!(job.data.absent_targets["aa"], ["cause", "weather"]);
}

#[test]
fn the_job_has_the_bounds_and_values_that_agencies_publish() {
    let entries = [
        entry("ua", Some(&port_column_toml("\"EWR\"")), "record"),
        entry("dl", Some(&port_column_toml("\"JFK\", \"ewr\"")), "record"),
        entry(
            "aa",
            Some(&format!(
                "{}[columns.own]\nnumber = {{ min = 0, max = 1 }}\n",
                port_column_toml("\"LGA\"")
            )),
            "record",
        ),
        entry("wn", None, "record"),
        entry("b6", Some(""), "person"),
    ];
    let (text, notes) = draft_job(&draft_request("late"), &entries).unwrap();
    let job = JobSpec::from_toml(&text).unwrap();
    assert_eq!(
        (job.dataset.as_str(), job.agencies.as_slice()),
        ("flights", &["ua", "dl", "aa"].map(str::to_owned)[..])
    );
    let LabelValues::Binary { positive, .. } = &job.data.label.values else { panic!() };
    assert_eq!((job.data.label.column.as_str(), positive.as_str()), ("Late", "1"));
    let ports = ["EWR", "JFK", "LGA"].map(str::to_owned).to_vec();
    let expected = [
        FeatureSpec::numeric("distance", 50.0, 5000.0, Transform::Identity),
        FeatureSpec::Category { column: "port".into(), values: ports },
    ];
    assert_eq!(
        (job.privacy.mode, job.data.features.as_slice()),
        (PrivacyMode::Record, &expected[..])
    );
    for line in
        ["#   day: holds dates", "#   tail: hidden by ua", "#   own: not on the card of ua, dl"]
    {
        assert!(text.contains(line), "{line}: {text}");
    }
    assert!(
        notes[0].contains("wn: it publishes no card") && notes[1].contains("--person"),
        "{notes:?}"
    );
}

#[test]
fn an_agency_may_lack_some_targets_of_a_network() {
    let network = "[model]\nfamily = 'graph'\n\
        inputs = [{ shape = [1], column = 'distance' }, { shape = [1], column = 'Late', target = true }, \
        { shape = [1], column = 'lost', target = true }]\n\
        steps = [{ op = 'linear', x = 0, weight = 'w' }, { op = 'combine', x = 3, f = 'sub', y = 1 }, \
        { op = 'combine', x = 4, f = 'sub', y = 2 }]\n\
        tensors = [{ name = 'w', shape = [1, 1], initial = { fill = 0.0 } }]\n\
        loss = { value = 5, prediction = 3, min = 0, max = 1 }\n";
    let options = JobOptions { network: Some(network.into()), ..JobOptions::default() };
    let request = DraftRequest { dataset: "flights".into(), options, ..DraftRequest::default() };
    let lost = "[columns.lost]\nnumber = { min = 0, max = 9 }\n";
    let entries = [("a", lost), ("b", lost), ("c", lost), ("d", "")]
        .map(|(agency, columns)| entry(agency, Some(columns), "record"));
    let (text, notes) = draft_job(&request, &entries).unwrap();
    let job = JobSpec::from_toml(&text).unwrap();
    assert_eq!((job.agencies.len(), job.data.optional_targets), (4, vec!["lost".to_owned()]));
    assert!(notes.join(" ").contains("lost come from 3 of 4 agencies"), "{notes:?}");
}

#[test]
fn drafting_errors_give_the_reason() {
    let entries = ["ua", "dl"].map(|agency| entry(agency, Some(""), "record"));
    let error = draft_job(&draft_request("late"), &entries).unwrap_err();
    assert!(error.contains(": 2 of the 3 required agencies"), "{error}");
    let entries =
        ["ua", "dl", "aa"].map(|agency| entry(agency, Some(&port_column_toml("\"x\"")), "record"));
    let error = draft_job(&draft_request("lat"), &entries).unwrap_err();
    assert!(
        error.contains("ua: its card does not describe \"lat\" (did you mean \"Late\"?)"),
        "{error}"
    );
    let other = DraftRequest { dataset: "flihgts".into(), ..draft_request("late") };
    let error = draft_job(&other, &entries).unwrap_err();
    assert!(error.contains("no agency offers") && error.contains("mean \"flights\"?"), "{error}");
    assert!(draft_job(&draft_request("tail"), &entries).unwrap_err().contains("it hides"));
    assert!(
        draft_job(&draft_request("port"), &entries)
            .unwrap_err()
            .contains("classification needs at least two")
    );
    assert!(draft_job(&draft_request("day"), &entries).unwrap_err().contains("holds dates"));
}

#[test]
fn exposure_makes_a_numeric_target_a_count() {
    let hours = "[columns.hours]\nnumber = { min = 0, max = 12 }\n";
    let entries = ["ua", "dl", "aa"].map(|agency| entry(agency, Some(hours), "record"));
    let label = |target: &str, kind, exposure: Option<&str>| {
        let exposure = exposure.map(str::to_owned);
        let request = request_with(target, JobOptions { kind, exposure, ..JobOptions::default() });
        draft_job(&request, &entries).map(|(text, _)| JobSpec::from_toml(&text).unwrap().data)
    };
    let data_spec = label("distance", None, None).unwrap();
    assert_eq!(data_spec.label.values, LabelValues::Number { min: 50.0, max: 5000.0 });
    let data_spec = label("distance", None, Some("Hours")).unwrap();
    assert_eq!(data_spec.label.values, LabelValues::Count { max: 5000.0 });
    assert_eq!((data_spec.label.exposure.as_deref(), data_spec.features.len()), (Some("hours"), 1));
    assert!(
        label("distance", Some(Kind::Classes), None)
            .unwrap_err()
            .contains("needs a list of values")
    );
    assert!(label("late", Some(Kind::Count), None).unwrap_err().contains("needs bounds"));
    assert!(
        label("distance", None, Some("hour")).unwrap_err().contains("no dataset card describes")
    );
}

#[test]
fn the_event_does_not_depend_on_the_order_of_values_on_the_cards() {
    let event = |values: &str, event_option: Option<&str>| {
        let status = format!("[columns.status]\ncategory = {{ values = [{values}] }}\n");
        let entries = ["ua", "dl", "aa"].map(|agency| entry(agency, Some(&status), "record"));
        let (duration, event) = (Some("distance".into()), event_option.map(str::to_owned));
        let (text, notes) = draft_job(
            &DraftRequest {
                family: None,
                ..request_with("status", JobOptions { duration, event, ..JobOptions::default() })
            },
            &entries,
        )?;
        let label = JobSpec::from_toml(&text).unwrap().data.label;
        let LabelValues::Binary { positive, .. } = label.values else { panic!() };
        assert!(notes.concat().contains(&format!("The event is {positive:?}")), "{notes:?}");
        Ok::<_, String>(positive)
    };
    assert_eq!(event("'died', 'alive'", None).unwrap(), "died");
    assert_eq!(event("'readmitted', 'not readmitted'", None).unwrap(), "readmitted");
    assert!(event("'1', '2'", None).unwrap_err().contains("--event 1 or --event 2"));
    assert_eq!(event("'1', '2'", Some("1")).unwrap(), "1");
    assert!(event("'a', 'b', 'c'", None).unwrap_err().contains("two values"));
    assert_eq!(event("'a', 'b', 'c'", Some("a")).unwrap(), "a");
}

#[test]
fn decisions_are_printed_with_the_options_that_change_them() {
    let entries =
        ["ua", "dl", "aa"].map(|agency| entry(agency, Some(&port_column_toml("'x'")), "record"));
    let (positive, ignore) = (Some("0".into()), vec!["PORT".into()]);
    let request = request_with("late", JobOptions { positive, ignore, ..JobOptions::default() });
    let (text, notes) = draft_job(&request, &entries).unwrap();
    for line in [
        "The target \"Late\" is learned as two classes.",
        "The positive class is \"0\", not \"1\". [--positive 1]",
        "Column \"port\" is left out: it is ignored on request.",
        "Column \"tail\" is left out: hidden by ua. To use it, all cards must describe it alike.",
    ] {
        assert!(notes.iter().any(|note| note == line), "{line}: {notes:?}");
    }
    assert_eq!(JobSpec::from_toml(&text).unwrap().data.bounds_from, BoundsFrom::Public);
    let unknown =
        request_with("late", JobOptions { ignore: vec!["prot".into()], ..JobOptions::default() });
    assert!(draft_job(&unknown, &entries).unwrap_err().contains("--ignore"));
}

#[test]
fn base_model_yields_an_unpinned_fine_tuning_job() {
    let entries =
        ["ua", "dl", "aa"].map(|agency| entry(agency, Some(&port_column_toml("\"x\"")), "record"));
    let tuning = TuningOptions {
        base: Some("maker/model".into()),
        prompt: Some("{late}: ".into()),
        ..TuningOptions::default()
    };
    let (text, notes) =
        draft_job(&request_with("port", JobOptions { tuning, ..JobOptions::default() }), &entries)
            .unwrap();
    for line in [
        "base = \"maker/model\"",
        "prompt = \"{late}: \"",
        "answer = \"port\"",
        "mode = \"record\"",
    ] {
        assert!(text.lines().any(|job_line| job_line == line), "{line}: {text}");
    }
    assert_eq!(unpinned_base(&text).as_deref(), Some("maker/model"));
    assert!(!notes.concat().contains("refused"), "{notes:?}");
}

fn tuning_request(target: &str, epsilon: Option<f64>) -> DraftRequest {
    let tuning = TuningOptions { base: Some("maker/model".into()), ..TuningOptions::default() };
    let epsilon = epsilon.map(|epsilon| EpsilonTarget(Some(epsilon)));
    DraftRequest { epsilon, ..request_with(target, JobOptions { tuning, ..JobOptions::default() }) }
}

#[test]
fn a_tuning_draft_warns_of_the_published_limits_that_refuse_it() {
    let operations = vec!["training".to_owned(), "evaluation".to_owned()];
    let model_families = vec!["pretrained".to_owned()];
    let willing = Limits { model_families, operations, max_parameters: 1, ..generous() };
    let strict = Limits { max_epsilon_per_job: 2.0, ..generous() };
    let entries = entries_with_limits(&[willing, strict]);
    let (_, notes) = draft_job(&tuning_request("port", Some(8.0)), &entries).unwrap();
    let refusals: Vec<&String> = notes.iter().filter(|note| note.contains("refused")).collect();
    assert_eq!(refusals.len(), 2, "{notes:?}");
    for (refusal, limit) in refusals.iter().zip(["max_epsilon_per_job", "model_families"]) {
        assert!(refusal.contains("would be refused at aa: "), "{refusal}");
        assert!(refusals.iter().any(|refusal| refusal.contains(limit)), "{notes:?}");
    }
}

#[test]
fn the_default_epsilon_of_a_tuning_draft_fits_the_remaining_budget() {
    let entries = entries_with_limits(&[with_remaining(0.01, false)]);
    let (text, notes) = draft_job(&tuning_request("port", None), &entries).unwrap();
    let epsilon = text.parse::<toml::Table>().unwrap()["privacy"]["epsilon"].as_float().unwrap();
    assert!(epsilon < 1.0 && !notes.concat().contains("% of the budget"), "{epsilon} {notes:?}");
}

#[test]
fn a_base_on_a_dataset_of_pictures_drafts_a_classifier() {
    let pictures = "[columns.p0]\npicture = { height = 8, width = 8, channels = 1 }\n";
    let entries = ["ua", "dl", "aa"].map(|agency| entry(agency, Some(pictures), "record"));
    let (text, _) = draft_job(&tuning_request("late", None), &entries).unwrap();
    assert!(text.contains("image = { height = 8") && !text.contains("[data.text]"), "{text}");
}

/// Returns the catalogue entries of five agencies. Agency `i` publishes `limits[i]`, and the remaining agencies publish
/// no limits.
fn entries_with_limits(limits: &[Limits]) -> [Entry; 5] {
    let mut entries = ["ua", "aa", "b6", "wn", "dl"]
        .map(|agency| entry(agency, Some(&port_column_toml("'x', 'y'")), "record"));
    for (entry, limits) in entries.iter_mut().zip(limits) {
        entry.report.limits = Some(limits.to_json().into_bytes());
    }
    entries
}

/// Drafts a job and asserts that, according to their published limits, none of its agencies would refuse it.
fn draft_accepted_job(request: &DraftRequest, scope: &Scope<'_>) -> (JobSpec, String) {
    let (text, notes) = write(request, scope, &mut |_| None).unwrap();
    let notes = to_lines(&notes);
    let spec = WrittenJob::from_toml(&text).unwrap();
    let declared = vec![20_000; spec.agencies.len()];
    let spec = spec.resolve(&declared);
    let plan = tributary_job::Plan::expected(&spec, &declared, false).unwrap();
    assert_eq!(crate::planning::forecast::findings(&spec, &plan, scope.entries, &[]), [], "{text}");
    (spec, notes.join("\n"))
}

#[test]
fn a_draft_keeps_within_the_strictest_of_each_published_limit() {
    let entries = entries_with_limits(&[
        Limits { max_epsilon_per_job: 1.0, max_delta: 1e-8, ..generous() },
        Limits { max_rounds: 12, ..generous() },
        Limits { min_survivors: 5, min_colluders: 2, ..generous() },
    ]);
    let scope = Scope { entries: &entries, ..Scope::default() };
    let (once, curve) = (Some(Evaluations::Final), Some(Evaluations::Curve));
    for (family, evaluation) in [("trees", None), ("trees", once), ("mlp", curve)] {
        let request =
            DraftRequest { family: Some(family.into()), evaluation, ..draft_request("late") };
        let (job, notes) = draft_accepted_job(&request, &scope);
        assert_eq!(
            (job.agencies.len(), job.privacy.epsilon, job.privacy.delta),
            (5, Some(1.0), 1e-8)
        );
        let has_curve = job.evaluation.map(|section| section.every.is_some());
        assert_eq!(has_curve, evaluation.map(|wanted| wanted == Evaluations::Curve));
        assert!(notes.contains("max_rounds") && notes.contains("max_epsilon_per_job"), "{notes}");
    }
    // An explicitly requested epsilon is kept; `ua` would refuse it and is left out. So is `b6`, because it requires
    // five survivors and only four agencies remain.
    let (job, notes) = draft_accepted_job(
        &DraftRequest { epsilon: Some(EpsilonTarget(Some(1.5))), ..draft_request("late") },
        &scope,
    );
    assert_eq!((job.agencies.len(), job.privacy.epsilon), (3, Some(1.5)), "{notes}");
    assert!(notes.contains("without ua: the job plans") && notes.contains("without b6"), "{notes}");
}

#[test]
fn a_draft_tolerates_the_colluders_of_an_agency_whose_limits_are_private() {
    let draft_for = |colluders: u16| {
        let mut entries = entries_with_limits(&[]);
        let published = format!("{{\"unreviewed_colluders\": {colluders}}}");
        entries[0].report.limits = Some(published.into_bytes());
        let (text, notes) = draft_job(&draft_request("late"), &entries).unwrap();
        let spec = WrittenJob::from_toml(&text).unwrap().resolve(&[20_000; 5]);
        let plan = tributary_job::Plan::expected(&spec, &[20_000; 5], false).unwrap();
        (plan.thresholds.corrupt, notes.concat().contains("include at least 6 agencies"))
    };
    // Five agencies cannot tolerate three, so that draft warns of the review.
    assert_eq!([1, 2, 3].map(draft_for), [(1, false), (2, false), (1, true)]);
}

#[test]
fn a_draft_fits_the_remaining_budget_and_leaves_out_agencies_without_any() {
    // `ua` has no budget left, `aa` has 1 % of its budget left, and `b6` accepts only the family `mlp`.
    let only_mlp = Limits { model_families: vec!["mlp".into()], ..generous() };
    let entries =
        entries_with_limits(&[with_remaining(0.0, false), with_remaining(0.01, false), only_mlp]);
    let scope = Scope { entries: &entries, ..Scope::default() };
    let (job, notes) =
        draft_accepted_job(&DraftRequest { family: None, ..draft_request("late") }, &scope);
    assert_eq!((job.agencies.len(), job.model.policy_name()), (4, "mlp"), "{notes}");
    assert!((0.4..1.0).contains(&job.privacy.epsilon.unwrap()), "{notes}");
    let error = draft_job(
        &draft_request("late"),
        &entries_with_limits(&vec![with_remaining(0.0, false); 3]),
    )
    .unwrap_err();
    assert!(
        error.contains("can take part in the job") && error.contains("0.0 % is left"),
        "{error}"
    );
}

#[test]
fn draft_stays_within_the_studys_epsilon_columns_and_agencies() {
    let (entries, mut status) = (entries_with_limits(&[]), approved(&["ua", "aa", "b6"]));
    (status.study.epsilon, status.study.columns) = (1.0, vec!["late".into(), "Distance".into()]);
    let scope = Scope { entries: &entries, study: Some(&status), ..Scope::default() };
    let (job, notes) = draft_accepted_job(&draft_request("late"), &scope);
    // A draft uses at most 90 % of the study's epsilon. In the fixture, `dl` has refused the study and is left out,
    // whereas `wn` has not answered and stays in the job.
    assert_eq!((job.study.as_ref(), job.privacy.epsilon), (Some(&status.hash), Some(0.9)));
    assert_eq!((job.agencies.len(), job.data.features.len()), (4, 1), "{notes}");
    assert!(notes.contains("without dl: study 777777777777 is refused"), "{notes}");
    let advice =
        "\"port\" is left out: it is not covered by study 777777777777. To use it, request a study";
    assert!(notes.contains(advice), "{notes}");
    let mut wider = status.clone();
    wider.study.columns.push("port".into());
    let (job, _) =
        draft_accepted_job(&draft_request("late"), &Scope { study: Some(&wider), ..scope });
    assert_eq!(job.data.features.len(), 2);
    // A study that was selected by default limits the epsilon, but the job does not refer to that study.
    let (job, _) =
        draft_accepted_job(&draft_request("late"), &Scope { is_study_implied: true, ..scope });
    assert_eq!((job.study, job.privacy.epsilon, job.agencies.len()), (None, Some(0.9), 5));
    let too_much =
        DraftRequest { epsilon: Some(EpsilonTarget(Some(2.0))), ..draft_request("late") };
    assert!(
        write(&too_much, &scope, &mut |_| None).unwrap_err().text.contains("allows epsilon 1,")
    );
}

#[test]
fn agencies_are_chosen_for_the_privacy_mode_that_the_caller_will_set() {
    let entries = ["a", "b", "c"].map(|agency| {
        let mut entry = entry(agency, Some(""), "silo");
        let modes = vec!["record".to_owned(), "silo".to_owned()];
        entry.report.limits = Some(Limits { modes, ..generous() }.to_json().into_bytes());
        entry
    });
    let mut request = draft_request("late");
    assert!(draft_job(&request, &entries).unwrap_err().contains("the budget protects each silo"));
    let changes = ["privacy.mode=silo", "training.algorithm=fedavg", "agencies=['x']"];
    request.later_changes = changes.map(|change| change.parse().unwrap()).into();
    let (text, _) = draft_job(&request, &entries).unwrap();
    assert_eq!(JobSpec::from_toml(&text).unwrap().agencies, ["a", "b", "c"]);
}

#[test]
fn a_job_can_be_drafted_before_its_agencies_have_pinned_each_other() {
    let mut entries: Vec<Entry> =
        ["a", "b", "c"].map(|agency| entry(agency, Some(""), "record")).into();
    entries[0].report.untrusted = vec!["b".parse().unwrap(), "c".parse().unwrap()];
    let (text, notes) = draft_job(&draft_request("late"), &entries).unwrap();
    assert_eq!(JobSpec::from_toml(&text).unwrap().agencies, ["a", "b", "c"]);
    assert!(notes[0].contains("pinned each other's keys (a: "), "{notes:?}");
}

#[test]
fn draft_names_the_newcomers_and_disconnected_agencies_that_it_leaves_out() {
    let mut entries: Vec<Entry> =
        ["a", "b", "c", "d", "new"].map(|agency| entry(agency, Some(""), "record")).into();
    entries[..3].iter_mut().for_each(|entry| entry.report.untrusted = vec!["new".parse().unwrap()]);
    entries[3].report.away = true;
    let draft = |only: &str, entries: &[Entry]| {
        let agencies = AgencyChoice::from_list(only);
        let (text, notes) =
            draft_job(&DraftRequest { agencies, ..draft_request("late") }, entries).unwrap();
        (JobSpec::from_toml(&text).unwrap().agencies.join(" "), notes.join("\n"))
    };
    let (agencies, notes) = draft("", &entries);
    assert_eq!(agencies, "a b c");
    assert!(notes.contains("without new: its key is not pinned at a, b, c"), "{notes}");
    assert!(
        notes.contains("without d: it is not connected; if you name it with --agencies"),
        "{notes}"
    );
    let (agencies, notes) = draft("a,b,d", &entries);
    assert!(agencies == "a b d" && notes.contains("not connected now: d"), "{agencies}: {notes}");
    // Too few agencies are connected, so the job waits for the others.
    entries[0].report.away = true;
    entries[1].report.away = true;
    let (agencies, notes) = draft("", &entries);
    assert!(
        agencies == "a b c d" && notes.contains("not connected now: a, b, d"),
        "{agencies}: {notes}"
    );
}

#[test]
fn a_job_keeps_its_periods_and_by_default_loses_none() {
    let divided = |(agency, open): (&str, &str)| {
        let mut entry = entry(agency, Some(""), "record");
        entry.card.as_mut().unwrap().periods =
            open.split(' ').map(|one| one.parse().unwrap()).collect();
        entry
    };
    let entries = [
        ("aa", "..2025 2026"),
        ("b6", "..2024 2025 2026"),
        ("dl", "..2025 2026"),
        ("ua", "..2025"),
    ]
    .map(divided);
    let submitted = |request: &DraftRequest, entries: &[Entry]| {
        let (text, notes) = draft_job(request, entries).unwrap();
        let mut spec = WrittenJob::from_toml(&text).unwrap();
        periods::apply_default(&mut spec, entries);
        (tributary_job::period::list(&spec.periods), notes.concat())
    };
    let mut request = draft_request("late");
    assert_eq!(submitted(&request, &entries[..3]).0, "..2026");
    assert_eq!(submitted(&request, &entries).0, "");
    request.agencies.periods = vec!["2026".parse().unwrap()];
    let (named, notes) = submitted(&request, &entries);
    assert!(named == "2026" && notes.contains("it has no period 2026"), "{named}: {notes}");
    request.agencies.periods = vec!["2026-Q1".parse().unwrap()];
    assert!(draft_job(&request, &entries).unwrap_err().contains("among ..2025,2026"));
}
