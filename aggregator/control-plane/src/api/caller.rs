//! Identifies the caller of the control API: a member by its certificate, or a local user by the system account.

use std::fmt;

use tonic::metadata::{Binary, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};
use tributary_transport::{Member, Role, require_member};

use crate::view::LOCAL;

/// The gRPC metadata key in which a local command states its account.
const ACCOUNT: &str = "account-bin";

/// Maximum length in characters of an account name, including the login user.
const MOST: usize = 200;

/// The caller's account. This extension is present only in requests that arrived through [`crate::api::local`].
#[derive(Debug, Clone)]
pub struct LocalAccount(String);

impl LocalAccount {
    /// Reads the account that a command claims. The claim is trusted because a local command could write the audit log
    /// itself, and the service may be unable to see other processes and their users.
    pub fn of(request: &Request<()>) -> Self {
        let said = request.metadata().get_bin(ACCOUNT).and_then(|said| said.to_bytes().ok());
        let said =
            said.map_or_else(Default::default, |said| String::from_utf8_lossy(&said).into_owned());
        let clean = |c: char| if c.is_control() { ' ' } else { c };
        let name: String = said.chars().take(MOST).map(clean).collect();
        Self(if name.is_empty() { "unknown".to_owned() } else { name })
    }
}

/// An interceptor that adds the account name to local requests. Remote callers are identified by their certificates.
#[derive(Debug, Clone, Default)]
pub struct Named(Option<MetadataValue<Binary>>);

impl Named {
    /// Creates an interceptor with the current system account.
    pub fn here() -> Self {
        Self(Some(MetadataValue::from_bytes(tributary_process::operator().as_bytes())))
    }
}

impl Interceptor for Named {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(account) = &self.0 {
            request.metadata_mut().insert_bin(ACCOUNT, account.clone());
        }
        Ok(request)
    }
}

/// The caller of a control API method.
#[derive(Debug, Clone)]
pub enum Caller {
    /// A local user who can read the data directory, and therefore may do everything.
    Local(LocalAccount),
    /// A remote member. The authorisation layer has already allowed this call.
    Member(Member),
}

impl Caller {
    /// Identifies the caller of a request.
    ///
    /// # Errors
    /// As [`require_member`].
    pub fn of<T>(request: &Request<T>) -> Result<Self, Status> {
        // Only code in this process can set an extension. Tests of other crates name the caller this way.
        if let Some(caller) = request.extensions().get::<Self>() {
            return Ok(caller.clone());
        }
        match request.extensions().get::<LocalAccount>() {
            Some(account) => Ok(Self::Local(account.clone())),
            None => Ok(Self::Member(require_member(request)?.0)),
        }
    }

    /// Returns the member, or `None` for a local caller.
    pub fn member(&self) -> Option<&Member> {
        match self {
            Self::Local(_) => None,
            Self::Member(member) => Some(member),
        }
    }

    /// Returns the member if the caller may cancel and rearrange only their own jobs, and `None` if there is no
    /// restriction.
    pub fn own_only(&self) -> Option<&Member> {
        self.member().and_then(own_only)
    }

    /// Returns the submitter name that is stored with the caller's jobs and studies.
    pub fn submitter(&self) -> String {
        self.member().map_or_else(|| LOCAL.to_owned(), Member::to_string)
    }
}

/// Formats the caller's name for the audit log.
impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Local(LocalAccount(account)) => write!(f, "{LOCAL}/{account}"),
            Self::Member(member) => member.fmt(f),
        }
    }
}

/// Returns `member` if they may cancel and rearrange only their own jobs, and `None` for an operator.
pub fn own_only(member: &Member) -> Option<&Member> {
    match member {
        Member::Person(Role::Operator, _) => None,
        other => Some(other),
    }
}
