//! Checks that the alerts and the dashboard in `deploy/` refer to existing metrics and book pages.

use super::http::ask;
use super::*;
use serde_json::Value;
use std::collections::BTreeSet;

/// Returns the metric names in a PromQL expression.
fn metrics_in(expression: &str) -> BTreeSet<String> {
    const WORDS: [&str; 9] = [
        "by", "on", "and", "or", "unless", "offset", "ignoring", "without", "bool",
    ];
    // Remove label matchers and time ranges.
    let mut plain = String::new();
    let mut inside = None;
    for letter in expression.chars() {
        match (inside, letter) {
            (None, '{') => inside = Some('}'),
            (None, '[') => inside = Some(']'),
            (None, _) => plain.push(letter),
            (Some(end), _) if letter == end => inside = None,
            _ => {}
        }
    }
    let mut names = BTreeSet::new();
    let mut rest = plain.as_str();
    while let Some(start) = rest.find(|letter: char| letter.is_ascii_alphabetic()) {
        let word = &rest[start..];
        let end = word.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let (word, after) = word.split_at(end.unwrap_or(word.len()));
        let after = after.trim_start();
        rest = after;
        let is_function = ["(", "by ", "without "]
            .iter()
            .any(|next| after.starts_with(next));
        if WORDS.contains(&word) {
            // Skip the keyword's list of labels.
            if after.starts_with('(') {
                rest = after.split_once(')').unwrap().1;
            }
        } else if !is_function {
            names.insert(word.to_owned());
        }
    }
    names
}

fn read(path: &str) -> String {
    fs::read_to_string(keepright_test_support::root().join(path)).unwrap()
}

/// Returns the expressions of the alerts.
fn alerts() -> Vec<String> {
    let rules = read("deploy/prometheus/keepright.rules.yml");
    let lines = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("expr: "));
    lines.map(str::to_owned).collect()
}

/// Collects the string values of all keys called `name`, at any depth.
fn collect(value: &Value, name: &str, found: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                match value {
                    Value::String(text) if key == name => found.push(text.clone()),
                    _ => collect(value, name, found),
                }
            }
        }
        Value::Array(values) => values.iter().for_each(|value| collect(value, name, found)),
        _ => {}
    }
}

#[test]
fn metric_names_are_extracted_from_expressions() {
    let expression = "sum by (job) (rate(a_sum{job=~\"x.*\"}[5m])) / on (job, instance) group_b > 0.9 * 2 ^ 32 unless up";
    let names = metrics_in(expression);
    assert_eq!(names.iter().collect::<Vec<_>>(), ["a_sum", "group_b", "up"]);
}

#[test]
fn servers_export_every_metric_of_the_alerts_and_the_dashboard() {
    const PROMETHEUS: &str = "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider\n";
    let ports: Vec<u16> = (0..3).map(|_| free_port()).collect();
    let key_store = keepright_test_support::root().join("tests/tls/server.pem");
    let tls = format!(
        "ssl.clientAuth=none\nssl.keyStore.location={}",
        key_store.display()
    );
    let mut ensemble = Ensemble::start(|id, _| {
        let port = ports[id - 1];
        let secure = free_port();
        format!("{PROMETHEUS}metricsProvider.httpPort={port}\nsecureClientPort={secure}\n{tls}\n")
    });
    ensemble.all_serve();
    let pages = ports.iter().map(|port| ask(*port, "GET /metrics").1);
    let pages: String = pages.collect();
    let lines = pages.lines().filter(|line| !line.starts_with('#'));
    let names = lines.filter_map(|line| line.split([' ', '{']).next());
    // Prometheus itself generates `up`.
    let exported: BTreeSet<&str> = names.chain(["up"]).collect();

    let dashboard: Value = serde_json::from_str(&read("deploy/grafana/keepright.json")).unwrap();
    let mut expressions = Vec::new();
    collect(&dashboard, "expr", &mut expressions);
    assert!(expressions.len() > 10 && alerts().len() > 5);
    for expression in expressions.iter().chain(&alerts()) {
        let names = metrics_in(expression);
        assert!(!names.is_empty(), "{expression}");
        for name in names {
            assert!(
                exported.contains(name.as_str()),
                "{name} is not exported: {expression}"
            );
        }
    }
}

#[test]
fn every_alert_links_to_its_section_in_the_book() {
    let rules = read("deploy/prometheus/keepright.rules.yml");
    let book = read("docs/src/operators/alerts.md");
    let after = |start: &str| -> Vec<String> {
        let lines = rules.lines().filter_map(|line| line.split_once(start));
        lines.map(|(_, rest)| rest.to_owned()).collect()
    };
    let names = after("- alert: ");
    let links = after("runbook_url: ");
    assert_eq!(names.len(), links.len());
    for (name, link) in names.iter().zip(links) {
        let section = format!("docs/src/operators/alerts.md#{}", name.to_lowercase());
        assert_eq!(link, section);
        assert!(
            book.contains(&format!("\n## {name}\n")),
            "{name} is not in the book"
        );
    }
}

#[test]
fn every_kind_of_alarm_has_an_alert_and_is_in_the_book() {
    let book = read("docs/src/operators/monitoring.md");
    for kind in keepright_client::status::AlarmKind::ALL.map(|kind| kind.name()) {
        let expression = format!("alarm{{kind=\"{kind}\"}} == 1");
        assert!(alerts().contains(&expression), "{kind} has no alert");
        assert!(book.contains(&format!("[`{kind}`](alerts.md#")), "{kind}");
    }
}
