//! Tests that the certificate authority can be rotated during a job without manual steps at the agencies.

use tributary_tests::{Node, SHORT_TIMEOUT};
use tributary_transport::NodeCredentials;

use crate::identity::helpers::{check_renewal_often, federation, person, try_connect, wait_for};

#[test]
fn ca_is_rotated_while_a_federation_runs() {
    let agencies = ["north", "east", "south"];
    let mut federation = federation(&agencies);
    federation.serve_nodes();
    let root = federation.root().to_owned();
    let ada = person(&federation.aggregator, &root, "researcher", "ada");
    let bob = person(&federation.aggregator, &root, "researcher", "bob");
    let old_credentials = NodeCredentials::load(federation.nodes[0].dir()).unwrap();
    let old_token = federation.aggregator.token("late");
    let job = federation.aggregator.submit(&federation.job(250));
    federation.aggregator.wait_for_round(&job, 1);

    federation.aggregator.call(&["ca", "retire"]).refused(&["ca rotate"]);
    federation.aggregator.call(&["ca", "rotate"]).ok();
    federation.aggregator.call(&["ca", "rotate"]).refused(&["already", "ca retire"]);
    federation.aggregator.process().wait_for_log("certificates reloaded", SHORT_TIMEOUT);
    // A member that enrols during the rotation receives both authorities.
    let west = Node::new("west", &root);
    west.enrol(&federation.aggregator);
    check_renewal_often(&west);
    let west_credentials = NodeCredentials::load(west.dir()).unwrap();
    assert_eq!(west_credentials.authorities().unwrap().len(), 2);
    // West's node is not running, so it has not reported which certificate authorities it trusts.
    federation.aggregator.call(&["ca", "retire"]).refused(&["not ready", "west", "ca status"]);
    federation.aggregator.call(&["node", "revoke", "west"]).ok();

    let status = || federation.aggregator.call(&["ca", "status"]).ok();
    wait_for("every agency is ready", || status().contains("every agency is ready"));
    assert!(status().contains("researcher/ada"), "the status must also list users: {}", status());
    // A user's identity directory is updated for the new authority automatically when the user runs CLI commands.
    // `ca status` then no longer lists that user.
    crate::identity::helpers::call_with_identity(&ada, &["job", "list"]).ok();
    crate::identity::helpers::call_with_identity(&ada, &["job", "list"]).ok();
    assert!(!status().contains("researcher/ada"), "{}", status());

    // Bob runs only one command, which suffices to renew his certificate and fetch the new authority.
    crate::identity::helpers::call_with_identity(&bob, &["job", "list"]).ok();
    let retired = federation.aggregator.call(&["ca", "retire"]).ok();
    assert!(!retired.contains("new token"), "{retired}");
    wait_for("the old certificate is refused", || {
        try_connect(&federation.aggregator, &old_credentials).is_some()
    });
    federation.aggregator.cancel_after_progress(&job);
    // All members keep working under the new authority alone, and a node reconnects after it restarts.
    for identity in [&ada, &bob] {
        crate::identity::helpers::call_with_identity(identity, &["job", "list"]).ok();
    }
    assert_eq!(federation.nodes[0].terminate(), Some(0));
    federation.nodes[0].serve();
    federation.nodes[0].wait_for_session();
    let job = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&job);
    // A token from before the rotation identifies the retired authority, so the agency needs a new token.
    let late = Node::new("late", &root);
    late.try_enrol(&federation.aggregator.url(), &old_token).refused(&["authority"]);
    late.enrol(&federation.aggregator);
    assert_eq!(NodeCredentials::load(late.dir()).unwrap().authorities().unwrap().len(), 1);
}
