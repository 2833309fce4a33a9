//! Keeps studies that list pretrained models from clients that cannot parse them. One such study would otherwise make
//! an older client fail on the whole list.

use tonic::Request;
use tonic::metadata::MetadataValue;
use tributary_job::catalogue::Study;

/// The gRPC metadata key whose presence says that the client knows a study's `bases`.
const KEY: &str = "tributary-study-bases";

/// Makes a request for all studies.
pub fn request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(KEY, MetadataValue::from_static("1"));
    request
}

/// Returns a filter for the studies that the sender of a request can read.
pub(super) fn readable_by<T>(request: &Request<T>) -> impl Fn(&Study) -> bool + use<T> {
    let knows_bases = request.metadata().contains_key(KEY);
    move |study| knows_bases || study.bases.is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::studies::study;

    #[test]
    fn an_older_client_gets_only_the_studies_without_bases() {
        let with_bases = Study { bases: vec!["made-up/tiny".into()], ..study() };
        let (older, newer) = (readable_by(&Request::new(())), readable_by(&request(())));
        assert!(older(&study()) && !older(&with_bases) && newer(&with_bases));
    }
}
