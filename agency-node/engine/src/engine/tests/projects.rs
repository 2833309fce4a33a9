//! Tests that no job of a project runs before the agency joins it, after the agency leaves it, or outside the project's
//! agencies, epsilon limit and end date. An agency joins by approving the project's charter, which the aggregator sends
//! to the node in a study offer.

use tributary_catalogue::Study;
use tributary_wire::session::{JobDecision, RefusalCode, StudyAnswer};

use super::consent::{ConsentFixture, charge_count, refusal_code_of, run_with_upload_hook};
use super::several_jobs::send_job_end as end_job;
use super::studies::{
    approve, attach_study_to_job, offer, revoke, send_study_end, single_study_answer,
};
use crate::budget_ledger::{BudgetLedger, project_key};
use crate::consent::ANY_VERSION;
use crate::engine::{Engine, job_cost};
use crate::fixtures::now;
use crate::fixtures::queries::{SHOWN_COLUMNS, card, replace_with_query};
use crate::fixtures::studies::{canonical, study};

fn cardio_study(title: &str) -> Study {
    Study { project: Some("cardio".into()), ..study(title) }
}

fn charter() -> Study {
    Study { charter: true, ..cardio_study("Hearts") }
}

/// Offers a charter to all agencies and assigns the fixture's job to the project `cardio`.
/// Returns the charter's hash.
fn assign_to_project(fixture: &mut ConsentFixture, charter: &Study) -> String {
    let hash = attach_study_to_job(fixture, charter);
    let project = Some("cardio".to_owned());
    fixture
        .federation
        .change(|manifest| (manifest.spec.study, manifest.spec.project) = (None, project));
    hash
}

/// Like `assign_to_project`, but the first agency also joins the project and approves the job.
fn join_and_approve(fixture: &mut ConsentFixture, charter: &Study) -> String {
    let hash = assign_to_project(fixture, charter);
    approve(fixture, &hash, ANY_VERSION);
    fixture.approve("2026-01-31T00:00:00Z");
    hash
}

#[test]
fn a_job_needs_the_project_and_its_own_approval() {
    let mut fixture = ConsentFixture::new();
    let hash = assign_to_project(&mut fixture, &charter());
    fixture.approve("2026-01-31T00:00:00Z");
    assert_eq!(
        refusal_code_of(&fixture.answer()),
        RefusalCode::NotApproved,
        "the agency has not joined"
    );
    approve(&mut fixture, &hash, ANY_VERSION);
    assert_eq!(fixture.answer(), JobDecision::Accepted);

    let mut fixture = ConsentFixture::new();
    let hash = assign_to_project(&mut fixture, &charter());
    approve(&mut fixture, &hash, ANY_VERSION);
    assert_eq!(
        refusal_code_of(&fixture.answer()),
        RefusalCode::NotApproved,
        "joining approves no job"
    );
    fixture.federation.change(|manifest| manifest.spec.study = Some(hash));
    assert_eq!(
        refusal_code_of(&fixture.answer()),
        RefusalCode::UnknownStudy,
        "a job cannot name a charter as its study"
    );
}

#[test]
fn job_outside_its_projects_bounds_is_refused_despite_approval() {
    // The job has five agencies, so a charter for only these three does not cover it.
    let agencies = ["a", "b", "c"].map(str::to_owned).into();
    for other_charter in [
        Study { project: Some("other".into()), ..charter() },
        Study { agencies, ..charter() },
        Study { epsilon: 1e-6, ..charter() },
    ] {
        let mut fixture = ConsentFixture::new();
        join_and_approve(&mut fixture, &other_charter);
        assert_eq!(
            refusal_code_of(&fixture.answer()),
            RefusalCode::OutsideProject,
            "{other_charter:?}"
        );
    }
    let expiring_charter = Study { until: "2026-01-02".into(), ..charter() };
    for (timestamp, is_over) in [("2026-01-02T23:59:59Z", false), ("2026-01-03T00:00:00Z", true)] {
        let mut fixture = ConsentFixture::new();
        join_and_approve(&mut fixture, &expiring_charter);
        fixture.federation.time.0 = timestamp.into();
        if is_over {
            assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::OutsideProject)
        } else {
            assert_eq!(fixture.answer(), JobDecision::Accepted)
        }
    }
    let mut fixture = ConsentFixture::new();
    join_and_approve(&mut fixture, &charter());
    send_study_end(&mut fixture, &charter());
    assert_eq!(
        refusal_code_of(&fixture.answer()),
        RefusalCode::OutsideProject,
        "the project has ended"
    );
}

#[test]
fn leaving_a_project_stops_its_charges_and_queries() {
    let mut fixture = ConsentFixture::new();
    let hash = join_and_approve(&mut fixture, &charter());
    fixture.assert_all_accept();
    assert_eq!(
        run_with_upload_hook(&mut fixture, |fixture| revoke(fixture, &hash)),
        0,
        "the node uploaded after leaving the project"
    );
    assert!(charge_count(&fixture) == 0 && fixture.federation.engines[0].job().is_none());
    fixture.federation.change(|manifest| {
        replace_with_query(manifest);
        manifest.spec.project = Some("cardio".into());
    });
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::OutsideProject);
}

#[test]
fn second_charter_cannot_undo_leaving_a_project() {
    let mut fixture = ConsentFixture::with_policy_change(|policy| policy.approval.required = false);
    let hash = assign_to_project(&mut fixture, &charter());
    revoke(&mut fixture, &hash);
    // The node remembers the revoked charter even after the project ends and the limit on retained ended studies is
    // exceeded.
    send_study_end(&mut fixture, &charter());
    for number in 0..=crate::consent::MAX_WAITING {
        offer(&mut fixture, &study(&number.to_string()));
        send_study_end(&mut fixture, &study(&number.to_string()));
    }
    let persisted_count = fixture.federation.persisted[0].len();
    let other_charters = [
        Study { title: "Lungs".into(), ..charter() },
        Study { epsilon: charter().epsilon / 2.0, ..charter() },
        Study { until: "2026-01-02".into(), ..charter() },
    ];
    for other_charter in &other_charters {
        assert_eq!(
            single_study_answer(&offer(&mut fixture, other_charter)).0,
            StudyAnswer::Refused,
            "{other_charter:?}"
        );
    }
    assert_eq!(fixture.federation.persisted[0].len(), persisted_count);
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::OutsideProject);

    let mut fixture = ConsentFixture::with_policy_change(|policy| policy.approval.required = false);
    let hash = assign_to_project(&mut fixture, &charter());
    fixture.consent.studies.insert(canonical(&other_charters[0]).0, other_charters[0].clone());
    revoke(&mut fixture, &hash);
    assert_eq!(
        refusal_code_of(&fixture.answer()),
        RefusalCode::OutsideProject,
        "with two stored charters, the revocation must prevail"
    );
}

#[test]
fn project_epsilon_limit_covers_the_jobs_of_all_its_studies() {
    let mut fixture = ConsentFixture::new();
    assign_to_project(&mut fixture, &charter());
    let cost = job_cost(&fixture.federation.job).unwrap().unwrap();
    let identity = fixture.federation.setup(0).identity;
    let ledger_with_jobs = |jobs: usize| {
        let mut entries = fixture.federation.ledger_entries(0);
        let mut ledger = BudgetLedger::replay(&entries).unwrap();
        for job in (0..jobs).map(|job| job.to_string()) {
            // The tuple is (job, study, project), so each job has a study of its own in the same project.
            let job_and_scopes = (job.as_str(), Some(job.as_str()), Some("cardio"));
            entries.extend(
                ledger.reserve_for("d", job_and_scopes, &cost, &now().0, &identity).unwrap(),
            );
        }
        // Replays the ledger, as a restart does.
        BudgetLedger::replay(&entries).unwrap()
    };
    let committed_after =
        |jobs| ledger_with_jobs(jobs).committed_by_study("d", &project_key("cardio")).unwrap();
    let epsilon = f64::midpoint(committed_after(2), committed_after(3));
    for (earlier_jobs, accepted) in [(1, true), (2, false)] {
        let mut fixture = ConsentFixture::new();
        let mut setup = fixture.federation.setup(0);
        setup.policy = fixture.policy();
        fixture.federation.engines[0] = Engine::new(setup, ledger_with_jobs(earlier_jobs));
        join_and_approve(&mut fixture, &Study { epsilon, ..charter() });
        if accepted {
            assert_eq!(fixture.answer(), JobDecision::Accepted)
        } else {
            assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::OutsideProject)
        }
        // Either way, two jobs are now reserved: one earlier job and the new one, or the two earlier jobs.
        let ledger = fixture.federation.engines[0].ledger();
        assert_eq!(
            ledger.committed_by_study("d", &project_key("cardio")),
            Some(committed_after(2))
        );
    }
}

#[test]
fn busy_reply_hides_why_a_concurrent_project_job_is_blocked() {
    let mut fixture = ConsentFixture::new();
    assign_to_project(&mut fixture, &charter());
    let cost = job_cost(&fixture.federation.job).unwrap().unwrap();
    let identity = fixture.federation.setup(0).identity;
    let mut ledger = BudgetLedger::replay(&fixture.federation.ledger_entries(0)).unwrap();
    let [epsilon_of_one_job, epsilon_of_two_jobs] = ["1", "2"].map(|job| {
        ledger.reserve_for("d", (job, None, Some("cardio")), &cost, &now().0, &identity).unwrap();
        ledger.committed_by_study("d", &project_key("cardio")).unwrap()
    });
    // The second job is blocked either by the first job's reservation or because the agency has left the project. While
    // the first job is in progress, the reply must be the same in both cases.
    let answers = [false, true].map(|leaves_project| {
        let mut fixture = ConsentFixture::with_policy_change(|policy| policy.max_training_jobs = 2);
        let hash = join_and_approve(
            &mut fixture,
            &Study { epsilon: f64::midpoint(epsilon_of_one_job, epsilon_of_two_jobs), ..charter() },
        );
        assert_eq!(fixture.answer(), JobDecision::Accepted);
        let first = fixture.federation.job.clone();
        fixture.federation.change(|manifest| manifest.nonce = "01".into());
        fixture.approve("2026-01-31T00:00:00Z");
        if leaves_project {
            revoke(&mut fixture, &hash);
        }
        let concurrent_answer = fixture.answer();
        end_job(&mut fixture.federation, &first);
        if leaves_project {
            assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::OutsideProject)
        } else {
            assert_eq!(fixture.answer(), JobDecision::Accepted)
        }
        concurrent_answer
    });
    assert_eq!((refusal_code_of(&answers[0]), &answers[0]), (RefusalCode::Busy, &answers[1]));
}

#[test]
fn study_depends_on_its_project_and_covers_only_project_jobs() {
    let (mut fixture, project_study) = (ConsentFixture::new(), cardio_study("Delays"));
    let hash = attach_study_to_job(&mut fixture, &project_study);
    approve(&mut fixture, &hash, "v1");
    assert_eq!(
        single_study_answer(&offer(&mut fixture, &project_study)).0,
        StudyAnswer::Waits,
        "no such project is known"
    );
    let (project, _) = canonical(&charter());
    fixture.consent.studies.insert(project.clone(), charter());
    fixture.sync_consent();
    assert_eq!(single_study_answer(&offer(&mut fixture, &project_study)).0, StudyAnswer::Waits);
    approve(&mut fixture, &project, ANY_VERSION);
    assert_eq!(single_study_answer(&offer(&mut fixture, &project_study)).0, StudyAnswer::Approved);
    assert_eq!(
        refusal_code_of(&fixture.answer()),
        RefusalCode::UnknownStudy,
        "the job names no project"
    );
    fixture.federation.change(|manifest| manifest.spec.project = Some("cardio".into()));
    assert_eq!(fixture.answer(), JobDecision::Accepted);
    revoke(&mut fixture, &project);
    assert_eq!(single_study_answer(&offer(&mut fixture, &project_study)).0, StudyAnswer::Refused);
}

#[test]
fn project_required_policy_needs_a_steward_approved_charter() {
    let fixture_with_requirement = |is_project_required| {
        let mut fixture = ConsentFixture::with_policy_change(|policy| {
            (policy.approval.required, policy.approval.project_required) =
                (false, is_project_required);
        });
        fixture.federation.engines[0].set_cards(card(SHOWN_COLUMNS));
        fixture
    };
    let mut fixture = fixture_with_requirement(true);
    let JobDecision::Refused { code: refusal_code, text, .. } = fixture.answer() else {
        panic!("accepted")
    };
    assert_eq!(
        (refusal_code, text.as_str()),
        (RefusalCode::PolicyOperation, "a job without a project")
    );
    assert_eq!(single_study_answer(&offer(&mut fixture, &study("Delays"))).0, StudyAnswer::Refused);
    let hash = assign_to_project(&mut fixture, &charter());
    assert_eq!(refusal_code_of(&fixture.answer()), RefusalCode::NotApproved);
    approve(&mut fixture, &hash, ANY_VERSION);
    assert_eq!(fixture.answer(), JobDecision::Accepted, "the job itself needs no approval");

    let mut fixture = fixture_with_requirement(false);
    assign_to_project(&mut fixture, &charter());
    assert_eq!(
        fixture.answer(),
        JobDecision::Accepted,
        "the agency joins automatically if its policy requires no approval"
    );
}

#[test]
fn busy_reply_does_not_name_a_projects_job() {
    let mut fixture = ConsentFixture::with_policy_change(|policy| {
        (policy.approval.required, policy.max_training_jobs) = (false, 1);
    });
    assign_to_project(&mut fixture, &charter());
    assert_eq!(fixture.answer(), JobDecision::Accepted);
    fixture.federation.change(|manifest| manifest.spec.project = None);
    let JobDecision::Refused { code, text, .. } = fixture.answer() else { panic!("accepted") };
    assert_eq!((code, text.as_str()), (RefusalCode::Busy, "occupied by job (name hidden)"));
}
