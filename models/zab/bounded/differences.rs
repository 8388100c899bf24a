//! The differences between a model and a real server, for the report of a search.
//!
//! The two configurations are compared in their serialized form, so a new field needs no code here.
//!
//! Spec: `spec/protocol/assumptions.md`.

use super::model::{Disks, Environment};
use serde_json::Value;
use std::fmt;
use std::time::Duration;
use zab::Config;

impl Environment {
    /// Describes how the model differs from a server with default settings. A model that is meant
    /// to resemble a server lists every difference, and the others list only the features.
    pub(super) fn describe_differences(&self) -> String {
        let name = self.setting.name;
        let (limits, features): (Vec<_>, Vec<_>) = differences(&self.zab.config)
            .into_iter()
            .partition(Difference::is_limit);
        let list =
            |all: Vec<Difference>| match Vec::from_iter(all.iter().map(Difference::to_string)) {
                all if all.is_empty() => "none".to_owned(),
                all => all.join(", "),
            };
        let mut text = format!(
            "Differences of the model {name} from a default server, whose values are in \
             parentheses. Features: {}.",
            list(features)
        );
        if self.setting.delays {
            text += &format!(
                " Limits, where a transaction has one byte: {}.",
                list(limits)
            );
            text.extend(self.simplifications().map(|it| format!(" {it}")));
        }
        text
    }

    /// Returns the simplifications of the environment, which the configuration does not show.
    fn simplifications(&self) -> impl Iterator<Item = &'static str> {
        let setting = self.setting;
        let all = [
            (
                setting.disks == Disks::Intact,
                "New disks count as intact, and epochs have no ids.",
            ),
            (true, "Disks have no ids."),
            (
                true,
                "Saves are durable at once, unless the bounds include \"pending\".",
            ),
            (
                setting.delays,
                "The timers of flow control fire together, once for each link failure.",
            ),
            (
                !setting.links,
                "No links, congestion or summaries of peers are reported.",
            ),
            (!setting.health, "No slow disks or transfers are reported."),
        ];
        all.into_iter()
            .filter_map(|(applies, text)| applies.then_some(text))
    }
}

/// A field of [`Config`] with its two values.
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

/// Compares `config` with that of a server that has the same membership and default settings.
fn differences(config: &Config) -> Vec<Difference> {
    let server = Config::new(config.membership.clone());
    let serialize = |it| serde_json::to_value(it).expect("a configuration can be serialized");
    let mut all = Vec::new();
    compare("", &serialize(config), &serialize(&server), &mut all);
    all.sort_by(|one, other| one.field.cmp(&other.field));
    all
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bounded::bounds::Bounds;
    use crate::bounded::catalogue;

    #[test]
    fn lists_exactly_the_fields_that_differ() {
        let membership = Bounds::new(3, 0, 0, 0).membership();
        let mut config = Config::new(membership);
        config.bootstrap = None;
        config.heartbeat = Duration::from_secs(1);
        config.flow_control.as_mut().unwrap().max_fetch_ticks = 1;
        assert_eq!(
            Vec::from_iter(differences(&config).iter().map(Difference::to_string)),
            [
                "bootstrap=off (on)",
                "flow_control.max_fetch_ticks=1 (200)",
                "heartbeat=1s (100ms)"
            ]
        );
    }

    #[test]
    fn model_fresh_lacks_no_feature_except_consultation() {
        let spec = catalogue::find("fresh").unwrap();
        let all = differences(&spec.unmodified(spec.bounds[0]).zab.config);
        let features = all.into_iter().filter(|it| !it.is_limit());
        assert_eq!(
            Vec::from_iter(features.map(|it| it.field)),
            ["consultation_wait"]
        );
    }
}
