//! An operator who limits the ephemerals and ends sessions while the faults of the plan occur.
//!
//! The sequential specification checks the limit, and the promise `sessions` covers an ended
//! session.

use super::{World, millis};
use crate::promises::client::persistent_create;
use crate::user::ADMINISTRATOR;
use keepright_engine::explore::display::svg::Mark;
use keepright_service::tenants::LIMITS_PATH;
use keepright_types::rng::Rng;
use keepright_wire::jute::Request;
use keepright_wire::znode::SessionId;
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
        let path = LIMITS_PATH.to_owned();
        let (requests, action) = match session.filter(|it| tree.sessions().contains_key(it)) {
            Some(session) => {
                tenants.ended.push(session);
                (
                    vec![Request::EndSession { session }],
                    format!("ends session {session}"),
                )
            }
            None if rng.one_in(4) => (
                vec![Request::Delete { path, version: -1 }],
                "removes the limit".to_owned(),
            ),
            None => {
                let limit = format!("ephemerals={} /", rng.below(6));
                let action = format!("sets the limit {limit}");
                let create = persistent_create(path.clone(), 0);
                let data = limit.into_bytes().into();
                (
                    vec![
                        create,
                        Request::SetData {
                            path,
                            data,
                            version: -1,
                        },
                    ],
                    action,
                )
            }
        };
        self.note(None, Mark::Fault, |_| format!("the operator {action}"));
        self.users[ADMINISTRATOR].client.burst = requests;
        self.let_client_act(ADMINISTRATOR);
        self.users[ADMINISTRATOR].client.burst.clear();
    }
}
