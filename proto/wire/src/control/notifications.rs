//! The control message with which a user changes the mail settings for their notifications.

use crate::error::WireError;
use crate::text::Text;
use crate::v1;

/// A change to a user's mail settings. The default changes nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MailChange {
    /// A new address, to which a confirmation code is sent.
    pub address: Option<Text>,
    /// The confirmation code that the user received at the new address.
    pub code: Option<Text>,
    /// Whether the user wants to receive mail.
    pub wants_mail: Option<bool>,
}

impl TryFrom<v1::NotificationsRequest> for MailChange {
    type Error = WireError;

    fn try_from(m: v1::NotificationsRequest) -> Result<Self, WireError> {
        Ok(Self {
            address: m
                .address
                .map(|text| Text::parse("notifications.address", text))
                .transpose()?,
            code: m.code.map(|text| Text::parse("notifications.code", text)).transpose()?,
            wants_mail: m.wants_mail,
        })
    }
}

impl From<MailChange> for v1::NotificationsRequest {
    fn from(m: MailChange) -> Self {
        Self {
            address: m.address.map(Text::into_string),
            code: m.code.map(Text::into_string),
            wants_mail: m.wants_mail,
        }
    }
}
