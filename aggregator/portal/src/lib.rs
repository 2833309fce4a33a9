//! The aggregator's web pages: one face more for what people can do by command.
//!
//! Every page calls the functions that the commands and the service for people call, and shows no more than its visitor
//! could ask for there. Nobody is made a member or refused here. `request/access.rs` says who may see what, `gate.rs` keeps to
//! it, and `pages/` has a file for each page.

mod content;
#[cfg(test)]
mod fixtures;
mod gate;
mod organisation;
mod pages;
mod request;
#[cfg(test)]
mod tests;

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::http::header::ALLOW;
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::from_fn_with_state;
use axum::response::IntoResponse;
use axum::routing::{get, post};
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore};
use tributary_control_plane::config::{Config, PortalConfig};
use tributary_control_plane::data_dir::{DataDir, portal_tls};
use tributary_control_plane::identity::sign_in::SignIn;
use tributary_daemon::web::{self, Session};
use tributary_secagg::Identity;
use tributary_store::{Store, StoreError};
use tributary_transport::{Fingerprint, RevocationList};

use organisation::Organisation;
use pages::training;
use request::sessions::{Guest, Sessions};

/// The page to which links lead.
const ENTER: &str = "/enter/{secret}";
/// Where the form goes that signs out.
const LEAVE: &str = "/leave";

/// Signed releases on their way at the same time. Each is in memory as a whole until its reader has it.
const RELEASES: usize = 4;

/// What pages are made from.
pub struct Portal {
    store: Store,
    /// Signs the aggregator's own record.
    identity: Arc<Identity>,
    revocations: RevocationList,
    sessions: Sessions,
    /// Whether browsers reach the pages by TLS alone.
    is_secure: bool,
    /// The organisation's sign-in, if there is one.
    organisation: Option<Arc<Organisation>>,
    public_catalogue: bool,
    /// Where the aggregator's service is, for other catalogues.
    service: String,
    /// The settings with which the service was started.
    config: Config,
    /// The data directory, with the release key and the certificates.
    data_dir: DataDir,
    /// Places for signed releases on their way.
    releases: Arc<Semaphore>,
    /// Records of jobs whose pages were looked at.
    records: Arc<content::records::Records>,
    /// Tells the hub that a job was submitted, or access requested.
    submitted: Arc<Notify>,
}

/// The pages' port, taken, with their certificate.
pub struct Listening {
    listener: TcpListener,
    tls: Option<web::Tls>,
}

impl Listening {
    /// Takes the port.
    ///
    /// # Errors
    /// If another program has it, or the certificate cannot be used.
    pub async fn begin(dir: &DataDir, settings: &PortalConfig) -> anyhow::Result<Self> {
        let tls = portal_tls(dir, settings)?;
        let listener = tributary_daemon::machine::listen("portal.listen", settings.listen).await?;
        Ok(Self { listener, tls })
    }

    /// Serves the pages until the task is dropped.
    pub async fn serve(self, portal: Portal) -> Infallible {
        web::serve(self.listener, self.tls, router(Arc::new(portal))).await
    }
}

impl Portal {
    /// The pages of an aggregator. `revocations` ends the sessions of revoked members.
    pub fn new(
        store: Store,
        identity: Arc<Identity>,
        revocations: RevocationList,
        config: &Config,
        settings: &PortalConfig,
        data_dir: DataDir,
    ) -> Self {
        let is_secure = settings.address(&config.hosts).starts_with("https://");
        Self {
            sessions: Sessions::new(store.clone(), is_secure),
            is_secure,
            organisation: None,
            store,
            identity,
            revocations,
            public_catalogue: settings.public_catalogue,
            service: config.address(),
            config: config.clone(),
            data_dir,
            releases: Arc::new(Semaphore::new(RELEASES)),
            records: Arc::default(),
            submitted: Arc::default(),
        }
    }

    /// Tells this one when there is something new for the hub.
    #[must_use]
    pub fn with_submissions(self, submitted: Arc<Notify>) -> Self {
        Self { submitted, ..self }
    }

    /// Lets people sign in by their organisation. `authority` gives the one under which the service shows itself.
    #[must_use]
    pub fn with_sign_in(
        self,
        sign_in: Option<SignIn>,
        authority: impl Fn() -> Fingerprint + Send + Sync + 'static,
    ) -> Self {
        let organisation = sign_in.map(|own| Organisation::new(own, self.is_secure, authority));
        Self { organisation: organisation.map(Arc::new), ..self }
    }

    /// Whose request this is. A session ends with its member's revocation.
    async fn session(&self, headers: &HeaderMap) -> Result<Option<Session<Guest>>, StoreError> {
        let session = self.sessions.find(headers).await?;
        let live = |guest: &Guest| !self.revocations.ends_session(&guest.member, guest.since);
        Ok(session.filter(|session| live(&session.who)))
    }
}

/// Every page. The gate refuses those that its table does not name.
fn router(portal: Arc<Portal>) -> Router {
    organisation::routes(portal.organisation.clone())
        .route(tributary_render::STYLE_PATH, get(style))
        .route("/", get(pages::home::page))
        .route(ENTER, get(pages::enter::ask).post(pages::enter::enter))
        .route(LEAVE, post(pages::enter::leave).get(web::stay))
        .route("/catalogue", get(pages::catalogue::page))
        .route("/catalogue/{agency}/{dataset}", get(pages::dataset::page))
        .route("/catalogue/{agency}/{dataset}/{format}", get(pages::dataset::file))
        .route("/data.json", get(pages::catalogue::export))
        .route("/ask", get(pages::questions::ask::page).post(pages::questions::ask::ask))
        .route("/answers/{job}", get(pages::questions::answer::page))
        .route(
            "/answers/{job}/again",
            get(pages::questions::repeated::page).post(pages::questions::repeated::ask),
        )
        .route("/answers/{job}/{file}", get(pages::questions::answer::file))
        .route(training::FORM, get(training::form::page).post(training::form::posted))
        .route(training::FILE, get(training::file::page).post(training::file::check))
        .route(training::SUBMIT, get(training::file::page).post(training::file::submit))
        .route("/projects", get(pages::projects::list))
        .route("/projects/{project}", get(pages::projects::page))
        .route("/studies", get(pages::studies::page))
        .route(
            "/studies/new",
            get(pages::studies::request::page).post(pages::studies::request::send),
        )
        .route("/studies/{study}", get(pages::studies::study::page))
        .route(
            "/studies/{study}/close",
            get(pages::studies::close::page).post(pages::studies::close::close),
        )
        .route("/jobs", get(pages::jobs::page))
        .route("/jobs/{job}", get(pages::jobs::job::page))
        .route(
            "/jobs/{job}/cancel",
            get(pages::jobs::cancel::page).post(pages::jobs::cancel::cancel),
        )
        .route(
            pages::notifications::PATH,
            get(pages::notifications::page).post(pages::notifications::change),
        )
        .route(pages::operations::PATH, get(pages::operations::page))
        .route("/models/{job}", get(pages::jobs::model::page))
        .route("/models/{job}/release.tar", get(pages::jobs::model::release).head(no_head))
        .route("/models/{job}/{*file}", get(pages::jobs::model::file).head(no_head))
        .layer(from_fn_with_state(portal, gate::gate))
}

async fn style() -> impl IntoResponse {
    web::style(tributary_render::SITE_STYLE)
}

/// Whoever asks for a file of a model counts as somebody who has it, which is wrong for its headers alone.
async fn no_head() -> impl IntoResponse {
    (StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, "GET")])
}
