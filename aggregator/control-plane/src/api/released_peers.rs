//! Translates the control calls of releases up to 0.6.0, which announce no capabilities. This module is frozen.

use tonic::Request;
use tonic::metadata::MetadataValue;
use tributary_job::Version;
use tributary_job::extensions::plain_form;
use tributary_store::{Store, StoreError};
use tributary_wire::Capabilities;
use tributary_wire::control::{CatalogueEntry, SubmitJob};
use tributary_wire::v1::ListStudiesRequest;

/// The gRPC metadata key by which release 0.6.0 states the capability `study-bases`.
const STUDY_BASES_KEY: &str = "tributary-study-bases";

/// Makes a request for all studies that this software can read, from an aggregator of any release.
pub fn request_studies(spending_of: Vec<u8>) -> Request<ListStudiesRequest> {
    let capabilities = Capabilities::own().names();
    let mut request =
        Request::new(ListStudiesRequest { spending_of, periods: Vec::new(), capabilities });
    request.metadata_mut().insert(STUDY_BASES_KEY, MetadataValue::from_static("1"));
    request
}

/// Returns the capabilities of a client that requests studies. Releases before 0.6.0 cannot be told apart here.
pub(super) fn read_capabilities(request: &Request<ListStudiesRequest>) -> Capabilities {
    let version = if request.metadata().contains_key(STUDY_BASES_KEY) { 15 } else { 14 };
    Capabilities::from_names(&request.get_ref().capabilities).with_implied(version)
}

/// Returns the newest manifest version that a submitter can read. Clients state it from release 0.5.0 on.
pub(super) fn read_client_version(request: &SubmitJob) -> Version {
    let oldest = if request.open_job_toml.is_some() {
        Version::OF_RELEASE_0_4
    } else {
        Version::OF_RELEASE_0_3
    };
    Version::shared_with(request.max_manifest_version).max(oldest)
}

/// Replaces an entry's card by its signed plain form.
pub(super) async fn remove_extensions(
    store: &Store,
    entry: &mut CatalogueEntry,
) -> Result<(), StoreError> {
    let card = store.card(entry.agency.as_str(), entry.dataset.as_str()).await?;
    entry.card = card.map(|card| {
        (plain_form(&card.text).as_bytes().to_vec(), card.plain_signature.unwrap_or(card.signature))
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use tributary_catalogue::Study;

    use super::*;
    use crate::fixtures::studies::study;
    use crate::studies::can_read;

    #[test]
    fn a_client_gets_only_the_studies_that_it_can_read() {
        let mut extended = study();
        extended.extensions.put("later", true).unwrap();
        let studies = [study(), Study { bases: vec!["made-up/tiny".into()], ..study() }, extended];
        let readable = |request: Request<_>| {
            studies.each_ref().map(|study| can_read(&read_capabilities(&request), study))
        };
        let with_header_only = request_studies(Vec::new()).map(|_| ListStudiesRequest::default());
        assert_eq!(readable(Request::new(ListStudiesRequest::default())), [true, false, false]);
        assert_eq!(readable(with_header_only), [true, true, false]);
        assert_eq!(readable(Request::new(request_studies(Vec::new()).into_inner())), [true; 3]);
    }
}
