//! Tests every method with every kind of caller against the access table.

#![allow(clippy::unwrap_used, clippy::panic, missing_docs)]

use crate::common;

use std::time::SystemTime;

use common::*;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tributary_transport::access::{ACCESS, Caller};
use tributary_transport::*;

/// Calls the gRPC method at `path` with an empty message, regardless of the method's request type.
async fn call(channel: Channel, path: &'static str) -> Status {
    let mut grpc = Grpc::new(channel);
    grpc.ready().await.unwrap();
    let codec = tonic_prost::ProstCodec::<(), ()>::default();
    let request = Request::new(tokio_stream::iter([()]));
    match grpc.streaming(request, PathAndQuery::from_static(path), codec).await {
        Ok(mut responses) => match responses.get_mut().message().await {
            Ok(_) => Status::ok("answered"),
            Err(status) => status,
        },
        Err(status) => status,
    }
}

fn credentials(server: &TestServer, member: &str) -> NodeCredentials {
    let request = CertificateRequest::generate().unwrap();
    let member: Member = member.parse().unwrap();
    let chain_pem =
        server.ca.issue_member(&request.request_der, &member, HOUR, SystemTime::now()).unwrap();
    let ca_pem = server.ca.certificate_pem().to_owned();
    NodeCredentials { ca_pem, chain_pem, key_pem: request.key_pem }
}

async fn channel(server: &TestServer, caller: Caller) -> Channel {
    let options = ClientOptions::default();
    let member = match caller {
        Caller::Anonymous => {
            let ca = server.ca.fingerprint();
            return connect_for_enrolment(&server.endpoint, ca, &options).await.unwrap();
        }
        Caller::Agency => "north".to_owned(),
        Caller::Person(role) => format!("{role}/ada"),
    };
    connect(&server.endpoint, &credentials(server, &member), &options).await.unwrap()
}

#[tokio::test]
async fn access_table_is_enforced_for_every_method_and_caller() {
    let server = TestServer::start().await;
    let mut callers = vec![Caller::Anonymous, Caller::Agency];
    callers.extend(Role::ALL.map(Caller::Person));
    let (mut permitted, mut refused) = (0, 0);
    for caller in callers {
        for (path, allowed) in ACCESS {
            let status = call(channel(&server, caller).await, path).await;
            if allowed.contains(&caller) {
                // The stub control service returns `DataLoss` to show that it was reached; the other services reject
                // the empty message.
                let reached = matches!(
                    status.code(),
                    Code::DataLoss | Code::Ok | Code::InvalidArgument | Code::Internal
                );
                assert!(reached, "{caller:?} {path}: {status}");
                permitted += 1;
            } else {
                let expected = match caller {
                    Caller::Anonymous => Code::Unauthenticated,
                    _ => Code::PermissionDenied,
                };
                assert_eq!(status.code(), expected, "{caller:?} {path}: {status}");
                refused += 1;
            }
        }
    }
    // 33 methods times 5 kinds of caller. Update the totals when a permission is added to `ACCESS` or removed.
    assert_eq!((permitted, refused), (71, 94));
}

#[tokio::test]
async fn method_missing_from_the_access_table_is_denied() {
    let server = TestServer::start().await;
    let path = "/tributary.v1.Control/Reboot";
    let operator = Caller::Person(Role::Operator);
    let status = call(channel(&server, operator).await, path).await;
    assert_eq!(status.code(), Code::Unimplemented, "{status}");
    let status = call(channel(&server, Caller::Anonymous).await, path).await;
    assert_eq!(status.code(), Code::Unauthenticated, "{status}");
}

#[tokio::test]
async fn permission_error_names_the_required_role_and_remedy() {
    let server = TestServer::start().await;
    let researcher = Caller::Person(Role::Researcher);
    let path = "/tributary.v1.Control/Revoke";
    let status = call(channel(&server, researcher).await, path).await;
    for words in ["Revoke may be called only by an operator", "researcher/ada", "ask an operator"] {
        assert!(status.message().contains(words), "{status}");
    }
}

#[tokio::test]
async fn a_member_has_a_bounded_number_of_connections() {
    let limits = ServerOptions { max_connections_per_member: 2, ..short_timeouts() };
    let server =
        TestServer::start_with(new_test_ca(), SystemTime::now(), &["127.0.0.1"], limits).await;
    let mut first = Session::open(server.connect("north").await).await.unwrap();
    let second = Session::open(server.connect("north").await).await.unwrap();
    let limit_error = server.connection_error(&server.agency_credentials("north")).await;
    assert_eq!(limit_error, TransportError::Closed { endpoint: server.address() });
    // Other members are unaffected, and a released connection slot can be reused.
    Session::open(server.connect("south").await).await.unwrap();
    first.receive().await.unwrap();
    drop(second);
    let reconnect = async {
        let (node, options) = (server.agency_credentials("north"), ClientOptions::default());
        while connect(&server.endpoint, &node, &options).await.is_err() {
            tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, reconnect)
        .await
        .expect("the connection slot was not released");
}

#[tokio::test]
async fn revoked_user_certificate_is_rejected_but_a_new_one_is_accepted() {
    let server = TestServer::start().await;
    let ada = credentials(&server, "auditor/ada");
    let options = ClientOptions::default();
    let channel = connect(&server.endpoint, &ada, &options).await.unwrap();
    // `DataLoss` shows that a call was authorised and reached the stub control service.
    let path = "/tributary.v1.Control/FetchEvidence";
    assert_eq!(call(channel, path).await.code(), Code::DataLoss);
    // Revoke only this certificate's key, not the user's name.
    let refused = RevocationSet {
        keys: [ada.certificate().unwrap().key.0].into(),
        ..RevocationSet::default()
    };
    server.revocations.replace(refused);
    let error = server.connection_error(&ada).await;
    assert_eq!(error, TransportError::Revoked { endpoint: server.address() });
    // The same user can connect with a new certificate.
    let new_credentials = credentials(&server, "auditor/ada");
    let channel = connect(&server.endpoint, &new_credentials, &options).await.unwrap();
    assert_eq!(call(channel, path).await.code(), Code::DataLoss);
}
