//! Decides from OpenTelemetry's standard environment variables whether tracing is enabled.
//!
//! Spec: `spec/server/monitoring.md`.

/// The tracing mode that the environment requests.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Disabled,
    Enabled,
    /// An unsupported setting, with an explanation.
    Unsupported(String),
}

/// Reads the mode through `variable`. OpenTelemetry's default is to export to localhost, but
/// keepright exports only if an exporter or an endpoint is set explicitly.
pub(super) fn from_environment(variable: impl Fn(&str) -> Option<String>) -> Mode {
    let variable = |name| variable(name).filter(|value| !value.trim().is_empty());
    if variable("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Mode::Disabled;
    }
    let endpoint =
        variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT").or(variable("OTEL_EXPORTER_OTLP_ENDPOINT"));
    match variable("OTEL_TRACES_EXPORTER").as_deref() {
        Some("otlp") => {}
        Some("none") => return Mode::Disabled,
        None if endpoint.is_none() => return Mode::Disabled,
        None => {}
        Some(other) => {
            return Mode::Unsupported(format!(
                "OTEL_TRACES_EXPORTER is `{other}`; use otlp or none"
            ));
        }
    }
    let protocol =
        variable("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL").or(variable("OTEL_EXPORTER_OTLP_PROTOCOL"));
    match protocol.as_deref() {
        None | Some("http/protobuf") => Mode::Enabled,
        Some(other) => Mode::Unsupported(format!(
            "OTEL_EXPORTER_OTLP_PROTOCOL is `{other}`; use http/protobuf (usually port 4318)"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(variables: &[(&str, &str)]) -> Mode {
        from_environment(|name| {
            let mut known = variables.iter();
            known
                .find(|(known, _)| *known == name)
                .map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn tracing_requires_an_explicit_exporter_or_endpoint() {
        let endpoint = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://collector:4318");
        assert_eq!(of(&[]), Mode::Disabled);
        assert_eq!(of(&[("OTEL_EXPORTER_OTLP_ENDPOINT", "")]), Mode::Disabled);
        assert_eq!(of(&[endpoint]), Mode::Enabled);
        assert_eq!(of(&[("OTEL_TRACES_EXPORTER", "otlp")]), Mode::Enabled);
        assert_eq!(
            of(&[endpoint, ("OTEL_TRACES_EXPORTER", "none")]),
            Mode::Disabled
        );
        assert_eq!(
            of(&[endpoint, ("OTEL_SDK_DISABLED", "true")]),
            Mode::Disabled
        );
    }

    #[test]
    fn unsupported_settings_are_reported() {
        let endpoint = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://collector:4317");
        let grpc = ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc");
        for configured in [&[endpoint, grpc][..], &[("OTEL_TRACES_EXPORTER", "zipkin")]] {
            assert!(
                matches!(of(configured), Mode::Unsupported(_)),
                "{configured:?}"
            );
        }
    }
}
