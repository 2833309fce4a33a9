//! The portal: the aggregator's web interface to the operations that the command line offers.
//!
//! Every page calls the same control-plane functions as the gRPC service, and shows no more than the same user could
//! request there. The portal has no pages that enrol or revoke members. `request/access.rs` defines who may see each
//! page, `gate.rs` enforces that, and `pages/` has one file per page.

#![warn(clippy::indexing_slicing)]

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
use tributary_daemon::web::{
    self, IdleTimeout, NOTICE_PATH, Notice, SIGN_IN_LINK_PATH, SIGN_OUT_FORM_PATH, Session,
};
use tributary_secagg::Identity;
use tributary_store::{Store, StoreError};
use tributary_transport::{Fingerprint, RevocationList};

use organisation::Organisation;
use pages::{models, training};
use request::sessions::{self, SessionUser, Sessions};

/// Maximum number of concurrent downloads of signed releases. Each is held in memory until it is sent.
const MAX_RELEASE_DOWNLOADS: usize = 4;

/// The state shared by all request handlers.
pub struct Portal {
    store: Store,
    /// The key that signs the audit log.
    identity: Arc<Identity>,
    revocations: RevocationList,
    sessions: Sessions,
    /// The notice of use, if the settings have one.
    notice: Option<Notice>,
    /// Whether browsers reach the pages only over HTTPS.
    is_secure: bool,
    /// Single sign-on through the organisation's identity provider, if configured.
    organisation: Option<Arc<Organisation>>,
    /// Whether anonymous visitors may see the catalogue.
    public_catalogue: bool,
    /// The aggregator's address, for catalogue exports.
    service: String,
    /// The settings with which the service was started.
    config: Config,
    /// The data directory, which holds the certificates and the key that signs model releases.
    data_dir: DataDir,
    /// Limits concurrent downloads of signed releases.
    releases: Arc<Semaphore>,
    /// The verified logs of recently viewed jobs.
    job_logs: Arc<content::job_log_cache::JobLogCache>,
    /// Pins the base models of jobs.
    pinner: content::training::bases::Pinner,
    /// Wakes the server's hub, which manages node sessions, when a job or study is submitted.
    submitted: Arc<Notify>,
}

/// The portal's bound socket and TLS configuration.
pub struct PortalListener {
    listener: TcpListener,
    tls: Option<web::Tls>,
}

impl PortalListener {
    /// Binds the portal's port.
    ///
    /// # Errors
    /// Fails if the port is in use, or the certificate cannot be used.
    pub async fn bind(dir: &DataDir, settings: &PortalConfig) -> anyhow::Result<Self> {
        let tls = portal_tls(dir, settings)?;
        let listener = tributary_daemon::machine::listen("portal.listen", settings.listen)?;
        Ok(Self { listener, tls })
    }

    /// Serves the pages until the task is dropped.
    pub async fn serve(self, portal: Portal) -> Infallible {
        web::serve(self.listener, self.tls, router(Arc::new(portal))).await
    }
}

impl Portal {
    /// Creates the portal. `revocations` ends the sessions of revoked members.
    pub fn new(
        store: Store,
        identity: Arc<Identity>,
        revocations: RevocationList,
        config: &Config,
        settings: &PortalConfig,
        data_dir: DataDir,
    ) -> Self {
        let is_secure = settings.address(&config.hosts).starts_with("https://");
        let idle_timeout = IdleTimeout::from_minutes(settings.idle_minutes);
        let notice = settings.notice.as_deref();
        Self {
            sessions: Sessions::new(store.clone(), is_secure, idle_timeout),
            notice: notice.map(|text| Notice::new(text, sessions::COOKIE, is_secure)),
            is_secure,
            organisation: None,
            store,
            identity,
            revocations,
            public_catalogue: settings.public_catalogue,
            service: config.address(),
            config: config.clone(),
            data_dir,
            releases: Arc::new(Semaphore::new(MAX_RELEASE_DOWNLOADS)),
            job_logs: Arc::default(),
            pinner: content::training::bases::Pinner::new(settings.pin_bases.unwrap_or(true)),
            submitted: Arc::default(),
        }
    }

    /// Sets the notifier that wakes the hub after a submission.
    #[must_use]
    pub fn with_submissions(self, submitted: Arc<Notify>) -> Self {
        Self { submitted, ..self }
    }

    /// Enables single sign-on. `authority` returns the fingerprint of the certificate authority that issued the
    /// aggregator's current server certificate.
    #[must_use]
    pub fn with_sign_in(
        self,
        sign_in: Option<SignIn>,
        authority: impl Fn() -> Fingerprint + Send + Sync + 'static,
    ) -> Self {
        let organisation =
            sign_in.map(|configured| Organisation::new(configured, self.is_secure, authority));
        Self { organisation: organisation.map(Arc::new), ..self }
    }

    /// Returns the request's session, unless its member has been revoked. `is_activity` is as in [`Sessions::find`].
    async fn session(
        &self,
        headers: &HeaderMap,
        is_activity: bool,
    ) -> Result<Option<Session<SessionUser>>, StoreError> {
        let session = self.sessions.find(headers, is_activity).await?;
        let is_live = |user: &SessionUser| !self.revocations.ends_session(&user.member, user.since);
        Ok(session.filter(|session| is_live(&session.user)))
    }
}

/// Builds the router. The access control middleware (`gate`) refuses any route that is missing from the access rules.
fn router(portal: Arc<Portal>) -> Router {
    organisation::routes(portal.organisation.clone())
        .route(tributary_render::STYLE_PATH, get(style))
        .route("/", get(pages::home::page))
        .route(
            SIGN_IN_LINK_PATH,
            get(pages::session_links::confirm_page).post(pages::session_links::redeem),
        )
        .route(
            SIGN_OUT_FORM_PATH,
            post(pages::session_links::sign_out).get(web::ignore_sign_out_get),
        )
        .route(NOTICE_PATH, post(pages::session_links::agree).get(web::ignore_sign_out_get))
        .route("/catalogue", get(pages::catalogue::page))
        .route("/catalogue/{agency}/{dataset}", get(pages::dataset::page))
        .route("/catalogue/{agency}/{dataset}/{format}", get(pages::dataset::file))
        .route("/data.json", get(pages::catalogue::export))
        .route("/ask", get(pages::queries::ask::page).post(pages::queries::ask::submit))
        .route("/answers/{job}", get(pages::queries::answer::page))
        .route(
            "/answers/{job}/again",
            get(pages::queries::repeated::page).post(pages::queries::repeated::submit),
        )
        .route("/answers/{job}/{file}", get(pages::queries::answer::file))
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
        .route("/jobs/{job}/hold", get(pages::jobs::job::page).post(pages::jobs::hold::hold))
        .route("/jobs/{job}/resume", get(pages::jobs::job::page).post(pages::jobs::hold::resume))
        .route(
            "/jobs/{job}/accept-fewer-records",
            get(pages::jobs::job::page).post(pages::jobs::hold::accept_fewer_records),
        )
        .route(
            pages::notifications::PATH,
            get(pages::notifications::page).post(pages::notifications::change),
        )
        .route(pages::operations::PATH, get(pages::operations::page))
        .route(models::PATH, get(models::page))
        .route(models::promote::ROUTE, get(models::promote::page).post(models::promote::promote))
        .route(models::recall::ROUTE, get(models::recall::page).post(models::recall::recall))
        .route("/models/{job}", get(pages::jobs::model::page))
        .route("/models/{job}/release.tar", get(pages::jobs::model::release).head(reject_head))
        .route("/models/{job}/{*file}", get(pages::jobs::model::file).head(reject_head))
        .layer(from_fn_with_state(portal, gate::gate))
}

async fn style() -> impl IntoResponse {
    web::stylesheet_response(tributary_render::SITE_STYLE)
}

/// Rejects HEAD requests for model files, because they would be recorded as exports.
async fn reject_head() -> impl IntoResponse {
    (StatusCode::METHOD_NOT_ALLOWED, [(ALLOW, "GET")])
}
