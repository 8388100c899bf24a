//! Finds the field of the actor's state that makes a search grow.

use super::model::Environment;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The number of server states that are compared.
const SAMPLE: usize = 5_000;

impl Environment {
    /// Returns the path of the field with the most distinct values among the server states so far,
    /// and that number. A counter without a limit has many more than any bounded field.
    pub(super) fn most_varied_field(&self) -> Option<(String, usize)> {
        let count = self.processes.count();
        let mut values = BTreeMap::new();
        for number in (0..count).step_by(count / SAMPLE + 1) {
            let process = self.processes.numbered(number as u32);
            if let Some(Ok(state)) = process.state.as_ref().map(serde_json::to_value) {
                collect("State".to_owned(), &state, &mut values);
            }
        }
        let counts = values.into_iter().map(|(path, all)| (path, all.len()));
        counts.max_by_key(|(_, count)| *count)
    }
}

/// Adds each number in `value`, and the length of each list, to the set for its path.
fn collect(path: String, value: &Value, values: &mut BTreeMap<String, BTreeSet<String>>) {
    let leaf = match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                collect(format!("{path}.{name}"), field, values);
            }
            return;
        }
        Value::Array(items) => {
            for item in items {
                collect(format!("{path}[]"), item, values);
            }
            items.len().to_string()
        }
        _ => value.to_string(),
    };
    values.entry(path).or_default().insert(leaf);
}

#[cfg(test)]
mod tests {
    use crate::bounded::bounds::Bounds;
    use crate::bounded::catalogue;
    use keepright_engine::search::engine::{self, Limits, Progress};

    #[test]
    fn field_with_the_most_values_is_named() {
        let model = catalogue::find("zab")
            .unwrap()
            .unmodified(Bounds::new(1, 20, 0, 0));
        engine::search(&model, Limits::none_in_tests(1), &Progress::default());
        assert_eq!(model.most_varied_field().map(|it| it.1), Some(21));
    }
}
