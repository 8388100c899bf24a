//! The differences between a model and a real server, for the report of a search.
//!
//! Spec: `spec/verification/zab-models.md`.

use super::model::{Disks, Environment};
use keepright_engine::explore::differences::Differences;
use keepright_zab::{Config, Elections};

impl Environment {
    /// Returns how the model differs from a server with default settings.
    pub(super) fn differences(&self) -> Differences {
        let config = &self.zab.config;
        let server = Config::new(config.membership.clone());
        Differences::between(config, &server, self.simplifications().collect())
    }

    /// Returns the simplifications of the environment, which the configuration does not show.
    fn simplifications(&self) -> impl Iterator<Item = &'static str> {
        let setting = self.setting;
        let has_statuses = setting.elections == Elections::Held;
        let all = [
            (true, "A transaction has one byte."),
            (
                setting.whole_phases,
                "One step runs a whole phase, with one order of messages.",
            ),
            (
                setting.disks == Disks::Intact,
                "New disks count as intact, and epochs have no ids.",
            ),
            (
                has_statuses,
                "A link holds only its newest status, and statuses omit the progress within a role.",
            ),
            (
                has_statuses,
                "A status that is only stored arrives at once, unless the bounds include \"late\".",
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
            (!setting.links, "No links or congestion are reported."),
            (!setting.health, "No slow disks or transfers are reported."),
        ];
        all.into_iter()
            .filter_map(|(applies, text)| applies.then_some(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bounded::bounds::Bounds;
    use crate::bounded::catalogue;
    use std::time::Duration;

    #[test]
    fn lists_exactly_the_fields_that_differ() {
        let membership = Bounds::new(3, 0, 0, 0).membership();
        let server = Config::new(membership);
        let mut config = server.clone();
        config.bootstrap = None;
        config.heartbeat = Duration::from_secs(1);
        config.flow_control.as_mut().unwrap().max_fetch_ticks = 1;
        let found = Differences::between(&config, &server, Vec::new());
        assert_eq!(found.features, ["bootstrap=off (on)"]);
        assert_eq!(
            found.limits,
            [
                "flow_control.max_fetch_ticks=1 (200)",
                "heartbeat=1s (100ms)"
            ]
        );
    }

    #[test]
    fn model_fresh_lacks_no_feature_except_numbered_statuses() {
        let spec = catalogue::find("fresh").unwrap();
        let found = spec.unmodified(spec.bounds[0]).differences();
        assert_eq!(found.features, ["numbers_statuses=off (on)"]);
    }
}
