//! Tests of the file formats as datasets and jobs read them. Those of the readers alone are in `tributary-formats`.

mod copies;
mod patterns;
mod pictures;
pub(super) mod tables;

use std::path::Path;

fn write(root: &Path, name: &str, bytes: &[u8]) {
    let path = root.join(name);
    std::fs::create_dir_all(path.parent().unwrap()).unwrap();
    std::fs::write(path, bytes).unwrap();
}
