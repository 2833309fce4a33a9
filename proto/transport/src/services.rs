//! The gRPC services and clients, with their message size limits. [`crate::access`] handles authorisation.

/// Generated from `proto/wire/proto/tributary.proto` by the program in `proto/wire/generate/`; never edited by hand.
#[allow(missing_docs, unused_qualifications, clippy::all)]
pub mod v1 {
    include!("gen/tributary.v1.rs");
}

use std::sync::Arc;

use tonic::service::interceptor::InterceptedService;
use tonic::service::{Interceptor, Routes};
use tonic::transport::Channel;
use tributary_wire::limits::MAX_MESSAGE_BYTES;
use v1::control_client::ControlClient;
use v1::control_server::{Control, ControlServer};
use v1::enrolment_client::EnrolmentClient;
use v1::enrolment_server::{Enrolment, EnrolmentServer};
use v1::federation_client::FederationClient;
use v1::membership_client::MembershipClient;
use v1::membership_server::{Membership, MembershipServer};

use crate::sessions::{Federation, FederationServer};

/// Sets the maximum message size, for both directions, on a generated service or client.
macro_rules! limited {
    ($service:expr) => {
        $service
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    };
}

/// Returns the routes of the enrolment and federation services, which every node needs. [`crate::serve`] wraps them in
/// the authorisation middleware of [`crate::access`]. Both services are limited to [`MAX_MESSAGE_BYTES`] per message.
pub fn routes(enrolment: impl Enrolment, federation: impl Federation) -> Routes {
    Routes::new(limited!(EnrolmentServer::new(enrolment)))
        .add_service(FederationServer(Arc::new(federation)))
}

/// Adds the membership service, for certificate renewal, and the control service, for users.
pub fn with_control(routes: Routes, membership: impl Membership, control: impl Control) -> Routes {
    routes
        .add_service(limited!(MembershipServer::new(membership)))
        .add_service(limited!(ControlServer::new(control)))
}

/// Returns the control service alone, for callers that authenticate without a certificate. `interceptor` must put the
/// caller's identity into the request's extensions.
pub fn control_server<I: Interceptor>(
    control: impl Control,
    interceptor: I,
) -> InterceptedService<ControlServer<impl Control>, I> {
    InterceptedService::new(limited!(ControlServer::new(control)), interceptor)
}

/// Returns a client of the membership service that limits the size of incoming messages.
pub fn membership_client(channel: Channel) -> MembershipClient<Channel> {
    MembershipClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// Returns a client of the control service that limits the size of incoming messages. `interceptor` may add the
/// caller's identity to the request's metadata.
pub fn control_client<I: Interceptor>(
    channel: Channel,
    interceptor: I,
) -> ControlClient<InterceptedService<Channel, I>> {
    ControlClient::with_interceptor(channel, interceptor)
        .max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// Returns a client of the enrolment service that limits the size of incoming messages.
pub fn enrolment_client(channel: Channel) -> EnrolmentClient<Channel> {
    EnrolmentClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}

/// Returns a client of the federation service that limits the size of incoming messages. Outgoing messages are limited
/// only by the server, whose error states the size and the limit. A client-side limit on outgoing messages would
/// surface as an unexplained HTTP/2 reset.
pub fn federation_client(channel: Channel) -> FederationClient<Channel> {
    FederationClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES)
}
