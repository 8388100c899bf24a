//! Registers the model with the checker: its bounds and its mutants.

use super::bounds::{Bounds, Options};
use super::model::{INVARIANT, Model, NAME};
use keepright_engine::explore::Error;
use keepright_engine::explore::erased::AnyModel;
use keepright_engine::explore::exploration::Exploration;
use keepright_engine::explore::flags::Flags;
use keepright_engine::explore::registry::{Case, Definition, Description};
use keepright_properties::Mutant;

/// The largest ensemble. Each further server makes the tables about ten times as large.
const MAX_SERVERS: u8 = 5;

pub struct ElectionModel;

impl Definition for ElectionModel {
    type Bounds = Bounds;
    type Mutant = Mutant;
    type Options = Options;

    fn description(&self) -> Description {
        Description {
            name: NAME,
            subject: Some("progress of the election"),
            about: "The election ends from arbitrary roles and votes, on every fair run. A state is \
                    one combination of links, memberships and disks.",
            shared_options: &["servers"],
            invariants: vec![INVARIANT],
            ..Description::default()
        }
    }

    fn recorded(&self) -> Vec<Bounds> {
        vec![
            Bounds::new(1, 0, 0),
            Bounds::new(0, 0, 1),
            Bounds::new(0, 0, 3),
            Bounds::new(0, 1, 0).with_edited_files(),
            Bounds::new(0, 0, 0).with_any_successor(),
        ]
    }

    #[rustfmt::skip]
    fn mutants(&self) -> Vec<Case<Mutant, Bounds>> {
        let plain = Bounds::new(0, 0, 0);
        let reconfigured = Bounds::new(1, 0, 0);
        let faulty_disk = Bounds::new(0, 0, 1);
        let cases = [
            ("unfit_server_stands", Mutant::UnfitServerStands, reconfigured),
            ("stalled_disk_leads", Mutant::StalledDiskLeads, faulty_disk),
            ("leader_not_preferred", Mutant::LeaderNotPreferred, plain),
            ("start_without_votes", Mutant::StartWithoutVotes, plain),
            ("followers_count_as_votes", Mutant::FollowersCountAsVotes, plain),
            ("follows_former_leader", Mutant::FollowsFormerLeader, plain),
            ("leader_never_stops", Mutant::LeaderNeverStops, plain),
            ("vetoes_not_reported", Mutant::VetoesNotReported, reconfigured),
            ("successor_not_preferred", Mutant::SuccessorNotPreferred, faulty_disk),
            ("successor_never_confirms", Mutant::SuccessorNeverConfirms, faulty_disk),
        ];
        let invariant = INVARIANT.id;
        cases.map(|(name, mutant, bounds)| Case { name, mutant, invariant, bounds }).into()
    }

    fn bounds(&self, options: Options, flags: &Flags) -> Result<Bounds, Error> {
        let servers = flags.value("servers");
        if !(1..=MAX_SERVERS).contains(&servers) {
            let problem = format!("--servers must be 1 to {MAX_SERVERS} in the model {NAME}");
            return Err(Error::Usage(problem));
        }
        Ok(Bounds { servers, options })
    }

    fn smaller(&self, bounds: Bounds) -> Vec<Bounds> {
        let budgets: [fn(&mut Options) -> &mut u8; 3] = [
            |it| &mut it.membership_changes,
            |it| &mut it.lag,
            |it| &mut it.faulty_disks,
        ];
        let lowered = budgets.into_iter().filter_map(|budget| {
            let mut smaller = bounds;
            let count = budget(&mut smaller.options);
            *count = count.checked_sub(1)?;
            Some(smaller)
        });
        lowered.collect()
    }

    fn build(
        &self,
        bounds: Bounds,
        case: Option<Case<Mutant, Bounds>>,
        _: &[&'static str],
    ) -> Box<dyn Exploration> {
        let model = Model {
            bounds,
            mutant: case.map_or(Mutant::Unmodified, |case| case.mutant),
            mutant_name: case.map(|case| case.name),
        };
        AnyModel::of(model).into()
    }
}
