//! Suggests a correction for a misspelled name.

/// Returns the known name that is most similar to `name`, or `None` if no name is close enough.
///
/// The comparison ignores case and counts inserted, removed, replaced and swapped letters. Longer
/// names may differ in more letters, up to three.
pub fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let length = name.chars().count();
    let max_distance = match length {
        0..=2 => return None,
        3..=5 => 1,
        6..=10 => 2,
        _ => 3,
    };
    let name = name.to_lowercase();
    known
        .into_iter()
        // Names of very different length cannot match, and comparing them would be slow.
        .filter(|known| known.chars().count().abs_diff(length) <= max_distance)
        .map(|known| (strsim::osa_distance(&name, &known.to_lowercase()), known))
        .filter(|(distance, _)| *distance <= max_distance)
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, known)| known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_name_is_near_and_another_word_is_not() {
        let known = [
            "clientPort",
            "clientPortAddress",
            "dataDir",
            "dataLogDir",
            "run",
        ];
        for (name, meant) in [
            ("cleintPort", Some("clientPort")),
            ("clientport", Some("clientPort")),
            ("datadir", Some("dataDir")),
            ("dataLogsDir", Some("dataLogDir")),
            ("rnu", Some("run")),
            ("port", None),
            ("nothing", None),
            ("", None),
        ] {
            assert_eq!(nearest(name, known), meant, "{name}");
        }
    }
}
