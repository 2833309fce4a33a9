//! Gives a job the frozen features of all its texts, and encodes only those that no earlier preparation has.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime};

use tributary_data::DataError;
use tributary_data::dataset::{FeatureCounts, MemoryRows, RowStore};
use tributary_training::Rows;

use super::feature_set::{Description, FeatureSet};
use super::{PreparedStore, create_folder, extend_name, place};
use crate::engine::{DatasetProblem, FeatureRequest, Preparation};

/// The time between two lines of progress in the log.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

/// Returns the features on disk or in memory, or `None` if the job may use neither.
pub(crate) fn prepare_features(
    store: Option<&PreparedStore>,
    preparation: &Preparation,
    mut request: FeatureRequest<'_>,
) -> Result<Option<Arc<dyn RowStore>>, DatasetProblem> {
    place(store, preparation, |target| match target {
        Some(store) => store.write_set(preparation, &mut request).map(Some),
        None if preparation.fits_memory => {
            let mut earlier = Vec::from_iter(request.earlier.clone());
            if let Some(store) = store {
                earlier.extend(store.open_related(&store.encoder_prefix(preparation, &request)));
            }
            let mut rows = MemoryRows::default();
            write(preparation, &mut request, &earlier, &mut rows)?;
            if let Some(store) = store {
                // An incomplete set may have filled the disk.
                let prefix = store.encoder_prefix(preparation, &request);
                let is_incomplete = |set: &FeatureSet| {
                    set.description().is_none_or(|found| found.version.is_none())
                };
                store.open_sets(&prefix).filter(is_incomplete).for_each(FeatureSet::delete);
            }
            Ok(Some(Arc::new(rows) as _))
        }
        None => {
            tracing::warn!(
                "the features of all texts fit neither on disk nor into memory, so most are encoded again in every pass: \
                 set or raise prepared.limit_mib in node.toml"
            );
            Ok(None)
        }
    })
}

impl PreparedStore {
    fn write_set(
        &self,
        preparation: &Preparation,
        request: &mut FeatureRequest<'_>,
    ) -> Result<Arc<dyn RowStore>, DatasetProblem> {
        let Preparation { job, periods, reservations, .. } = preparation;
        let prefix = self.encoder_prefix(preparation, request);
        let name = extend_name(&prefix, &format!("{:?} {periods:?}", job.data_spec()));
        let set = create_folder(&self.folder)
            .and_then(|()| FeatureSet::create(self.folder.join(name)))
            .map_err(DataError::from_store)?;
        let mut earlier = set.open_files();
        earlier.extend(self.open_related(&prefix));
        self.make_room(reservations);
        let reserved = reservations.iter().find(|(owner, _)| *owner == job.hash());
        let description = Description {
            manifest: job.text().to_owned(),
            periods: periods.clone(),
            reserved_bytes: reserved.map_or(0, |(_, bytes)| *bytes),
            used_at: SystemTime::now(),
            version: Some(request.version.to_owned()),
            checked_at: SystemTime::now(),
        };
        Ok(Arc::new(set.replace(description, |out| write(preparation, request, &earlier, out))?))
    }

    /// Returns the start of the names of all sets with the job's dataset and encoder.
    fn encoder_prefix(&self, preparation: &Preparation, request: &FeatureRequest<'_>) -> String {
        let dataset = self.dataset_prefix(&preparation.job.spec().dataset);
        extend_name(&dataset, &format!("{} {}", self.machine, request.encoder.identity()))
    }

    /// Opens the features of jobs that may have read other columns or periods.
    fn open_related(&self, prefix: &str) -> Vec<Arc<dyn RowStore>> {
        self.open_sets(prefix).flat_map(|set| set.open_files()).collect()
    }
}

fn write(
    preparation: &Preparation,
    FeatureRequest { data, encoder, .. }: &mut FeatureRequest<'_>,
    earlier: &[Arc<dyn RowStore>],
    out: &mut dyn RowStore,
) -> Result<(), DatasetProblem> {
    let (texts, mut done, mut logged_at) = (data.len(), 0, Instant::now());
    let mut encode = |tokens: &[f32]| {
        let is_cancelled = || preparation.flags.is_cancelled.load(Ordering::Relaxed);
        while preparation.flags.is_suspended.load(Ordering::Relaxed) && !is_cancelled() {
            std::thread::sleep(Duration::from_secs(1));
        }
        if is_cancelled() {
            return Err(DatasetProblem::Unreadable("the preparation was cancelled".to_owned()));
        }
        if logged_at.elapsed() >= PROGRESS_INTERVAL {
            logged_at = Instant::now();
            tracing::info!("{done} of at most {texts} texts have been encoded");
        }
        done += tokens.len() / data.input_width();
        Rows::new(tokens, data.input_width()).and_then(|rows| encoder.encode(rows)).map_err(
            |error| DatasetProblem::Unreadable(format!("the texts cannot be encoded: {error}")),
        )
    };
    let FeatureCounts { encoded, reused } =
        data.write_frozen_features(earlier, Some(&mut encode), out)?;
    tracing::info!("the features of {texts} texts are ready: {encoded} encoded, {reused} reused");
    Ok(())
}
