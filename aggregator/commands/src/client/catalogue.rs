//! Datasets, by a client: what there is, who may use it, and what has come of it.

use anyhow::{Context as _, ensure};
use tributary_control_plane::catalogue::Entry;
use tributary_control_plane::planning::forecast::Spending;
use tributary_control_plane::studies::{self, StudyStatus};
use tributary_job::catalogue::Study;
use tributary_wire::control::{
    AccessRequested, CatalogueEntry, CloseStudy, RequestAccess, Traced, Wanted,
};
use tributary_wire::{Text, v1};

use super::{Client, collect, newer, words};

/// What an aggregator lacks that is older than studies.
const STUDIES: &str = "knows no studies";

impl Client {
    /// What there is in the catalogue, the best first.
    ///
    /// # Errors
    /// The aggregator's words.
    pub async fn catalogue(&mut self, wanted: Wanted) -> anyhow::Result<Vec<CatalogueEntry>> {
        let request = v1::CatalogueRequest::from(wanted);
        let stream = self.client.search_catalogue(request).await.map_err(words)?;
        let entries = collect(stream.into_inner()).await?;
        entries.into_iter().map(|entry| Ok(entry.try_into()?)).collect()
    }

    /// The same with each card checked here, too: what an aggregator passes on may be forged.
    ///
    /// # Errors
    /// The aggregator's words.
    pub async fn find(&mut self, wanted: Wanted) -> anyhow::Result<Vec<Entry>> {
        let entries = self.catalogue(wanted.clone()).await?.into_iter().map(Entry::read);
        let entries: Vec<Entry> = entries.filter(|entry| entry.answers(&wanted)).collect();
        for entry in entries.iter().filter(|entry| entry.is_forged()) {
            eprintln!("warning: the card of {} is not valid and is left out", entry.name());
        }
        Ok(entries)
    }

    /// Asks agencies for access to a dataset; returns the study's hash and what the requester should know.
    ///
    /// # Errors
    /// The aggregator's words, or that it has made another study of the file.
    pub async fn request_access(
        &mut self,
        study_toml: &str,
    ) -> anyhow::Result<(String, Vec<String>)> {
        let ask = RequestAccess { study_toml: study_toml.to_owned() };
        let request = v1::AccessRequest::from(ask);
        let reply = self.client.request_access(request).await.map_err(newer(STUDIES))?;
        let done = AccessRequested::try_from(reply.into_inner())?;
        let hash = hex::encode(done.study);
        let kept = self.studies().await?.into_iter().find(|study| study.hash == hash);
        let is_same = kept.is_some_and(|kept| {
            let own = Study::from_toml(study_toml, kept.study.asked.clone());
            let own = own.map(|own| match own.project.is_some() && own.agencies.is_empty() {
                // Those of its project.
                true => Study { agencies: kept.study.agencies.clone(), ..own },
                false => own,
            });
            kept.study.asked.by == self.member && own.is_ok_and(|own| own == kept.study)
        });
        ensure!(is_same, "the aggregator has made another study of this file: tell the agencies");
        Ok((hash, done.notes.into_iter().map(Text::into_string).collect()))
    }

    /// Closes a study; what there is to know.
    ///
    /// # Errors
    /// The aggregator's words.
    pub async fn close_study(&mut self, hash: &str) -> anyhow::Result<Vec<String>> {
        let mut study = [0; 32];
        hex::decode_to_slice(hash, &mut study).context("the hash of a study")?;
        let reply = self.client.close_study(v1::CloseStudyRequest::from(CloseStudy { study }));
        let reply = reply.await.map_err(newer("closes no studies"))?;
        let notes = AccessRequested::try_from(reply.into_inner())?.notes;
        Ok(notes.into_iter().map(Text::into_string).collect())
    }

    /// All studies, the newest first.
    ///
    /// # Errors
    /// The aggregator's words.
    pub async fn studies(&mut self) -> anyhow::Result<Vec<StudyStatus>> {
        let stream = self.client.list_studies(v1::ListStudiesRequest::default()).await;
        let reports = collect(stream.map_err(newer(STUDIES))?.into_inner()).await?;
        reports.iter().map(|report| StudyStatus::from_afar(&report.json)).collect()
    }

    /// The study whose hash begins so.
    ///
    /// # Errors
    /// The aggregator's words, or that there is none, or several.
    pub async fn study(&mut self, hash: &str) -> anyhow::Result<StudyStatus> {
        let all = self.studies().await?;
        Ok(studies::named(all, hash, |study| study.hash.clone())?)
    }

    /// What the jobs of a study have taken; `None` from an aggregator that is too old to say.
    ///
    /// # Errors
    /// The aggregator's words.
    pub async fn study_spending(&mut self, hash: &str) -> anyhow::Result<Option<Spending>> {
        let request = v1::ListStudiesRequest { spending_of: hex::decode(hash)? };
        let stream = self.client.list_studies(request).await.map_err(newer(STUDIES))?;
        let reports = collect(stream.into_inner()).await?;
        Ok(reports.iter().find_map(|report| serde_json::from_str(&report.spending_json).ok()))
    }

    /// Where a model or an answer comes from, or what a dataset is in: one JSON object.
    ///
    /// # Errors
    /// The aggregator's words.
    pub async fn lineage(&mut self, traced: Traced) -> anyhow::Result<String> {
        let reply = self.client.show_lineage(v1::LineageRequest::from(traced)).await;
        let reply = reply.map_err(newer("does not know where models come from"))?;
        Ok(reply.into_inner().json)
    }
}
