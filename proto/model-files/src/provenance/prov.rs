//! A model's lineage in W3C PROV, as PROV-JSON: datasets and models are entities, jobs are activities, and agencies and
//! the aggregator are agents.

use serde_json::{Map, Value, json};

use super::lineage::{DatasetUse, Lineage};

const AGGREGATOR: &str = "tributary:aggregator";

/// The records of a PROV document, by kind and identifier.
#[derive(Default)]
struct Document(Map<String, Value>);

/// Builds the PROV document from the model file's SHA-256 digest and the release time.
pub(super) fn document(lineage: &Lineage, model_sha256: &str, released_at: &str) -> Value {
    let mut document = Document::default();
    document.put("prefix", "tributary", json!("tributary:"));
    document.put("prefix", "node", json!("node://"));
    document.agent(AGGREGATOR, "SoftwareAgent", "aggregator");
    for (job, predecessors) in lineage.jobs_with_predecessors() {
        let (run, model_entity) = (activity(job), entity(job));
        let rounds = job.rounds.to_string();
        document.put("activity", &run, json!({"prov:label": job.job, "tributary:rounds": rounds}));
        let label = format!("model of job {}", job.job);
        // Predecessor models have no file in the signed model release, and so no hash.
        if std::ptr::eq(job, lineage) {
            document.put(
                "entity",
                &model_entity,
                json!({"prov:label": label, "tributary:sha256": model_sha256}),
            );
            let generation = json!({"prov:entity": model_entity, "prov:activity": run, "prov:time": released_at});
            document.relate("wasGeneratedBy", generation);
        } else {
            document.put("entity", &model_entity, json!({"prov:label": label}));
            document.relate(
                "wasGeneratedBy",
                json!({"prov:entity": model_entity, "prov:activity": run}),
            );
        }
        document.associate(&run, AGGREGATOR);
        if let Some(predecessor) = predecessors.first() {
            document.derive(&run, &model_entity, &entity(predecessor));
        }
        for used in job.datasets.iter().filter(|used| used.rounds > 0) {
            document.dataset(job, used);
        }
    }
    Value::Object(document.0)
}

fn activity(job: &Lineage) -> String {
    format!("tributary:job/{}", job.job_hash)
}

fn entity(job: &Lineage) -> String {
    format!("tributary:model/{}", job.job_hash)
}

impl Document {
    fn put(&mut self, kind: &str, id: &str, value: Value) {
        let records = self.0.entry(kind).or_insert_with(|| Value::Object(Map::new()));
        if let Some(records) = records.as_object_mut() {
            records.insert(id.to_owned(), value);
        }
    }

    /// Adds a relation under a generated identifier, because PROV-JSON requires every relation to have an identifier.
    fn relate(&mut self, kind: &str, endpoints: Value) {
        let count = self.0.get(kind).and_then(Value::as_object).map_or(0, Map::len);
        self.put(kind, &format!("_:{kind}{}", count + 1), endpoints);
    }

    fn agent(&mut self, id: &str, kind: &str, name: &str) {
        let kind = json!({"$": format!("prov:{kind}"), "type": "prov:QUALIFIED_NAME"});
        self.put("agent", id, json!({"prov:type": kind, "prov:label": name}));
    }

    fn associate(&mut self, activity: &str, agent: &str) {
        let endpoints = json!({"prov:activity": activity, "prov:agent": agent});
        self.relate("wasAssociatedWith", endpoints);
    }

    /// Records that an activity used one entity and derived another from it.
    fn derive(&mut self, activity: &str, model_entity: &str, used: &str) {
        self.relate("used", json!({"prov:activity": activity, "prov:entity": used}));
        let endpoints = json!({"prov:generatedEntity": model_entity, "prov:usedEntity": used});
        self.relate("wasDerivedFrom", endpoints);
    }

    fn dataset(&mut self, job: &Lineage, used: &DatasetUse) {
        let (run, agency) = (activity(job), format!("tributary:agency/{}", used.agency));
        let id = format!("node:{}", used.id(job));
        let facts = used.facts(job).into_iter();
        let mut attributes: Map<String, Value> =
            facts.map(|(name, text)| (format!("tributary:{name}"), text.into())).collect();
        let title = used.card.as_ref().map_or_else(|| used.name(), |card| card.title.clone());
        attributes.insert("prov:label".to_owned(), title.into());
        self.put("entity", &id, Value::Object(attributes));
        self.agent(&agency, "Organization", &used.agency);
        self.derive(&run, &entity(job), &id);
        let endpoints = json!({"prov:entity": id, "prov:agent": agency});
        self.relate("wasAttributedTo", endpoints);
        self.associate(&run, &agency);
    }
}
