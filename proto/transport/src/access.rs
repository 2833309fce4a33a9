//! Access control for gRPC calls: one table of permissions, and the middleware that enforces it.
//!
//! The middleware runs before every service and denies by default, so a new call is unreachable until it is added to
//! the table.

use std::convert::Infallible;
use std::task::{Context, Poll};

use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::{Code, Status};
use tower::Service;
use tributary_wire::{Member, Role};

use crate::peer::{PeerIdentity, PeerInfo};

/// Kinds of callers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Caller {
    /// A client without a certificate.
    Anonymous,
    /// An agency's node.
    Agency,
    /// A person with a role.
    Person(Role),
}

use Caller::{Agency, Anonymous, Person};
use Role::{Auditor, Operator, Researcher};

const ENROL: &str = "/tributary.v1.Enrolment/Enrol";

/// Every gRPC method with the callers that may use it.
pub const ACCESS: &[(&str, &[Caller])] = &[
    (ENROL, &[Anonymous, Agency, Person(Operator), Person(Researcher), Person(Auditor)]),
    ("/tributary.v1.Federation/Session", &[Agency]),
    (
        "/tributary.v1.Membership/Renew",
        &[Agency, Person(Operator), Person(Researcher), Person(Auditor)],
    ),
    ("/tributary.v1.Membership/ShowRoster", &[Agency]),
    // The service reports only the agency's own jobs.
    ("/tributary.v1.Membership/ShowProgress", &[Agency]),
    // The service lists and delivers only the releases to which the agency is entitled.
    ("/tributary.v1.Membership/FollowReleases", &[Agency]),
    ("/tributary.v1.Membership/CollectRelease", &[Agency]),
    ("/tributary.v1.Control/ShowVersion", &[Person(Operator), Person(Researcher), Person(Auditor)]),
    ("/tributary.v1.Control/SubmitJob", &[Person(Operator), Person(Researcher)]),
    ("/tributary.v1.Control/UploadJob", &[Person(Operator), Person(Researcher)]),
    ("/tributary.v1.Control/ListJobs", &[Person(Operator), Person(Researcher), Person(Auditor)]),
    ("/tributary.v1.Control/JobStatus", &[Person(Operator), Person(Researcher), Person(Auditor)]),
    // The service also checks that researchers cancel only their own jobs.
    ("/tributary.v1.Control/CancelJob", &[Person(Operator), Person(Researcher)]),
    (
        "/tributary.v1.Control/ListAgencies",
        &[Person(Operator), Person(Researcher), Person(Auditor)],
    ),
    // The service refuses to issue an enrolment token for the operator role through this call.
    ("/tributary.v1.Control/IssueToken", &[Person(Operator)]),
    ("/tributary.v1.Control/Revoke", &[Person(Operator)]),
    ("/tributary.v1.Control/FetchModel", &[Person(Operator), Person(Researcher)]),
    // Researchers need a query's evidence to compute its answer. The service refuses them the evidence of training
    // jobs.
    (
        "/tributary.v1.Control/FetchEvidence",
        &[Person(Operator), Person(Researcher), Person(Auditor)],
    ),
    // `ArrangeJob` changes a job's place in the queue. Researchers may change only their own jobs, and may not move
    // them ahead of other users' jobs.
    ("/tributary.v1.Control/ArrangeJob", &[Person(Operator), Person(Researcher)]),
    (
        "/tributary.v1.Control/SearchCatalogue",
        &[Person(Operator), Person(Researcher), Person(Auditor)],
    ),
    ("/tributary.v1.Control/RequestAccess", &[Person(Operator), Person(Researcher)]),
    ("/tributary.v1.Control/ListStudies", &[Person(Operator), Person(Researcher), Person(Auditor)]),
    // The service also checks that researchers close only their own studies.
    ("/tributary.v1.Control/CloseStudy", &[Person(Operator), Person(Researcher)]),
    ("/tributary.v1.Control/ShowLineage", &[Person(Operator), Person(Researcher), Person(Auditor)]),
    ("/tributary.v1.Control/FetchRelease", &[Person(Operator), Person(Researcher)]),
    // The portal shows only the pages that the caller's role may see.
    ("/tributary.v1.Control/OpenPortal", &[Person(Operator), Person(Researcher), Person(Auditor)]),
    // The service refuses a waiver of the fairness gate from the user who submitted the job.
    ("/tributary.v1.Control/WaiveModel", &[Person(Operator)]),
    (
        "/tributary.v1.Control/ListReleases",
        &[Person(Operator), Person(Researcher), Person(Auditor)],
    ),
    ("/tributary.v1.Control/RecallModel", &[Person(Operator)]),
    ("/tributary.v1.Control/PromoteModel", &[Person(Operator)]),
    // Researchers see only their own projects, in this call and in all others.
    (
        "/tributary.v1.Control/ListProjects",
        &[Person(Operator), Person(Researcher), Person(Auditor)],
    ),
    ("/tributary.v1.Control/ChangeProject", &[Person(Operator)]),
    // Callers see only their own notifications. Auditors submit nothing, so they have none.
    ("/tributary.v1.Control/Notifications", &[Person(Operator), Person(Researcher)]),
];

impl Caller {
    /// Classifies a peer by its identity.
    pub fn from_identity(identity: &PeerIdentity) -> Self {
        match identity {
            PeerIdentity::Anonymous => Self::Anonymous,
            PeerIdentity::Member(Member::Agency(_)) => Self::Agency,
            PeerIdentity::Member(Member::Person(role, _)) => Self::Person(*role),
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Anonymous => "anybody",
            Self::Agency => "an agency",
            Self::Person(Operator) => "an operator",
            Self::Person(Researcher) => "a researcher",
            Self::Person(Auditor) => "an auditor",
        }
    }
}

/// Returns the permitted callers of a method, or `None` if the method is unknown.
pub fn allowed_callers(path: &str) -> Option<&'static [Caller]> {
    ACCESS.iter().find(|(method_path, _)| *method_path == path).map(|(_, callers)| *callers)
}

/// Authorises one call.
///
/// # Errors
/// `UNAUTHENTICATED` for a caller without a certificate where one is needed (or if the request did not arrive through
/// this crate's listener), `PERMISSION_DENIED` for a caller whose role may not use the method, or that has been revoked
/// since it connected.
pub fn authorise(path: &str, peer: Option<&PeerInfo>) -> Result<(), Status> {
    let Some(peer) = peer else {
        return Err(Status::unauthenticated("the connection has no identity"));
    };
    // A revoked member may enrol again with a token.
    if path != ENROL {
        peer.check_not_revoked()?;
    }
    let caller = Caller::from_identity(&peer.identity);
    let call = path.rsplit('/').next().unwrap_or(path);
    let Some(callers) = allowed_callers(path) else {
        // Anonymous callers must not learn which methods exist.
        return Err(match caller {
            Anonymous => needs_certificate(),
            _ => Status::unimplemented(
                "unknown gRPC method; the client may be newer than the aggregator",
            ),
        });
    };
    if callers.contains(&caller) {
        return Ok(());
    }
    if caller == Anonymous {
        return Err(needs_certificate());
    }
    let permitted: Vec<_> = callers.iter().map(|caller| caller.name()).collect();
    Err(Status::permission_denied(format!(
        "{call} may be called only by {}; this certificate belongs to {}, who is {}: ask an operator of the aggregator",
        permitted.join(" or "),
        peer.identity,
        caller.name()
    )))
}

fn needs_certificate() -> Status {
    Status::unauthenticated("this call needs a certificate: enrol this node first")
}

/// Middleware that authorises every call with [`authorise`] and adds the [`PeerIdentity`] to the request's extensions.
#[derive(Debug, Clone)]
pub(crate) struct AccessGate<S>(pub(crate) S);

impl<S> Service<Request<Body>> for AccessGate<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future =
        std::pin::Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(cx)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        let peer = request.extensions().get::<PeerInfo>().cloned();
        if let Err(status) = authorise(request.uri().path(), peer.as_ref()) {
            if status.code() == Code::PermissionDenied {
                let peer = peer.map(|peer| peer.identity.to_string()).unwrap_or_default();
                tracing::warn!(%peer, "{}", status.message());
            }
            return Box::pin(std::future::ready(Ok(status.into_http())));
        }
        if let Some(peer) = peer {
            request.extensions_mut().insert(peer.identity);
        }
        Box::pin(self.0.call(request))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The table has exactly one rule for every method in the schema.
    #[test]
    fn every_call_of_the_schema_has_a_rule() {
        let schema = include_str!("../../wire/proto/tributary.proto");
        let (mut service, mut calls) = ("", Vec::new());
        for line in schema.lines().map(str::trim) {
            if let Some(name) = line.strip_prefix("service ") {
                service = name.trim_end_matches(" {");
            }
            if let Some(call) = line.strip_prefix("rpc ") {
                let call = call.split('(').next().unwrap();
                calls.push(format!("/tributary.v1.{service}/{call}"));
            }
        }
        let paths_with_rules: Vec<_> = ACCESS.iter().map(|(path, _)| (*path).to_owned()).collect();
        assert_eq!(calls, paths_with_rules);
    }

    #[test]
    fn only_enrolment_is_anonymous_and_agencies_may_not_call_the_control_service() {
        for (path, callers) in ACCESS {
            let allows_anonymous = callers.contains(&Anonymous);
            assert_eq!(allows_anonymous, *path == ENROL, "{path}");
            if path.contains(".Control/") {
                assert!(!callers.contains(&Agency), "{path}");
                assert!(callers.contains(&Person(Operator)), "{path}");
            }
        }
        assert_eq!(allowed_callers("/tributary.v1.Federation/Session"), Some(&[Agency][..]));
        assert_eq!(allowed_callers("/tributary.v1.Control/Anything"), None);
    }
}
