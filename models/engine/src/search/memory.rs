//! Measures the memory that this process uses and may use.

/// Returns 90 % of the memory of the machine or container in bytes, or `None` if it is unknown.
pub fn limit() -> Option<u64> {
    Some(keepright_platform::memory::limit()? / 10 * 9)
}

/// Returns the resident memory of this process in bytes, or `None` if it is unknown.
pub fn used() -> Option<u64> {
    keepright_platform::usage::memory_bytes().map(|(resident, _)| resident)
}

/// Returns the peak resident memory of this process in bytes.
///
/// # Errors
/// Fails if the operating system does not report it.
pub fn peak() -> std::io::Result<u64> {
    keepright_platform::usage::peak_memory_bytes().ok_or(std::io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_uses_some_memory_and_may_use_more() {
        let used = used().expect("known");
        let limit = limit().expect("known");
        assert!(0 < used && used < limit, "{used} of {limit}");
        if cfg!(windows) {
            return;
        }
        let peak = peak().expect("known");
        // The system measures the current and the peak value differently.
        assert!(used / 2 < peak && peak < limit, "{used}, {peak} of {limit}");
    }
}
