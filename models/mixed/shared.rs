//! A part of a state that successors share until one of them changes it.
//!
//! A step changes few servers and channels, so the others are neither copied nor hashed again.

use search::intern::fingerprint;
use std::fmt::{self, Debug};
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

/// A copy-on-write value with a cached hash.
#[derive(Clone, Default)]
pub struct Shared<T>(Arc<(OnceLock<u64>, T)>);

impl<T: Clone> Shared<T> {
    pub fn new(value: T) -> Self {
        Self(Arc::new((OnceLock::new(), value)))
    }

    /// Returns the value for modification. Copies it first if another state shares it.
    pub fn make_mut(&mut self) -> &mut T {
        let (hash, value) = Arc::make_mut(&mut self.0);
        hash.take();
        value
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;
    fn deref(&self) -> &T {
        &self.0.1
    }
}

impl<T: Eq> PartialEq for Shared<T> {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || **self == **other
    }
}

impl<T: Eq> Eq for Shared<T> {}

impl<T: Hash> Hash for Shared<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let (hash, value) = &*self.0;
        state.write_u64(*hash.get_or_init(|| fingerprint(value)));
    }
}

impl<T: Debug> Debug for Shared<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}
