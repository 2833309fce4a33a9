//! Checks the aggregator's TLS settings with an independent implementation, `openssl s_client`.

use std::io::Write;
use std::process::{Command, Stdio};

use tributary_tests::Aggregator;

/// Returns whether `openssl s_client` connected, and its output, or `None` if openssl is not installed.
fn s_client(aggregator: &Aggregator, args: &[&str]) -> Option<(bool, String)> {
    let ca = aggregator.dir().join("ca.pem");
    let mut command = Command::new("openssl");
    command.args(["s_client", "-connect", &aggregator.address().to_string(), "-verify", "3"]);
    command.arg("-verify_return_error").arg("-CAfile").arg(ca).args(["-alpn", "h2"]).args(args);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = match command.spawn() {
        Ok(child) => child,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
        Err(error) => panic!("openssl: {error}"),
    };
    // `Q` makes `s_client` close the connection.
    child.stdin.take().unwrap().write_all(b"Q\n").unwrap();
    let output = child.wait_with_output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let transcript = format!("{}{}", text(&output.stdout), text(&output.stderr));
    Some((output.status.success(), transcript))
}

#[test]
fn tls_1_3_alone_with_a_post_quantum_key_exchange() {
    let root = tempfile::tempdir().unwrap();
    let mut aggregator = Aggregator::init(root.path());
    aggregator.serve();
    let Some((is_connected, transcript)) = s_client(&aggregator, &["-tls1_3"]) else {
        println!("skipped: there is no openssl");
        return;
    };
    // Positive control: the client connects, verifies the chain and negotiates HTTP/2.
    assert!(is_connected && transcript.contains("Verify return code: 0 (ok)"), "{transcript}");
    assert!(
        transcript.contains("TLSv1.3") && transcript.contains("ALPN protocol: h2"),
        "{transcript}"
    );
    for older in ["-tls1_2", "-tls1_1"] {
        let (is_connected, transcript) = s_client(&aggregator, &[older]).unwrap();
        assert!(!is_connected, "{older}: {transcript}");
    }
    let (_, transcript) = s_client(&aggregator, &["-tls1_2"]).unwrap();
    assert!(
        transcript.contains("alert protocol version"),
        "the refusal must come from the server: {transcript}"
    );

    let hybrid = s_client(&aggregator, &["-tls1_3", "-groups", "X25519MLKEM768"]).unwrap();
    match hybrid {
        (true, transcript) => assert!(transcript.contains("X25519MLKEM768"), "{transcript}"),
        // OpenSSL before 3.5 does not know the key exchange group X25519MLKEM768 and does not connect.
        (false, transcript)
            if transcript.contains("group") && !transcript.contains("CONNECTED") =>
        {
            println!("skipped: this openssl does not know X25519MLKEM768");
        }
        (false, transcript) => panic!("{transcript}"),
    }
}
