//! Tests of credentials, encryption and error responses, against local mocks of S3 and the AWS Security Token Service
//! (STS) that follow their API references.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver};

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::web_identity::RoleSession;
use super::*;

const NAMES: SettingNames =
    SettingNames { section: "[store]", location: "objects", prefix: "objects_" };

/// A request's headers, with its first line under `request` and its body under `body`.
type Request = BTreeMap<String, String>;

/// Starts a mock server that sends these responses in order, one per request. Returns its address and a channel of the
/// received requests.
fn start_mock_server(answers: Vec<(u16, String)>) -> (String, Receiver<Request>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", listener.local_addr().unwrap());
    let (sender, requests) = mpsc::channel();
    std::thread::spawn(move || {
        for (status, answer) in answers {
            let mut stream = BufReader::new(listener.accept().unwrap().0);
            let mut lines = (&mut stream).lines().map(Result::unwrap).take_while(|l| !l.is_empty());
            let mut request = Request::from([("request".to_owned(), lines.next().unwrap())]);
            request.extend(lines.map(|line| {
                let (name, value) = line.split_once(": ").unwrap();
                (name.to_lowercase(), value.to_owned())
            }));
            let mut body = vec![0; request.get("content-length").map_or(0, |n| n.parse().unwrap())];
            stream.read_exact(&mut body).unwrap();
            request.insert("body".to_owned(), String::from_utf8(body).unwrap());
            let _ = sender.send(request);
            let head = format!("HTTP/1.1 {status} X\r\nETag: \"1\"\r\nConnection: close");
            let response = format!("{head}\r\nContent-Length: {}\r\n\r\n{answer}", answer.len());
            stream.get_mut().write_all(response.as_bytes()).unwrap();
        }
    });
    (address, requests)
}

fn success_response() -> (u16, String) {
    (200, String::new())
}

/// Returns an error response whose body includes the secret `hunter2`, which error messages must not repeat.
fn error_response(status: u16, code: &str) -> (u16, String) {
    (status, format!("<Error><Code>{code}</Code><Token-0>hunter2</Token-0></Error>"))
}

fn role_credentials(key: &str, expires_at: OffsetDateTime) -> (u16, String) {
    let expiration = expires_at.format(&Rfc3339).unwrap();
    let body = format!(
        "<AssumeRoleWithWebIdentityResponse xmlns=\"https://sts.amazonaws.com/doc/2011-06-15/\">\
         <AssumeRoleWithWebIdentityResult><Credentials><SessionToken>\n {key}-token/+=\n</SessionToken>\
         <SecretAccessKey>secret</SecretAccessKey><Expiration>{expiration}</Expiration><AccessKeyId>{key}</AccessKeyId>\
         </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
    );
    (200, body)
}

fn access(endpoint: &str, credentials: CredentialSource) -> BucketAccess {
    let (endpoint, region) = (Some(endpoint.to_owned()), "us-east-1".to_owned());
    BucketAccess { endpoint, region, authorities: None, credentials, encryption: None }
}

fn fixed_credentials() -> CredentialSource {
    Credentials { key: "k".into(), secret: "s".to_owned().into(), token: None }.into()
}

fn identity(endpoint: String, token_file: PathBuf) -> WebIdentity {
    std::fs::write(&token_file, "first.jwt\n").unwrap();
    let role_arn = "arn:aws:iam::123456789012:role/tributary".to_owned();
    WebIdentity { endpoint, role_arn, session_name: "test".into(), token_file }
}

#[tokio::test]
async fn a_rewritten_credentials_file_applies_to_the_next_request() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("credentials");
    let write = |text: &str| tributary_files::save(&file, text.as_bytes(), true).unwrap();
    let profile = |key: &str| {
        format!(
            "[default]\naws_access_key_id = {key}\nAWS_SECRET_ACCESS_KEY=hunter2=\naws_session_token = {key}-token\n"
        )
    };
    let (endpoint, requests) =
        start_mock_server(vec![error_response(400, "ExpiredToken"), success_response()]);
    write(&profile("old"));
    let source = CredentialSource::File(file.clone());
    let bucket = Bucket::new("s3://b/p", access(&endpoint, source), NAMES).unwrap();
    let BucketError { cause, text } = bucket.put("a", vec![]).await.unwrap_err();
    assert_eq!(cause, FailureCause::Refused);
    assert!(text.contains("have expired") && text.contains(file.to_str().unwrap()), "{text}");
    assert!(!text.contains("hunter2") && !text.contains("objects_endpoint"), "{text}");
    for (wrong, expected_text) in
        [(profile("a").repeat(2), "one line"), (profile("a\u{e9}"), "one word")]
    {
        write(&wrong);
        assert!(bucket.put("a", vec![]).await.unwrap_err().text.contains(expected_text), "{wrong}");
    }
    write(&profile("new"));
    bucket.put("a", vec![]).await.unwrap();
    let request = requests.iter().last().unwrap();
    assert!(request["authorization"].contains("Credential=new/"), "{request:?}");
    assert_eq!(request["x-amz-security-token"], "new-token");
}

#[tokio::test]
async fn role_credentials_are_cached_until_the_bucket_refuses_them() {
    let dir = tempfile::tempdir().unwrap();
    let expires_at = OffsetDateTime::now_utc() + Duration::from_secs(3600);
    let (sts, exchanges) =
        start_mock_server(["one", "two"].map(|key| role_credentials(key, expires_at)).into());
    let (endpoint, requests) = start_mock_server(vec![
        success_response(),
        error_response(400, "ExpiredToken"),
        success_response(),
    ]);
    let identity = identity(sts, dir.path().join("token"));
    let source = CredentialSource::WebIdentity(identity.clone());
    let bucket = Bucket::new("s3://b/p", access(&endpoint, source), NAMES).unwrap();
    bucket.put("a", vec![]).await.unwrap();
    bucket.put("a", vec![]).await.unwrap_err();
    std::fs::write(&identity.token_file, "second.jwt").unwrap();
    bucket.put("a", vec![]).await.unwrap();
    let tokens: Vec<_> =
        requests.iter().map(|request| request["x-amz-security-token"].clone()).collect();
    assert_eq!(tokens, ["one-token/+=", "one-token/+=", "two-token/+="]);
    for token in ["first.jwt", "second.jwt"] {
        let exchange = exchanges.recv().unwrap();
        assert_eq!(exchange["request"], "POST / HTTP/1.1");
        let form: Request =
            url::form_urlencoded::parse(exchange["body"].as_bytes()).into_owned().collect();
        assert_eq!(form["Action"], "AssumeRoleWithWebIdentity");
        assert_eq!(
            (&form["RoleArn"], form["WebIdentityToken"].as_str()),
            (&identity.role_arn, token)
        );
    }
}

#[tokio::test]
async fn credentials_are_renewed_early_and_outlast_a_failing_token_service_until_they_expire() {
    let dir = tempfile::tempdir().unwrap();
    let minute = |count: u64| OffsetDateTime::UNIX_EPOCH + Duration::from_secs(60 * count);
    let (sts, _) = start_mock_server(vec![
        role_credentials("one", minute(60)),
        error_response(503, "ServiceUnavailable"),
        role_credentials("two", minute(100)),
        error_response(400, "ExpiredTokenException"),
        (200, "<html>".to_owned()),
    ]);
    let session = RoleSession::new(identity(sts, dir.path().join("token")), None).unwrap();
    // Each case is a minute and the expected access key. Renewal is due at minute 30, halfway through the first key's
    // lifetime. The renewal fails at minute 31, is not retried immediately, and succeeds at minute 40.
    for (at, key) in [(0, "one"), (29, "one"), (31, "one"), (31, "one"), (40, "two")] {
        assert_eq!(session.credentials_at(minute(at)).await.unwrap().key_id, key, "minute {at}");
    }
    for expected_text in ["ExpiredTokenException. Check that the token", "no complete credentials"]
    {
        let text = session.credentials_at(minute(101)).await.unwrap_err().text;
        assert!(text.contains(expected_text) && !text.contains("first.jwt"), "{text}");
    }
}

#[tokio::test]
async fn writes_carry_signed_encryption_headers() {
    const HEADER: &str = "x-amz-server-side-encryption";
    for (algorithm, kms_key) in
        [("aws:kms", Some("alias/models")), ("aws:kms", None), ("AES256", None)]
    {
        let (endpoint, requests) = start_mock_server(vec![success_response()]);
        let encryption = Some(Encryption { algorithm, kms_key: kms_key.map(str::to_owned) });
        let access = BucketAccess { encryption, ..access(&endpoint, fixed_credentials()) };
        Bucket::new("s3://b/p", access, NAMES).unwrap().put("a", vec![1]).await.unwrap();
        let request = requests.recv().unwrap();
        assert_eq!(request[HEADER], algorithm);
        assert_eq!(request.get(&format!("{HEADER}-aws-kms-key-id")).map(String::as_str), kms_key);
        assert!(request["authorization"].contains(HEADER));
    }
}

#[tokio::test]
async fn each_refusal_has_a_remedy_and_a_missing_bucket_is_not_reported_as_a_missing_object() {
    for (status, code, remedy) in [
        (404, "NoSuchBucket", "Create the bucket"),
        (403, "RequestTimeTooSkewed", "clock"),
        (301, "PermanentRedirect", "bucket's region"),
        (400, "KMS.DisabledException", "has to be enabled"),
        (403, "InvalidAccessKeyId", "objects_credentials_file"),
        (403, "AccessDenied", "objects_encryption"),
    ] {
        let (endpoint, _) = start_mock_server(vec![error_response(status, code); 4]);
        let bucket =
            Bucket::new("s3://b/p", access(&endpoint, fixed_credentials()), NAMES).unwrap();
        let failures = [
            bucket.read("a").await.unwrap_err(),
            bucket.put("a", vec![]).await.unwrap_err(),
            bucket.delete("a").await.unwrap_err(),
        ];
        let listing = bucket.list("a").await.unwrap_err();
        for BucketError { cause, text } in failures.into_iter().chain([listing]) {
            assert!(cause == FailureCause::Refused && text.contains(code), "{cause:?}: {text}");
            assert!(text.contains(remedy), "{text}");
        }
    }
}

#[tokio::test]
async fn a_write_has_the_checksum_that_object_lock_requires() {
    let (endpoint, requests) = start_mock_server(vec![success_response()]);
    let bucket = Bucket::new("s3://b/p", access(&endpoint, fixed_credentials()), NAMES).unwrap();
    bucket.put("a", vec![]).await.unwrap();
    let request = requests.recv().unwrap();
    assert!(request["request"].starts_with("PUT /b/p/a"), "{request:?}");
    assert_eq!(request["x-amz-checksum-sha256"], "47DEQpj8HBSa+/TImW+5JCeuQeRkm5NMpJWZG3hSuFU=");
}

#[test]
fn only_amazons_fips_endpoints_have_the_bucket_in_the_host_name() {
    for host in
        ["s3-fips.us-gov-west-1.amazonaws.com", "s3-fips.dualstack.us-east-1.amazonaws.com:443/"]
    {
        assert_eq!(
            virtual_host(&format!("https://{host}"), "b"),
            Some(format!("https://b.{host}"))
        );
    }
    for host in
        ["s3.us-east-1.amazonaws.com", "b.s3-fips.us-east-1.amazonaws.com", "s3-fips.example"]
    {
        assert_eq!(virtual_host(&format!("https://{host}"), "b"), None);
    }
}
