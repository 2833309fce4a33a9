//! Identifies the caller of the control API: a member by its certificate, or a local user by the name of their
//! operating system account.

use std::fmt;

use tonic::metadata::{Binary, MetadataValue};
use tonic::service::Interceptor;
use tonic::{Request, Status};
use tributary_transport::{Member, Role, require_member};

use crate::view::LOCAL;

/// The gRPC metadata key in which a local command states its account.
const ACCOUNT_KEY: &str = "account-bin";

/// Maximum length in characters of the claimed account name. Under `sudo`, the claimed name includes both the login
/// account and the effective one.
const MAX_ACCOUNT_CHARS: usize = 200;

/// The caller's account. This extension is present only in requests that arrived through [`crate::api::local`].
#[derive(Debug, Clone)]
pub struct LocalAccount(String);

impl LocalAccount {
    /// Reads the account that a command claims. The claim is trusted because a local command could write the audit log
    /// itself, and the service may be unable to see other processes and their users.
    pub fn from_request(request: &Request<()>) -> Self {
        let claimed =
            request.metadata().get_bin(ACCOUNT_KEY).and_then(|claimed| claimed.to_bytes().ok());
        let claimed = claimed.map_or_else(Default::default, |claimed| {
            String::from_utf8_lossy(&claimed).into_owned()
        });
        let clean = |c: char| if c.is_control() { ' ' } else { c };
        let name: String = claimed.chars().take(MAX_ACCOUNT_CHARS).map(clean).collect();
        Self(if name.is_empty() { "unknown".to_owned() } else { name })
    }
}

/// An interceptor that adds the account name to local requests. Remote callers are identified by their certificates.
#[derive(Debug, Clone, Default)]
pub struct AccountInterceptor(Option<MetadataValue<Binary>>);

impl AccountInterceptor {
    /// Creates an interceptor with the operating system account that runs this process.
    pub fn for_local_user() -> Self {
        Self(Some(MetadataValue::from_bytes(tributary_process::describe_account().as_bytes())))
    }
}

impl Interceptor for AccountInterceptor {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(account) = &self.0 {
            request.metadata_mut().insert_bin(ACCOUNT_KEY, account.clone());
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
    pub fn from_request<T>(request: &Request<T>) -> Result<Self, Status> {
        // A `Caller` in the request's extensions is trusted, because only code in this process can set one. Tests of
        // other crates name the caller this way.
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

    /// Returns the member who must own a job for this caller to manage it (for example cancel, hold or resume it). This
    /// is the calling member, or `None` for an operator or local caller, who may manage any job.
    pub fn required_owner(&self) -> Option<&Member> {
        self.member().and_then(required_owner)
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

/// Returns `member` if they may manage (for example cancel, hold or resume) only their own jobs, and `None` for an
/// operator.
pub fn required_owner(member: &Member) -> Option<&Member> {
    match member {
        Member::Person(Role::Operator, _) => None,
        other => Some(other),
    }
}
