//! Checks that the aggregator's HTTP clients for S3, the token service (STS), single sign-on and webhooks select their
//! proxy by the same rules as a node's connection to the aggregator. The hosts are in the reserved domain `invalid`,
//! and the proxy is a mock that refuses every tunnel.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::process::Command;
use std::sync::mpsc;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;

#[test]
fn every_http_client_in_the_aggregator_prefers_https_proxy_to_all_proxy() {
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = proxy.local_addr().unwrap();
    let (sender, tunnels) = mpsc::channel();
    std::thread::spawn(move || {
        for mut stream in proxy.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            let _ = sender.send(head.join("\n"));
            let _ = stream.write_all(b"HTTP/1.1 403 Forbidden\r\n\r\n");
        }
    });
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path().join("a");
    let run = |words: &str| {
        let mut command = Command::new(binaries::path(Program::Aggregator));
        command.args(words.split(' ')).env_clear().env("TRIBUTARY_AGGREGATOR_DIR", &dir).envs([
            ("HTTPS_PROXY", address.to_string()),
            ("ALL_PROXY", format!("socks5://{address}")),
            ("NO_PROXY", "other.invalid, 10.0.0.0/8".to_owned()),
            ("AWS_ACCESS_KEY_ID", "made-up".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "made-up".to_owned()),
        ]);
        call(&mut command)
    };
    run("init --listen 127.0.0.1:7443").ok();
    fs::write(dir.join("token"), "made.up").unwrap();
    let bucket = "[store]\nobjects = 's3://b/p'\nobjects_endpoint = 'https://s3.invalid'";
    let role = "objects_role_arn = 'r'\nobjects_token_file = 'token'\nobjects_sts_endpoint = 'https://sts.invalid'";
    let sign_in = "[portal]\nlisten = '127.0.0.1:8443'\n\
                   [sign_in]\nissuer = 'https://login.invalid'\nclient = 'c'\nroles = { a = 'auditor' }";
    for (section, words, host) in [
        (bucket, "check-config", "s3"),
        (&format!("{bucket}\n{role}"), "check-config", "sts"),
        (sign_in, "check-config", "login"),
        ("[[follow]]\nto = 'https://hook.invalid'", "follow test", "hook"),
    ] {
        let settings = format!("listen = '127.0.0.1:0'\nhosts = ['127.0.0.1']\n{section}\n");
        fs::write(dir.join("aggregator.toml"), settings).unwrap();
        let outcome = run(words);
        let requests: Vec<_> = tunnels.try_iter().collect();
        let expected = format!("CONNECT {host}.invalid:443 ");
        assert!(
            !requests.is_empty() && requests.iter().all(|head| head.starts_with(&expected)),
            "{host}: {requests:?} {outcome:?}"
        );
    }
}
