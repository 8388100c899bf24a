//! Metric values and their output formats: `mntr`, JSON and Prometheus.
//!
//! Names and formats are ZooKeeper's, so that existing dashboards and scripts work.
//!
//! Spec: `spec/6-server.md`.

mod distribution;
mod process;
mod protocol;
mod sizes;

pub use distribution::{Aggregate, Distribution};
pub use process::{max_files, open_files, process};
pub use protocol::{Advance, ProtocolMetrics, ProtocolTracker, between};
pub use sizes::Sizes;

use serde_json::{Map, json};
use std::fmt::Write;

/// The percentiles that `mntr` reports, by name and in thousandths.
const PERCENTILES: [&str; 4] = ["p50", "p95", "p99", "p999"];
const THOUSANDTHS: [usize; 4] = [500, 950, 990, 999];
/// The quantiles for Prometheus. A metric without percentiles in `mntr` reports only the median.
const QUANTILES: [&str; 3] = ["0.5", "0.9", "0.99"];
const QUANTILE_THOUSANDTHS: [usize; 3] = [500, 900, 990];

/// A named measurement.
#[derive(Clone, Debug, PartialEq)]
pub struct Metric {
    /// The name, without the prefix `zk_`.
    pub name: &'static str,
    /// The current value.
    pub value: Value,
}

/// The value of a metric.
#[derive(Clone, Debug, PartialEq)]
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
}

impl Metric {
    /// Creates a metric.
    pub fn new(name: &'static str, value: Value) -> Self {
        Self { name, value }
    }
}

/// Formats metrics for the four-letter command `mntr`.
pub fn mntr(metrics: &[Metric]) -> String {
    let mut text = String::new();
    for (name, value) in flat(metrics) {
        let value = match value {
            Flat::Text(text) => text,
            Flat::Whole(number) => number.to_string(),
            Flat::Decimal(number) => decimal(number),
        };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "zk_{name}\t{value}");
    }
    text
}

/// Formats metrics as the JSON object of the AdminServer's `monitor` command.
pub fn object(metrics: &[Metric]) -> Map<String, serde_json::Value> {
    let values = flat(metrics).map(|(name, value)| {
        let value = match value {
            Flat::Text(text) => json!(text),
            Flat::Whole(number) => json!(number),
            Flat::Decimal(number) => json!(rounded(number)),
        };
        (name, value)
    });
    values.collect()
}

/// A scalar value, which takes one line of `mntr`.
enum Flat {
    Text(String),
    Whole(i64),
    Decimal(f64),
}

/// Expands each distribution into several named scalars.
fn flat(metrics: &[Metric]) -> impl Iterator<Item = (String, Flat)> {
    let whole = |number: u64| Flat::Whole(number as i64);
    metrics.iter().flat_map(move |Metric { name, value }| {
        let single = |value| vec![((*name).to_owned(), value)];
        let (distribution, has_percentiles) = match value {
            Value::Text(text) => return single(Flat::Text(text.clone())),
            Value::Counter(count) => return single(whole(*count)),
            Value::Gauge(number) => return single(Flat::Whole(*number)),
            Value::Decimal(number) | Value::Total(number) => return single(Flat::Decimal(*number)),
            Value::Summary(distribution) => (distribution, false),
            Value::Percentiles(distribution) => (distribution, true),
        };
        let all = &distribution.all;
        let mut values = vec![
            (format!("avg_{name}"), Flat::Decimal(all.average())),
            (format!("min_{name}"), whole(all.min)),
            (format!("max_{name}"), whole(all.max)),
            (format!("cnt_{name}"), whole(all.count)),
            (format!("sum_{name}"), whole(all.sum)),
        ];
        if has_percentiles {
            let found = distribution.quantiles(THOUSANDTHS).unwrap_or_default();
            let found = PERCENTILES.iter().zip(found);
            values.extend(found.map(|(part, value)| (format!("{part}_{name}"), whole(value))));
        }
        values
    })
}

/// Formats metrics in Prometheus's text format.
pub fn prometheus(metrics: &[Metric]) -> String {
    let mut text = String::new();
    for Metric { name, value } in metrics {
        let kind = match value {
            Value::Text(_) => continue,
            Value::Counter(_) | Value::Total(_) => "counter",
            Value::Gauge(_) | Value::Decimal(_) => "gauge",
            Value::Summary(_) | Value::Percentiles(_) => "summary",
        };
        // Writing to a string cannot fail.
        let _ = writeln!(text, "# HELP {name} {name}\n# TYPE {name} {kind}");
        let (distribution, quantiles) = match value {
            Value::Text(_) => continue,
            Value::Counter(count) => {
                let _ = writeln!(text, "{name} {:?}", *count as f64);
                continue;
            }
            Value::Gauge(number) => {
                let _ = writeln!(text, "{name} {:?}", *number as f64);
                continue;
            }
            Value::Decimal(number) | Value::Total(number) => {
                let _ = writeln!(text, "{name} {number:?}");
                continue;
            }
            Value::Summary(distribution) => (distribution, 1),
            Value::Percentiles(distribution) => (distribution, QUANTILES.len()),
        };
        let found = distribution.quantiles(QUANTILE_THOUSANDTHS);
        let found = found.map_or([f64::NAN; 3], |found| found.map(|value| value as f64));
        for (quantile, value) in QUANTILES.iter().zip(found).take(quantiles) {
            let _ = writeln!(text, "{name}{{quantile=\"{quantile}\",}} {value:?}");
        }
        let (count, total) = (distribution.all.count as f64, distribution.all.sum as f64);
        let _ = writeln!(text, "{name}_count {count:?}\n{name}_sum {total:?}");
    }
    text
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

    fn metrics() -> [Metric; 5] {
        let mut times = Distribution::default();
        for millis in [1, 2, 5] {
            times.add(millis);
        }
        [
            Metric::new("server_state", Value::Text("leader".to_owned())),
            Metric::new("commit_count", Value::Counter(7)),
            Metric::new("last_proposal_size", Value::Gauge(-1)),
            Metric::new("fsynctime", Value::Summary(times.clone())),
            Metric::new("readlatency", Value::Percentiles(times)),
        ]
    }

    #[test]
    fn mntr_has_a_line_for_each_value() {
        let text = mntr(&metrics());
        let begin = "zk_server_state\tleader\nzk_commit_count\t7\nzk_last_proposal_size\t-1\nzk_avg_fsynctime\t2.6667\n\
                     zk_min_fsynctime\t1\nzk_max_fsynctime\t5\nzk_cnt_fsynctime\t3\nzk_sum_fsynctime\t8\nzk_avg_readlatency";
        assert!(text.starts_with(begin), "{text}");
        assert!(text.ends_with("zk_p99_readlatency\t5\nzk_p999_readlatency\t5\n"));
        assert_eq!([0.0, 2.5, 0.99996].map(decimal), ["0.0", "2.5", "1.0"]);
    }

    #[test]
    fn prometheus_output_has_zookeeper_names_and_quantiles() {
        let text = prometheus(&metrics());
        let begin =
            "# HELP commit_count commit_count\n# TYPE commit_count counter\ncommit_count 7.0\n";
        assert!(text.starts_with(begin), "{text}");
        let summary = "# TYPE fsynctime summary\nfsynctime{quantile=\"0.5\",} 2.0\nfsynctime_count 3.0\nfsynctime_sum 8.0\n";
        assert!(text.contains(summary), "{text}");
        assert!(text.contains("readlatency{quantile=\"0.99\",} 5.0\n"));
        let none = prometheus(&[Metric::new(
            "fsynctime",
            Value::Summary(Distribution::default()),
        )]);
        assert!(none.contains("{quantile=\"0.5\",} NaN\n"), "{none}");
    }
}
