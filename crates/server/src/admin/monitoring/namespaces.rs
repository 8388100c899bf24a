//! ZooKeeper's metrics per namespace, with a bounded number of labels.

use crate::metrics::{Metrics, Value};
use crate::port::stats::frequent::Frequent;
use crate::port::stats::usage::{MAX_NAMESPACES, Usage, namespace};
use keepright_data::znode::Tree;
use keepright_data::znode::quota::{BYTES, BYTES_HARD, COUNT, COUNT_HARD};
use std::collections::BTreeMap;

/// The label of the namespaces that have none of their own.
const OTHER: &str = "_other";
/// The maximum number of quotas that the metrics include. It bounds the time to collect them.
const MAX_QUOTAS: usize = 2000;

/// Adds the metrics per namespace and those of the rate limits.
pub(crate) fn add_metrics(out: &mut Metrics, usage: &Usage, tree: &Tree) {
    out.add(
        "read_per_namespace",
        Value::SummarySet(labeled(&usage.reads)),
    );
    out.add(
        "write_per_namespace",
        Value::SummarySet(labeled(&usage.writes)),
    );
    let rejections = Value::CounterSet(labeled(&usage.rejections));
    out.add("quota_exceeded_error_per_namespace", rejections);
    let quotas = quotas(tree);
    let names = [
        "quota_count_limit_per_namespace",
        "quota_bytes_limit_per_namespace",
        "quota_count_usage_per_namespace",
        "quota_bytes_usage_per_namespace",
    ];
    for (index, name) in names.into_iter().enumerate() {
        let values = quotas.iter().map(|(key, sums)| (key.clone(), sums[index]));
        out.add(name, Value::GaugeSet(values.collect()));
    }
    out.counter("rate_limit_pause_count", usage.pauses);
}

/// Sums the limits and the usage of the quotas in each namespace. A sum without terms is -1.
fn quotas(tree: &Tree) -> BTreeMap<String, [i64; 4]> {
    let mut all = BTreeMap::new();
    for (path, limits, usage) in tree.quotas().take(MAX_QUOTAS) {
        let limit = |hard, soft| limits.get(if limits.get(hard) >= 0 { hard } else { soft });
        let values = [
            limit(COUNT_HARD, COUNT),
            limit(BYTES_HARD, BYTES),
            usage.get(COUNT),
            usage.get(BYTES),
        ];
        let key = namespace(path).map(label);
        let key = key.filter(|key| all.len() < MAX_NAMESPACES || all.contains_key(key));
        let sums = all
            .entry(key.unwrap_or_else(|| OTHER.to_owned()))
            .or_insert([-1; 4]);
        for (sum, value) in sums.iter_mut().zip(values).filter(|(_, value)| *value >= 0) {
            *sum = value.saturating_add(0.max(*sum));
        }
    }
    all
}

fn labeled<T: Copy + Default + PartialEq>(
    table: &Frequent<T, MAX_NAMESPACES>,
) -> BTreeMap<String, T> {
    let other = (table.other != T::default()).then(|| (OTHER.to_owned(), table.other));
    let named = table.iter().map(|(name, value)| (label(name), *value));
    named.chain(other).collect()
}

/// Escapes a name, so that a client cannot change the structure of any output format. Collectors of
/// `mntr` accept only letters, digits, `-`, `.` and `_`.
fn label(name: &str) -> String {
    let encode = |byte: u8| {
        if byte.is_ascii_alphanumeric() || b"-_".contains(&byte) && name != OTHER {
            char::from(byte).to_string()
        } else {
            format!(".{byte:02X}")
        }
    };
    name.bytes().map(encode).collect()
}
