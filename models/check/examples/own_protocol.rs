//! A protocol outside keepright's crates: an election in which each server votes once, and a
//! candidate wins with the votes of a majority.
//!
//! ```text
//! cargo run --example own_protocol                             check it
//! cargo run --example own_protocol -- --mutant forgets_vote    print a counterexample
//! cargo run --example own_protocol -- explore                  step through it in a browser
//! ```

use keepright_protocols::prelude::*;
use keepright_protocols::protocol::{is_majority, list, number};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::process::ExitCode;

/// The configuration, which all servers share.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Election {
    servers: Vec<Id>,
    broken: Option<Rule>,
}

/// The rules that a mutant can disable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Rule {
    SavesVote,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Msg {
    /// The client asks a server to become a candidate.
    Campaign,
    RequestVote,
    Vote,
    /// A candidate reports to the client that it has won.
    Won,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    voted_for: Option<Id>,
    supporters: BTreeSet<Id>,
}

// Step 1: the protocol.
impl Actor for Election {
    type Msg = Msg;
    type State = State;
    /// The candidate for which the server has voted.
    type Storage = Id;
    type Timer = ();
    type Random = ();

    fn on_start(&self, _: Id, disk: &Option<Id>, _: &mut Out<Self>) -> State {
        State {
            voted_for: *disk,
            supporters: BTreeSet::new(),
        }
    }

    fn on_msg(&self, _: Id, state: &mut Cow<State>, src: Id, msg: Msg, out: &mut Out<Self>) {
        let state = state.to_mut();
        match msg {
            Msg::Campaign => out.broadcast(&self.servers, &Msg::RequestVote),
            Msg::RequestVote if state.voted_for.is_none_or(|id| id == src) => {
                state.voted_for = Some(src);
                if self.broken != Some(Rule::SavesVote) {
                    out.save(src);
                }
                out.send(src, Msg::Vote);
            }
            Msg::Vote => {
                state.supporters.insert(src);
                if is_majority(state.supporters.len(), self.servers.len()) {
                    out.send(client(), Msg::Won);
                }
            }
            Msg::RequestVote | Msg::Won => {}
        }
    }
}

// Step 2: its configuration within the bounds of a search.
impl Roles for Election {
    type Rule = Rule;

    fn new(bounds: &Bounds, broken: Option<Rule>) -> Self {
        let servers = bounds.ids();
        Self { servers, broken }
    }
}

// Step 3: its text in traces. Messages and disks keep the default, which is their `Debug` text.
impl Describe for Election {
    fn state(state: &State) -> (LaneRole, String) {
        let vote = list(state.voted_for.into_iter().map(number), "no server");
        let supporters = list(state.supporters.iter().copied().map(number), "no server");
        (Idle, format!("voted for {vote}; supported by {supporters}"))
    }
}

const TWO_CANDIDATES: Bounds = Bounds::servers(3).writes(2);

// Step 4: its requests and its properties.
impl Protocol for Election {
    type Ghost = ();

    const INFO: ProtocolInfo = ProtocolInfo {
        name: "majority_vote",
        about: "An election in which each server votes once",
        bounds: &[TWO_CANDIDATES.crashes(1)],
        durable: "every server: its vote, before it sends it",
    };

    const INVARIANTS: &'static [Invariant<Self>] = &[Invariant {
        id: "one_winner",
        category: Leadership,
        prose: "At most one candidate wins.",
        broken: |_, world| match winners(world)[..] {
            [one, other, ..] => Some(format!("servers {one} and {other} have both won")),
            _ => None,
        },
        witness_id: "some_winner",
        witness: |_, world| !winners(world).is_empty(),
        mutants: &[("forgets_vote", Rule::SavesVote, TWO_CANDIDATES.crashes(1))],
    }];

    const CLAIMS: &'static [Claim<Self>] = &[Claim {
        id: "split_vote",
        category: Progress,
        prose: "Three candidates can split the votes, and then none of them can win",
        bounds: Bounds::servers(3).writes(3),
        found: |model, world| {
            let can_win = model.leads_to(world, |_, world| !winners(world).is_empty());
            (!can_win).then(|| "no candidate can get a majority".to_owned())
        },
    }];

    fn requests(&self, writes: u8) -> Vec<(Id, Msg)> {
        let candidates = self.servers.iter().take(writes.into());
        candidates.map(|id| (*id, Msg::Campaign)).collect()
    }
}

/// Returns the numbers of the servers that have reported a victory.
fn winners(world: &World<Election>) -> Vec<usize> {
    let reports = world.network.iter().filter(|it| it.message == Msg::Won);
    reports.map(|it| number(it.src)).collect()
}

fn main() -> ExitCode {
    Kind::of::<Election>().main()
}
