//! Where `model adapt` puts its result: in the node's keeping, or in a folder of the user's. Both get the adaptation's basis.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{bail, ensure};
use tokio::task::block_in_place;
use tributary_data::periods::PeriodFilter;
use tributary_inference::adapt::{DEFAULT_FOLDER, Request};
use tributary_messages::warning;
use tributary_model_files::export::read_description;
use tributary_model_files::provenance::MODEL;

use super::access;
use super::adaptation::{ADAPTED, Adaptation, version_of_rows, withdrawn_datasets};
use super::chosen::ChosenModel;
use crate::commands::support::context::CommandContext;
use crate::data_dir::DataDir;
use crate::state::releases::Delivery;
use crate::state::releases::adaptations::StagedAdaptation;
use crate::state::releases::adaptations::basis::NewBasis;
use crate::state::storage::DatasetRow;

/// The place of a new adaptation.
pub(super) enum Place {
    /// The node keeps it with the release of the job with this hash.
    Kept(String, StagedAdaptation),
    Folder(PathBuf),
}

impl Place {
    /// Keeps the adaptation of a job's model, unless the user has named a folder.
    pub(super) async fn choose(
        (dir, context): (&DataDir, &CommandContext),
        (model, dataset): (&ChosenModel, &DatasetRow),
        request: &Request,
    ) -> anyhow::Result<Self> {
        let Some(job) = model.job().filter(|_| request.out.is_none()) else {
            access::check_writable_folder(request.folder())?;
            return Ok(Self::Folder(request.folder().to_owned()));
        };
        let (hash, name) = (job.hash().to_string(), model.name());
        let withdrawn = withdrawn_datasets(&context.storage).await?;
        ensure!(
            !withdrawn.contains(&dataset.name),
            "{} has been withdrawn, so this node keeps no adaptation to it: name another --dataset, or a folder with --out",
            dataset.name
        );
        dir.releases().delete_derived_from(&withdrawn)?;
        let staged = block_in_place(|| dir.releases().adaptations().stage(&hash))?;
        if let Some(kept) = Adaptation::find_kept(dir, &hash)? {
            ensure!(
                kept.basis.dataset == dataset.name,
                "this node keeps one adaptation of {name}, and has {}: delete it with `tributary node model forget \
                 {name}{ADAPTED}`, or name a folder with --out",
                kept.describe()
            );
        }
        Ok(Self::Kept(hash, staged))
    }

    /// Returns the folder that takes the files.
    pub(super) fn folder(&self) -> &Path {
        match self {
            Self::Kept(_, staged) => staged.folder(),
            Self::Folder(folder) => folder,
        }
    }

    /// Completes the adaptation of `model`, and returns the argument by which commands name it.
    pub(super) async fn finish(
        self,
        (dir, context): (&DataDir, &CommandContext),
        model: &ChosenModel,
        basis: NewBasis,
    ) -> anyhow::Result<PathBuf> {
        let basis = basis.write(self.folder())?;
        let (hash, staged) = match self {
            Self::Kept(hash, staged) => (hash, staged),
            Self::Folder(folder) => {
                model
                    .listed()
                    .map_or(Ok(()), |release| release.save_beside(&folder.join(MODEL)))?;
                return Ok(folder);
            }
        };
        staged.commit()?;
        // A withdrawal and `model forget` record their decision before they delete, so either they or these checks see both.
        let (releases, withdrawn) = (dir.releases(), withdrawn_datasets(&context.storage).await?);
        let obstacle = match basis.find_among(&withdrawn) {
            Some(dataset) => format!("{dataset} was withdrawn"),
            None if releases.delivery(&hash) == Delivery::Deleted => {
                format!("{} was deleted", model.name())
            }
            None => {
                let name = format!("{}{ADAPTED}", model.name());
                if let Some(kept) = releases.adaptations().find(&hash) {
                    let list = dir.release_list().unwrap_or_default();
                    // A script that reads the link must get neither another model nor a candidate with other columns.
                    let succeeds = |earlier: &str| {
                        let current = list.find(earlier).and_then(|old| list.current(&old.name));
                        earlier == hash || current.is_some_and(|current| current.hash == hash)
                    };
                    link_default_folder(&kept, &name, succeeds);
                }
                return Ok(name.into());
            }
        };
        releases.adaptations().delete(&hash)?;
        bail!("{obstacle} during the adaptation, so its result is deleted too")
    }
}

/// Makes the default folder of `model adapt` a link to a kept adaptation, for scripts that go on to read that folder. Unlike a
/// copy, a link holds nothing that could outlast a withdrawal. It replaces a link to a deleted adaptation, or to that of a job
/// whose model this one `succeeds`.
fn link_default_folder(kept: &Path, name: &str, succeeds: impl Fn(&str) -> bool) {
    let (link, Ok(kept)) = (Path::new(DEFAULT_FOLDER), std::path::absolute(kept)) else { return };
    let is_replaced = |earlier: PathBuf| {
        let job = earlier.file_name().and_then(OsStr::to_str).unwrap_or_default();
        earlier.parent() == kept.parent() && (!earlier.exists() || succeeds(job))
    };
    if link.read_link().is_ok_and(is_replaced) {
        _ = std::fs::remove_file(link);
    } else {
        // Only an empty folder can be removed.
        _ = std::fs::remove_dir(link);
    }
    // The working directory may be read-only, and the adaptation does not need the link.
    if symlink(&kept, link).is_err_and(|error| error.kind() == ErrorKind::AlreadyExists) {
        warning!(
            "model_use",
            "`{DEFAULT_FOLDER}` in the working directory is not the new adaptation: name that as {name}"
        )
        .emit();
    }
}

/// Notes the present records of `dataset` under `filter`, and of every other dataset that has files among `paths`. Only the
/// columns that the adaptation learns count, because a new export may have other identifiers or timestamps.
pub(super) async fn note_basis(
    context: &CommandContext,
    (dataset, filter): (&DatasetRow, Option<&PeriodFilter>),
    paths: &[&Path],
    (model, request): (&ChosenModel, &Request),
) -> anyhow::Result<NewBasis> {
    let columns = learned_columns(model, request);
    let date = context.now.0.chars().take("YYYY-MM-DD".len()).collect();
    let mut basis = NewBasis::new(date, &dataset.name, &context.storage.salt().await?);
    for row in context.datasets.iter().filter(|row| !context.withdrawn.contains(&row.name)) {
        let is_main = row.name == dataset.name;
        if is_main || access::has_files_among(row, paths) {
            let version = version_of_rows(context, row);
            block_in_place(|| {
                let records = context.records_in(&row.name, filter.filter(|_| is_main));
                basis.add((&row.name, version), records.ok().as_ref(), &columns);
            });
        }
    }
    if let Some(earlier) = model.adaptation() {
        basis.inherit(&earlier.basis, &earlier.folder);
    }
    Ok(basis)
}

fn learned_columns(model: &ChosenModel, request: &Request) -> Vec<String> {
    // The adaptation itself reports a model that cannot be read.
    let Ok(mut data) = read_description(model.file()).map(|model| model.data) else {
        return Vec::new();
    };
    data.unoffered_targets.clear();
    let read = data.columns_read();
    let shared = read.iter().filter(|column| !column.is_person_id && !column.is_key);
    let mut columns: BTreeSet<String> =
        shared.flat_map(|column| column.names()).map(String::from).collect();
    // A target is written COLUMN or COLUMN=VALUE, and the basis leaves out the reading that is no column.
    for target in request.target.iter().chain(&request.multilabel).chain(&request.category) {
        columns.insert(target.clone());
        columns.extend(target.split_once('=').map(|(column, _)| column.to_owned()));
    }
    columns.into_iter().collect()
}
