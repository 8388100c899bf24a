//! A table of bounded size that keeps the keys that occur most often.
//!
//! Each occurrence of a key adds a point to its entry. In a full table, an unknown key takes a
//! point from the next entry in turn, and replaces that entry if it has none (the GCLOCK
//! algorithm). A frequent key thus gets an entry however late it appears, and each step takes
//! constant time.

use foldhash::HashMap;

/// The values of the frequent keys.
#[derive(Clone, Debug, Default)]
pub(crate) struct Frequent<T, const CAPACITY: usize> {
    entries: Vec<Entry<T>>,
    indexes: HashMap<String, usize>,
    /// The entry that has last lost a point.
    hand: usize,
    /// The value of all keys that had no entry when they occurred.
    pub(crate) other: T,
}

#[derive(Clone, Debug)]
struct Entry<T> {
    key: String,
    points: u8,
    value: T,
}

impl<T: Default, const CAPACITY: usize> Frequent<T, CAPACITY> {
    /// Counts an occurrence of `key`, and returns the value to update.
    pub(crate) fn touch(&mut self, key: &str) -> &mut T {
        let Some(index) = self.indexes.get(key).copied().or_else(|| self.insert(key)) else {
            return &mut self.other;
        };
        let entry = &mut self.entries[index];
        entry.points = entry.points.saturating_add(1);
        &mut entry.value
    }

    /// Returns the index of a new entry for `key`, if one is available.
    fn insert(&mut self, key: &str) -> Option<usize> {
        let new = || Entry {
            key: key.to_owned(),
            points: 0,
            value: T::default(),
        };
        let mut index = self.entries.len();
        if index < CAPACITY {
            self.entries.push(new());
        } else {
            self.hand = (self.hand + 1) % CAPACITY;
            index = self.hand;
            let entry = &mut self.entries[index];
            if entry.points > 0 {
                entry.points -= 1;
                return None;
            }
            self.indexes.remove(&std::mem::replace(entry, new()).key);
        }
        self.indexes.insert(key.to_owned(), index);
        Some(index)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &T)> {
        self.entries.iter().map(|it| (it.key.as_str(), &it.value))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_frequent_key_gets_an_entry_among_many_rare_keys() {
        let mut table = Frequent::<u32, 10>::default();
        for index in 0..2000 {
            *table.touch(&index.to_string()) += 1;
            if index >= 1000 && index % 2 == 0 {
                *table.touch("busy") += 1;
            }
        }
        assert_eq!((table.entries.len(), table.indexes.len()), (10, 10));
        assert!(
            table
                .iter()
                .any(|(key, count)| key == "busy" && *count > 480)
        );
    }
}
