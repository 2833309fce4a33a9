//! Warns the operator of pictures that a dataset's stored format reads differently from a viewer.

use crate::datasets::records::Records;

/// Maximum number of files that a warning names.
const MAX_NAMED_PICTURES: usize = 5;

/// Returns a warning that names pictures whose orientation or transparency the dataset's registration ignores.
pub fn picture_warning(dataset: &str, records: &Records) -> Option<String> {
    let mut files = records.misread_pictures();
    files.truncate(MAX_NAMED_PICTURES);
    (!files.is_empty()).then(|| {
        format!(
            "pictures such as {files:?} are read without their orientation or transparency, as when the dataset was \
             registered. To read them as viewers show them: `tributary node dataset map {dataset} --redetect`"
        )
    })
}

/// Returns a warning if a new mapping reads pictures as viewers show them, and the `earlier` one gave other pixels.
pub fn appearance_change(earlier: &Records, new: &Records) -> Option<String> {
    let mut files = earlier.misread_pictures();
    files.truncate(MAX_NAMED_PICTURES);
    (!files.is_empty() && new.reads_pictures_as_shown()).then(|| {
        format!(
            "pictures such as {files:?} are now read upright and on white, so earlier models were trained on other \
             pixels. To keep those pixels, set pictures_as_shown = false under [found] of the mapping"
        )
    })
}
