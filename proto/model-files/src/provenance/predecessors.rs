//! Serialises a lineage's predecessor jobs: a single job as an object, several as a flat list, so that nesting depth
//! does not grow with their number.
//!
//! Older versions of Tributary nested each job inside its successor. That form is still read, up to the JSON depth
//! limit of 128.

use std::fmt;

use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::lineage::Lineage;

pub(super) fn serialize<S: Serializer>(jobs: &[Lineage], serializer: S) -> Result<S::Ok, S::Error> {
    match jobs {
        [only] => only.serialize(serializer),
        several => several.serialize(serializer),
    }
}

pub(super) fn deserialize<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<Lineage>, D::Error> {
    deserializer.deserialize_any(JobsVisitor)
}

struct JobsVisitor;

impl<'de> Visitor<'de> for JobsVisitor {
    type Value = Vec<Lineage>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the lineage of a job, or a list of them")
    }

    fn visit_map<A: MapAccess<'de>>(self, job: A) -> Result<Self::Value, A::Error> {
        Lineage::deserialize(MapAccessDeserializer::new(job)).map(Lineage::into_jobs)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, jobs: A) -> Result<Self::Value, A::Error> {
        let jobs = Vec::<Lineage>::deserialize(SeqAccessDeserializer::new(jobs))?;
        Ok(jobs.into_iter().flat_map(Lineage::into_jobs).collect())
    }
}
