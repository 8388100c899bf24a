//! The random choices and the result of one sample.

pub use keepright_engine::explore::random::Random;
use keepright_storage::Compression;

/// The result of a sample. An error describes the rule that the code has violated.
pub type Verdict<T = ()> = Result<T, Box<dyn std::error::Error>>;

pub const COMPRESSIONS: &[Compression] =
    &[Compression::None, Compression::Gzip, Compression::Snappy];
