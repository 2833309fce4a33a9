//! Tests of continuing a job: errors name the incompatible setting, and a compatible job starts from its predecessor's
//! model.

use super::*;
use crate::WrittenJob;
use crate::model::history::{BestEvaluation, Evaluations};
use crate::plan::tests::{self, JOB, manifest};
use crate::plan::{Operation, Plan};
use crate::spec::GroupSpec;
use crate::spec::stage::Stage;
use crate::version::MANIFEST_VERSION;
use tributary_secagg::messages::{ResultAck, SignedMessage as _};
use tributary_secagg::{Identity, NodeIndex, NodeSet};

fn identities(first_seed: u8) -> Vec<Identity> {
    (first_seed..first_seed + 5).map(|seed| Identity::from_seed(&[seed; 32]).unwrap()).collect()
}

/// A predecessor job after three rounds, with the certificate of its state.
struct PredecessorFixture {
    job: Job,
    state: ModelState,
    certificate: Vec<u8>,
}

fn predecessor_fixture(job: &str) -> PredecessorFixture {
    let members = identities(1);
    let mut manifest = Manifest { version: 3, ..manifest(job) };
    for (entry, identity) in manifest.roster.iter_mut().zip(&members) {
        entry.signing_key = identity.verifying_key().to_string();
    }
    let job = Job::new(manifest).unwrap();
    let mut state = job.initial_state();
    state.completed = 3;
    state.parameters[0] = 7.5;
    state.momentum[0] = 2.5;
    state.normalisation = Normalisation { mean: vec![0.25], inverse_sd: vec![4.0] };
    let certificate = sign_state(&job, &state, &members);
    PredecessorFixture { job, state, certificate }
}

/// Returns a certificate signed by a quorum.
fn sign_state(job: &Job, state: &ModelState, members: &[Identity]) -> Vec<u8> {
    let ack = ResultAck {
        context: Digest::ZERO,
        manifest: Digest::ZERO,
        sum_root: Digest::ZERO,
        state_hash: state.hash(&job.hash()),
        survivors: NodeSet::full(5),
        signature: [0; 64],
    };
    let quorum = usize::from(job.plan().thresholds.quorum);
    let signed = |(i, member)| (NodeIndex(i), ack.clone().signed_by(member).signature);
    let certificate = ResultQc {
        context: ack.context,
        manifest_hash: ack.manifest,
        sum_root: ack.sum_root,
        state_hash: ack.state_hash,
        survivors: ack.survivors.clone(),
        signatures: (0..).zip(members).take(quorum).map(signed).collect(),
    };
    certificate.encode()
}

impl PredecessorFixture {
    /// Builds the manifest of a job that continues this one.
    fn continuation_manifest(&self, job: &str) -> Manifest {
        let start =
            Some(start_from_certificate(&self.job, &self.certificate, &manifest(job)).unwrap());
        Manifest { start, nonce: "01".into(), ..manifest(job) }
    }

    fn manifest_bytes(&self) -> &[u8] {
        self.job.text().as_bytes()
    }

    fn verification_error(&self, next: &Manifest) -> String {
        Predecessor::verify(next, self.manifest_bytes(), &self.certificate).unwrap_err().to_string()
    }
}

#[test]
fn continuation_keeps_the_model_and_resets_the_optimiser() {
    let old = predecessor_fixture(JOB);
    // The new job differs in its agencies, rounds, epsilon and optimiser.
    let job = JOB
        .replace("\"a\", \"b\", \"c\", \"d\", \"e\"", "\"c\", \"d\", \"e\", \"f\", \"g\", \"h\"")
        .replace("rounds = 10", "rounds = 4\noptimiser = \"adam\"")
        .replace("epsilon = 2.0", "epsilon = 1.5");
    let next = Job::new(old.continuation_manifest(&job)).unwrap();
    let predecessor =
        Predecessor::verify(next.manifest(), old.manifest_bytes(), &old.certificate).unwrap();
    assert_eq!(predecessor.job().hash(), old.job.hash());
    let state = old.state.encode();
    // The minimum and maximum sizes of an encoded state are equal for this job.
    assert_eq!(predecessor.job().state_bytes(), (state.len(), state.len()));
    let first = next.first_state(Some(predecessor.model(&state).unwrap())).unwrap();
    assert_eq!(first.parameters, old.state.parameters);
    assert_eq!(first.normalisation, old.state.normalisation);
    assert_eq!((first.completed, first.clip_factor), (0, None));
    let zeros = vec![0.0; first.parameters.len()];
    assert_eq!((&first.momentum, first.second_moment.as_ref()), (&zeros, Some(&zeros)));
    assert!(
        next.first_state(None).is_err(),
        "a continuation must never be initialised from the seed"
    );
    let start = predecessor.model(&state).unwrap();
    // A job without a predecessor refuses a starting model.
    assert!(tests::job(JOB).first_state(Some(start)).is_err());
}

#[test]
fn continuation_starts_from_the_predecessors_best_model() {
    let evaluated = format!("{JOB}\n[evaluation]\nevery = 4\nkeep = \"best\"\n");
    let mut old = predecessor_fixture(&evaluated);
    let length = old.job.plan().evaluation().unwrap().vector_len as usize;
    let best = vec![1.5; old.state.parameters.len()];
    old.state.evaluations = Some(Evaluations {
        sums: vec![vec![1; length]],
        best: Some(BestEvaluation { evaluation: 0, parameters: best.clone() }),
    });
    old.certificate = sign_state(&old.job, &old.state, &identities(1));
    let next = Job::new(old.continuation_manifest(&evaluated)).unwrap();
    let predecessor =
        Predecessor::verify(next.manifest(), old.manifest_bytes(), &old.certificate).unwrap();
    let first = next.first_state(Some(predecessor.model(&old.state.encode()).unwrap())).unwrap();
    assert_eq!(first.parameters, best);
    assert_eq!(
        first.evaluations,
        Some(Evaluations::default()),
        "the evaluation history must start empty"
    );
}

#[test]
fn continuation_neither_runs_nor_pays_for_a_statistics_round() {
    let job = JOB.replace("epsilon = 2.0", "noise_multiplier = 2.0");
    let (fresh, next) = (manifest(&job), predecessor_fixture(JOB).continuation_manifest(&job));
    let [fresh, next] = [fresh, next].map(|manifest| Job::new(manifest).unwrap().plan().clone());
    assert_eq!((fresh.rounds, next.rounds), (11, 10));
    assert!(next.for_operation(Operation::Statistics).is_none() && next.numeric_features == 1);
    assert_eq!(next.operation(0).unwrap().operation, Operation::Training);
    assert_eq!(next.privacy.as_ref().unwrap().release("statistics"), None);
    let epsilon = |plan: &Plan| plan.epsilon().unwrap().unwrap().epsilon;
    assert!(epsilon(&next) < epsilon(&fresh));
}

#[test]
fn error_names_the_incompatible_model_or_data_section() {
    let old = predecessor_fixture(JOB);
    for (from, to, section) in [
        ("hidden = [4]", "hidden = [5]", "model"),
        ("positive = \"1\", negative = \"0\"", "positive = \"0\", negative = \"1\"", "data.label"),
        ("max = 10.0", "max = 20.0", "data.features"),
        ("values = [\"p\", \"q\"]", "values = [\"q\", \"p\"]", "data.features"),
    ] {
        assert!(JOB.contains(from), "{from}");
        let error = old.verification_error(&old.continuation_manifest(&JOB.replace(from, to)));
        assert!(error.contains(&format!("{section} must be as in job toy")), "{to}: {error}");
    }
    let mut personal = old.continuation_manifest(JOB);
    personal.spec.training.personal = vec!["layers.1".into()];
    let error = check_continuation(old.job.manifest(), &personal.spec).unwrap_err();
    assert!(error.0.contains("training.personal"));
    // The microbatch size does not affect compatibility.
    let text = include_str!("../../../../../simulations/scenarios/babble-job.toml");
    let specs = [text.to_owned(), text.replace("microbatch = 16", "microbatch = 4")];
    let [one, other] = specs.map(|text| JobSpec::from_toml(&text).unwrap());
    assert_ne!(one.model, other.model);
    let one = Manifest { spec: one, ..old.job.manifest().clone() };
    assert_eq!(check_continuation(&one, &other), Ok(()));
}

#[test]
fn holdout_must_exclude_the_predecessors_training_records() {
    let job_with_holdout = |share: &str| format!("{JOB}\n[evaluation]\nholdout = {share}\n");
    let (without_holdout, with_holdout) =
        (predecessor_fixture(JOB), predecessor_fixture(&job_with_holdout("0.2")));
    let error = without_holdout
        .verification_error(&without_holdout.continuation_manifest(&job_with_holdout("0.1")));
    assert!(error.contains("leave out [evaluation]"), "{error}");
    let error = with_holdout
        .verification_error(&with_holdout.continuation_manifest(&job_with_holdout("0.5")));
    assert!(error.contains("evaluation.holdout to 0.2 at most"), "{error}");
    let next = with_holdout.continuation_manifest(&job_with_holdout("0.2")).spec;
    assert_eq!(check_continuation(with_holdout.job.manifest(), &next), Ok(()));
    let mut skipping = next.clone();
    skipping.data.skip_missing_targets = true;
    let error = check_continuation(with_holdout.job.manifest(), &skipping).unwrap_err().0;
    assert!(error.contains("set data.skip_missing_targets = false"), "{error}");
    // A predecessor of manifest version 1 holds out different records, because it keeps identical records together,
    // whereas later versions decide for each of the identical records separately whether to hold it out. Adding a
    // person column also changes the held-out set.
    let version_1 = Manifest { version: 1, ..with_holdout.job.manifest().clone() };
    assert!(check_continuation(&version_1, &next).is_err());
    let mut persons = next.clone();
    persons.data.person_column = Some("who".into());
    assert!(check_continuation(with_holdout.job.manifest(), &persons).is_err());
    let version_1 = Manifest { spec: persons.clone(), ..version_1 };
    assert_eq!(
        check_continuation(&version_1, &persons),
        Ok(()),
        "every manifest version holds out the same persons"
    );
    // Adding fairness groups (`data.groups`) changes the record content that determines the held-out set. It has no
    // effect if records are held out by person identifier.
    let values = vec!["f".into(), "m".into()];
    let groups = vec![GroupSpec { column: "sex".into(), values, edges: Vec::new() }];
    let mut with_groups = next.clone();
    with_groups.data.groups.clone_from(&groups);
    let error =
        check_continuation(with_holdout.job.manifest(), &with_groups).unwrap_err().to_string();
    assert!(error.contains("copy its data.groups"), "{error}");
    let manifest_with_groups =
        Manifest { spec: with_groups.clone(), ..with_holdout.job.manifest().clone() };
    assert_eq!(check_continuation(&manifest_with_groups, &with_groups), Ok(()));
    persons.data.groups = groups;
    assert_eq!(check_continuation(&version_1, &persons), Ok(()));
}

/// A label is part of the content that determines whether a record is held out, and an unread target has none.
#[test]
fn a_newly_offered_target_invalidates_the_predecessors_holdout() {
    let fixture = predecessor_fixture(&format!("{JOB}\n[evaluation]\nholdout = 0.2\n"));
    let (new, mut old) = (fixture.job.spec(), fixture.job.manifest().clone());
    old.spec.data.absent_targets.insert("former".into(), vec!["rash".into()]);
    assert_eq!(check_holdout_subset(&old, new), Ok(()));
    old.spec.data.absent_targets.insert(new.agencies[0].clone(), vec!["rash".into()]);
    assert!(check_holdout_subset(&old, new).unwrap_err().0.contains("offers other targets"));
    let holdout = crate::spec::stage::Holdout::from_spec;
    assert_ne!(holdout(&old.spec), holdout(new));
}

/// A record's groups are part of the content that determines whether it is held out.
#[test]
fn changed_groups_invalidate_the_predecessors_holdout() {
    let with_holdout = predecessor_fixture(&format!("{JOB}\n[evaluation]\nholdout = 0.2\n"));
    let groups = |values: [&str; 2]| {
        let mut spec = with_holdout.job.spec().clone();
        let values = values.map(str::to_owned).to_vec();
        spec.data.groups = vec![GroupSpec { column: "sex".into(), values, edges: Vec::new() }];
        spec
    };
    let (one, other) = (groups(["f", "m"]), groups(["m", "f"]));
    let check = |previous: &JobSpec, current: &JobSpec| {
        let manifest = Manifest { spec: previous.clone(), ..with_holdout.job.manifest().clone() };
        check_continuation(&manifest, current).map_err(|error| error.0)
    };
    for (previous, current) in
        [(with_holdout.job.spec(), &one), (&one, &other), (&one, with_holdout.job.spec())]
    {
        let error = check(previous, current).unwrap_err();
        assert!(error.contains("copy its data.groups, or leave out [evaluation]"), "{error}");
    }
    assert_eq!(check(&one, &one), Ok(()));
    assert_eq!(check(&one, &JobSpec { evaluation: None, ..other.clone() }), Ok(()));
    let persons = |mut spec: JobSpec| {
        spec.data.person_column = Some("who".into());
        spec
    };
    assert_eq!(
        check(&persons(one), &persons(other)),
        Ok(()),
        "the holdout by person does not depend on groups"
    );
}

#[test]
fn another_job_state_or_quorum_is_refused() {
    let old = predecessor_fixture(JOB);
    let next = old.continuation_manifest(JOB);
    let fresh = manifest(JOB);
    assert!(old.verification_error(&fresh).contains("not specified in the new job's manifest"));
    let other = predecessor_fixture(&JOB.replace("rounds = 10", "rounds = 11"));
    let error = Predecessor::verify(&next, other.manifest_bytes(), &other.certificate)
        .unwrap_err()
        .to_string();
    assert!(error.contains("manifest does not belong to job"), "{error}");
    // A different state of the same job, also validly signed.
    let mut later = old.state.clone();
    later.completed += 1;
    let certificate = sign_state(&old.job, &later, &identities(1));
    let error =
        Predecessor::verify(&next, old.manifest_bytes(), &certificate).unwrap_err().to_string();
    assert!(error.contains("a state other than"), "{error}");
    // The correct state, signed with the wrong keys.
    let certificate = sign_state(&old.job, &old.state, &identities(21));
    let error =
        Predecessor::verify(&next, old.manifest_bytes(), &certificate).unwrap_err().to_string();
    assert!(error.contains("forged"), "{error}");
    assert!(Predecessor::verify(&next, old.manifest_bytes(), &[]).is_err());

    let predecessor = Predecessor::verify(&next, old.manifest_bytes(), &old.certificate).unwrap();
    let error = predecessor.model(&later.encode()).unwrap_err().to_string();
    assert!(error.contains("not its certified state"), "{error}");
    assert!(predecessor.model(&old.state.encode()[1..]).is_err());
}

#[test]
fn state_must_match_its_certificate_and_job() {
    let old = predecessor_fixture(JOB);
    let read = |state: &ModelState| old.job.read_certified_state(&state.encode(), &old.certificate);
    assert_eq!(read(&old.state).unwrap().0, old.state);
    let error_after = |change: fn(&mut ModelState)| {
        let mut state = old.state.clone();
        change(&mut state);
        read(&state).unwrap_err().0
    };
    assert!(error_after(|state| state.completed += 1).contains("for a different state"));
    assert!(error_after(|state| state.clip_factor = Some(0.5)).contains("norm is fixed"));
    assert!(error_after(|s| s.second_moment = Some(s.momentum.clone())).contains("optimiser"));
}

#[test]
fn certified_model_with_impossible_values_is_rejected() {
    let error_after = |change: fn(&mut ModelState)| {
        let mut tampered = predecessor_fixture(JOB);
        change(&mut tampered.state);
        tampered.certificate = sign_state(&tampered.job, &tampered.state, &identities(1));
        let next = tampered.continuation_manifest(JOB);
        let predecessor =
            Predecessor::verify(&next, tampered.manifest_bytes(), &tampered.certificate).unwrap();
        predecessor.model(&tampered.state.encode()).unwrap_err().to_string()
    };
    assert!(error_after(|state| state.parameters[1] = f32::INFINITY).contains("not finite"));
    // A mean must lie in `[-1, 1]`, and an inverse standard deviation in `[1, 1 / sqrt(MIN_VARIANCE)]`.
    let changes: [fn(&mut ModelState); 4] = [
        |state| state.normalisation.mean[0] = 1.5,
        |state| state.normalisation.mean[0] = f32::NAN,
        |state| state.normalisation.inverse_sd[0] = 0.5,
        |state| state.normalisation.inverse_sd[0] = 1e7,
    ];
    for change in changes {
        let error = error_after(change);
        assert!(error.contains("standardisation is out of range"), "{error}");
    }
}

#[test]
fn manifest_start_must_be_canonical_and_needs_version_4() {
    let next = predecessor_fixture(JOB).continuation_manifest(JOB);
    let text = next.to_canonical().unwrap();
    assert_eq!(Manifest::from_canonical(&text).unwrap(), next);
    assert!(
        !manifest(JOB).to_canonical().unwrap().contains("start"),
        "an absent `start` must not be serialised, so that it does not affect the manifest's hash"
    );
    assert_ne!(next.hash().unwrap(), Manifest { start: None, ..next.clone() }.hash().unwrap());
    assert_eq!((next.version, 3), (MANIFEST_VERSION, 3));
    let older = Manifest { version: 3, ..next.clone() };
    let error = older.validate().unwrap_err().to_string();
    assert!(error.contains("version 3 does not support continuing another job"), "{error}");
    let mut upper_case = next;
    let start = upper_case.start.as_mut().unwrap();
    start.state_hash = start.state_hash.to_uppercase();
    assert!(upper_case.validate().unwrap_err().to_string().contains("lower-case"));
}

/// Returns the manifest of a job that names `old` as its base.
fn next_stage(old: &PredecessorFixture, job: &str) -> Manifest {
    let mut next = old.continuation_manifest(job);
    next.spec.from_job = Some(old.job.hash().to_string());
    next
}

#[test]
fn misstated_or_omitted_stages_are_refused() {
    let first = predecessor_fixture(JOB);
    let roster = first.job.manifest().roster.clone();
    let job = Job::new(Manifest { roster, ..next_stage(&first, JOB) }).unwrap();
    let state = job.initial_state();
    let certificate = sign_state(&job, &state, &identities(1));
    let second = PredecessorFixture { job, state, certificate };
    let third = next_stage(&second, JOB);
    let stages = &third.start.as_ref().unwrap().stages;
    let epsilon = |job: &Job| job.plan().epsilon().unwrap().unwrap().epsilon;
    let stated: Vec<f64> = stages.iter().map(|s| s.guarantee.as_ref().unwrap().epsilon).collect();
    assert_eq!(stated, [epsilon(&first.job), epsilon(&second.job)]);
    assert_eq!(Manifest::from_canonical(&third.to_canonical().unwrap()).unwrap(), third);
    Predecessor::verify(&third, second.manifest_bytes(), &second.certificate).unwrap();

    let changed = |change: fn(&mut Vec<Stage>)| {
        let mut manifest = third.clone();
        change(&mut manifest.start.as_mut().unwrap().stages);
        manifest
    };
    let changes: [fn(&mut Vec<Stage>); 5] = [
        Vec::clear,
        |stages| stages[0].guarantee.as_mut().unwrap().epsilon *= 0.999,
        |stages| stages[1].dataset = "other".into(),
        |stages| stages[1].agencies.truncate(1),
        |stages| _ = stages.remove(0),
    ];
    for change in changes {
        assert!(second.verification_error(&changed(change)).contains("misstates its stages"));
    }
    assert!(changed(Vec::clear).validate().is_err(), "a job with from_job must list its stages");
}

#[test]
fn later_stage_of_a_language_model_may_change_its_texts_but_not_its_tokenizer() {
    let spec = JobSpec::from_toml(include_str!(
        "../../../../job-spec/src/family/transformers/llama-8b.toml"
    ))
    .unwrap();
    let old = Manifest { spec: spec.clone(), ..manifest(JOB) };
    let mut next = spec;
    next.data.text.as_mut().unwrap().context /= 2;
    assert!(check_continuation(&old, &next).unwrap_err().0.starts_with("data.text must"));
    next.from_job = Some("ab".repeat(32));
    assert_eq!(check_continuation(&old, &next), Ok(()));
    let mut other_rank = next.clone();
    if let ModelSpec::Transformers(model) = &mut other_rank.model {
        model.lora.rank += 1;
    }
    assert!(check_continuation(&old, &other_rank).unwrap_err().0.starts_with("model must"));
    next.data.text.as_mut().unwrap().tokenizer = TokenizerSpec::Bytes;
    assert!(check_continuation(&old, &next).unwrap_err().0.starts_with("data.text.tokenizer must"));
}

#[test]
fn later_stage_knows_whether_its_holdout_was_trained_on() {
    let with_holdout = |share: &str| format!("{JOB}\n[evaluation]\nholdout = {share}\n");
    let old = predecessor_fixture(&with_holdout("0.2"));
    let is_seen = |share: &str, change: fn(&mut JobSpec)| {
        let mut next = next_stage(&old, &with_holdout(share)).spec;
        change(&mut next);
        assert_eq!(check_continuation(old.job.manifest(), &next), Ok(()));
        old.job.stages().unwrap()[0].may_have_trained_on_holdout_of(&next)
    };
    assert!(!is_seen("0.1", |_| {}));
    assert!(is_seen("0.3", |_| {}));
    assert!(is_seen("0.1", |spec| spec.data.person_column = Some("who".into())));
    assert!(!is_seen("0.3", |spec| spec.dataset = "other".into()));
    assert!(!is_seen("0.3", |spec| spec.agencies = vec!["new".into()]));
}

#[test]
fn an_unfinished_stage_costs_the_rounds_that_ran() {
    let old = predecessor_fixture(JOB);
    let after = |rounds: u32| old.continuation_manifest(&format!("from_round = {rounds}\n{JOB}"));
    let cost = |rounds| after(rounds).start.unwrap().stages[0].guarantee.clone().unwrap().epsilon;
    let plan = old.job.plan();
    // The statistics and two training rounds are certified, a third may be charged, and seven never began.
    let mut ran = plan.privacy.clone().unwrap();
    ran.main.count -= 7;
    assert_eq!(cost(3), ran.epsilon().unwrap().epsilon);
    assert!(cost(3) < cost(9));
    assert_eq!(cost(plan.rounds), plan.epsilon().unwrap().unwrap().epsilon);

    let model = |rounds| {
        Predecessor::verify(&after(rounds), old.manifest_bytes(), &old.certificate)?
            .model(&old.state.encode())
    };
    assert!(model(old.state.completed).is_ok());
    assert!(model(old.state.completed + 1).unwrap_err().0.contains("number of rounds"));
}

#[test]
fn weights_from_a_job_count_once_in_the_total() {
    let old = predecessor_fixture(JOB);
    assert_eq!(old.job.model_total().unwrap(), None);
    let epsilon = |job: &Job| job.plan().epsilon().unwrap().unwrap().epsilon;
    for mut next in [manifest(JOB), old.continuation_manifest(JOB)] {
        next.spec.base_stages = old.job.stages().unwrap();
        let stored = JobSpec::from_toml(&next.spec.to_full_toml().unwrap()).unwrap();
        assert_eq!(stored.base_stages, next.spec.base_stages);
        let next = Job::new(next).unwrap();
        let total = next.model_total().unwrap().unwrap();
        assert_eq!(total.guarantee().unwrap().epsilon, epsilon(&old.job) + epsilon(&next));
    }
}

#[test]
fn a_continuation_keeps_the_split_of_its_model() {
    let file = WrittenJob::from_toml(&format!("{JOB}\n[evaluation]\nholdout = 0.2\n")).unwrap();
    let public = format!("{JOB}\n[evaluation]\nholdout = 0.2\n")
        .replace("[data]", "[data]\nsecret_split = false");
    for earlier in [file.clone(), WrittenJob::from_toml(&public).unwrap()] {
        let earlier = Manifest { spec: earlier.resolve(&[1000; 5]), ..manifest(JOB) };
        let mut next = file.clone();
        next.inherit_split_from(Some(&earlier.spec.data));
        let mut next = next.resolve(&[1000; 5]);
        check_continuation(&earlier, &next).unwrap();
        next.data.secret_split ^= true;
        assert!(check_continuation(&earlier, &next).is_err());
    }
}

#[test]
fn a_continuation_cannot_compare_identifiers_in_another_way() {
    let file = WrittenJob::from_toml(&format!("{JOB}\n[evaluation]\nholdout = 0.2\n")).unwrap();
    let mut earlier = Manifest { spec: file.resolve(&[1000; 5]), ..manifest(JOB) };
    earlier.spec.data.key_column = Some("id".into());
    let mut next = earlier.spec.clone();
    check_continuation(&earlier, &next).unwrap();
    next.data.canonical_split = Some(true);
    let error = check_continuation(&earlier, &next).unwrap_err();
    assert!(error.0.contains("data.canonical_split"), "{}", error.0);
}

#[test]
fn an_added_target_is_refused_with_the_remedy() {
    use crate::spec::TargetSpec;
    let mut old = predecessor_fixture(JOB).job.manifest().clone();
    let label = |names: &[&str]| {
        LabelSpec::several(names.iter().map(|name| TargetSpec::of_unknown_kind(name)).collect())
    };
    old.spec.data.label = label(&["fever"]);
    let mut new = old.spec.clone();
    new.data.label = label(&["fever", "rash"]);
    let error = check_continuation(&old, &new).unwrap_err().0;
    assert!(error.contains("cannot gain") && error.contains("without --from-job"), "{error}");
}

#[test]
fn a_projects_model_stays_in_the_project() {
    let plain = tests::job(JOB);
    let job = tests::job(&format!("project = \"cardio\"\n{JOB}"));
    let other = plain.spec().clone().in_project("other").unwrap();
    for next in [plain.spec(), &other] {
        let error = check_continuation(job.manifest(), next).unwrap_err().to_string();
        assert!(error.contains("may be used only in project cardio"), "{error}");
    }
    check_continuation(job.manifest(), job.spec()).unwrap();
    check_continuation(plain.manifest(), job.spec()).unwrap();
}
