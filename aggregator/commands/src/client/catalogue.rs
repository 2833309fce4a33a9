//! Client calls for the dataset catalogue, studies (data access requests) and lineage (provenance).

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use tributary_catalogue::Study;
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::planning::forecast::Spending;
use tributary_control_plane::studies::{self, StudyStatus};
use tributary_job::period::Period;
use tributary_messages::warning;
use tributary_wire::control::{
    AccessRequested, CatalogueEntry, CatalogueSearch, CloseStudy, LineageSubject, RequestAccess,
};
use tributary_wire::{Text, v1};

use super::pinned_roster::REMEDY;
use super::{Client, collect_stream, status_to_error};

impl Client {
    /// Searches the catalogue and returns the best matches first. Agencies that a pinned roster lacks are left out.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn catalogue(
        &mut self,
        search: CatalogueSearch,
    ) -> anyhow::Result<Vec<CatalogueEntry>> {
        let request = v1::CatalogueRequest::from(search);
        let stream = self.client.search_catalogue(request).await.map_err(status_to_error)?;
        let entries = collect_stream(stream.into_inner()).await?;
        let entries: Result<Vec<CatalogueEntry>, _> =
            entries.into_iter().map(TryInto::try_into).collect();
        let (trusted, unpinned): (Vec<_>, Vec<_>) = entries?.into_iter().partition(|entry| {
            self.pinned.trusts(entry.agency.as_str(), &hex::encode(entry.signing_key))
        });
        for agency in unpinned.iter().map(|entry| &entry.agency).collect::<BTreeSet<_>>() {
            warning!(
                "key_not_pinned",
                "{agency} is left out, because its key is not on the roster that you pinned: {REMEDY}"
            ).emit();
        }
        Ok(trusted)
    }

    /// Searches the catalogue and verifies each dataset card's signature locally, with the agency's public key from the
    /// same catalogue entry.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn find_datasets(&mut self, search: CatalogueSearch) -> anyhow::Result<Vec<Entry>> {
        let entries = self.catalogue(search.clone()).await?.into_iter().map(Entry::from_report);
        let entries: Vec<Entry> = entries.filter(|entry| entry.matches(&search)).collect();
        for entry in entries.iter().filter(|entry| entry.is_forged()) {
            warning!(
                "card_invalid",
                "the dataset card of {} is not valid and was ignored",
                entry.name()
            )
            .emit();
        }
        Ok(entries)
    }

    /// Submits a study. Returns its hash and notes for the requester.
    ///
    /// # Errors
    /// If the call fails, or the study that the aggregator stored differs from `study_toml`.
    pub async fn request_access(
        &mut self,
        study_toml: &str,
    ) -> anyhow::Result<(String, Vec<String>)> {
        let access_request = RequestAccess { study_toml: study_toml.to_owned() };
        let request = v1::AccessRequest::from(access_request);
        let reply = self.client.request_access(request).await.map_err(status_to_error)?;
        let accepted = AccessRequested::try_from(reply.into_inner())?;
        let hash = hex::encode(accepted.study);
        let stored = self.studies().await?.into_iter().find(|study| study.hash == hash);
        let matches_file = stored.is_some_and(|stored| {
            let requested = Study::from_toml(study_toml, stored.study.asked.clone());
            stored.study.asked.by == self.member
                && requested.is_ok_and(|requested| is_as_requested(&stored.study, requested))
        });
        ensure!(
            matches_file,
            "the aggregator stored a study that differs from this file. It may be faulty or dishonest, so tell the \
             agencies"
        );
        Ok((hash, accepted.notes.into_iter().map(Text::into_string).collect()))
    }

    /// Closes a study and returns notes for the user.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn close_study(&mut self, hash: &str) -> anyhow::Result<Vec<String>> {
        let mut study = [0; 32];
        hex::decode_to_slice(hash, &mut study).context("invalid study hash")?;
        let reply = self.client.close_study(v1::CloseStudyRequest::from(CloseStudy { study }));
        let reply = reply.await.map_err(status_to_error)?;
        // Closing a study returns the same message type as submitting one.
        let notes = AccessRequested::try_from(reply.into_inner())?.notes;
        Ok(notes.into_iter().map(Text::into_string).collect())
    }

    /// All studies, the newest first.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn studies(&mut self) -> anyhow::Result<Vec<StudyStatus>> {
        let request = request_studies(Vec::new(), &[]);
        let stream = self.client.list_studies(request).await;
        let reports = collect_stream(stream.map_err(status_to_error)?.into_inner()).await?;
        reports.iter().map(|report| StudyStatus::from_remote_json(&report.json)).collect()
    }

    /// Returns the study whose hash has the prefix `hash`.
    ///
    /// # Errors
    /// If the call fails, or the prefix does not match exactly one study.
    pub async fn study(&mut self, hash: &str) -> anyhow::Result<StudyStatus> {
        let all_studies = self.studies().await?;
        Ok(studies::find_by_prefix(all_studies, hash, |study| study.hash.clone())?)
    }

    /// Returns the privacy budget that a study's jobs have used, or `None` if the aggregator's software version does
    /// not report it.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn study_spending(
        &mut self,
        hash: &str,
        periods: &[Period],
    ) -> anyhow::Result<Option<Spending>> {
        let request = request_studies(hex::decode(hash)?, periods);
        let stream = self.client.list_studies(request).await.map_err(status_to_error)?;
        let reports = collect_stream(stream.into_inner()).await?;
        Ok(reports.iter().find_map(|report| serde_json::from_str(&report.spending_json).ok()))
    }

    /// Returns the lineage of a model or query result, or the uses of a dataset, as one JSON object.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn lineage(&mut self, subject: LineageSubject) -> anyhow::Result<String> {
        let reply = self.client.show_lineage(v1::LineageRequest::from(subject)).await;
        let reply = reply.map_err(status_to_error)?;
        Ok(reply.into_inner().json)
    }
}

/// Whether a stored study is the requested one. The aggregator may only narrow a request: it names the agencies if the
/// request has none, and ends a study with its project.
fn is_as_requested(stored: &Study, mut requested: Study) -> bool {
    if requested.agencies.is_empty() {
        requested.agencies.clone_from(&stored.agencies);
    }
    // ISO dates sort correctly as strings.
    if requested.project.is_some() && stored.until < requested.until {
        requested.until.clone_from(&stored.until);
    }
    requested == *stored
}

/// Asks for all studies that this software can read, and for the spending of one of them in these periods.
fn request_studies(spending_of: Vec<u8>, periods: &[Period]) -> v1::ListStudiesRequest {
    v1::ListStudiesRequest {
        spending_of,
        periods: periods.iter().map(Period::to_string).collect(),
        capabilities: tributary_wire::Capabilities::own().names(),
    }
}

#[cfg(test)]
mod tests {
    use tributary_catalogue::StudyRequester;

    use super::*;

    #[test]
    fn the_aggregator_may_narrow_a_study_but_not_change_it_otherwise() {
        let study = |until: &str, rest: &str| {
            let text = format!(
                "title = 'Stays'\npurpose = 'Count the stays in each ward, to plan the beds.'\ndataset = 'visits'\n\
                 epsilon = 1.0\nuntil = '{until}'\n{rest}"
            );
            let asked = StudyRequester { by: "researcher/ada".into(), on: "2030-01-01".into() };
            Study::from_toml(&text, asked).unwrap()
        };
        let (early, late, project) = ("2030-03-01", "2030-07-01", "project = 'returns'");
        for (requested, stored, is_accepted) in [
            (study(late, project), study(early, project), true),
            (study(early, project), study(late, project), false),
            (study(late, ""), study(early, ""), false),
            (study(late, ""), study(late, "agencies = ['nih']"), true),
            (study(late, "agencies = ['va']"), study(late, "agencies = ['nih']"), false),
            (study(late, project), study(late, ""), false),
            (study(late, ""), study(late, "commercial = true"), false),
        ] {
            assert_eq!(is_as_requested(&stored, requested.clone()), is_accepted, "{requested:?}");
        }
    }
}
