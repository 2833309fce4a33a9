//! Tests of invalid enrolment tokens and of repeated set-up.

use std::fs;
use std::path::Path;

use tributary_tests::lossy::{LossyRelay, ProxyRule};
use tributary_tests::{Aggregator, Node, SHORT_TIMEOUT, contents};

#[test]
fn only_a_fresh_token_of_this_aggregator_enrols() {
    let root = tempfile::tempdir().unwrap();
    let mut aggregator = Aggregator::init(root.path());
    aggregator.serve();
    let url = aggregator.url();
    let north = Node::new("north", root.path());
    let token = aggregator.token("north");
    north.try_enrol(&url, &token).ok();

    let second = Node::new("second", root.path());
    second.try_enrol(&url, &token).refused(&["used already", "new one"]);
    second.try_enrol(&url, &token[..token.len() - 3]).refused(&["damaged", "copy it again"]);
    // The error names the prefix with which every valid token begins.
    second.try_enrol(&url, "hunter2").refused(&["trb1_"]);

    // Another aggregator's token pins another certificate authority. The node detects this before sending the token,
    // which therefore stays valid.
    let other_root = tempfile::tempdir().unwrap();
    let mut other = Aggregator::init(other_root.path());
    other.serve();
    let foreign = other.token("second");
    second.try_enrol(&url, &foreign).refused(&["authority", "token is for another aggregator"]);
    second.try_enrol(&other.url(), &foreign).ok();

    // After a failed enrolment, the same data directory can still be enrolled with a valid token.
    let third = Node::new("third", root.path());
    third.try_enrol(&url, "hunter2").refused(&[]);
    third.enrol(&aggregator);
    let list = aggregator.call(&["node", "list"]).ok();
    assert_eq!(list.lines().count(), 2, "{list}");
    assert!(list.contains("north") && list.contains("third"), "{list}");
}

#[test]
fn enrolment_detects_the_portal_port_and_protects_the_proxy_password() {
    let root = tempfile::tempdir().unwrap();
    let mut aggregator = Aggregator::init(root.path());
    let portal_address = tributary_launcher::free_address().unwrap();
    let self_signed = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let file = |name: &str| aggregator.dir().join(name);
    fs::write(file("pages.pem"), self_signed.cert.pem()).unwrap();
    fs::write(file("pages-key.pem"), self_signed.signing_key.serialize_pem()).unwrap();
    let portal = format!(
        "listen = \"{portal_address}\"\ncertificate = \"pages.pem\"\nkey = \"pages-key.pem\""
    );
    let text = fs::read_to_string(file("aggregator.toml")).unwrap();
    fs::write(file("aggregator.toml"), format!("{text}\n[portal]\n{portal}\n")).unwrap();
    #[cfg(unix)]
    set_mode(&file("pages-key.pem"), 0o600);
    aggregator.serve();
    // Enrolling at the portal's port fails with an error that names 7443, the default port for nodes.
    let (north, token) = (Node::new("north", root.path()), aggregator.token("north"));
    north
        .try_enrol(&format!("https://{portal_address}"), &token)
        .refused(&["port serves web pages", "7443"]);

    // The credentials are `user:pass` in Base64. Enrolment stores them in `node.toml`, which must therefore be readable
    // only by the file's owner.
    let proxy = LossyRelay::proxy(ProxyRule { authorization: Some("Basic dXNlcjpwYXNz".into()) });
    let (proxy_url, token_file) =
        (format!("http://user:pass@{}", proxy.address()), root.path().join("token"));
    fs::write(&token_file, token).unwrap();
    let url = aggregator.url();
    let enrol = ["enrol", "--aggregator", &url, "--proxy", &proxy_url, "--token-file"];
    north.call(&[&enrol[..], &[token_file.to_str().unwrap()]].concat()).ok();
    #[cfg(unix)]
    assert_eq!(mode(&north.dir().join("node.toml")), 0o600);
}

#[cfg(unix)]
fn mode(path: &Path) -> u32 {
    use std::os::unix::fs::PermissionsExt;
    fs::metadata(path).unwrap().permissions().mode() & 0o777
}

#[cfg(unix)]
fn set_mode(path: &Path, mode: u32) {
    use std::os::unix::fs::PermissionsExt;
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
}

/// Checks that `enrol` and `init` can be repeated with `--settings`: they apply valid settings and change nothing else.
fn check_rerun_changes_only_settings(aggregator: &Aggregator, node: &Node, root: &Path) {
    let file = root.join("settings.toml");
    let path = file.to_str().unwrap();
    let read = |dir: &Path, name: &str| fs::read_to_string(dir.join(name)).unwrap();
    let url = aggregator.url();
    // The token file is deliberately missing, to check that an enrolled node needs no token.
    let enrol = ["enrol", "--aggregator", &url, "--token-file", "gone", "--settings", path];
    let before = contents(node.dir());
    // `thread` is a misspelling of `threads`, and `agency` can be set only by enrolment.
    for (invalid_settings, expected_word) in
        [("thread = 1", "thread"), ("agency = \"south\"", "enrolment")]
    {
        fs::write(&file, invalid_settings).unwrap();
        node.call(&enrol).refused(&[path, expected_word]);
        // The settings are validated before the token.
        Node::new("unenrolled", root).call(&enrol).refused(&[path, expected_word]);
        assert_eq!(contents(node.dir()), before);
    }
    let fingerprints = node.call(&["fingerprint"]).ok();
    fs::write(&file, "threads = 3").unwrap();
    node.call(&enrol).ok();
    assert!(read(node.dir(), "node.toml").ends_with("threads = 3"));
    assert_eq!(node.call(&["fingerprint"]).ok(), fingerprints);

    let (dir, init) = (aggregator.dir(), ["init", "--settings", path]);
    let (old, key) = (read(dir, "aggregator.toml"), read(dir, "ca-key.pem"));
    aggregator.call(&init).refused(&[path, "threads"]);
    assert_eq!(read(dir, "aggregator.toml"), old);
    let new = format!("# Given.\n{old}");
    fs::write(&file, &new).unwrap();
    aggregator.call(&init).ok();
    assert_eq!((read(dir, "aggregator.toml"), read(dir, "ca-key.pem")), (new, key));
}

#[test]
fn setting_up_twice_changes_nothing() {
    let root = tempfile::tempdir().unwrap();
    let mut aggregator = Aggregator::init(root.path());
    let before = contents(aggregator.dir());
    let again = ["init", "--listen", "127.0.0.1:1"];
    aggregator.call(&again).refused(&["already", "nothing was changed"]);
    assert_eq!(contents(aggregator.dir()), before);

    aggregator.serve();
    let node = Node::new("north", root.path());
    node.enrol(&aggregator);
    let before = contents(node.dir());
    let token = aggregator.token("north");
    node.try_enrol(&aggregator.url(), &token).refused(&["already enrolled", "nothing was changed"]);
    assert_eq!(contents(node.dir()), before);
    check_rerun_changes_only_settings(&aggregator, &node, root.path());
    // The rejected enrolment did not consume the token.
    Node::new("fresh", root.path()).try_enrol(&aggregator.url(), &token).ok();
    // The enrolment from `fresh` replaced north's signing key, so the aggregator's operator must be warned.
    let warning = "north was enrolled already, and has another signing key now";
    aggregator.process().wait_for_log(warning, SHORT_TIMEOUT);
}
