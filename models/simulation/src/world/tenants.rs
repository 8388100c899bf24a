//! An operator who ends sessions while the faults of the plan occur.
//!
//! The promise `sessions` covers an ended session.

use super::{World, millis};
use crate::user::ADMINISTRATOR;
use keepright_data::jute::Request;
use keepright_data::znode::SessionId;
use keepright_engine::explore::display::svg::Mark;
use keepright_types::rng::Rng;
use std::time::Duration;

/// The longest time between two actions.
const MAX_PAUSE_MS: u64 = 3000;

pub struct Tenants {
    rng: Rng,
    next_action: Duration,
    /// The sessions that the operator has tried to end. Their connections may close at any time.
    pub ended: Vec<SessionId>,
}

impl Tenants {
    pub fn new(seed: u64) -> Self {
        Self {
            rng: Rng::new(seed),
            next_action: Duration::ZERO,
            ended: Vec::new(),
        }
    }
}

impl World<'_> {
    /// Takes the operator's next action if it is due.
    pub(super) fn restrict_tenants(&mut self) {
        let is_due = |it: &&mut Tenants| (it.next_action..self.faults_end).contains(&self.now);
        let tenants = self.tenants.as_mut().filter(is_due);
        let Some((tenants, tree)) = tenants.zip(self.oracle.tree(self.oracle.last())) else {
            return;
        };
        let rng = &mut tenants.rng;
        tenants.next_action = self.now + millis(rng.below(MAX_PAUSE_MS));
        let user = self
            .users
            .get(1 + self.machines.len() + rng.below(6) as usize);
        let session = user.map(|it| it.client.session());
        let Some(session) = session.filter(|it| tree.sessions().contains_key(it)) else {
            return;
        };
        tenants.ended.push(session);
        self.note(None, Mark::Fault, |_| {
            format!("the operator ends session {session}")
        });
        self.users[ADMINISTRATOR].client.burst = vec![Request::EndSession { session }];
        self.let_client_act(ADMINISTRATOR);
        self.users[ADMINISTRATOR].client.burst.clear();
    }
}
