//! Client calls for the user's own notifications.

use tributary_control_plane::notifications::Inbox;
use tributary_wire::control::MailChange;
use tributary_wire::v1;

use super::{Client, status_to_error};

impl Client {
    /// Changes the caller's mail settings, and returns their notifications.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn notifications(&mut self, change: MailChange) -> anyhow::Result<Inbox> {
        let reply = self.client.notifications(v1::NotificationsRequest::from(change)).await;
        Ok(Inbox::from_remote_json(&reply.map_err(status_to_error)?.into_inner().json)?)
    }
}
