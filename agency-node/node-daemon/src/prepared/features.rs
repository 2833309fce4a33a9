//! Gives a job the frozen features of all its texts, and encodes only those that no earlier preparation has.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime};

use tributary_data::DataError;
use tributary_data::dataset::{FeatureCounts, MemoryRows, RowStore};
use tributary_training::Rows;

use super::feature_set::{Description, FeatureSet};
use super::{PreparedStore, create_folder, extend_name, place};
use crate::engine::{DatasetProblem, FeatureRequest, LoadFlags, Preparation};

/// The time between two lines of progress in the log.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(60);

/// Runs before each batch of texts. It may wait, or end the preparation.
type BeforeStep<'a> = &'a dyn Fn() -> Result<(), DatasetProblem>;

/// Returns the features on disk or in memory, or `None` if the job may use neither. `is_outdated` says whether the dataset has
/// changed since it was read.
pub(crate) fn prepare_features(
    store: Option<&PreparedStore>,
    preparation: &Preparation,
    mut request: FeatureRequest<'_>,
    is_outdated: &dyn Fn() -> bool,
) -> Result<Option<Arc<dyn RowStore>>, DatasetProblem> {
    place(store, preparation, |target| match target {
        // Outside the policy's hours, the set is left to the sweeps, and outdated tokens do not stay on disk.
        Some(store) => loop {
            wait_for_hours(&preparation.flags, is_outdated)?;
            let is_interrupted = Cell::new(false);
            let check = || {
                is_interrupted.set(preparation.flags.is_suspended.load(Ordering::Relaxed));
                let problem = DatasetProblem::Unreadable("the hours have ended".to_owned());
                if is_interrupted.get() { Err(problem) } else { Ok(()) }
            };
            let result = store.write_set(preparation, &mut request, &check);
            if !is_interrupted.get() {
                return result.map(Some);
            }
        },
        None if preparation.fits_memory => {
            let mut earlier = Vec::from_iter(request.earlier.clone());
            if let Some(store) = store {
                earlier.extend(store.open_related(&store.encoder_prefix(preparation, &request)));
            }
            let mut rows = MemoryRows::default();
            let wait = || wait_for_hours(&preparation.flags, &|| false);
            write(preparation, &mut request, &earlier, &mut rows, &wait)?;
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
        before_step: BeforeStep<'_>,
    ) -> Result<Arc<dyn RowStore>, DatasetProblem> {
        let Preparation { job, periods, reservations, .. } = preparation;
        let prefix = self.encoder_prefix(preparation, request);
        let rows = periods.as_ref().map(|filter| (&filter.rule, &filter.periods));
        let name = extend_name(&prefix, &format!("{:?} {rows:?}", job.data_spec()));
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
            version: Some(request.version.content.clone()),
            checked_at: SystemTime::now(),
        };
        Ok(Arc::new(
            set.replace(description, |out| {
                write(preparation, request, &earlier, out, before_step)
            })?,
        ))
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

/// Returns once texts may be encoded, or fails if the preparation has become useless.
fn wait_for_hours(flags: &LoadFlags, is_outdated: &dyn Fn() -> bool) -> Result<(), DatasetProblem> {
    while flags.is_suspended.load(Ordering::Relaxed) {
        check_cancellation(flags)?;
        if is_outdated() {
            let problem = "the dataset was changed while it was prepared";
            return Err(DatasetProblem::Unreadable(problem.to_owned()));
        }
        std::thread::sleep(Duration::from_secs(1));
    }
    Ok(())
}

fn check_cancellation(flags: &LoadFlags) -> Result<(), DatasetProblem> {
    if flags.is_cancelled.load(Ordering::Relaxed) {
        return Err(DatasetProblem::Unreadable("the preparation was cancelled".to_owned()));
    }
    Ok(())
}

fn write(
    preparation: &Preparation,
    FeatureRequest { data, encoder, .. }: &mut FeatureRequest<'_>,
    earlier: &[Arc<dyn RowStore>],
    out: &mut dyn RowStore,
    before_step: BeforeStep<'_>,
) -> Result<(), DatasetProblem> {
    let (texts, mut done, mut logged_at) = (data.len(), 0, Instant::now());
    let mut encode = |tokens: &[f32]| {
        before_step()?;
        check_cancellation(&preparation.flags)?;
        if logged_at.elapsed() >= PROGRESS_INTERVAL {
            logged_at = Instant::now();
            tracing::info!("{done} of at most {texts} texts have been encoded");
        }
        done += tokens.len() / data.token_width();
        Rows::new(tokens, data.token_width()).and_then(|rows| encoder.encode(rows)).map_err(
            |error| DatasetProblem::Unencoded(format!("the texts cannot be encoded: {error}")),
        )
    };
    let FeatureCounts { encoded, reused } =
        data.write_frozen_features(earlier, Some(&mut encode), out)?;
    tracing::info!("the features of {texts} texts are ready: {encoded} encoded, {reused} reused");
    Ok(())
}
