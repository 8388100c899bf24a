//! The invariant of the model, and the text of its counterexamples.

use super::bounds::Bounds;
use super::continuation::commits_write;
use super::endings::{Ending, cycle, endings};
use super::situation::{Event, Server, Situation, has_healthy_quorum};
use super::table::{self, Step, Table, tabulate};
use crate::bounded::statuses::is_status;
use keepright_engine::explore::checked::{Checked, InvariantIds, ModelInfo, StateLine, ids};
use keepright_engine::explore::display::svg::{Diagram, LaneRole, LaneState};
use keepright_engine::explore::trace;
use keepright_engine::search::engine::Expand;
use keepright_properties::Mutant;
use keepright_zab::Role;
use stateright::Property;

/// The name of the model on the command line.
pub const NAME: &str = "election_ends";

pub const INVARIANT: InvariantIds = ids("election_converges", "quorum_despite_partition");

/// The number of messages that the explanation of a stall lists.
const MAX_LISTED: usize = 8;

pub struct Model {
    pub bounds: Bounds,
    pub mutant: Mutant,
    pub mutant_name: Option<&'static str>,
}

/// A way in which the election fails.
struct Failure {
    summary: String,
    details: String,
}

impl Model {
    fn failure(&self, situation: &Situation) -> Option<Failure> {
        let servers = situation.servers(self.mutant);
        let tables = tabulate(&servers, self.bounds.options.any_successor);
        let endings = endings(&tables);
        assert!(!endings.is_empty(), "every situation has a fair run");
        let needs_leader = has_healthy_quorum(&servers);
        endings
            .iter()
            .find_map(|ending| check(&tables, ending, needs_leader))
    }
}

fn check(tables: &[Table], ending: &Ending<'_>, needs_leader: bool) -> Option<Failure> {
    let fail = |problem: &str, more: &str| {
        let role = |(own, steps): (usize, &Vec<&Step>)| {
            let id = tables[own].server.id;
            if cycle(steps).is_some() {
                return format!("server {id} keeps changing");
            }
            let state = table::state(tables, own, steps[0].from, &steps[0].cache);
            format!("server {id} is {}", state.role)
        };
        let roles = Vec::from_iter(ending.iter().enumerate().map(role));
        let summary = format!("{problem}: {}", roles.join("; "));
        let details = describe(tables, ending) + more;
        Some(Failure { summary, details })
    };
    if ending.iter().any(|steps| cycle(steps).is_some()) {
        return fail("the servers can keep changing their votes or roles", "");
    }
    if !needs_leader {
        return None;
    }
    let server = |(own, steps): (usize, &Vec<&Step>)| Server {
        state: table::state(tables, own, steps[0].from, &steps[0].cache),
        ..tables[own].server.clone()
    };
    let mut servers = Vec::from_iter(ending.iter().enumerate().map(server));
    match servers.iter().filter(|it| it.state.is_leading()).count() {
        0 => return fail("a healthy quorum exists, but no server leads", ""),
        1 => {}
        _ => return fail("several servers keep leading", ""),
    }
    for Server { id, zab, state, .. } in &mut servers {
        // A sole voter proposes its epoch in the step in which it wins, so it repeats that step.
        let is_alone = zab.voter_config(state).voters().iter().eq([*id]);
        if is_alone && state.is_leading() && !state.serving() {
            state.role = Role::Looking;
        }
    }
    let messages = commits_write(&mut servers).err()?;
    let mut more = "\nThe later phases then reach this state:\n".to_owned();
    for Server { id, zab, state, .. } in &servers {
        more += &format!("  s{id} {} ({})\n", state.role, zab.status(*id, state));
    }
    more += "The servers keep sending these messages, apart from their statuses:\n";
    let mut listed = Vec::new();
    for envelope in messages.iter().filter(|it| !is_status(it)) {
        if !listed.contains(&envelope) && listed.len() < MAX_LISTED {
            listed.push(envelope);
            more += &format!("  {envelope}\n");
        }
    }
    fail(
        "a healthy quorum exists, but the winner and its peers do not deliver a write",
        &more,
    )
}

fn describe(tables: &[Table], ending: &Ending<'_>) -> String {
    let status = |own: usize, number: usize| {
        format!(
            "s{} {}",
            tables[own].server.id, tables[own].statuses[number]
        )
    };
    let mut text =
        "\nFrom some roles and cached statuses, the election ends like this:\n".to_owned();
    for (own, steps) in ending.iter().enumerate() {
        let Some(cycle) = cycle(steps) else {
            text += &format!("  {}\n", status(own, steps[0].sent));
            continue;
        };
        text += &format!("  s{} repeats these steps:\n", tables[own].server.id);
        for (number, step) in (1..).zip(cycle) {
            text += &format!("    {number}. {}\n", status(own, step.sent));
            for &(peer, cached) in &step.cache {
                text += &format!("         after it receives: {}\n", status(peer, cached));
            }
            if step.is_timeout {
                text += "         after its wait ends\n";
            }
            if step.steps_down && step.from == step.to {
                text += "         after it leaves its role\n";
            }
        }
    }
    text
}

impl stateright::Model for Model {
    type State = Situation;
    type Action = Event;

    fn init_states(&self) -> Vec<Situation> {
        Situation::initial(self.bounds.servers)
    }

    fn actions(&self, situation: &Situation, events: &mut Vec<Event>) {
        events.extend(situation.events(self.bounds));
    }

    fn next_state(&self, situation: &Situation, event: Event) -> Option<Situation> {
        Some(situation.after(event))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let invariant =
            Property::<Self>::always(INVARIANT.id, |model, it| model.failure(it).is_none());
        let witness = Property::<Self>::sometimes(INVARIANT.witness_id, |model, it| {
            it.is_partitioned() && has_healthy_quorum(&it.servers(model.mutant))
        });
        let witness = self.mutant_name.is_none().then_some(witness);
        [invariant].into_iter().chain(witness).collect()
    }

    fn format_action(&self, event: &Event) -> String {
        event.to_string()
    }
}

impl Expand for Model {
    type Memory = ();
}

impl Checked for Model {
    fn info(&self) -> ModelInfo {
        ModelInfo::unmodified(NAME, self.bounds.to_string(), self.bounds.flags())
            .with_invariants([INVARIANT].into_iter())
            .with_optional_mutant(self.mutant_name)
    }

    fn lines(&self, before: Option<&Situation>, situation: &Situation) -> Vec<StateLine> {
        StateLine::compare(before.map(Situation::describe), situation.describe())
    }

    fn sent(&self, _: &Situation, _: &Situation) -> Vec<String> {
        Vec::new()
    }

    fn action_to_json(&self, event: &Event) -> serde_json::Value {
        event.to_string().into()
    }

    fn explain(
        &self,
        id: &str,
        _: Option<(&Situation, &Event)>,
        last: &Situation,
    ) -> Option<String> {
        let failure = (id == INVARIANT.id).then(|| self.failure(last))??;
        Some(failure.summary)
    }

    fn epilogue(&self, last: &Situation, id: &str) -> String {
        let failure = (id == INVARIANT.id).then(|| self.failure(last));
        failure.flatten().map_or_else(String::new, |it| it.details)
    }

    fn diagram(&self, path: &[(Situation, Option<Event>)]) -> Diagram {
        let lanes = (1..=self.bounds.servers).map(|id| format!("server {id}"));
        trace::diagram(self, path, lanes.collect(), |row, _, _| {
            row.states =
                vec![LaneState::new(LaneRole::Idle, "any role"); self.bounds.servers.into()];
        })
    }
}
