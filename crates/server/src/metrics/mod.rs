//! Metric values and their output formats: `mntr`, JSON and Prometheus.
//!
//! Names and formats are ZooKeeper's, so that existing dashboards and scripts work.
//!
//! Spec: `spec/server/monitoring.md`.

mod process;
mod protocol;
mod sizes;

pub use keepright_storage::metrics::{Aggregate, DiskMonitor, Distribution};
pub use process::{max_files, open_files};
pub use protocol::{Advance, ProtocolMetrics, ProtocolTracker, between};
pub use sizes::Sizes;

use serde_json::{Map, Value as Json};
use std::collections::BTreeMap;

/// The percentiles that `mntr` reports, by name and in thousandths.
const PERCENTILES: [&str; 4] = ["p50", "p95", "p99", "p999"];
const THOUSANDTHS: [usize; 4] = [500, 950, 990, 999];
/// The quantiles for Prometheus. A metric without percentiles in `mntr` reports only the median.
const QUANTILES: [&str; 3] = ["0.5", "0.9", "0.99"];
const QUANTILE_THOUSANDTHS: [usize; 3] = [500, 900, 990];

/// A list of named measurements. The names do not have the prefix `zk_`.
#[derive(Default)]
pub struct Metrics(Vec<(&'static str, Value)>);

/// The value of a metric.
pub enum Value {
    /// A string. It is omitted from the Prometheus output.
    Text(String),
    /// An integer that only increases while the server runs.
    Counter(u64),
    /// An integer that can increase and decrease.
    Gauge(i64),
    /// A floating-point gauge.
    Decimal(f64),
    /// A floating-point counter.
    Total(f64),
    /// A distribution, reported as average, minimum, maximum, count and sum.
    Summary(Distribution),
    /// A distribution that also reports percentiles.
    Percentiles(Distribution),
    /// The name of a label, and a gauge for each of its values. `mntr` appends the value to the
    /// name.
    Labeled(&'static str, Vec<(String, f64)>),
    /// A counter for each key. As in ZooKeeper, `mntr` puts the key before the name, and Prometheus
    /// gets it as the label `key`. A key must not need escaping.
    CounterSet(BTreeMap<String, u64>),
    /// A gauge for each key, in the same format.
    GaugeSet(BTreeMap<String, i64>),
    /// A summary without quantiles for each key, in the same format.
    SummarySet(BTreeMap<String, Aggregate>),
}

impl Metrics {
    /// Appends a metric.
    pub fn add(&mut self, name: &'static str, value: Value) {
        self.0.push((name, value));
    }

    /// Appends a [`Value::Counter`].
    pub fn counter(&mut self, name: &'static str, count: u64) {
        self.add(name, Value::Counter(count));
    }

    /// Appends a [`Value::Gauge`].
    pub fn gauge(&mut self, name: &'static str, number: impl TryInto<i64>) {
        self.add(name, Value::Gauge(number.try_into().unwrap_or(i64::MAX)));
    }

    /// Appends a [`Value::Gauge`] if its value is known.
    pub fn optional_gauge(&mut self, name: &'static str, number: Option<i64>) {
        self.0.extend(number.map(|n| (name, Value::Gauge(n))));
    }

    /// Appends a [`Value::Summary`].
    pub fn summary(&mut self, name: &'static str, samples: &Distribution) {
        self.add(name, Value::Summary(samples.clone()));
    }

    /// Appends a [`Value::Percentiles`].
    pub fn percentiles(&mut self, name: &'static str, samples: &Distribution) {
        self.add(name, Value::Percentiles(samples.clone()));
    }

    /// Formats the metrics for the four-letter command `mntr`.
    pub fn mntr(&self) -> String {
        let lines = self.scalars().map(|(name, value)| match value {
            Json::String(text) => format!("zk_{name}\t{text}\n"),
            number => format!("zk_{name}\t{number}\n"),
        });
        lines.collect()
    }

    /// Formats the metrics as the JSON object of the AdminServer's `monitor` command.
    pub fn json(&self) -> Json {
        Map::from_iter(self.scalars()).into()
    }

    /// Expands each distribution into several named scalars.
    fn scalars(&self) -> impl Iterator<Item = (String, Json)> {
        self.0.iter().flat_map(|(name, value)| {
            let single = |value: Json| vec![((*name).to_owned(), value)];
            match value {
                Value::Text(text) => single(text.as_str().into()),
                Value::Counter(count) => single((*count).into()),
                Value::Gauge(number) => single((*number).into()),
                Value::Decimal(number) | Value::Total(number) => single(rounded(*number).into()),
                Value::CounterSet(all) => all
                    .iter()
                    .map(|(key, it)| (format!("{key}_{name}"), (*it).into()))
                    .collect(),
                Value::GaugeSet(all) => all
                    .iter()
                    .map(|(key, it)| (format!("{key}_{name}"), (*it).into()))
                    .collect(),
                Value::SummarySet(all) => all
                    .iter()
                    .flat_map(|(key, it)| {
                        mntr_summary(&format!("{key}_{name}"), &(*it).into(), &[])
                    })
                    .collect(),
                Value::Summary(samples) => mntr_summary(name, samples, &[]),
                Value::Percentiles(samples) => mntr_summary(name, samples, &PERCENTILES),
                Value::Labeled(_, gauges) => gauges
                    .iter()
                    .map(|(key, number)| (format!("{name}_{key}"), rounded(*number).into()))
                    .collect(),
            }
        })
    }

    /// Formats the metrics in Prometheus's text format.
    pub fn prometheus(&self) -> String {
        let mut text = String::new();
        for (name, value) in &self.0 {
            let line = |number: f64| format!("{name} {number:?}\n");
            let keyed =
                |suffix, key, number: f64| format!("{name}{suffix}{{key=\"{key}\",}} {number:?}\n");
            let (kind, lines) = match value {
                Value::Text(_) => continue,
                Value::Counter(count) => ("counter", line(*count as f64)),
                Value::Total(number) => ("counter", line(*number)),
                Value::Gauge(number) => ("gauge", line(*number as f64)),
                Value::Decimal(number) => ("gauge", line(*number)),
                Value::CounterSet(all) => {
                    let lines = all.iter().map(|(key, it)| keyed("", key, *it as f64));
                    ("counter", lines.collect())
                }
                Value::GaugeSet(all) => {
                    let lines = all.iter().map(|(key, it)| keyed("", key, *it as f64));
                    ("gauge", lines.collect())
                }
                Value::SummarySet(all) => {
                    let lines = all.iter().map(|(key, it)| {
                        keyed("_count", key, it.count as f64) + &keyed("_sum", key, it.sum as f64)
                    });
                    ("summary", lines.collect())
                }
                Value::Summary(samples) => ("summary", quantiles(name, samples, &QUANTILES[..1])),
                Value::Percentiles(samples) => ("summary", quantiles(name, samples, &QUANTILES)),
                Value::Labeled(label, gauges) => {
                    let line = |(key, number): &(String, f64)| {
                        format!("{name}{{{label}=\"{key}\",}} {number:?}\n")
                    };
                    ("gauge", gauges.iter().map(line).collect())
                }
            };
            text += &format!("# HELP {name} {name}\n# TYPE {name} {kind}\n{lines}");
        }
        text
    }
}

/// Returns the scalars of a distribution. `percentiles` is a prefix of [`PERCENTILES`].
fn mntr_summary(name: &str, samples: &Distribution, percentiles: &[&str]) -> Vec<(String, Json)> {
    let all = samples.all;
    let mut parts = vec![("min", all.min), ("max", all.max)];
    parts.extend([("cnt", all.count), ("sum", all.sum)]);
    if !percentiles.is_empty() {
        let values = samples.quantiles(THOUSANDTHS).unwrap_or_default();
        parts.extend(percentiles.iter().copied().zip(values));
    }
    let mut scalars = vec![(format!("avg_{name}"), rounded(all.average()).into())];
    for (part, value) in parts {
        scalars.push((format!("{part}_{name}"), value.into()));
    }
    scalars
}

/// Formats a distribution for Prometheus. `labels` is a prefix of [`QUANTILES`].
fn quantiles(name: &str, samples: &Distribution, labels: &[&str]) -> String {
    let values = samples.quantiles(QUANTILE_THOUSANDTHS);
    let values = values.map_or([f64::NAN; 3], |values| values.map(|value| value as f64));
    let mut text = String::new();
    for (label, value) in labels.iter().zip(values) {
        text += &format!("{name}{{quantile=\"{label}\",}} {value:?}\n");
    }
    let count = samples.all.count as f64;
    let total = samples.all.sum as f64;
    text + &format!("{name}_count {count:?}\n{name}_sum {total:?}\n")
}

/// Formats an average as ZooKeeper does, with one to four decimal places.
pub fn decimal(number: f64) -> String {
    format!("{:?}", rounded(number))
}

/// Rounds to four decimal places.
pub fn rounded(number: f64) -> f64 {
    const DECIMALS: f64 = 10_000.0;
    (number * DECIMALS).round() / DECIMALS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metrics() -> Metrics {
        let mut times = Distribution::default();
        for millis in [1, 2, 5] {
            times.add(millis);
        }
        let mut metrics = Metrics::default();
        metrics.add("server_state", Value::Text("leader".to_owned()));
        metrics.counter("commit_count", 7);
        metrics.gauge("last_proposal_size", -1);
        metrics.summary("fsynctime", &times);
        metrics.percentiles("readlatency", &times);
        metrics
    }

    #[test]
    fn mntr_has_a_line_for_each_value() {
        let text = metrics().mntr();
        let begin = "zk_server_state\tleader\nzk_commit_count\t7\nzk_last_proposal_size\t-1\nzk_avg_fsynctime\t2.6667\n\
                     zk_min_fsynctime\t1\nzk_max_fsynctime\t5\nzk_cnt_fsynctime\t3\nzk_sum_fsynctime\t8\nzk_avg_readlatency";
        assert!(text.starts_with(begin), "{text}");
        assert!(text.ends_with("zk_p99_readlatency\t5\nzk_p999_readlatency\t5\n"));
        assert_eq!([0.0, 2.5, 0.99996].map(decimal), ["0.0", "2.5", "1.0"]);
    }

    #[test]
    fn a_metric_per_peer_has_a_suffix_or_a_label() {
        let mut metrics = Metrics::default();
        metrics.add(
            "peer_up",
            Value::Labeled("peer", vec![("2".into(), 1.0), ("3".into(), 0.0)]),
        );
        assert_eq!(metrics.mntr(), "zk_peer_up_2\t1.0\nzk_peer_up_3\t0.0\n");
        let end = "peer_up gauge\npeer_up{peer=\"2\",} 1.0\npeer_up{peer=\"3\",} 0.0\n";
        assert!(metrics.prometheus().ends_with(end));
    }

    #[test]
    fn a_set_has_a_prefix_or_the_label_key() {
        let mut sizes = Aggregate::default();
        sizes.add(7);
        let mut metrics = Metrics::default();
        metrics.add(
            "write",
            Value::SummarySet([("app".to_owned(), sizes)].into()),
        );
        assert!(metrics.mntr().ends_with("zk_sum_app_write\t7\n"));
        let end = "summary\nwrite_count{key=\"app\",} 1.0\nwrite_sum{key=\"app\",} 7.0\n";
        assert!(metrics.prometheus().ends_with(end));
    }

    #[test]
    fn prometheus_output_has_zookeeper_names_and_quantiles() {
        let text = metrics().prometheus();
        let begin =
            "# HELP commit_count commit_count\n# TYPE commit_count counter\ncommit_count 7.0\n";
        assert!(text.starts_with(begin), "{text}");
        let summary = "# TYPE fsynctime summary\nfsynctime{quantile=\"0.5\",} 2.0\nfsynctime_count 3.0\nfsynctime_sum 8.0\n";
        assert!(text.contains(summary), "{text}");
        assert!(text.contains("readlatency{quantile=\"0.99\",} 5.0\n"));
        let mut none = Metrics::default();
        none.summary("fsynctime", &Distribution::default());
        let none = none.prometheus();
        assert!(none.contains("{quantile=\"0.5\",} NaN\n"), "{none}");
    }
}
