//! Whether there are to be traces: by the variables that OpenTelemetry has defined for all programs.
//!
//! Spec: `spec/6-server.md`, "Traces". What it must never do: send anything anywhere that nobody has named.

/// What the environment asks for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    No,
    Yes,
    /// Something that this server does not do, in words.
    Unserved(String),
}

/// OpenTelemetry's own default is to send, to this machine. Here somebody has to say so, or say where to.
pub(super) fn wanted(variable: impl Fn(&str) -> Option<String>) -> Wanted {
    let variable = |name| variable(name).filter(|value| !value.trim().is_empty());
    if variable("OTEL_SDK_DISABLED").is_some_and(|value| value.eq_ignore_ascii_case("true")) {
        return Wanted::No;
    }
    let place =
        variable("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT").or(variable("OTEL_EXPORTER_OTLP_ENDPOINT"));
    match variable("OTEL_TRACES_EXPORTER").as_deref() {
        Some("otlp") => {}
        Some("none") => return Wanted::No,
        None if place.is_none() => return Wanted::No,
        None => {}
        Some(other) => {
            return Wanted::Unserved(format!(
                "OTEL_TRACES_EXPORTER is `{other}`; write otlp or none"
            ));
        }
    }
    let protocol =
        variable("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL").or(variable("OTEL_EXPORTER_OTLP_PROTOCOL"));
    match protocol.as_deref() {
        None | Some("http/protobuf") => Wanted::Yes,
        Some(other) => Wanted::Unserved(format!(
            "OTEL_EXPORTER_OTLP_PROTOCOL is `{other}`; write http/protobuf, whose port is mostly 4318"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(variables: &[(&str, &str)]) -> Wanted {
        wanted(|name| {
            let mut known = variables.iter();
            known
                .find(|(known, _)| *known == name)
                .map(|(_, value)| (*value).to_owned())
        })
    }

    #[test]
    fn nothing_is_sent_unless_somebody_says_so_or_says_where_to() {
        let place = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://collector:4318");
        assert_eq!(of(&[]), Wanted::No);
        assert_eq!(of(&[("OTEL_EXPORTER_OTLP_ENDPOINT", "")]), Wanted::No);
        assert_eq!(of(&[place]), Wanted::Yes);
        assert_eq!(of(&[("OTEL_TRACES_EXPORTER", "otlp")]), Wanted::Yes);
        assert_eq!(of(&[place, ("OTEL_TRACES_EXPORTER", "none")]), Wanted::No);
        assert_eq!(of(&[place, ("OTEL_SDK_DISABLED", "true")]), Wanted::No);
    }

    #[test]
    fn what_is_not_served_is_said() {
        let place = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://collector:4317");
        let grpc = ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc");
        for asked in [&[place, grpc][..], &[("OTEL_TRACES_EXPORTER", "zipkin")]] {
            assert!(matches!(of(asked), Wanted::Unserved(_)), "{asked:?}");
        }
    }
}
