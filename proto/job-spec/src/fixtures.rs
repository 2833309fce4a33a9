//! A small job and its manifest, for tests.

use crate::manifest::{MANIFEST_VERSION, Manifest, RosterEntry};
use crate::spec::JobSpec;

pub(crate) const JOB: &str = include_str!("toy.toml");

pub(crate) fn manifest(text: &str) -> Manifest {
    let spec = JobSpec::from_toml(text).unwrap();
    let key = |i: u8| hex::encode([i; 32]);
    let roster = spec
        .agencies
        .iter()
        .enumerate()
        .map(|(i, agency)| RosterEntry {
            agency: agency.clone(),
            signing_key: key(i as u8 + 1),
            declared_records: 1000,
        })
        .collect();
    let aggregator_key = key(99);
    let (version, nonce) = (MANIFEST_VERSION, "00".into());
    Manifest { version, spec, roster, aggregator_key, nonce, start: None }
}
