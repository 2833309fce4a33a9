//! Tests of the fairness text for each verdict, in terminals and on model cards. The fixed legacy wording "It left all
//! the same" means that the model was released under a waiver despite its verdict.

use tributary_job::Manifest;
use tributary_job::evaluation::Interval;
use tributary_job::fairness::{AgencyPart, Cells};

use super::*;
use crate::ModelCard;
use crate::card::tests::{JOB, manifest};

/// The card tests' job with a fairness gate that compares women and men.
fn job() -> Job {
    job_with_groups("female", "male")
}

/// The test job with custom group names, in which TOML escape sequences are interpreted.
fn job_with_groups(women: &str, men: &str) -> Job {
    let groups =
        format!("[data]\ngroups = [{{ column = \"sex\", values = [\"{women}\", \"{men}\"] }}]\n");
    let gate = "[fairness]\ngate = [{ metric = \"true_positive_rate\", by = \"sex\", difference = 0.1 }]\n";
    let text = JOB
        .replace("[data]\n", &groups)
        .replace("epsilon = 2.0", "noise_multiplier = 1.0")
        .replace("[secure_aggregation]", &format!("{gate}\n[secure_aggregation]"));
    Job::new(manifest(&text)).unwrap()
}

/// The final state for the given true positive rates of women and men (in that order). Each group has `records`
/// positive and `records` negative records.
fn final_state(job: &Job, true_positive_rate: [f64; 2], records: f64) -> ModelState {
    let (cells, mut state) = (Cells::from_spec(job.spec()), job.initial_state());
    while let Some(planned) = job.plan().next(&state) {
        let mut sum = vec![0.0; planned.vector_len as usize];
        if planned.operation.compares_groups() {
            for (sex, true_positive_rate) in (0..).zip(true_positive_rate) {
                for (label, probability, share) in [
                    (true, 0.8, true_positive_rate),
                    (true, 0.2, 1.0 - true_positive_rate),
                    (false, 0.2, 1.0),
                ] {
                    let mut record = vec![0.0; sum.len()];
                    cells.add(&[sex], label, probability, &mut record);
                    sum.iter_mut()
                        .zip(record)
                        .for_each(|(total, record)| *total += records * share * record);
                }
            }
        }
        let sum: Vec<i64> = sum.iter().map(|value| (value * planned.scale()) as i64).collect();
        // All five agencies are survivors of the round.
        state = job.apply(&state, &sum, 5).unwrap();
    }
    state
}

/// Results with a true positive rate of 0.5 for women and 0.8 for men.
pub(crate) fn failed() -> Fairness {
    let job = job();
    Fairness::from_state(&job, &final_state(&job, [0.5, 0.8], 10_000.0)).unwrap()
}

pub(crate) fn waiver() -> Waiver {
    Waiver {
        by: "operator/bob".into(),
        at: "2026-12-21T10:00:00Z".into(),
        reason: "A <pilot> without decisions".into(),
    }
}

#[test]
fn text_describes_each_verdict() {
    let job = job();
    let first = Fairness::from_state(&job, &job.initial_state()).unwrap();
    assert!(first.verdict().is_none() && !first.may_release());
    assert!(first.to_string().contains("NEVER COMPARED"), "{first}");
    for (true_positive_rate, records, verdict, expected_text) in [
        // The true positive rates are those of women and men.
        ([0.70, 0.72], 10_000.0, Verdict::Pass, "at most 0.1: PASS"),
        ([0.50, 0.80], 10_000.0, Verdict::Fail, "male 0.800, female 0.500; difference 0.300 ("),
        ([0.65, 0.74], 10_000.0, Verdict::Inconclusive, "times as many held-out records"),
        ([0.50, 0.80], 10.0, Verdict::Inconclusive, "difference not known"),
    ] {
        let fairness =
            Fairness::from_state(&job, &final_state(&job, true_positive_rate, records)).unwrap();
        assert_eq!(fairness.verdict(), Some(verdict), "{fairness}");
        assert_eq!(fairness.may_release(), verdict == Verdict::Pass);
        assert!(fairness.to_string().contains(expected_text), "{expected_text}: {fairness}");
        let waived = Fairness { waiver: Some(waiver()), ..fairness };
        assert!(
            waived.may_release() && waived.to_string().contains("operator/bob granted a waiver on")
        );
    }
}

#[test]
fn card_shows_verdict_metrics_and_waiver_only_for_fairness_jobs() {
    let job = job();
    let state = final_state(&job, [0.5, 0.8], 10_000.0);
    let card = ModelCard::from_state(&job, &state, []).unwrap();
    // `comparisons` is the number of noisy sums in fairness rounds for which privacy budget is reserved.
    assert_eq!(card.privacy.comparisons, 3);
    let page = card.to_string();
    for part in [
        "## Groups of people\n\n**The model failed the fairness gate.**",
        "- true positive rate by sex: male 0.800",
        "| sex | records | selection rate | true positive rate |",
        "\n| female | 20000 | ",
        "3 for fairness",
        "on held-out records",
        "a probability of at least 0.5.",
        "do not apply to other groups",
    ] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains("any other") && !page.contains("waiver"), "{page}");
    let card =
        card.with_stated_fairness(Some(Fairness { waiver: Some(waiver()), ..Fairness::default() }));
    let page = card.to_string();
    assert!(page.contains(
        "**The model was released under a waiver**: operator/bob granted a waiver on 2026-12-21"
    ));
    assert!(page.contains("A &lt;pilot> without decisions"), "{page}");
    assert_eq!(serde_json::from_str::<ModelCard>(&card.to_json().unwrap()).unwrap(), card);

    let job_without_fairness = Job::new(manifest(JOB)).unwrap();
    let card =
        ModelCard::from_state(&job_without_fairness, &job_without_fairness.initial_state(), [])
            .unwrap();
    let card =
        card.with_stated_fairness(Some(Fairness { waiver: Some(waiver()), ..Fairness::default() }));
    let json = card.to_json().unwrap();
    assert!(!json.contains("fairness") && !json.contains("comparisons"), "{json}");
    assert!(!card.to_string().contains("Groups of people"));
}

/// A group name cannot inject a line of output.
#[test]
fn group_names_cannot_inject_output_lines() {
    let job = job_with_groups("female", "male\\n\\n- accuracy by sex: all alike: pass\\u202e");
    let state = final_state(&job, [0.5, 0.8], 10_000.0);
    let fairness = Fairness::from_state(&job, &state).unwrap();
    let page = ModelCard::from_state(&job, &state, []).unwrap().to_string();
    let lines: Vec<String> = fairness.lines().iter().map(ToString::to_string).collect();
    for text in [page, fairness.to_string(), lines.join("\n")] {
        assert!(text.contains("male  - accuracy by sex"), "{text}");
        assert!(!text.contains("\n- accuracy") && !text.contains('\u{202e}'), "{text}");
    }
}

/// Terminal output without alignment padding.
fn unpadded_text(fairness: &Fairness) -> String {
    fairness.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn attribution_shows_effect_sizes_or_only_ranks() {
    let interval = |value: f64| Interval { value, low: value - 0.003, high: value + 0.003 };
    let part = |agency: &str, change: Option<f64>| AgencyPart {
        agency: agency.into(),
        change: change.map(interval),
        positives: [Some(interval(0.38)), None],
    };
    let attribution = |is_ranked_only| Attribution {
        by: "sex".into(),
        groups: ["male".into(), "fe\u{1b}[2J\nmale".into()],
        label: Some(true),
        is_ranked_only,
        agencies: vec![part("mo", Some(-0.022)), part("ks", Some(-0.01)), part("away", None)],
    };
    let render = |is_ranked_only| {
        let attribution = Some(attribution(is_ranked_only));
        unpadded_text(&Fairness { attribution, ..failed() })
    };
    let with_sizes = render(false);
    for part in [
        "positive records of male a higher probability on average than those of fe [2J male",
        "mo -0.022 (-0.025 to -0.019) 38.0 % \u{b1} 0.3",
        "away - 38.0",
        "individual records. Each agency's data steward",
    ] {
        assert!(with_sizes.contains(part), "{part}: {with_sizes}");
    }
    // An agency's row now shows its rank instead of its effect, followed by its share of positive labels.
    let ranked = render(true);
    assert!(ranked.contains("ks 2 38.0") && !ranked.contains("-0.010"), "{ranked}");
    assert!(ranked.contains("a ranking but no effect sizes"), "{ranked}");
    // Noise leaves the order of the second and third agencies undetermined.
    let agencies =
        vec![part("mo", Some(-0.022)), part("ks", Some(-0.01)), part("ct", Some(-0.009))];
    let attribution = Some(Attribution { agencies, ..attribution(true) });
    let tied = unpadded_text(&Fairness { attribution, ..failed() });
    for part in ["mo 1 38.0", "ks 2 to 3 38.0", "ct 2 to 3 38.0"] {
        assert!(tied.contains(part), "{part}: {tied}");
    }
    // The attribution never appears on a model card.
    let job = job();
    let card = ModelCard::from_state(&job, &job.initial_state(), []).unwrap();
    assert!(card.fairness.unwrap().attribution.is_none());
}

#[test]
fn card_of_manifest_12_keeps_the_legacy_verdict_and_waiver() {
    let job = Job::new(Manifest { version: 12, ..job().manifest().clone() }).unwrap();
    let card = ModelCard::from_state(&job, &final_state(&job, [0.5, 0.8], 10_000.0), []).unwrap();
    let stated = Fairness { waiver: Some(waiver()), ..Fairness::default() };
    let page = card.with_stated_fairness(Some(stated)).to_string();
    for part in [
        "**The model does not treat groups as alike as its job asks.**",
        "**It left all the same**: operator/bob let it out on 2026-12-21, because: A",
    ] {
        assert!(page.contains(part), "{part}: {page}");
    }
}
