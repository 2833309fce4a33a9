//! The desk: the data steward's web interface, which runs beside the daemon.
//!
//! A local desk is opened with a one-time link, and signs approvals with the steward's key file. A desk that runs as a
//! service (`service/`) uses the agency's single sign-on and passkeys instead. `gate.rs` authenticates HTTP requests.
//! `pages/` has one file per page, which calls the same functions as the `agency-node` commands. Only those shared
//! functions decide whether an approval or a dataset card is valid.

pub(super) mod command;
mod gate;
mod link;
mod pages;
pub(crate) mod service;
mod table_cache;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context;
use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::HeaderMap;
use axum::middleware::from_fn_with_state;
use axum::routing::{get, post};
use tokio::net::TcpListener;
use tributary_catalogue::MAX_CARD_BYTES;
use tributary_daemon::web::{
    self, IdleTimeout, NOTICE_PATH, Notice, PageContent, SIGN_IN_LINK_PATH, SIGN_OUT_FORM_PATH,
    Session, Sessions, Tls,
};
use tributary_render::{SITE_STYLE, STYLE_PATH};
use zeroize::Zeroizing;

use self::link::Link;
use self::service::{Service, Steward};
use self::table_cache::TableCache;
use crate::approval::steward_key::KeyFile;
use crate::commands::requests::studies::texts::TextColumns;
use crate::commands::requests::texts::TextFacts;
use crate::config::DeskConfig;
use crate::data_dir::DataDir;
use crate::state::audit::verifier::AuditVerifier;

/// Maximum size of a form in bytes, which is large enough for the largest dataset card after URL encoding.
const MAX_FORM_BYTES: usize = 4 * MAX_CARD_BYTES;

/// The state that all pages share.
struct Desk {
    dir: DataDir,
    /// The steward's key file.
    key: Option<PathBuf>,
    /// The only accepted value of the `Host` header, including the port.
    host: String,
    sessions: Sessions<SessionOwner>,
    /// The notice of use, if the settings have one.
    notice: Option<Notice>,
    authentication: Authentication,
    /// The verified prefix of the audit log.
    audit_verifier: tokio::sync::Mutex<AuditVerifier>,
    /// What jobs mean for the tables' texts, by the job's hash and the dataset's card.
    texts: TableCache<(String, Option<String>), TextFacts>,
    /// The sections on the texts that studies may read.
    study_texts: TableCache<TextColumns, tributary_render::Section>,
    /// The identifiers of the forms that have taken effect.
    completed_forms: tokio::sync::Mutex<BTreeSet<String>>,
    /// The cards that stewards have typed and not yet published.
    card_drafts: pages::card::Drafts,
}

/// The owner of a browser session: a steward in service mode, or `None` for the user of a local desk's one-time link.
type SessionOwner = Option<Arc<Steward>>;

/// The authentication method.
enum Authentication {
    Link(Link),
    SignIn(Box<Service>),
}

impl Desk {
    /// Creates the state, with the session settings of `node.toml`. `origin` is the desk's scheme and host, and
    /// `cookie` names its session cookie.
    fn new(
        dir: DataDir,
        origin: &str,
        cookie: &str,
        authentication: Authentication,
    ) -> anyhow::Result<Self> {
        let (config, (scheme, host)) =
            (dir.config()?, origin.split_once("://").unwrap_or_default());
        let (idle_timeout, is_secure) =
            (IdleTimeout::from_minutes(config.desk_idle_minutes), scheme == "https");
        Ok(Self {
            dir,
            key: None,
            host: host.to_owned(),
            sessions: Sessions::new(cookie, is_secure, idle_timeout),
            notice: config.desk_notice.map(|text| Notice::new(&text, cookie, is_secure)),
            authentication,
            audit_verifier: Default::default(),
            texts: Default::default(),
            study_texts: Default::default(),
            completed_forms: Default::default(),
            card_drafts: Default::default(),
        })
    }

    /// Returns the request's session, unless the settings no longer name its steward.
    fn session(&self, headers: &HeaderMap, is_activity: bool) -> Option<Session<SessionOwner>> {
        let is_admitted = |session: &Session<SessionOwner>| match (&session.user, self.service()) {
            (Some(steward), Ok(service)) => service.still_admits(&self.dir, steward),
            _ => true,
        };
        self.sessions.find(headers, is_activity).filter(is_admitted)
    }

    /// Returns the name of the steward who is signed in, or whose key the desk was opened with.
    fn steward_name(&self, signed_in: Option<&Steward>) -> Option<String> {
        match signed_in {
            Some(steward) => Some(steward.name.clone()),
            None => KeyFile::inspect(self.key.as_deref()?).ok().map(|key| key.name),
        }
    }

    /// Returns the sign-in service, or a "not found" page if the desk runs locally.
    fn service(&self) -> Result<&Service, PageContent> {
        match &self.authentication {
            Authentication::SignIn(service) => Ok(service),
            Authentication::Link(_) => Err(gate::no_such_page()),
        }
    }
}

/// A desk whose port is bound.
pub struct DeskServer {
    listener: TcpListener,
    tls: Option<Tls>,
    desk: Arc<Desk>,
}

impl DeskServer {
    /// Binds `port` on the loopback address, or a free loopback port if `port` is 0. Also returns the one-time sign-in
    /// link.
    ///
    /// # Errors
    /// Fails if the port is in use, the settings are invalid, or the system's random number generator fails.
    pub async fn bind_local(
        dir: DataDir,
        key: Option<PathBuf>,
        port: u16,
    ) -> anyhow::Result<(Self, Zeroizing<String>)> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await.with_context(|| {
            format!("cannot listen on --port {port}: is another program using it?")
        })?;
        let address = listener.local_addr()?;
        let origin = format!("http://{address}");
        let (link, secret) = Link::generate()?;
        let link_url = Zeroizing::new(format!("{origin}/enter/{}", *secret));
        // Include the port in the cookie name: a steward of several agencies may have several desks open, and browsers
        // share cookies across ports.
        let cookie = format!("tributary-desk-{}", address.port());
        let desk = Desk { key, ..Desk::new(dir, &origin, &cookie, Authentication::Link(link))? };
        Ok((Self { listener, tls: None, desk: Arc::new(desk) }, link_url))
    }

    /// Binds the address `config.listen` for a desk that runs as a service with single sign-on.
    ///
    /// # Errors
    /// Fails if the port is in use, or a file that the settings name cannot be used.
    pub async fn bind_service(dir: DataDir, config: &DeskConfig) -> anyhow::Result<Self> {
        let (service, tls) = Service::new(&dir, config)?;
        let listener = tributary_daemon::machine::bind(config.listen).with_context(|| {
            format!("cannot listen on desk.listen {}: is another program using it?", config.listen)
        })?;
        let authentication = Authentication::SignIn(Box::new(service));
        let desk = Desk::new(dir, &config.address, "tributary-desk", authentication)?;
        Ok(Self { listener, tls, desk: Arc::new(desk) })
    }

    /// Serves the pages until the task is dropped.
    pub async fn serve(self) -> Infallible {
        web::serve(self.listener, self.tls, router(self.desk)).await
    }
}

/// Builds the router for all pages.
fn router(desk: Arc<Desk>) -> Router {
    let auth_routes = match desk.authentication {
        Authentication::Link(_) => Router::new().route(
            SIGN_IN_LINK_PATH,
            get(pages::link_sign_in::link_page).post(pages::link_sign_in::enter),
        ),
        Authentication::SignIn(_) => service::routes()
            .route(service::passkey::PAGE, get(service::passkey::page))
            .route(service::unlock::PAGE, get(service::unlock::page))
            .route(
                service::passkey::CONFIRM,
                post(pages::confirm::confirm).get(web::ignore_sign_out_get),
            ),
    };
    auth_routes
        .route(STYLE_PATH, get(|| async { web::stylesheet_response(SITE_STYLE) }))
        .route(SIGN_OUT_FORM_PATH, post(pages::link_sign_in::leave).get(web::ignore_sign_out_get))
        .route(NOTICE_PATH, post(pages::notice::agree).get(web::ignore_sign_out_get))
        .route("/", get(pages::home::page))
        .route("/requests", get(pages::requests::page))
        .route("/requests/{hash}", get(pages::request::page).post(pages::decision::decide))
        .route("/models", get(pages::models::list))
        .route("/models/{job}", get(pages::models::page))
        .route("/models/{job}/release", get(pages::models::download))
        .route("/cards", get(pages::cards::page))
        .route("/cards/{dataset}", get(pages::card::page).post(pages::card::change))
        .route("/budget", get(pages::budget::page))
        .route("/record", get(pages::audit_log::page))
        .route("/record/audit.jsonl", get(pages::audit_log::download))
        .route("/datasets", get(pages::datasets::page))
        .layer(from_fn_with_state(desk.clone(), gate::gate))
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
        .with_state(desk)
}
