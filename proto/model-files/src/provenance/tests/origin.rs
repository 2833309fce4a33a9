//! Tests that a lineage and its text contain only what was signed.

use tributary_catalogue::{DatasetCard, RegistrationFacts, card_digest};
use tributary_job::source::{ApprovalKind, SignedSource, SourceStatement};
use tributary_job::{Job, Manifest, ModelState, Start};
use tributary_secagg::Identity;

use super::*;
use crate::card::tests::{JOB, manifest};

/// The agency's key, by its place in the roster: north, east, south, west, isle.
fn identity(agency: usize) -> Identity {
    Identity::from_seed(&[agency as u8 + 1; 32]).unwrap()
}

fn job(change: impl FnOnce(&mut Manifest)) -> Job {
    let mut manifest = manifest(JOB);
    for (i, member) in manifest.roster.iter_mut().enumerate() {
        member.signing_key = identity(i).verifying_key().to_string();
    }
    change(&mut manifest);
    Job::new(manifest).unwrap()
}

/// Returns a dataset card as canonical JSON. The tests' terms of use are `GRU` (general research use), `HMB` (health,
/// medical or biomedical research) and `NCU` (no commercial use).
fn card(agency: &str, terms: &str, marking: &str) -> String {
    let text = format!(
        "title = \"T\"\ndescription = \"D\"\nmarking = {marking:?}\ncontact = {{ name = \"N\", email = \"a@b.c\" }}\n\
         terms = {terms}\n"
    );
    let facts = RegistrationFacts {
        agency: agency.into(),
        dataset: "d".into(),
        records: 1000,
        unit: "record".into(),
        version: 1,
        date: "2026-11-02".into(),
    };
    DatasetCard::from_toml(&text, facts).unwrap().to_canonical().unwrap()
}

/// Builds the signed source statement of the agency at roster index `agency`. It names the dataset version `version`,
/// and is valid from round `from_round`.
fn signed_source(
    job: &Job,
    agency: usize,
    from_round: u32,
    version: &str,
    card: Option<String>,
) -> SignedSource {
    let statement = SourceStatement {
        version: SourceStatement::VERSION,
        job: job.hash().to_string(),
        agency: job.spec().agencies[agency].clone(),
        dataset: "d".into(),
        card: card.as_ref().map(|card| card_digest(card.as_bytes()).to_string()),
        dataset_version: version.into(),
        approval: ApprovalKind::Steward,
        study: None,
        until: Some("2027-03-01T00:00:00Z".into()),
        extensions: Default::default(),
        critical: Vec::new(),
    };
    sign(&statement, agency, from_round, card)
}

fn sign(
    statement: &SourceStatement,
    agency: usize,
    from_round: u32,
    card: Option<String>,
) -> SignedSource {
    let (statement, signature) = statement.sign(&identity(agency)).unwrap();
    SignedSource { statement, signature: hex::encode(signature), card, from_round }
}

fn survivors(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[test]
fn model_inherits_only_the_datasets_and_terms_of_survivors() {
    let job = job(|_| ());
    let rounds = [
        (0, survivors(&["north", "east", "west", "isle"])),
        (1, survivors(&["north", "west", "isle"])),
        (2, survivors(&["north", "west", "isle"])),
        // This round ran after the released parameters were computed, so the lineage does not count it.
        (3, survivors(&["north", "south", "west", "isle"])),
    ];
    let general =
        |agency| Some(card(agency, "{ permission = \"GRU\", modifiers = [\"NCU\"] }", ""));
    let health = Some(card("south", "{ permission = \"HMB\" }", "SECRET"));
    let sources = [
        signed_source(&job, 0, 0, "v1", general("north")),
        signed_source(&job, 1, 0, "v1", None),
        signed_source(&job, 2, 0, "v1", health),
        signed_source(&job, 4, 0, "v1", None),
        signed_source(&job, 4, 2, "v2", general("isle")),
        signed_source(&job, 4, 3, "v3", None),
    ];
    let withdrawn = [("north", "2026-12-05"), ("south", "2026-12-06")];
    let withdrawn = withdrawn.map(|(agency, day)| (agency.to_owned(), day.to_owned())).into();
    let lineage = Lineage::from_rounds(&job, 3, &rounds, &sources, &withdrawn, None).unwrap();
    let per_dataset = |field: fn(&DatasetUse) -> String| -> Vec<String> {
        lineage.datasets.iter().map(field).collect()
    };
    assert_eq!(per_dataset(|used| used.rounds.to_string()), ["3", "1", "0", "3", "3"]);
    assert_eq!(per_dataset(|used| used.versions.join(" ")), ["v1", "v1", "", "", "v1 v2"]);
    assert_eq!(
        per_dataset(|used| format!("{}", used.approval.is_some())),
        ["true", "true", "true", "false", "true"]
    );
    assert_eq!(lineage.terms.permissions, ["GRU"]);
    assert_eq!(lineage.terms.modifiers, ["NCU"]);
    let card =
        ModelCard::from_state(&job, &job.initial_state(), []).unwrap().with_lineage(&lineage);
    let origin = card.origin.as_ref().unwrap();
    assert!(origin.markings.is_empty(), "{origin:?}");
    assert_eq!(origin.withdrawn, ["2026-12-05"]);
    let page = card.to_string();
    assert!(page.contains("terms of use: general research use; no commercial use."), "{page}");
    assert!(page.contains("were withdrawn** (2026-12-05)") && !page.contains("north"), "{page}");
    let text = serde_json::to_string(&lineage).unwrap();
    assert_eq!(serde_json::from_str::<Lineage>(&text).unwrap(), lineage);
}

#[test]
fn invalid_source_statements_are_rejected() {
    let job = job(|_| ());
    let good = signed_source(&job, 0, 0, "v1", None);
    let error = |source: SignedSource| {
        Lineage::from_rounds(&job, 0, &[], &[source], &BTreeMap::new(), None)
            .unwrap_err()
            .to_string()
    };
    let other = |change: fn(&mut SourceStatement)| {
        let mut statement: SourceStatement = serde_json::from_str(&good.statement).unwrap();
        change(&mut statement);
        sign(&statement, 0, 0, None)
    };
    for (source, expected_message) in [
        (other(|statement| statement.agency = "east".into()), "\"east\": not signed"),
        (other(|statement| statement.agency = "mars".into()), "\"mars\": not an agency"),
        (other(|statement| statement.job = "ab".repeat(32)), "\"north\": signed for another job"),
        (other(|statement| statement.dataset = "e".into()), "names a dataset other than"),
        (SignedSource { card: Some("{}".into()), ..good.clone() }, "its card does not match"),
    ] {
        let error = error(source);
        assert!(error.contains(expected_message), "{expected_message}: {error}");
    }
}

#[test]
fn continued_model_inherits_its_predecessors_lineage() {
    let first = job(|_| ());
    let rounds = [(0, survivors(&["north", "east", "south", "west"]))];
    let source =
        signed_source(&first, 0, 0, "v1", Some(card("north", "{ permission = \"HMB\" }", "")));
    let no_withdrawals = BTreeMap::new();
    let earlier =
        Lineage::from_rounds(&first, 1, &rounds, &[source], &no_withdrawals, None).unwrap();
    let start = Start {
        job: first.hash().to_string(),
        state_hash: "cd".repeat(32),
        stages: Vec::new(),
        statistics_version: None,
    };
    let next = job(|manifest| manifest.start = Some(start));
    let lineage =
        Lineage::from_rounds(&next, 1, &rounds, &[], &no_withdrawals, Some(earlier.clone()))
            .unwrap();
    assert_eq!(lineage.terms.permissions, ["HMB"]);
    // Each of the two jobs used the datasets of four agencies.
    assert_eq!((lineage.jobs().count(), lineage.datasets_in_model().count()), (2, 8));
    let missing = Lineage::from_rounds(&next, 1, &rounds, &[], &no_withdrawals, None)
        .unwrap_err()
        .to_string();
    assert!(missing.contains(&first.hash().to_string()), "{missing}");
    let head = job(|manifest| {
        (manifest.version, manifest.spec.base_stages) = (15, first.stages().unwrap());
    });
    let on_base =
        Lineage::from_rounds(&head, 1, &rounds, &[], &no_withdrawals, Some(earlier.clone()))
            .unwrap();
    assert_eq!(on_base.terms.permissions, ["HMB"]);
    assert!(on_base.continued_job().is_none() && lineage.continued_job().is_some());
    assert!(Lineage::from_rounds(&first, 1, &rounds, &[], &no_withdrawals, Some(earlier)).is_err());
}

#[test]
fn a_card_on_a_trained_base_may_be_stricter_than_its_own_datasets() {
    let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let origin = |[permissions, modifiers, markings, withdrawn]: [&str; 4]| card::Origin {
        terms: tributary_catalogue::InheritedTerms {
            permissions: words(permissions),
            modifiers: words(modifiers),
        },
        markings: words(markings),
        withdrawn: words(withdrawn),
    };
    let first = job(|_| ());
    let head = job(|manifest| manifest.spec.base_stages = first.stages().unwrap());
    let own = origin(["GRU", "TS:12", "CUI", "2026-01-01"]);
    for (stated, expected) in [
        (["GRU", "TS:12", "CUI", "2026-01-01 2026-02-01"], [true, true]),
        (["HMB", "NCU TS:6", "CUI", "2026-01-01"], [false, true]),
        (["GRU", "TS:12", "CUI PHI", "2026-01-01"], [false, true]),
        (["NRES", "TS:12", "CUI", "2026-01-01"], [false, false]),
        (["", "TS:12", "CUI", "2026-01-01"], [false, false]),
        (["HMB", "TS:24", "CUI", "2026-01-01"], [false, false]),
        (["HMB", "", "CUI", "2026-01-01"], [false, false]),
        (["GRU", "TS:12", "PHI", "2026-01-01"], [false, false]),
        (["GRU", "TS:12", "CUI", ""], [false, false]),
    ] {
        let agrees = [&first, &head].map(|job| origin(stated).agrees_with(&own, job));
        assert_eq!(agrees, expected, "{stated:?}");
    }
}

/// Returns a model file with a description, from which a release derives its README.
fn described_model() -> Vec<u8> {
    let (folder, description) =
        (tempfile::tempdir().unwrap(), crate::description::tests::example());
    let (layout, metadata) = (description.layout(), description.to_metadata().unwrap());
    let path = folder.path().join(MODEL);
    crate::export::write_model(&path, &layout, &layout.initial_parameters(1), &metadata).unwrap();
    std::fs::read(path).unwrap()
}

#[test]
fn totals_of_stages_are_recomputed_if_the_lineage_names_the_agencies() {
    use tributary_job::spec::stage::{DatasetTotal, compose, totals_by_dataset};

    for names_agencies in [false, true] {
        let stage = |start: Option<Start>| {
            job(|manifest| {
                manifest.spec.card.get_or_insert_default().name_agencies = names_agencies;
                manifest.start = start;
            })
        };
        let first = stage(None);
        let (job, state_hash) = (first.hash().to_string(), "cd".repeat(32));
        let second =
            stage(Some(Start { job, state_hash, stages: Vec::new(), statistics_version: None }));
        let rounds = [(0, survivors(&["north", "east", "south", "west"]))];
        let lineage = |job: &Job, earlier| {
            Lineage::from_rounds(job, 1, &rounds, &[], &BTreeMap::new(), earlier).unwrap()
        };
        let lineage = lineage(&second, Some(lineage(&first, None)));
        let jobs = [first.stages().unwrap(), second.stages().unwrap()].concat();
        let is_noticed = |datasets: Vec<DatasetTotal>| {
            let mut card = ModelCard::from_state(&second, &second.initial_state(), []).unwrap();
            card.stages = Some(card::Stages { jobs: jobs.clone(), datasets, holdout_seen: false });
            card.privacy.all_stages = card.stages.as_ref().map(|stages| stages.total().to_string());
            let model = vec![(MODEL.to_owned(), described_model())];
            let files = release_files(&lineage, &card, model, &FreshSigner::new(), RELEASED_AT);
            let report = check(&files.unwrap().into_iter().collect(), &verify);
            assert_eq!(report.has_recomputed_totals, names_agencies);
            report.findings.iter().any(|finding| finding.problem.contains("totals"))
        };
        let totals = totals_by_dataset(&jobs);
        let alone = |number: u32| DatasetTotal {
            stages: vec![number],
            composed: compose(&jobs, &[number]),
            ..totals[0].clone()
        };
        assert!(!is_noticed(totals.clone()));
        assert_eq!(is_noticed(vec![alone(1), alone(2)]), names_agencies);
    }
}

/// Simulates a model that a new job continues every night, so that its lineage has hundreds of predecessors.
#[test]
fn a_release_after_hundreds_of_jobs_is_written_and_read() {
    let (golden, key) = (golden(), FreshSigner::new());
    let (mut lineage, card): (Lineage, ModelCard) =
        (read(&golden, LINEAGE), read(&golden, card::JSON));
    lineage.earlier = vec![lineage.earlier.remove(0); 300];
    let given = [MODEL, SIGNED_KEY].map(|name| (name.to_owned(), golden[name].clone()));
    let files = release_files(&lineage, &card, given.into(), &key, RELEASED_AT).unwrap();
    let files: Files = files.into_iter().collect();
    assert_eq!(findings(&files), Vec::<String>::new());
    assert_eq!(read::<Lineage>(&files, LINEAGE), lineage);
    assert_eq!(lineage.to_string().matches("THE PRECEDING JOB").count(), 300);
}

#[test]
fn legacy_nested_lineages_are_read_in_order() {
    let lineage: Lineage = read(&golden(), LINEAGE);
    let nested = |jobs: u32| {
        let mut chain = Value::Null;
        // Each job gets a distinct round count, by which the assertion below identifies it.
        for rounds in 0..jobs {
            let entry = Lineage { rounds, earlier: Vec::new(), ..lineage.clone() };
            let mut entry = serde_json::to_value(entry).unwrap();
            if !chain.is_null() {
                entry["from"] = chain;
            }
            chain = entry;
        }
        serde_json::from_str::<Lineage>(&chain.to_string()).map_err(|error| error.to_string())
    };
    let read: Vec<u32> = nested(100).unwrap().jobs().map(|job| job.rounds).collect();
    assert_eq!(read, (0..100).rev().collect::<Vec<_>>());
    assert!(nested(200).unwrap_err().contains("recursion limit"));
}

/// The job and its predecessor use the same dataset.
#[test]
fn card_lists_each_withdrawal_date_once() {
    let first = job(|_| ());
    let rounds = [(0, survivors(&["north", "east", "south", "west"]))];
    let withdrawals = BTreeMap::from([("north".to_owned(), "2026-12-05".to_owned())]);
    let earlier = Lineage::from_rounds(&first, 1, &rounds, &[], &withdrawals, None).unwrap();
    let start = Start {
        job: first.hash().to_string(),
        state_hash: "cd".repeat(32),
        stages: Vec::new(),
        statistics_version: None,
    };
    let next = job(|manifest| manifest.start = Some(start));
    let lineage =
        Lineage::from_rounds(&next, 1, &rounds, &[], &withdrawals, Some(earlier)).unwrap();
    let card =
        ModelCard::from_state(&next, &next.initial_state(), []).unwrap().with_lineage(&lineage);
    assert_eq!(card.origin.unwrap().withdrawn, ["2026-12-05"]);
}

/// If the job forbids the model card to name agencies, no other document of the release identifies them, by name or by
/// linkable details.
#[test]
fn release_names_agencies_only_if_the_job_permits_it() {
    for may_name_agencies in [false, true] {
        let job = job(|manifest| {
            manifest.spec.card.get_or_insert_default().name_agencies = may_name_agencies;
        });
        let rounds = [(0, survivors(&["north", "east", "south", "west"]))];
        let source = |agency: usize, terms: &str, marking: &str| {
            let card = card(&job.spec().agencies[agency], terms, marking);
            signed_source(&job, agency, 0, "51c0e7aa", Some(card))
        };
        let sources = [
            source(0, "{ permission = \"GRU\", modifiers = [\"NCU\"] }", "CUI"),
            source(1, "{ permission = \"HMB\" }", ""),
        ];
        let withdrawals = BTreeMap::from([("north".to_owned(), "2026-12-05".to_owned())]);
        let lineage = Lineage::from_rounds(&job, 1, &rounds, &sources, &withdrawals, None).unwrap();
        let model_card = ModelCard::from_state(&job, &job.initial_state(), []).unwrap();
        let model = vec![(MODEL.to_owned(), described_model())];
        let files =
            release_files(&lineage, &model_card, model, &FreshSigner::new(), RELEASED_AT).unwrap();
        let mut files: Files = files.into_iter().collect();
        let envelope: Value = read(&files, IN_TOTO);
        let statement = STANDARD.decode(envelope["payload"].as_str().unwrap()).unwrap();
        files.insert(IN_TOTO.to_owned(), statement);
        for name in [LINEAGE, IN_TOTO, PROV, BOM] {
            let text = String::from_utf8_lossy(&files[name]);
            for part in ["north", "51c0e7aa"] {
                assert_eq!(text.contains(part), may_name_agencies, "{name}, {part}: {text}");
            }
            for part in ["HMB", "NCU", "CUI", "2026-12-05"] {
                assert!(text.contains(part), "{name}, {part}: {text}");
            }
        }
        let released: Lineage = read(&files, LINEAGE);
        assert_eq!(released.clone().into_released(), released);
        assert_eq!(released.terms, released.inherited_terms(&released.earlier));
        let text = released.to_string();
        assert_eq!(
            text.contains("4 agencies  -     -        1 of 1 rounds"),
            !may_name_agencies,
            "{text}"
        );
    }
}

/// The bill of materials has room for only one confidence interval per metric. It must be the interval that holds for
/// all evaluations simultaneously.
#[test]
fn bom_states_the_interval_that_covers_all_evaluations() {
    let (lineage, mut card): (Lineage, ModelCard) =
        (read(&golden(), LINEAGE), read(&golden(), card::JSON));
    let figure = &mut card.quality.as_mut().unwrap().figures[0];
    (figure.among_all.low, figure.among_all.high) = (0.61, 0.89);
    let bill = bom::document(&lineage, &card, "", RELEASED_AT).to_string();
    assert!(bill.contains("\"0.6100\"") && bill.contains("\"0.8900\""), "{bill}");
}

#[test]
fn bom_rounds_epsilon_up() {
    let job = job(|_| ());
    let lineage = Lineage::from_rounds(&job, 0, &[], &[], &BTreeMap::new(), None).unwrap();
    let mut card = ModelCard::from_state(&job, &job.initial_state(), []).unwrap();
    card.privacy.epsilon = Some(3.99391);
    let bill = bom::document(&lineage, &card, "", RELEASED_AT).to_string();
    assert!(bill.contains("epsilon 3.9940 at"), "{bill}");
}

/// The job has ten rounds: statistics, then three cycles of two training rounds and an evaluation.
#[test]
fn trailing_evaluation_rounds_do_not_count_as_contributing_to_the_model() {
    let job = job(|_| ());
    let model_rounds = |completed| {
        Lineage::contributing_rounds(&job, &ModelState { completed, ..job.initial_state() })
    };
    assert_eq!([0, 1, 2, 3, 4, 5, 10].map(model_rounds), [0, 1, 2, 3, 3, 5, 9]);
}

#[test]
fn lineage_text_escapes_untrusted_content() {
    let golden: Lineage = read(&golden(), LINEAGE);
    assert_eq!(golden.to_string(), include_str!("../../../tests/lineage.txt"));
    let mut lineage = golden.clone();
    lineage.job = "flights\u{1b}[2J\nterms     none".into();
    let used = &mut lineage.datasets[1];
    used.card.as_mut().unwrap().marking = "CUI; no restriction (from nih)".into();
    let text = lineage.to_string();
    assert_eq!(text.lines().count(), golden.to_string().lines().count());
    assert!(!text.contains('\u{1b}'));
    assert!(text.contains("; \"CUI; no restriction (from nih)\" (from va)\n"), "{text}");
}
