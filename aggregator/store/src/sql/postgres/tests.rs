//! Tests of connections to real PostgreSQL servers: rotated passwords, certificates, several hosts, and set-up without
//! a superuser.

use std::fs;
use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tributary_launcher::Postgres;

use super::Server;
use crate::testing::KEY;
use crate::{FailureCause, Store};

/// Starts a server that also listens on the loopback interface, and returns it with its port.
fn start_tcp_server() -> Option<(Postgres, u16)> {
    let port = tributary_launcher::free_address().unwrap().port();
    // The Unix socket's name contains the port, so `Postgres::sql` cannot reach this server. Use `run_sql` instead.
    let settings = format!("listen_addresses = '127.0.0.1'\nport = {port}");
    Some((Postgres::start_with(&settings).unwrap()?, port))
}

/// Runs each statement in its own transaction, all in one session that logs in as the superuser.
fn run_sql(postgres: &Postgres, port: u16, statements: &[&str]) {
    let mut psql = postgres.psql(&postgres.path(""), port, "postgres");
    let output =
        psql.args(statements.iter().flat_map(|statement| ["-c", statement])).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Replaces files of the server's data directory, and restarts the server.
fn restart_with(postgres: &Postgres, files: &[(&str, &str)]) {
    postgres.stop().unwrap();
    for (name, text) in files {
        let path = postgres.path(&format!("data/{name}"));
        write_secret(&path, text);
        Postgres::chown_to_server_user(&path).unwrap();
    }
    postgres.resume().unwrap();
}

fn write_secret(path: &Path, text: &str) {
    tributary_files::save(path, text.as_bytes(), true).unwrap();
}

fn certificate_parameters(common_name: &str, host: &str, is_ca: bool) -> CertificateParams {
    let mut parameters = CertificateParams::new([host.to_owned()]).unwrap();
    parameters.distinguished_name.push(DnType::CommonName, common_name);
    if is_ca {
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    parameters
}

#[tokio::test]
async fn documented_setup_needs_no_superuser_and_survives_password_rotation() {
    let Some((postgres, port)) = start_tcp_server() else { return };
    let guide = include_str!("../../../../../docs/central/scale.md");
    let set_up = guide.split("```sql\n").nth(1).unwrap().split("```").next().unwrap();
    let administrator =
        ["CREATE ROLE admin CREATEDB CREATEROLE", "SET SESSION AUTHORIZATION admin"];
    run_sql(&postgres, port, &Vec::from_iter(administrator.into_iter().chain(set_up.lines())));
    let rules = "local all all trust\nhost all all 127.0.0.1/32 scram-sha-256\n";
    restart_with(&postgres, &[("pg_hba.conf", rules)]);

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("password");
    // `PASSWORD` is the placeholder password in the guide's SQL statements.
    write_secret(&file, "PASSWORD\n");
    let server =
        Server::parse(&format!("postgres://tributary@127.0.0.1:{port}/tributary")).unwrap();
    let store =
        Store::create(&server.with_password_file(file.clone()), dir.path(), &KEY).await.unwrap();
    let disconnect =
        "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'tributary'";
    run_sql(&postgres, port, &["ALTER ROLE tributary PASSWORD 'hunter2'", disconnect]);
    let error = store.clock().await.unwrap_err().to_string();
    // 28P01 is PostgreSQL's error code for an invalid password.
    assert!(error.contains("28P01") && error.contains("password_file"), "{error}");
    fs::remove_file(&file).unwrap();
    let error = store.clock().await.unwrap_err();
    assert!(
        error.failure_cause().is_temporary() && error.to_string().contains(file.to_str().unwrap()),
        "{error}"
    );
    write_secret(&file, "hunter2");
    store.clock().await.unwrap();
}

#[tokio::test]
async fn a_client_certificate_replaces_the_password_and_certificate_errors_name_the_remedy() {
    let Some((postgres, port)) = start_tcp_server() else { return };
    let key = || KeyPair::generate().unwrap();
    let authority =
        CertifiedIssuer::self_signed(certificate_parameters("ca", "127.0.0.1", true), key())
            .unwrap();
    let issue = |name: &str, host: &str| {
        let key_pair = key();
        (
            certificate_parameters(name, host, false)
                .signed_by(&key_pair, &authority)
                .unwrap()
                .pem(),
            key_pair.serialize_pem(),
        )
    };
    let install_server_certificate = |(certificate, key): (String, String)| {
        restart_with(
            &postgres,
            &[
                ("server.crt", &certificate),
                ("server.key", &key),
                ("ca.pem", &authority.pem()),
                ("postgresql.auto.conf", "ssl = on\nssl_ca_file = 'ca.pem'\n"),
                ("pg_hba.conf", "hostssl all all 127.0.0.1/32 cert\n"),
            ],
        );
    };
    let dir = tempfile::tempdir().unwrap();
    let [ca, client_cert, client_key] = ["ca", "cert", "key"].map(|name| dir.path().join(name));
    let install_client_certificate = |(certificate, key): (String, String)| {
        write_secret(&client_cert, &certificate);
        write_secret(&client_key, &key);
    };
    write_secret(&ca, &authority.pem());
    let plain = Server::parse(&format!("postgres://owner@127.0.0.1:{port}/postgres")).unwrap();
    let with_client_certificate =
        plain.clone().with_client_certificate(client_cert.clone(), client_key.clone());
    let with_certificate_and_ca = with_client_certificate.clone().with_authority(ca.clone());
    let expect_refusal = async |server: &Server, expected_text: &str| {
        let error = Store::create(server, dir.path(), &KEY).await.unwrap_err();
        assert_eq!(error.failure_cause(), FailureCause::Refused, "{error}");
        // `Other(` would indicate that the message contains the TLS library's raw debug output.
        assert!(
            error.to_string().contains(expected_text) && !error.to_string().contains("Other("),
            "{error}"
        );
    };

    install_server_certificate(issue("db", "127.0.0.1"));
    install_client_certificate((issue("owner", "client").0, key().serialize_pem()));
    expect_refusal(&with_certificate_and_ca, "key does not belong").await;
    install_client_certificate(issue("owner", "client"));
    expect_refusal(&with_client_certificate, "`ca` names a file").await;
    expect_refusal(&plain.with_authority(ca.clone()), "client certificate").await;
    Store::create(&with_certificate_and_ca, dir.path(), &KEY).await.unwrap().close().await;

    install_server_certificate(issue("db", "db.example.gov"));
    expect_refusal(&with_certificate_and_ca, "not for this host").await;
    install_server_certificate((authority.pem(), authority.key().serialize_pem()));
    expect_refusal(&with_certificate_and_ca, "CA:FALSE").await;
}

#[tokio::test]
async fn of_several_hosts_the_one_that_accepts_writes_is_used() {
    let (Some(first), Some(second)) = (Postgres::start().unwrap(), Postgres::start().unwrap())
    else {
        return;
    };
    let [first_socket, second_socket] =
        [&first, &second].map(|server| server.path("").display().to_string());
    let dir = tempfile::tempdir().unwrap();
    let both = Server::parse(&format!(
        "postgres:///postgres?user=owner&host={second_socket},{first_socket}"
    ))
    .unwrap();
    let only_first =
        Server::parse(&format!("postgres:///postgres?user=owner&host={first_socket}")).unwrap();
    Store::create(&only_first, dir.path(), &KEY).await.unwrap().close().await;

    // The second server becomes a streaming standby of the first.
    second.stop().unwrap();
    fs::remove_dir_all(second.path("data")).unwrap();
    first.back_up_as_standby(&second).unwrap();
    second.resume().unwrap();
    let store = Store::connect(&both, dir.path(), &KEY).await.unwrap();
    store.put_token(&[1; 32], "nih", 100).await.unwrap();

    first.stop().unwrap();
    let error = store.put_token(&[2; 32], "va", 100).await.unwrap_err();
    assert_eq!(error.failure_cause(), FailureCause::Unreachable, "{error}");
    assert!(error.to_string().contains("read-only standby"), "{error}");
    second.sql("postgres", "SELECT pg_promote()").unwrap();
    store.put_token(&[2; 32], "va", 100).await.unwrap();
}
