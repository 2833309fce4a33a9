//! Client calls for agencies, users, tokens and portal links.

use tributary_transport::Member;
use tributary_wire::control::{
    AgencyReport, IssueToken, IssuedToken, PortalLink, RevocationReply, Revoke,
};
use tributary_wire::v1;

use super::{Client, collect_stream, status_to_error};

impl Client {
    /// All agencies.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn agencies(&mut self) -> anyhow::Result<Vec<AgencyReport>> {
        let stream =
            self.client.list_agencies(v1::ListAgenciesRequest {}).await.map_err(status_to_error)?;
        let reports = collect_stream(stream.into_inner()).await?;
        reports.into_iter().map(|report| Ok(report.try_into()?)).collect()
    }

    /// Issues a one-time enrolment token.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn issue_token(
        &mut self,
        member: Member,
        valid_hours: u32,
    ) -> anyhow::Result<IssuedToken> {
        let request = v1::IssueTokenRequest::from(IssueToken { member, valid_hours });
        let reply = self.client.issue_token(request).await.map_err(status_to_error)?;
        Ok(reply.into_inner().try_into()?)
    }

    /// Revokes a member of the federation (an agency or user) or a client certificate.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn revoke(&mut self, revocation: Revoke) -> anyhow::Result<RevocationReply> {
        let reply = self
            .client
            .revoke(v1::RevokeRequest::from(revocation))
            .await
            .map_err(status_to_error)?;
        Ok(reply.into_inner().try_into()?)
    }

    /// Creates a single-use portal sign-in link that is valid for one minute.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn create_portal_link(&mut self) -> anyhow::Result<PortalLink> {
        let reply =
            self.client.open_portal(v1::OpenPortalRequest {}).await.map_err(status_to_error)?;
        Ok(reply.into_inner().try_into()?)
    }
}
