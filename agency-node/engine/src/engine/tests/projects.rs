//! Tests that no job of a project runs before the agency joins it, after the agency leaves it, or outside its bounds.

use tributary_job::catalogue::Study;
use tributary_wire::session::{JobDecision, RefusalCode, StudyAnswer};

use super::consent::{Scene, charges, code, up_to_the_charge};
use super::several_jobs::end as end_job;
use super::studies::{answer, approve, end, name_in_job, offer, revoke};
use crate::budget_ledger::{BudgetLedger, project_key};
use crate::consent::ANY_VERSION;
use crate::engine::{Engine, job_cost};
use crate::fixtures::now;
use crate::fixtures::questions::{SHOWN, ask, card};
use crate::fixtures::studies::{canonical, study};

fn cardio_study(title: &str) -> Study {
    Study { project: Some("cardio".into()), ..study(title) }
}

fn charter() -> Study {
    Study { charter: true, ..cardio_study("Hearts") }
}

/// Offers a charter to all agencies and puts the scene's job in its project. Returns the charter's hash.
fn in_project(scene: &mut Scene, charter: &Study) -> String {
    let hash = name_in_job(scene, charter);
    let project = Some("cardio".to_owned());
    scene.federation.change(|m| (m.version, m.spec.study, m.spec.project) = (12, None, project));
    hash
}

/// Like `in_project`, but the first agency has also joined the project and approved the job.
fn joined(scene: &mut Scene, charter: &Study) -> String {
    let hash = in_project(scene, charter);
    approve(scene, &hash, ANY_VERSION);
    scene.approve("2026-01-31T00:00:00Z");
    hash
}

#[test]
fn a_job_needs_the_project_and_its_own_approval() {
    let mut scene = Scene::new();
    let hash = in_project(&mut scene, &charter());
    scene.approve("2026-01-31T00:00:00Z");
    assert_eq!(code(&scene.answer()), RefusalCode::NotApproved, "the agency has not joined");
    approve(&mut scene, &hash, ANY_VERSION);
    assert_eq!(scene.answer(), JobDecision::Accepted);

    let mut scene = Scene::new();
    let hash = in_project(&mut scene, &charter());
    approve(&mut scene, &hash, ANY_VERSION);
    assert_eq!(code(&scene.answer()), RefusalCode::NotApproved, "joining approves no job");
    scene.federation.change(|m| m.spec.study = Some(hash));
    assert_eq!(code(&scene.answer()), RefusalCode::UnknownStudy, "a charter is no study");
}

#[test]
fn job_outside_its_projects_bounds_is_refused_despite_approval() {
    let agencies = ["a", "b", "c"].map(str::to_owned).into();
    for other in [
        Study { project: Some("other".into()), ..charter() },
        Study { agencies, ..charter() },
        Study { epsilon: 1e-6, ..charter() },
    ] {
        let mut scene = Scene::new();
        joined(&mut scene, &other);
        assert_eq!(code(&scene.answer()), RefusalCode::OutsideProject, "{other:?}");
    }
    let short = Study { until: "2026-01-02".into(), ..charter() };
    for (day, is_over) in [("2026-01-02T23:59:59Z", false), ("2026-01-03T00:00:00Z", true)] {
        let mut scene = Scene::new();
        joined(&mut scene, &short);
        scene.federation.time.0 = day.into();
        if is_over {
            assert_eq!(code(&scene.answer()), RefusalCode::OutsideProject)
        } else {
            assert_eq!(scene.answer(), JobDecision::Accepted)
        }
    }
    let mut scene = Scene::new();
    joined(&mut scene, &charter());
    end(&mut scene, &charter());
    assert_eq!(code(&scene.answer()), RefusalCode::OutsideProject, "it is closed");
}

#[test]
fn leaving_a_project_stops_its_charges_and_queries() {
    let mut scene = Scene::new();
    let hash = joined(&mut scene, &charter());
    scene.everybody_accepts();
    assert_eq!(up_to_the_charge(&mut scene, |scene| revoke(scene, &hash)), 0, "it uploaded");
    assert!(charges(&scene) == 0 && scene.federation.engines[0].job().is_none());
    scene.federation.change(|m| {
        ask(m);
        (m.version, m.spec.project) = (12, Some("cardio".into()));
    });
    assert_eq!(code(&scene.answer()), RefusalCode::OutsideProject);
}

#[test]
fn no_second_charter_undoes_an_agencys_leaving() {
    let mut scene = Scene::with(|policy| policy.approval.required = false);
    let hash = in_project(&mut scene, &charter());
    revoke(&mut scene, &hash);
    // Neither its end nor more ended studies than are kept make the node forget it.
    end(&mut scene, &charter());
    for number in 0..=crate::consent::MAX_WAITING {
        offer(&mut scene, &study(&number.to_string()));
        end(&mut scene, &study(&number.to_string()));
    }
    let persisted_count = scene.federation.persisted[0].len();
    let others = [
        Study { title: "Lungs".into(), ..charter() },
        Study { epsilon: charter().epsilon / 2.0, ..charter() },
        Study { until: "2026-01-02".into(), ..charter() },
    ];
    for other in &others {
        assert_eq!(answer(&offer(&mut scene, other)).0, StudyAnswer::Refused, "{other:?}");
    }
    assert_eq!(scene.federation.persisted[0].len(), persisted_count);
    assert_eq!(code(&scene.answer()), RefusalCode::OutsideProject);

    let mut scene = Scene::with(|policy| policy.approval.required = false);
    let hash = in_project(&mut scene, &charter());
    scene.consent.studies.insert(canonical(&others[0]).0, others[0].clone());
    revoke(&mut scene, &hash);
    assert_eq!(code(&scene.answer()), RefusalCode::OutsideProject, "if it has both all the same");
}

#[test]
fn project_epsilon_limit_covers_the_jobs_of_all_its_studies() {
    let mut scene = Scene::new();
    in_project(&mut scene, &charter());
    let cost = job_cost(&scene.federation.job).unwrap().unwrap();
    let identity = scene.federation.setup(0).identity;
    let ledger_with_jobs = |jobs: usize| {
        let mut entries = scene.federation.ledger_entries(0);
        let mut ledger = BudgetLedger::replay(&entries).unwrap();
        for job in (0..jobs).map(|job| job.to_string()) {
            let job_and_scopes = (job.as_str(), Some(job.as_str()), Some("cardio"));
            entries.extend(
                ledger.reserve_for("d", job_and_scopes, &cost, &now().0, &identity).unwrap(),
            );
        }
        // As after a restart.
        BudgetLedger::replay(&entries).unwrap()
    };
    let committed_after =
        |jobs| ledger_with_jobs(jobs).committed_by_study("d", &project_key("cardio")).unwrap();
    let epsilon = f64::midpoint(committed_after(2), committed_after(3));
    for (before, accepted) in [(1, true), (2, false)] {
        let mut scene = Scene::new();
        let mut setup = scene.federation.setup(0);
        setup.policy = scene.policy();
        scene.federation.engines[0] = Engine::new(setup, ledger_with_jobs(before));
        joined(&mut scene, &Study { epsilon, ..charter() });
        if accepted {
            assert_eq!(scene.answer(), JobDecision::Accepted)
        } else {
            assert_eq!(code(&scene.answer()), RefusalCode::OutsideProject)
        }
        let ledger = scene.federation.engines[0].ledger();
        assert_eq!(
            ledger.committed_by_study("d", &project_key("cardio")),
            Some(committed_after(2))
        );
    }
}

#[test]
fn busy_reply_hides_why_a_concurrent_project_job_is_blocked() {
    let mut scene = Scene::new();
    in_project(&mut scene, &charter());
    let cost = job_cost(&scene.federation.job).unwrap().unwrap();
    let identity = scene.federation.setup(0).identity;
    let mut ledger = BudgetLedger::replay(&scene.federation.ledger_entries(0)).unwrap();
    let [one, two] = ["1", "2"].map(|job| {
        ledger.reserve_for("d", (job, None, Some("cardio")), &cost, &now().0, &identity).unwrap();
        ledger.committed_by_study("d", &project_key("cardio")).unwrap()
    });
    let answers = [false, true].map(|leaves| {
        let mut scene = Scene::with(|policy| policy.max_training_jobs = 2);
        let hash = joined(&mut scene, &Study { epsilon: f64::midpoint(one, two), ..charter() });
        assert_eq!(scene.answer(), JobDecision::Accepted);
        let first = scene.federation.job.clone();
        scene.federation.change(|m| m.nonce = "01".into());
        scene.approve("2026-01-31T00:00:00Z");
        if leaves {
            revoke(&mut scene, &hash);
        }
        let concurrent_answer = scene.answer();
        end_job(&mut scene.federation, &first);
        if leaves {
            assert_eq!(code(&scene.answer()), RefusalCode::OutsideProject)
        } else {
            assert_eq!(scene.answer(), JobDecision::Accepted)
        }
        concurrent_answer
    });
    assert_eq!((code(&answers[0]), &answers[0]), (RefusalCode::Busy, &answers[1]));
}

#[test]
fn study_depends_on_its_project_and_covers_only_project_jobs() {
    let (mut scene, project_study) = (Scene::new(), cardio_study("Delays"));
    let hash = name_in_job(&mut scene, &project_study);
    approve(&mut scene, &hash, "v1");
    assert_eq!(
        answer(&offer(&mut scene, &project_study)).0,
        StudyAnswer::Waits,
        "no such project is known"
    );
    let (project, _) = canonical(&charter());
    scene.consent.studies.insert(project.clone(), charter());
    scene.sync_consent();
    assert_eq!(answer(&offer(&mut scene, &project_study)).0, StudyAnswer::Waits);
    approve(&mut scene, &project, ANY_VERSION);
    assert_eq!(answer(&offer(&mut scene, &project_study)).0, StudyAnswer::Approved);
    assert_eq!(code(&scene.answer()), RefusalCode::UnknownStudy, "the job names no project");
    scene.federation.change(|m| (m.version, m.spec.project) = (12, Some("cardio".into())));
    assert_eq!(scene.answer(), JobDecision::Accepted);
    revoke(&mut scene, &project);
    assert_eq!(answer(&offer(&mut scene, &project_study)).0, StudyAnswer::Refused);
}

#[test]
fn project_required_policy_needs_a_steward_approved_charter() {
    let demanding = |demands| {
        let mut scene = Scene::with(|policy| {
            (policy.approval.required, policy.approval.project_required) = (false, demands);
        });
        scene.federation.engines[0].set_cards(card(SHOWN));
        scene
    };
    let mut scene = demanding(true);
    let JobDecision::Refused { code: refusal_code, text, .. } = scene.answer() else {
        panic!("accepted")
    };
    assert_eq!(
        (refusal_code, text.as_str()),
        (RefusalCode::PolicyOperation, "a job without a project")
    );
    assert_eq!(answer(&offer(&mut scene, &study("Delays"))).0, StudyAnswer::Refused);
    let hash = in_project(&mut scene, &charter());
    assert_eq!(code(&scene.answer()), RefusalCode::NotApproved);
    approve(&mut scene, &hash, ANY_VERSION);
    assert_eq!(scene.answer(), JobDecision::Accepted, "nobody is asked about the job");

    let mut scene = demanding(false);
    in_project(&mut scene, &charter());
    assert_eq!(scene.answer(), JobDecision::Accepted, "a policy that asks nobody joins");
}

#[test]
fn busy_reply_does_not_name_a_projects_job() {
    let mut scene = Scene::with(|policy| {
        (policy.approval.required, policy.max_training_jobs) = (false, 1);
    });
    in_project(&mut scene, &charter());
    assert_eq!(scene.answer(), JobDecision::Accepted);
    scene.federation.change(|m| m.spec.project = None);
    let JobDecision::Refused { code, text, .. } = scene.answer() else { panic!("accepted") };
    assert_eq!((code, text.as_str()), (RefusalCode::Busy, "in job (of a project)"));
}
