//! The CycloneDX 1.6 bill of materials: the model with its card, and each dataset with its custodian.

use serde_json::{Map, Value, json};
use tributary_catalogue::DatasetCard;
use tributary_job::Wording;
use tributary_job::evaluation::Interval;
use tributary_job::family::graph::Target;
use tributary_job::spec::printable;

use super::lineage::{DatasetUse, Lineage};
use crate::card::{Fairness, ModelCard};
use crate::stored;

/// The model's `bom-ref`.
const MODEL: &str = "model";

/// Builds the bill of materials from the model file's SHA-256 digest and the release time.
pub(super) fn document(
    lineage: &Lineage,
    card: &ModelCard,
    model_sha256: &str,
    released_at: &str,
) -> Value {
    let datasets: Vec<String> =
        lineage.datasets_in_model().map(|(job, used)| used.address(job)).collect();
    let components =
        lineage.datasets_in_model().map(|(job, used)| dataset(job, used, card.wording()));
    json!({
        "$schema": "http://cyclonedx.org/schema/bom-1.6.schema.json",
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {
            "timestamp": released_at,
            "tools": {"components": [{"type": "application", "name": "tributary"}]},
            "component": component(lineage, card, model_sha256, &datasets),
        },
        "components": components.collect::<Vec<_>>(),
        "dependencies": [{"ref": MODEL, "dependsOn": datasets}],
    })
}

fn component(
    lineage: &Lineage,
    card: &ModelCard,
    model_sha256: &str,
    datasets: &[String],
) -> Value {
    let ancestors = lineage.jobs().skip(1).map(|job| {
        json!({
            "type": "machine-learning-model",
            "name": job.job,
            "version": job.job_hash,
            "description": job.description,
        })
    });
    let ancestors: Vec<Value> = ancestors.collect();
    let terms = lineage.terms.describe();
    let mut object = json!({
        "type": "machine-learning-model",
        "bom-ref": MODEL,
        "name": lineage.job,
        "version": lineage.job_hash,
        "description": lineage.description,
        "hashes": [{"alg": "SHA-256", "content": model_sha256}],
        "modelCard": model_card(card, datasets),
    });
    insert_if(&mut object, "licenses", license(&terms), !terms.is_empty());
    insert_if(&mut object, "pedigree", json!({"ancestors": ancestors}), !ancestors.is_empty());
    object
}

fn model_card(card: &ModelCard, datasets: &[String]) -> Value {
    let wording = card.wording();
    let is_self_supervised = card.model.tokens || card.model.target == Some(Target::Inputs);
    let approach = if is_self_supervised { "self-supervised" } else { "supervised" };
    let refs: Vec<Value> = datasets.iter().map(|dataset| json!({"ref": dataset})).collect();
    let quality = card.quality.as_ref();
    let mut limits: Vec<&str> = card.limits.as_deref().into_iter().collect();
    if quality.is_some_and(|quality| !quality.of_released) {
        limits.push(wording.pick(
            "The metrics are from an earlier round: the released model was not measured.",
            stored::METRICS_OF_EARLIER_ROUND,
        ));
    }
    let privacy_risk =
        wording.pick("Disclosure of information about the training records", stored::PRIVACY_RISK);
    let mut considerations = json!({
        "ethicalConsiderations": [{
            "name": privacy_risk,
            "mitigationStrategy": privacy(card),
        }],
    });
    insert_if(
        &mut considerations,
        "useCases",
        json!([card.intended_use]),
        card.intended_use.is_some(),
    );
    insert_if(&mut considerations, "technicalLimitations", json!(limits), !limits.is_empty());
    let assessments =
        card.fairness.as_ref().map(|fairness| assessments(fairness, wording)).unwrap_or_default();
    insert_if(
        &mut considerations,
        "fairnessAssessments",
        json!(assessments),
        !assessments.is_empty(),
    );
    // CycloneDX allows one confidence interval per metric. Use the one that holds simultaneously for all evaluations,
    // which remains valid if the released model was chosen by comparing those evaluations.
    let figures = quality.iter().flat_map(|quality| &quality.figures);
    let figures = figures.map(|figure| metric(&figure.name, &figure.among_all));
    let by_group = card.fairness.as_ref().map(group_metrics).unwrap_or_default();
    let metrics: Vec<Value> = figures.chain(by_group).collect();
    let is_measured = quality.is_some() || !metrics.is_empty();
    let mut object = json!({
        "modelParameters": {
            "approach": {"type": approach},
            "task": format!("predicts {}", card.model.label),
            "architectureFamily": card.model.family,
            "datasets": refs,
        },
        "considerations": considerations,
    });
    insert_if(
        &mut object,
        "quantitativeAnalysis",
        json!({"performanceMetrics": metrics}),
        is_measured,
    );
    object
}

fn metric(name: &str, interval: &Interval) -> Value {
    let Interval { value, low, high } = interval;
    let [value, low, high] = [value, low, high].map(|number| format!("{number:.4}"));
    let interval = json!({"lowerBound": low, "upperBound": high});
    json!({"type": name, "value": value, "confidenceInterval": interval})
}

/// Returns the model's metrics for each group of people in the fairness check.
fn group_metrics(fairness: &Fairness) -> Vec<Value> {
    let columns = fairness.checked.iter().flat_map(|checked| &checked.figures);
    let groups = columns.flat_map(|column_figures| {
        column_figures.groups.iter().map(move |group| (&column_figures.column, group))
    });
    let metrics = groups.flat_map(|(column, group)| {
        group.figures.iter().map(move |(name, interval)| {
            let mut object = metric(name.name(), interval);
            insert_if(
                &mut object,
                "slice",
                json!(printable(&format!("{column}: {}", group.name))),
                true,
            );
            object
        })
    });
    metrics.collect()
}

/// Returns one fairness assessment per gate criterion, with its groups and verdict.
fn assessments(fairness: &Fairness, wording: Wording) -> Vec<Value> {
    let mitigation = fairness.mitigation(wording);
    let Some(checked) = &fairness.checked else {
        return vec![
            json!({"harms": fairness.verdict_sentence_in(wording), "mitigationStrategy": mitigation}),
        ];
    };
    let assessments = checked.lines.iter().zip(fairness.lines()).map(|(line, description)| {
        let mut object =
            json!({"harms": description.to_string(), "mitigationStrategy": mitigation});
        let groups = line.groups.as_ref().map(|(low, high)| format!("{low}, {high}"));
        let groups = printable(&format!("{}: {}", line.line.by, groups.unwrap_or_default()));
        insert_if(&mut object, "groupAtRisk", json!(groups), line.groups.is_some());
        object
    });
    assessments.collect()
}

fn privacy(card: &ModelCard) -> String {
    let privacy = &card.privacy;
    let composition_note = match card.training.from_job {
        Some(_) => "; for data that was also in an earlier job the costs add up",
        None => "",
    };
    match privacy.epsilon {
        Some(epsilon) => format!(
            "Differential privacy for {}: epsilon {:.4} at delta {:e} in this job{composition_note}",
            privacy.unit,
            // Round up, because epsilon is an upper bound.
            (epsilon * 1e4).ceil() / 1e4,
            privacy.delta
        ),
        None => "None: the job promises no differential privacy".to_owned(),
    }
}

/// Builds a dataset component, with the governance and markings from its dataset card.
fn dataset(job: &Lineage, used: &DatasetUse, wording: Wording) -> Value {
    let (address, name, card) = (used.address(job), used.name(), used.card.as_ref());
    let facts = used.facts(job).into_iter();
    let facts =
        facts.map(|(name, value)| json!({"name": format!("tributary:{name}"), "value": value}));
    let mut content =
        json!({"type": "dataset", "name": name, "governance": governance(used, wording)});
    let marking = used.markings().join("; ");
    insert_if(&mut content, "classification", json!(marking), !marking.is_empty());
    let mut object = json!({
        "type": "data",
        "bom-ref": address,
        "name": name,
        "data": [content],
        "properties": facts.collect::<Vec<_>>(),
    });
    insert_if(&mut object, "version", json!(used.versions.join(", ")), !used.versions.is_empty());
    if let Some(DatasetCard { description, terms, .. }) = card {
        insert_if(&mut object, "description", json!(description), true);
        insert_if(&mut object, "licenses", license(&terms.describe()), true);
    }
    // `together` is set if this entry merges all datasets of a job that forbids naming its agencies.
    let terms = used.together.as_ref().map(|merged| merged.terms.describe()).unwrap_or_default();
    insert_if(&mut object, "licenses", license(&terms), !terms.is_empty());
    object
}

fn governance(used: &DatasetUse, wording: Wording) -> Value {
    let custodian = match &used.together {
        Some(merged) => wording.pick(
            format!("{} agencies, which the job does not permit naming", merged.agencies),
            stored::unnamed_custodians(merged.agencies),
        ),
        None => used.agency.clone(),
    };
    let mut object = json!({"custodians": [{"organization": {"name": custodian}}]});
    if let Some(card) = &used.card {
        let contact = json!({"name": card.contact.name, "email": card.contact.email});
        insert_if(&mut object, "stewards", json!([{"contact": contact}]), true);
    }
    object
}

/// Builds a `licenses` list. Terms of use have no SPDX identifier, so their text is given as the licence's name.
fn license(terms: &str) -> Value {
    json!([{"license": {"name": terms}}])
}

fn insert_if(object: &mut Value, field: &str, value: Value, condition: bool) {
    let fields: Option<&mut Map<String, Value>> = object.as_object_mut().filter(|_| condition);
    if let Some(fields) = fields {
        fields.insert(field.to_owned(), value);
    }
}
