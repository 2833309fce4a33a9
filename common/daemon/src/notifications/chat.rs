//! The JSON body of a webhook call: the notification itself, or the message format of Slack, Microsoft Teams or Google
//! Chat.

use serde_json::{Value, json};
use url::Url;

use super::notice::{Notification, Sender};

/// The value of `format` for a webhook.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BodyFormat {
    Json,
    Slack,
    Teams,
    GoogleChat,
}

impl BodyFormat {
    pub(super) fn parse(name: &str) -> Result<Self, String> {
        match name {
            "json" => Ok(Self::Json),
            "slack" => Ok(Self::Slack),
            "teams" => Ok(Self::Teams),
            "google-chat" => Ok(Self::GoogleChat),
            _ => Err(format!("format = {name:?}: choose json, slack, teams or google-chat")),
        }
    }

    /// Infers the format from the webhook's URL. Teams and Google Chat are recognised by the path on any host, because
    /// government clouds and gateways use other hosts.
    pub(super) fn from_address(url: &Url) -> Self {
        let (host, path) = (url.host_str().unwrap_or_default(), url.path());
        if host == "chat.googleapis.com" || path.starts_with("/v1/spaces/") {
            Self::GoogleChat
        } else if path.ends_with("/paths/invoke") || path.starts_with("/webhookb2/") {
            Self::Teams
        } else if ["hooks.slack.com", "hooks.slack-gov.com"].contains(&host) {
            Self::Slack
        } else {
            Self::Json
        }
    }

    pub(super) fn body(self, notice: &Notification, sender: &Sender) -> Value {
        let text = without_markup(&format!("{}: {}", sender.name, notice.text));
        let extra_fields = match self {
            // Escape `&`, because Slack decodes HTML entities even with formatting disabled.
            Self::Slack => return json!({ "text": text.replace('&', "&amp;"), "mrkdwn": false }),
            // Google Chat responds with HTTP 400 if the body has a field that its `Message` schema does not define.
            Self::GoogleChat => return json!({ "text": text }),
            Self::Json => vec![("text", text.into())],
            // Teams Workflows ignore the notification's own JSON fields. Those fields are still sent, because Azure
            // Logic Apps use the same URL pattern and may read them.
            Self::Teams => vec![
                ("type", "message".into()),
                ("attachments", json!([adaptive_card(&text)])),
                ("text", text.into()),
            ],
        };
        let mut body = notice.to_json(sender);
        if let Some(fields) = body.as_object_mut() {
            fields.extend(extra_fields.into_iter().map(|(name, value)| (name.to_owned(), value)));
        }
        body
    }
}

/// The attachment that the Teams trigger "When a Teams webhook request is received" posts.
fn adaptive_card(text: &str) -> Value {
    json!({
        "contentType": "application/vnd.microsoft.card.adaptive",
        "contentUrl": null,
        "content": {
            "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
            "type": "AdaptiveCard",
            "version": "1.2",
            "body": [{ "type": "TextBlock", "text": text, "wrap": true }],
        },
    })
}

/// Replaces the characters that chat tools would interpret as an @-mention or as a link whose text hides its URL.
fn without_markup(text: &str) -> String {
    text.replace('<', "\u{2039}")
        .replace('>', "\u{203a}")
        .replace('@', "\u{ff20}")
        .replace("](", "] (")
}
