//! Checks the version of the loaded libtorch. Its C++ ABI is unstable, yet a program built for another version would
//! still start.

/// The libtorch version that `tch` requires.
const REQUIRED_VERSION: (u64, u64) = (2, 13);

#[allow(unsafe_code, reason = "tch has no call that says libtorch's version")]
fn loaded_version() -> (u64, u64) {
    unsafe extern "C" {
        fn aoti_torch_abi_version() -> u64;
    }
    // SAFETY: a function of libtorch's C interface without arguments, which returns a constant.
    let version = unsafe { aoti_torch_abi_version() };
    (version >> 56, version >> 48 & 0xff)
}

/// Refuses any other version.
///
/// # Errors
/// The version differs. The message gives both versions and the remedy.
pub fn check() -> Result<(), String> {
    check_version(loaded_version())
}

fn check_version(found: (u64, u64)) -> Result<(), String> {
    let (major, minor) = REQUIRED_VERSION;
    match found {
        REQUIRED_VERSION => Ok(()),
        (a, b) => Err(format!(
            "found libtorch {a}.{b}, and this program needs {major}.{minor}: \
             `pip install \"torch=={major}.{minor}.*\"`, or set LIBTORCH to a folder with that version"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_version_that_this_was_made_for_is_taken() {
        check().unwrap();
        let refused = check_version((2, 12)).unwrap_err();
        assert!(refused.contains("found libtorch 2.12") && refused.contains("torch==2.13"));
    }
}
