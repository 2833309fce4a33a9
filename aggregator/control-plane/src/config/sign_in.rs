//! `[sign_in]`: the organisation's OpenID Connect provider, and which of its groups and people get which role.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub use tributary_daemon::sign_in::SignOutMethod;
use tributary_daemon::sign_in::{ProviderSettings, is_email_key, matches_user};
use tributary_transport::Role;

/// Maximum lifetime of a client certificate that a user obtains through single sign-on: one week, because the provider
/// cannot revoke these certificates.
const MAX_CERTIFICATE_HOURS: u32 = 168;

/// Sign-in by the organisation's OpenID Connect provider; needs `[portal]`. Paths are relative to the data directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SignInConfig {
    /// The settings that the desk has too.
    #[serde(flatten)]
    pub provider: ProviderSettings,
    /// Scopes to ask for besides `openid`.
    #[serde(default = "default_scopes")]
    pub scopes: Vec<String>,
    /// The method for ending the user's session at a provider that has an `end_session_endpoint`.
    #[serde(default)]
    pub sign_out: SignOutMethod,
    /// The claim that lists a user's groups. Use dots for a nested claim, as in `realm_access.roles`.
    #[serde(default = "default_groups")]
    pub groups: String,
    /// The claim with a person's organisation, which data stewards see beside the claims `name` and `email`. Use dots
    /// for a nested claim, as in `company.name`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub organisation_claim: Option<String>,
    /// Maps each group at the provider to the role of its members: `operator`, `researcher` or `auditor`. A person
    /// without a role cannot sign in.
    #[serde(default)]
    pub roles: BTreeMap<String, String>,
    /// Roles of individual users, keyed either by an email address that the provider has verified or by the user's
    /// subject (the `sub` claim). A subject that contains `@` needs the prefix `sub:`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub people: BTreeMap<String, String>,
    /// The authentication method, such as `mfa`, that the `amr` claim must list for a user to sign in as an operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operators_need: Option<String>,
    /// Validity in hours of a certificate from `tributary connect --portal`, 1 to 168. A browser session lasts equally
    /// long, but at most eight hours.
    #[serde(default = "default_hours")]
    pub certificate_hours: u32,
    /// The contact details shown to users who cannot sign in. Anyone who can reach the portal can read them.
    #[serde(default = "default_contact")]
    pub contact: String,
}

fn default_scopes() -> Vec<String> {
    vec!["profile".to_owned()]
}

fn default_groups() -> String {
    "groups".to_owned()
}

fn default_hours() -> u32 {
    12
}

fn default_contact() -> String {
    "the people who run the aggregator".to_owned()
}

impl SignInConfig {
    /// Returns the settings of the OpenID Connect client.
    pub(crate) fn provider(&self) -> ProviderSettings {
        ProviderSettings {
            scopes: self.scopes.clone(),
            sign_out: self.sign_out,
            groups_claim: Some(self.groups.clone()),
            organisation_claim: self.organisation_claim.clone(),
            needs_email: self.has_people_by_email(),
            ..self.provider.clone()
        }
    }

    /// Returns the roles that these groups grant, most privileged first.
    pub fn roles_of_groups(&self, groups: &[String]) -> Vec<Role> {
        let granted: Vec<&String> =
            groups.iter().filter_map(|group| self.roles.get(group)).collect();
        Role::ALL
            .into_iter()
            .filter(|role| granted.iter().any(|granted_role| *granted_role == role.as_str()))
            .collect()
    }

    /// Returns the roles that a person's groups and the `people` setting grant, most privileged first. `email` is a
    /// verified address, or empty.
    pub fn roles_of_person(&self, subject: &str, email: &str, groups: &[String]) -> Vec<Role> {
        let is_assigned = |role: &Role| {
            self.people
                .iter()
                .any(|(key, granted)| matches_user(key, subject, email) && granted == role.as_str())
        };
        let by_groups = self.roles_of_groups(groups);
        Role::ALL.into_iter().filter(|role| by_groups.contains(role) || is_assigned(role)).collect()
    }

    /// Whether `people` names anyone by an email address.
    pub fn has_people_by_email(&self) -> bool {
        self.people.keys().any(|key| is_email_key(key))
    }

    /// Whether `people` grants this role to at least one email address.
    pub(crate) fn grants_by_email(&self, role: Role) -> bool {
        self.people.iter().any(|(key, granted)| is_email_key(key) && granted == role.as_str())
    }

    /// Returns a certificate's validity in seconds.
    pub fn certificate_seconds(&self) -> i64 {
        i64::from(self.certificate_hours) * 3600
    }

    /// Validates the section. `has_portal` states whether `[portal]` is configured.
    pub(super) fn check(&self, has_portal: bool) -> Result<(), String> {
        if !has_portal {
            return Err("sign_in: requires the portal: add a section [portal]".into());
        }
        self.provider().check()?;
        let texts = [
            ("groups", Some(&self.groups)),
            ("organisation_claim", self.organisation_claim.as_ref()),
            ("contact", Some(&self.contact)),
            ("operators_need", self.operators_need.as_ref()),
        ];
        for (key, text) in texts {
            if text.is_some_and(|text| text.trim().is_empty()) {
                return Err(format!("sign_in.{key}: is empty"));
            }
        }
        if self.roles.is_empty() && self.people.is_empty() {
            return Err("sign_in.roles: needs at least one group, as in { fl-research = \"researcher\" }, or one person in \
             sign_in.people"
                .into());
        }
        for (person, role) in &self.people {
            role.parse::<Role>().map_err(|e| format!("sign_in.people: {person}: {e}"))?;
        }
        for (group, role) in &self.roles {
            role.parse::<Role>().map_err(|e| format!("sign_in.roles: group {group}: {e}"))?;
        }
        if !(1..=MAX_CERTIFICATE_HOURS).contains(&self.certificate_hours) {
            return Err(format!("sign_in.certificate_hours: must be 1 to {MAX_CERTIFICATE_HOURS}"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::config::Config;

    const VALID_CONFIG: &str = "listen = \"0.0.0.0:7443\"\nhosts = [\"a.example\"]\n\
                        [portal]\nlisten = \"127.0.0.1:8443\"\n\
                        [sign_in]\nissuer = \"https://login.example\"\nclient = \"t\"\n\
                        roles = { ops = \"operator\" }\n";

    #[test]
    fn sign_in_errors_name_the_invalid_setting() {
        assert_eq!(Config::parse(VALID_CONFIG).unwrap().sign_in.unwrap().certificate_hours, 12);
        for (from, to, expected) in [
            ("[portal]\nlisten = \"127.0.0.1:8443\"\n", "", "add a section [portal]"),
            ("https://login", "http://login", "sign_in.issuer: must use https"),
            ("login.example", "login.example/.well-known/openid-configuration", "base URL"),
            ("client", "promt = \"login\"\nclient", "did you mean `prompt`"),
            ("client", "needs_email = true\nclient", "unknown field `needs_email`"),
            ("client", "userinfo = 1\nclient", "sign_in.userinfo"),
            ("\"t\"", "\"\"", "sign_in.client: is empty"),
            ("\"operator\"", "\"admin\"", "group ops: a role must be one of"),
            ("ops = \"operator\"", "", "at least one group"),
            ("client", "certificate_hours = 0\nclient", "1 to 168"),
            ("client", "scopes = [\"a b\"]\nclient", "one word each"),
            ("client", "acr_values = [\"a b\"]\nclient", "without spaces"),
            ("client", "prompt = \"none\"\nclient", "one of login"),
            ("client", "required_claims = { hd = [] }\nclient", "hd: needs at least one"),
            ("client", "client_key_id = \"1\"\nclient", "needs client_key_file"),
            ("client", "client_key_file = \"k\"\nclient_secret_file = \"s\"\nclient", "either"),
            (
                "client",
                "people = { ada = \"admin\" }\nclient",
                "people: ada: a role must be one of",
            ),
        ] {
            let error = Config::parse(&VALID_CONFIG.replace(from, to)).unwrap_err();
            assert!(error.contains(expected), "{to}: {error}");
        }
    }
}
