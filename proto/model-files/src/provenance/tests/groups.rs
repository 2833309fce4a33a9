//! Tests of fairness results in release documents, including a model that failed its fairness gate and has no waiver.

use super::*;
use crate::card::Fairness;
use crate::card::fairness::tests::{failed, waiver};

#[test]
fn release_has_group_metrics_and_a_failed_gate_needs_a_waiver() {
    let (golden, key) = (golden(), FreshSigner::new());
    let (lineage, card) =
        (read::<Lineage>(&golden, LINEAGE), read::<ModelCard>(&golden, card::JSON));
    let release = |fairness: Fairness| -> Files {
        let card = ModelCard { fairness: Some(fairness), ..card.clone() };
        let given = [MODEL, SIGNED_KEY].map(|name| (name.to_owned(), golden[name].clone()));
        let files = release_files(&lineage, &card, given.into(), &key, RELEASED_AT).unwrap();
        files.into_iter().collect()
    };
    let found = findings(&release(failed()));
    assert!(
        matches!(&found[..], [finding] if finding.contains("did not pass its job's fairness gate")),
        "{found:?}"
    );

    let files = release(Fairness { waiver: Some(waiver()), ..failed() });
    assert_eq!(findings(&files), Vec::<String>::new());
    let bom = read::<Value>(&files, BOM);
    let card = &bom["metadata"]["component"]["modelCard"];
    let metrics = card["quantitativeAnalysis"]["performanceMetrics"].as_array().unwrap();
    let is_female_slice = |metric: &&Value| metric["slice"] == "sex: female";
    let rates =
        metrics.iter().filter(is_female_slice).map(|metric| metric["type"].as_str().unwrap());
    assert!(rates.collect::<Vec<_>>().contains(&"true_positive_rate"), "{metrics:?}");
    let assessment = &card["considerations"]["fairnessAssessments"][0];
    assert_eq!(assessment["groupAtRisk"], "sex: female, male");
    assert!(assessment["harms"].as_str().unwrap().ends_with("at most 0.1: fail"), "{assessment}");
    assert!(assessment["mitigationStrategy"].as_str().unwrap().contains("operator/bob"));
}
