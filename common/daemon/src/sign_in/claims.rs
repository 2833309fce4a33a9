//! Extracts a user's claims from a verified ID token and from UserInfo. This module performs no IO.

use serde_json::Value;

use super::refusal::{Refusal, one_line};
use super::settings::ProviderSettings;

/// Maximum number of groups per user.
const MAX_GROUPS: usize = 1000;
/// Maximum length of a group name, in bytes. Groups with longer names are ignored.
const MAX_GROUP_BYTES: usize = 1000;

/// Maximum length of an email address, in bytes (RFC 5321, 4.5.3.1.3).
const MAX_EMAIL_BYTES: usize = 254;

/// The identity provider's claims about a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Claims {
    /// The user's permanent identifier at the provider.
    pub subject: String,
    /// The display name, which may be empty or chosen by the user.
    pub display_name: String,
    /// The full name, or an empty string.
    pub full_name: String,
    /// The organisation, or an empty string.
    pub organisation: String,
    /// The email address that the provider has verified, in lower case; empty if there is no verified address.
    pub email: String,
    /// The user's groups, or the reason that they are unavailable.
    pub groups: Result<Vec<String>, Refusal>,
    /// The authentication methods, from the `amr` claim.
    pub methods: Vec<String>,
    /// The error from the UserInfo endpoint, if a request was needed and failed. If the ID token has no groups,
    /// `groups` holds the same error.
    pub user_info_failure: Option<Refusal>,
}

impl Claims {
    /// Reads the claims of a verified ID token, falling back to UserInfo for missing ones.
    pub(super) fn new(
        token: &Value,
        user_info: &Result<Option<Value>, Refusal>,
        settings: &ProviderSettings,
    ) -> Self {
        let user_info_failure = user_info.as_ref().err().cloned();
        let user_info = user_info.as_ref().ok().and_then(Option::as_ref);
        let sources = || [token].into_iter().chain(user_info);
        let text = |key: &str| sources().find_map(|claims| claims.get(key)?.as_str());
        let display_name = ["preferred_username", "name", "email"].into_iter().find_map(text);
        let parts_of_name =
            || ["given_name", "family_name"].map(|key| text(key).unwrap_or_default()).join(" ");
        let organisation = |claims: &Value| {
            let claim = find_claim(claims, settings.organisation_claim.as_deref()?);
            Some(string_values(Some(claim?)).join(", "))
        };
        let groups_claim = settings.groups_claim.as_deref();
        let claims_with_groups = sources()
            .find(|claims| groups_claim.is_some_and(|claim| find_claim(claims, claim).is_some()));
        Self {
            subject: text("sub").unwrap_or_default().to_owned(),
            display_name: one_line(display_name.unwrap_or_default()),
            full_name: one_line(text("name").map_or_else(parts_of_name, str::to_owned).trim()),
            organisation: sources().find_map(organisation).map(one_line).unwrap_or_default(),
            email: sources().find_map(verified_email).unwrap_or_default(),
            groups: match (groups_claim, claims_with_groups, &user_info_failure) {
                (None, ..) => Ok(Vec::new()),
                (_, None, Some(failure)) => Err(failure.clone()),
                (Some(claim), ..) => groups(claims_with_groups.unwrap_or(token), claim),
            },
            methods: string_values(token.get("amr")),
            user_info_failure,
        }
    }
}

/// Whether to call the UserInfo endpoint: the settings allow it, and the ID token lacks the groups or the verified
/// email address that the portal or desk needs.
pub(super) fn needs_user_info(token: &Value, settings: &ProviderSettings) -> bool {
    let lacks_email = settings.needs_email && verified_email(token).is_none();
    let lacks_groups =
        settings.groups_claim.as_ref().is_some_and(|claim| find_claim(token, claim).is_none());
    settings.userinfo && (lacks_groups || lacks_email)
}

/// Checks `required_claims` and `acr_values`. A browser can remove `acr_values` from its request, so the `acr` claim in
/// the token must be checked.
pub(super) fn check_required(token: &Value, settings: &ProviderSettings) -> Result<(), Refusal> {
    let required = settings.required_claims.iter().map(|(claim, values)| (claim.as_str(), values));
    let checks_acr_values =
        !settings.acr_values.is_empty() && !settings.required_claims.contains_key("acr");
    for (claim, accepted) in
        required.chain(checks_acr_values.then_some(("acr", &settings.acr_values)))
    {
        let found = string_values(find_claim(token, claim));
        if !found.iter().any(|value| accepted.contains(value)) {
            return Err(Refusal::RequiredClaim {
                claim: claim.to_owned(),
                found: one_line(found.join(" ")),
                accepted: accepted.join(" or "),
            });
        }
    }
    Ok(())
}

/// Returns the email address only if `email_verified` is true, because some providers let users enter any address.
/// Amazon Cognito sends `email_verified` as a string.
fn verified_email(claims: &Value) -> Option<String> {
    let is_verified =
        claims.get("email_verified").is_some_and(|flag| *flag == true || *flag == "true");
    let email = claims.get("email")?.as_str().filter(|_| is_verified)?;
    (email.len() <= MAX_EMAIL_BYTES && !email.contains(char::is_control))
        .then(|| email.to_ascii_lowercase())
}

/// Looks up a claim by its literal name, which may be a URL with dots, or else as a dotted path into nested objects.
fn find_claim<'a>(claims: &'a Value, name: &str) -> Option<&'a Value> {
    let nested = || name.split('.').try_fold(claims, |inner, part| inner.get(part));
    claims.get(name).or_else(nested).filter(|claim| !claim.is_null())
}

fn groups(claims: &Value, claim: &str) -> Result<Vec<String>, Refusal> {
    let mut groups = string_values(find_claim(claims, claim));
    // If a user has too many groups for the token, a provider may omit them and list the claim in `_claim_names` as a
    // distributed claim (OpenID Connect Core, 5.6.2).
    let is_distributed = claims.get("_claim_names").is_some_and(|names| names.get(claim).is_some());
    if groups.len() > MAX_GROUPS || (groups.is_empty() && is_distributed) {
        return Err(Refusal::TooManyGroups);
    }
    groups.retain(|group| group.len() <= MAX_GROUP_BYTES && !group.contains(char::is_control));
    if groups.is_empty() { Err(Refusal::NoGroups(claim.to_owned())) } else { Ok(groups) }
}

/// Returns the values of a claim that is a string or an array of strings.
pub(super) fn string_values(claim: Option<&Value>) -> Vec<String> {
    match claim {
        Some(Value::String(one)) => vec![one.clone()],
        Some(Value::Array(all)) => {
            all.iter().filter_map(Value::as_str).map(str::to_owned).collect()
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_full_name_and_the_organisation_come_from_the_token_or_from_user_info() {
        let settings =
            ProviderSettings { organisation_claim: Some("org.name".into()), ..Default::default() };
        let token = json!({"sub": "1", "given_name": "Given", "family_name": "Family\n"});
        let claims = Claims::new(&token, &Ok(Some(json!({"org": {"name": "Census"}}))), &settings);
        assert_eq!((&*claims.full_name, &*claims.organisation), ("Given Family", "Census"));
        // U+202E (right-to-left override) could disguise a name, so it is replaced with a space.
        let claims = Claims::new(&token, &Ok(Some(json!({"name": "A\u{202e}B"}))), &settings);
        assert_eq!((&*claims.full_name, &*claims.organisation), ("A B", ""));
    }

    #[test]
    fn groups_are_parsed_from_all_provider_claim_formats() {
        let claims = json!({
            "one": "a", "realm_access": {"roles": ["b", 7, "c\0"]}, "https://a.example/groups": ["d"],
            "_claim_names": {"groups": "src1"}, "all": vec!["e"; MAX_GROUPS + 1], "none": [],
        });
        for (claim, group) in
            [("one", "a"), ("realm_access.roles", "b"), ("https://a.example/groups", "d")]
        {
            assert_eq!(groups(&claims, claim).unwrap(), [group]);
        }
        assert_eq!(groups(&claims, "groups"), Err(Refusal::TooManyGroups));
        assert_eq!(groups(&claims, "all"), Err(Refusal::TooManyGroups));
        assert_eq!(groups(&claims, "none"), Err(Refusal::NoGroups("none".into())));
    }
}
