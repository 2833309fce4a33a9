//! Tests of certificates that are expired or from another federation, and of a key file that other users can read.

use std::fs;
use std::path::Path;
use std::time::{Duration, SystemTime};

use tributary_tests::{Aggregator, Federation, Node, SHORT_TIMEOUT};
use tributary_transport::{
    AgencyName, CertificateAuthority, CertificateRequest, NodeCredentials, TrustDomain,
};

const HOUR: Duration = Duration::from_secs(3600);

#[test]
fn a_foreign_or_expired_certificate_is_rejected() {
    let mut federation = Federation::enrolled(&["north"]);
    let node_dir = federation.nodes[0].dir().to_owned();
    let valid_credentials = NodeCredentials::load(&node_dir).unwrap();

    // Use the certificate of a same-named node from another federation, while still trusting this federation's CA.
    let other_root = tempfile::tempdir().unwrap();
    let mut other = Aggregator::init(other_root.path());
    other.serve();
    let foreign_node = Node::new("north", other_root.path());
    foreign_node.enrol(&other);
    let mut foreign = NodeCredentials::load(foreign_node.dir()).unwrap();
    foreign.ca_pem.clone_from(&valid_credentials.ca_pem);
    foreign.save(&node_dir).unwrap();
    let words = ["does not accept the authority", "enrol with this aggregator"];
    federation.nodes[0].try_serve().refused(&words);

    // Conversely, the node rejects an aggregator whose certificate is not from the CA that the node trusts.
    NodeCredentials::load(foreign_node.dir()).unwrap().save(&node_dir).unwrap();
    // Only the aggregator can fix this, so the node keeps running and retrying.
    federation.nodes[0].serve();
    let process = federation.nodes[0].process();
    process.wait_for_log("was not issued by the federation's certificate authority", SHORT_TIMEOUT);
    process.wait_for_log("intercepting", SHORT_TIMEOUT);
    assert_eq!(federation.nodes[0].terminate(), Some(0));

    expired_credentials(federation.aggregator.dir(), "north").save(&node_dir).unwrap();
    federation.nodes[0].try_serve().refused(&[
        "refused the client certificate as expired",
        "renew",
        "clock",
    ]);

    // Positive control: with its original certificate, the node connects.
    valid_credentials.save(&node_dir).unwrap();
    federation.nodes[0].serve();
    federation.nodes[0].wait_for_session();
    assert_eq!(federation.nodes[0].terminate(), Some(0));
}

#[test]
fn a_key_that_others_may_read_is_not_used() {
    use std::os::unix::fs::PermissionsExt;
    let federation = Federation::enrolled(&["north"]);
    let node = &federation.nodes[0];
    let key = node.dir().join("signing-key.hex");
    fs::set_permissions(&key, fs::Permissions::from_mode(0o644)).unwrap();
    node.try_serve().refused(&["signing-key.hex", "644", "chmod 600"]);
    fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();
    node.call(&["check-config"]).ok();
}

/// Returns credentials whose node certificate was issued by this aggregator's CA and expired an hour ago.
fn expired_credentials(aggregator: &Path, agency: &str) -> NodeCredentials {
    let read = |name: &str| fs::read_to_string(aggregator.join(name)).unwrap();
    let domain = TrustDomain::default();
    let ca = CertificateAuthority::from_pem(&read("ca.pem"), &read("ca-key.pem"), domain).unwrap();
    let request = CertificateRequest::generate().unwrap();
    let agency = AgencyName::new(agency).unwrap();
    let issued = SystemTime::now() - 2 * HOUR;
    let chain_pem = ca.issue_agency(&request.request_der, &agency, HOUR, issued).unwrap();
    NodeCredentials { ca_pem: read("ca.pem"), chain_pem, key_pem: request.key_pem }
}
