//! Tests of revoking a stolen certificate, together with all certificates renewed from it, and of revoking a whole
//! agency. Only a new token restores access, and old credentials stay invalid.

use tributary_tests::{Federation, Node, SHORT_TIMEOUT};
use tributary_transport::{ClientOptions, NodeCredentials, TransportError, connect, renew};

use crate::identity::helpers::{federation, serial, try_connect};

#[test]
fn a_stolen_certificate_is_cut_off_and_stays_refused_after_its_agency_is_back() {
    let mut federation = federation(&["north", "east"]);
    federation.serve_nodes();
    let stolen = NodeCredentials::load(federation.nodes[0].dir()).unwrap();
    // The thief renews the certificate before the theft is noticed.
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let renewed = runtime.block_on(async {
        let options = ClientOptions::default();
        let url = federation.aggregator.url();
        let channel = connect(&url, &stolen, &options).await.unwrap();
        renew::renew(channel, &stolen, &options).await.unwrap()
    });
    assert_eq!(try_connect(&federation.aggregator, &renewed), None);

    let revoke = |serial: &str| federation.aggregator.call(&["certificate", "revoke", serial]);
    revoke("00ff").refused(&["no certificate 00ff", "certificate list"]);
    revoke("north").refused(&["not a serial number", "certificate list"]);
    // The command prints the number of certificates that it has revoked.
    let stdout = revoke(&serial(&federation.nodes[0])).ok();
    assert!(
        stdout.contains(": 2"),
        "the thief's renewed certificate must be revoked too: {stdout}"
    );
    let process = federation.nodes[0].process();
    process.wait_for_log("this agency or its certificate is revoked", SHORT_TIMEOUT);
    let endpoint = federation.aggregator.address().to_string();
    let refused = Some(TransportError::Revoked { endpoint });
    assert_eq!(try_connect(&federation.aggregator, &renewed), refused);
    assert_eq!(federation.nodes[0].terminate(), Some(0));

    // The agency re-enrols with a token; both old certificates stay revoked.
    let file = federation.root().join("token");
    std::fs::write(&file, federation.aggregator.token("north")).unwrap();
    federation.nodes[0].call(&["renew", "--token-file", file.to_str().unwrap()]).ok();
    federation.nodes[0].serve();
    federation.nodes[0].wait_for_session();
    let log = federation.aggregator.process().log();
    assert!(!log.contains("another signing key"), "the agency must keep its signing key: {log}");
    for old in [&stolen, &renewed] {
        assert_eq!(try_connect(&federation.aggregator, old), refused);
    }
    // East's node is unaffected by the revocation of another agency's certificate. Now revoke east itself.
    assert!(federation.nodes[1].process().exit_status().is_none());
    revoke_and_readmit_east(&mut federation);
    // The certificates stay revoked after a restart of the service.
    assert_eq!(federation.aggregator.terminate(), Some(0));
    federation.aggregator.serve();
    assert_eq!(try_connect(&federation.aggregator, &renewed), refused);
    let current_credentials = NodeCredentials::load(federation.nodes[0].dir()).unwrap();
    assert_eq!(try_connect(&federation.aggregator, &current_credentials), None);
}

/// Revokes a whole agency. Only a token that is issued after the revocation readmits the agency.
fn revoke_and_readmit_east(federation: &mut Federation) {
    federation.aggregator.call(&["node", "revoke", "nobody"]).refused(&["nobody", "node list"]);
    let earlier_token = federation.aggregator.token("east");
    federation.aggregator.call(&["node", "revoke", "east"]).ok();
    // The node's session is closed, and the aggregator gives the reason when the node reconnects.
    let east = federation.node("east");
    east.process().wait_for_log(
        "is revoked; ask an operator of the aggregator for a new token",
        SHORT_TIMEOUT,
    );
    assert_eq!(east.terminate(), Some(0));
    let list = federation.aggregator.call(&["node", "list"]).ok();
    let revoked = |line: &str| line.starts_with("east") && line.contains("revoked");
    assert!(list.lines().any(revoked), "{list}");

    let mut readmitted_node = Node::new("east-again", federation.root());
    let url = federation.aggregator.url();
    readmitted_node.try_enrol(&url, &earlier_token).refused(&["void", "was revoked", "new one"]);
    readmitted_node.try_enrol(&url, &federation.aggregator.token("east")).ok();
    readmitted_node.write_policy(&["toy"], 3);
    readmitted_node.serve();
    readmitted_node.wait_for_session();
}
