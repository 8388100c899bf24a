//! The differences between a model and a real server, for the report of a search.
//!
//! The two configurations are compared in their serialized form, so a new field needs no code here.
//!
//! Spec: `spec/verification/zab-models.md`.

use crate::explore::display::style::wrapped;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// The differences of one search from a server with default settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Differences {
    /// The features that differ, each with the server's value, such as `bootstrap=off (on)`.
    pub features: Vec<String>,
    /// The limits and timeouts that differ, in the same form.
    pub limits: Vec<String>,
    /// Sentences about the simplifications that the configuration does not show.
    pub notes: Vec<&'static str>,
}

impl Differences {
    /// Compares the configuration of a model with that of a server.
    pub fn between<C: Serialize>(model: &C, server: &C, notes: Vec<&'static str>) -> Self {
        let serialize = |it| serde_json::to_value(it).expect("a configuration can be serialized");
        let mut all = Vec::new();
        compare("", &serialize(model), &serialize(server), &mut all);
        all.sort_by(|one, other| one.field.cmp(&other.field));
        let (limits, features) = all.into_iter().partition(Difference::is_limit);
        let texts = |all: Vec<Difference>| all.iter().map(Difference::to_string).collect();
        Self {
            features: texts(features),
            limits: texts(limits),
            notes,
        }
    }
}

/// Lists all differences of the searches, which are given with their titles. Searches with the same
/// differences share a paragraph. Each paragraph ends with a newline.
pub fn describe<'a>(searches: impl Iterator<Item = (String, &'a Option<Differences>)>) -> String {
    let mut groups: Vec<(Vec<String>, &Differences)> = Vec::new();
    for (title, differences) in searches {
        let Some(differences) = differences else {
            continue;
        };
        match groups.iter_mut().find(|(_, known)| *known == differences) {
            Some((titles, _)) if titles.contains(&title) => {}
            Some((titles, _)) => titles.push(title),
            None => groups.push((vec![title], differences)),
        }
    }
    let paragraphs = groups.iter().map(|(titles, differences)| {
        let text = format!(
            "Differences from a default server, whose values are in parentheses, in {}. \
             Different features: {}. Different limits: {}. {}",
            titles.join("; "),
            list(&differences.features),
            list(&differences.limits),
            differences.notes.join(" ")
        );
        wrapped("", 4, text.trim_end()) + "\n"
    });
    paragraphs.collect()
}

/// Counts the searches in which each feature differs, for a report of many searches. Returns `None`
/// if no search runs the Zab actor.
pub fn summarize<'a>(searches: impl Iterator<Item = &'a Option<Differences>>) -> Option<String> {
    let searches = Vec::from_iter(searches.flatten());
    let mut counts = BTreeMap::<_, usize>::new();
    for feature in searches.iter().flat_map(|it| &it.features) {
        *counts.entry(feature).or_default() += 1;
    }
    let counts = counts.iter().map(|(it, count)| format!("{it} in {count}"));
    let with_limits = searches.iter().filter(|it| !it.limits.is_empty()).count();
    (!searches.is_empty()).then(|| {
        format!(
            "Differences from a default server, whose values are in parentheses, in {} searches of \
         Zab: {}. Limits or timeouts differ in {with_limits}; the report of a single search lists \
         them.",
            searches.len(),
            list(&Vec::from_iter(counts))
        )
    })
}

fn list(items: &[String]) -> String {
    if items.is_empty() {
        "none".to_owned()
    } else {
        items.join(", ")
    }
}

/// A field of a configuration with its two values.
struct Difference {
    field: String,
    model: Value,
    server: Value,
}

impl Difference {
    fn is_limit(&self) -> bool {
        [&self.model, &self.server]
            .iter()
            .all(|it| it.is_number() || duration(it).is_some_and(|time| !time.is_zero()))
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [model, server] = [&self.model, &self.server].map(|it| match (it, duration(it)) {
            (_, Some(Duration::ZERO)) => "off".to_owned(),
            (_, Some(duration)) => format!("{duration:?}"),
            (Value::Null | Value::Bool(false), _) => "off".to_owned(),
            (Value::Object(_) | Value::Bool(true), _) => "on".to_owned(),
            (Value::String(name), _) => name.to_lowercase(),
            (Value::Number(_) | Value::Array(_), _) => it.to_string(),
        });
        write!(f, "{}={model} ({server})", self.field)
    }
}

fn compare(path: &str, model: &Value, server: &Value, all: &mut Vec<Difference>) {
    match model.as_object() {
        _ if model == server => {}
        Some(fields) if server.is_object() && duration(model).is_none() => {
            for (name, value) in fields {
                compare(&format!("{path}.{name}"), value, &server[name], all);
            }
        }
        _ => all.push(Difference {
            field: path.trim_start_matches('.').to_owned(),
            model: model.clone(),
            server: server.clone(),
        }),
    }
}

fn duration(value: &Value) -> Option<Duration> {
    serde_json::from_value(value.clone()).ok()
}
