//! A test setup with two portals that share one store (as in a cluster), a mock identity provider, and helpers that act
//! as a browser.

use std::net::SocketAddr;
use std::sync::Arc;

use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tributary_control_plane::audit::Actor;
use tributary_control_plane::config::Config;
use tributary_control_plane::identity::sign_in::SignIn;
use tributary_secagg::Identity;
use tributary_store::Store;
use tributary_transport::{Fingerprint, Revocations};

use crate::fixtures::sign_in::{Mock, SECRET};
use crate::{Portal, PortalListener};

/// The `[sign_in]` setting with which the portal authenticates to the provider by a client secret.
pub const WITH_SECRET: &str = "client_secret_file = \"secret\"";

pub struct SignInFixture {
    pub provider: Mock,
    pub store: Store,
    pub actor: Actor,
    pub folder: tempfile::TempDir,
    pub config: Config,
    portals: Vec<SocketAddr>,
}

/// An HTTP response with its headers.
#[derive(Debug)]
pub struct Page(pub String);

impl SignInFixture {
    /// Starts the setup with additional `[sign_in]` settings.
    pub async fn start(settings: &str) -> Self {
        let (provider, key) = (Mock::start().await, Arc::new(Identity::generate().unwrap()));
        let (folder, store) = crate::fixtures::catalogue::store_with_agency(&key).await;
        tributary_files::save(&folder.path().join("secret"), SECRET.as_bytes(), true).unwrap();
        let config = format!(
            "listen = \"127.0.0.1:7443\"\nhosts = [\"127.0.0.1\"]\n[portal]\nlisten = \"127.0.0.1:8443\"\n\
             [sign_in]\nissuer = \"{}\"\nclient = \"tributary\"\ncontact = \"the help desk\"\n\
             roles = {{ research = \"researcher\", audit = \"auditor\", ops = \"operator\" }}\n\
             operators_need = \"mfa\"\n{settings}",
            provider.issuer
        );
        let config = Config::parse(&config).unwrap();
        let mut portals = Vec::new();
        for _ in 0..2 {
            let (portal_config, revocations) =
                (config.portal.as_ref().unwrap(), Revocations::new([]).list());
            let data_dir = tributary_control_plane::data_dir::DataDir::new_unchecked(folder.path());
            let portal = Portal::new(
                store.clone(),
                key.clone(),
                revocations,
                &config,
                portal_config,
                data_dir,
            )
            .with_sign_in(SignIn::from_config(&config, folder.path()).unwrap(), || {
                Fingerprint([1; 32])
            });
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            portals.push(listener.local_addr().unwrap());
            tokio::spawn(PortalListener { listener, tls: None }.serve(portal));
        }
        Self { provider, store, actor: Actor::new(key, "test"), folder, config, portals }
    }

    async fn send(&self, portal: usize, method_and_path: &str, cookie: &str, form: &str) -> Page {
        let request = format!(
            "{method_and_path} HTTP/1.1\r\nhost: x\r\ncookie: {cookie}\r\ncontent-length: {}\r\n\
             content-type: application/x-www-form-urlencoded\r\n\r\n{form}",
            form.len()
        );
        let mut stream = TcpStream::connect(self.portals[portal]).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        Page(answer)
    }

    /// Sends a GET request to the first portal.
    pub async fn get(&self, path: &str, cookie: &str) -> Page {
        self.send(0, &format!("GET {path}"), cookie, "").await
    }

    /// Sends a POST request to the second portal.
    pub async fn post(&self, path: &str, cookie: &str, form: &str) -> Page {
        self.send(1, &format!("POST {path}"), cookie, form).await
    }

    /// Sends the provider's callback to the second portal.
    pub async fn callback(&self, query: &str, cookie: &str) -> Page {
        self.send(1, &format!("GET /sign-in/back?{query}"), cookie, "").await
    }

    /// Logs in at the provider, and returns the query string and cookie for the callback. `params` and `changes` are as
    /// in [`Self::sign_in`], and `sign` turns the claims into an ID token.
    pub async fn visit_provider(
        &self,
        params: &str,
        changes: &Value,
        sign: impl Fn(&Value) -> String,
    ) -> (String, String) {
        let begun = self.get(&format!("/sign-in?{params}"), "").await;
        let query = self.provider.log_in(begun.text_after("location: ", '\r'), changes, sign);
        (query, begun.cookie("tributary-sign-in").unwrap())
    }

    /// Completes a sign-in with a token signed by the provider's key. `params` is the query string of `/sign-in`, and
    /// `changes` overrides the token's default claims, which describe Ada (subject 1, group `research`).
    pub async fn sign_in(&self, params: &str, changes: Value) -> Page {
        let (query, cookie) =
            self.visit_provider(params, &changes, |claims| self.provider.key.sign(claims)).await;
        self.callback(&query, &cookie).await
    }

    /// Returns the audit log.
    pub async fn audit_log(&self) -> String {
        self.store.audit_log().await.unwrap().join("\n")
    }
}

impl Page {
    pub fn status(&self) -> u16 {
        self.text_after(" ", ' ').parse().unwrap()
    }

    /// Returns the text between `text` and the next `end`.
    pub fn text_after(&self, text: &str, end: char) -> &str {
        let rest = self.0.split_once(text).unwrap_or_else(|| panic!("no {text}: {}", self.0)).1;
        rest.split(end).next().unwrap()
    }

    pub fn cookie(&self, name: &str) -> Option<String> {
        let header = format!("set-cookie: {name}=");
        self.0.contains(&header).then(|| format!("{name}={}", self.text_after(&header, ';')))
    }

    /// Returns the session cookie. It panics if there is none, so tests also call it to assert that a sign-in
    /// succeeded.
    pub fn session(&self) -> String {
        self.cookie("tributary-portal").unwrap_or_else(|| panic!("no session cookie: {}", self.0))
    }

    /// Returns the member who has just signed in.
    pub fn member(&self) -> &str {
        self.text_after("You are signed in as ", '.')
    }

    #[track_caller]
    pub fn assert_contains(&self, expected: &str) {
        assert!(self.0.contains(expected), "{expected}: {}", self.0);
    }

    /// Asserts that the page shows the refusal text `expected` and the configured help contact, and that no session was
    /// created.
    #[track_caller]
    pub fn assert_refused(&self, expected: &str) {
        self.assert_contains(expected);
        self.assert_contains("ask the help desk");
        assert!(self.status() >= 400 && self.cookie("tributary-portal").is_none(), "{}", self.0);
    }
}
