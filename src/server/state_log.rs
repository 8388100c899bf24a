//! What the log of a server says of its role, its epoch and its quorum, each time that they change, and why.
//!
//! Spec: `spec/6-server.md`, "What the log says". What it must never do: repeat itself, or leave an operator without a reason.

use service::digest::Mismatch;
use service::replica::State;
use std::collections::BTreeMap;
use types::quorum::ServerSet;
use types::{Epoch, ServerId};
use zab::{Divergence, ElectionReason, Role, StepOutcome};

/// Notes what the log has been told.
pub struct Announcer {
    me: ServerId,
    standing: Option<Announced>,
    /// Why this server looks for a leader, until that is told.
    why: Option<ElectionReason>,
    /// The servers with other histories.
    diverged: BTreeMap<ServerId, Divergence>,
    /// The difference from the others.
    mismatch: Option<Mismatch>,
    /// Whether it serves reads alone, because there is no leader.
    read_only: bool,
}

/// What is worth a line in the log when it changes.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Announced {
    leader: Option<ServerId>,
    serving: bool,
    epoch: Option<Epoch>,
    /// LOOKING: the server that this one votes for.
    candidate: Option<ServerId>,
    /// LOOKING: those who vote alike. LEADING: those who follow and are up to date. This server is among neither.
    others: ServerSet,
}

impl Announced {
    fn of(me: ServerId, state: &State) -> Self {
        let zab = state.zab();
        let (candidate, mut others) = match zab.role() {
            Role::Looking(election) => (Some(election.vote.leader), election.supporters),
            Role::Following(_) => (None, ServerSet::EMPTY),
            Role::Leading(_) => (None, zab.learners()),
        };
        others.remove(me);
        Self {
            leader: zab.leader(me),
            serving: state.serving(),
            epoch: zab.epoch(),
            candidate,
            others,
        }
    }

    /// The epoch that a leader has left without giving up its role: it had no zxid any more.
    fn used_up(self, me: ServerId, next: Self) -> Option<Epoch> {
        let leads_on = [self, next].iter().all(|it| it.leader == Some(me));
        self.epoch
            .filter(|epoch| leads_on && next.epoch > Some(*epoch))
    }

    fn describe(self, me: ServerId) -> String {
        let role = match (self.leader, self.candidate) {
            (None, None) => "LOOKING for a leader".to_owned(),
            (None, Some(candidate)) => {
                format!("LOOKING for a leader, votes for server {candidate}")
            }
            (Some(leader), _) if leader == me => "LEADING".to_owned(),
            (Some(leader), _) => format!("FOLLOWING server {leader}"),
        };
        let epoch = match self.epoch {
            Some(epoch) => format!(" in epoch {epoch}"),
            None => String::new(),
        };
        let serving = match (self.leader, self.serving) {
            (_, true) => ", serving clients",
            (Some(_), false) => ", not synchronized yet",
            (None, false) => "",
        };
        let others: Vec<_> = self.others.iter().map(|id| id.to_string()).collect();
        let others = match (&others[..], self.leader) {
            ([], _) => String::new(),
            (others, None) => format!(", supported by {}", others.join(" ")),
            (others, Some(_)) => format!(", with {}", others.join(" ")),
        };
        format!("{role}{epoch}{serving}{others}")
    }
}

impl Announcer {
    pub fn new(me: ServerId) -> Self {
        Self {
            me,
            standing: None,
            why: None,
            diverged: BTreeMap::new(),
            mismatch: None,
            read_only: false,
        }
    }

    /// Zab has ignored an input, which `input` describes, or has given up its role.
    pub fn on_reaction(&mut self, reaction: StepOutcome, input: &str) {
        match reaction {
            StepOutcome::Handled => {}
            StepOutcome::Ignored(why) => tracing::debug!("{input}: ignored, {why}"),
            StepOutcome::StartedElection(why) => self.why = Some(why),
        }
    }

    /// Logs what has changed.
    pub fn announce(&mut self, state: &State) {
        self.announce_mismatch(state);
        self.announce_divergence(state);
        let was_read_only = std::mem::replace(&mut self.read_only, state.service().is_read_only());
        if self.read_only && !was_read_only {
            // The first words are ZooKeeper's: scripts and tests look for them.
            tracing::info!(
                "Read-only server started: clients that ask for it may read, until there is a leader"
            );
        }
        let standing = Announced::of(self.me, state);
        let why = self.why.take();
        if self.standing == Some(standing) && why.is_none() {
            return;
        }
        let before = self.standing.replace(standing);
        let used_up = before.and_then(|before| before.used_up(self.me, standing));
        let standing = standing.describe(self.me);
        match (why, used_up) {
            (Some(why), _) => tracing::info!("{standing}: {why}"),
            (None, Some(epoch)) => {
                tracing::info!("{standing}: the zxids of epoch {epoch} are used up");
            }
            (None, None) => tracing::info!("{standing}"),
        }
    }

    /// Logs, once for each history, that a server has another one than this server.
    fn announce_divergence(&mut self, state: &State) {
        for (peer, diverged) in state.zab().diverged() {
            let divergence = diverged.divergence;
            if self.diverged.insert(*peer, divergence) == Some(divergence) {
                continue;
            }
            tracing::error!(
                "server {peer} was found to have another history than this server, and neither may be cut to go on with the other: \
                 {divergence}. The two do not work together. Decide whose data is to stay; then stop each server whose \
                 data is to go, and run `keepright reset-data` on its dataDir: that puts its data aside, and it learns those of \
                 the others"
            );
        }
    }

    /// Logs that this server's tree is not what others have.
    fn announce_mismatch(&mut self, state: &State) {
        let mismatch = state.service().mismatch();
        if self.mismatch != mismatch {
            match mismatch {
                Some(mismatch) => tracing::error!("{}", describe(mismatch)),
                None => tracing::info!("this server's tree is what the leader says again"),
            }
            self.mismatch = mismatch;
        }
    }
}

/// Words for a difference from the others.
fn describe(mismatch: Mismatch) -> String {
    let Mismatch {
        zxid,
        own,
        leader_digest: leaders,
    } = mismatch;
    let what = match leaders {
        Some(leaders) => format!("has the digest 0x{own:x} and the leader's 0x{leaders:x}"),
        None => format!("(digest 0x{own:x}) is not what most servers have, which follow this one"),
    };
    format!(
        "after transaction 0x{:x} this server's tree {what}: it serves nobody. Stop it, move its data directory away \
         (but for myid) and start it again: it learns everything from the others",
        zxid.0
    )
}
