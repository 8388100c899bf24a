//! The view of an ensemble that the invariants check, and the queries that they share.

use super::record::Record;
use keepright_types::persistent::Vector;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{Broadcast, DiskState, Entry, Message, Payload, State, Storage, Zab};

/// A payload whose snapshot is the list of all transactions that it covers, so that the invariants
/// can see every transaction. The models replicate such payloads.
pub trait Recorded: Payload<Snapshot = Vector<Entry<<Self as Payload>::Txn>>> {}

impl<P: Payload<Snapshot = Vector<Entry<<P as Payload>::Txn>>>> Recorded for P {}

/// The state and the disk of one server.
#[derive(Clone, Copy, Debug)]
pub struct Server<'a, P: Payload> {
    /// The id of the server.
    pub id: ServerId,
    /// The storage that would survive a crash at this moment.
    pub disk: &'a Storage<P>,
    /// The state of the actor, or `None` while the server is down.
    pub state: Option<&'a State<P>>,
}

/// A global view of an ensemble at one moment, which the invariants evaluate.
#[derive(Clone, Copy, Debug)]
pub struct Ensemble<'a, P: Payload> {
    /// The actor that all servers run. Its configuration contains the initial membership.
    pub zab: &'a Zab<P>,
    /// All servers, including those that are down.
    pub servers: &'a [Server<'a, P>],
    /// The facts about earlier steps.
    pub record: &'a Record<P::Txn>,
}

/// A description of the servers and values that violate an invariant.
pub(super) struct Violation(pub(super) String);

/// The result of checking an invariant in one state.
pub(super) type Verdict = Result<(), Violation>;

/// Checks an invariant that concerns a step. No state shows its violation, so the record has a flag
/// for it.
pub(super) fn unless_flagged(is_flagged: bool) -> Verdict {
    ensure!(!is_flagged, "it was broken by an earlier step");
    Ok(())
}

/// Returns the transactions that a server has delivered, in the order of its history.
pub fn delivered<P: Recorded>(state: &State<P>) -> Vec<&Entry<P::Txn>> {
    let all = whole(state.storage());
    all.filter(|entry| entry.zxid <= state.committed).collect()
}

/// Returns all transactions of a history, including those in its snapshot.
pub(super) fn whole<P: Recorded>(storage: &Storage<P>) -> impl Iterator<Item = &Entry<P::Txn>> {
    let snapshot = storage.history.snapshot();
    let entries = storage.history.entries();
    let later = entries.iter().filter(|entry| entry.zxid > snapshot.zxid);
    snapshot.state.iter().chain(later)
}

/// Returns whether all lists are prefixes of one list whose zxids strictly ascend.
///
/// This takes linear time, and is true in most states. It implies the invariants that compare every
/// two lists, which then need not be evaluated.
fn is_one_sequence<'a, T: PartialEq + 'a>(lists: impl Iterator<Item = Vec<&'a Entry<T>>>) -> bool {
    let mut longest = Vec::new();
    for mut list in lists {
        if list.len() > longest.len() {
            std::mem::swap(&mut list, &mut longest);
        }
        if !longest.starts_with(&list) {
            return false;
        }
    }
    longest.is_sorted_by(|a, b| a.zxid < b.zxid)
}

/// A running server.
pub(super) type Running<'a, P> = (ServerId, &'a State<P>);

/// A server, its storage, and a phrase that states whether that storage is in memory or on disk.
pub(super) type Stored<'a, P> = (ServerId, &'a Storage<P>, &'static str);

impl<'a, P: Recorded> Ensemble<'a, P> {
    pub(super) fn running(&self) -> impl Iterator<Item = Running<'a, P>> {
        self.servers.iter().filter_map(|s| Some((s.id, s.state?)))
    }

    /// Returns all pairs of running servers, with the lower id first.
    pub(super) fn pairs_of_running(
        &self,
    ) -> impl Iterator<Item = (Running<'a, P>, Running<'a, P>)> {
        self.running().flat_map(|one| {
            let others = self.running().filter(move |other| other.0 > one.0);
            others.map(move |other| (one, other))
        })
    }

    /// Returns the leaders that have completed discovery, each with the state of its epoch.
    pub(super) fn epochs(&self) -> impl Iterator<Item = (ServerId, &'a State<P>, &'a Broadcast)> {
        self.running()
            .filter_map(|(id, state)| Some((id, state, state.broadcast()?)))
    }

    /// Returns the leaders that are currently established.
    pub(super) fn established(&self) -> impl Iterator<Item = (ServerId, Epoch, &'a State<P>)> {
        let established = self
            .epochs()
            .filter(|(_, _, broadcast)| broadcast.established);
        established.map(|(id, state, broadcast)| (id, broadcast.epoch, state))
    }

    /// Returns the storage of each server, in memory and on disk.
    pub(super) fn stored(&self) -> impl Iterator<Item = Stored<'a, P>> {
        self.servers.iter().flat_map(|s| {
            let in_memory = s.state.map(|state| (s.id, state.storage(), "in memory"));
            in_memory.into_iter().chain([(s.id, s.disk, "on its disk")])
        })
    }

    /// Applies [`is_one_sequence`] to the transactions that the servers have delivered.
    pub(super) fn delivers_one_sequence(&self) -> bool {
        is_one_sequence(self.running().map(|(_, state)| delivered(state)))
    }

    /// Applies [`is_one_sequence`] to all histories, in memory and on disk.
    pub(super) fn stores_one_sequence(&self) -> bool {
        is_one_sequence(self.stored().map(|(_, it, _)| whole(it).collect()))
    }

    pub(super) fn server(&self, id: ServerId) -> Option<&'a Server<'a, P>> {
        self.servers.iter().find(|s| s.id == id)
    }

    /// Returns the transactions of epochs before `epoch` that any server has ever delivered.
    pub(super) fn delivered_before(&self, epoch: Epoch) -> impl Iterator<Item = &'a Entry<P::Txn>> {
        let delivered = self.record.delivered.iter();
        delivered.filter(move |t| t.zxid.epoch() < epoch)
    }

    /// Returns the last zxid of the initial history of `epoch`, once for each leader that started
    /// the epoch.
    pub(super) fn initial_ends(&self, epoch: Epoch) -> impl Iterator<Item = Zxid> {
        let initial = self.record.initial.iter();
        initial.filter_map(move |(of, zxid)| (*of == epoch).then_some(*zxid))
    }
}

/// Returns whether the content of `message` is durable on its sender's disk. This concerns the
/// promise in AckEpoch and NewEpoch, and the epoch and history in Ack. The checker evaluates it for
/// every message at the moment of sending.
pub fn is_durable<P: Payload>(disk: &Storage<P>, message: &Message<P>) -> bool {
    match message {
        Message::AckEpoch(m) => {
            // A leader records a replaced disk that reports this mark, so a crash must not erase it.
            let needs_mark = m.disk_state == DiskState::Wiped && m.current_epoch > Epoch(0);
            disk.accepted_epoch >= m.epoch
                && disk.current_epoch >= m.current_epoch
                && covers(disk, m.last_zxid)
                && (!needs_mark || disk.disk_state == DiskState::Wiped)
        }
        Message::Ack(m) => disk.current_epoch >= m.epoch && covers(disk, m.zxid),
        // NewEpoch implies the leader's own promise.
        Message::NewEpoch(m) => disk.accepted_epoch >= m.epoch,
        Message::Status(_)
        | Message::FollowerInfo(_)
        | Message::Reject(_)
        | Message::DiskReplaced(_)
        | Message::Sync(_)
        | Message::NewLeader(_)
        | Message::Propose(_)
        | Message::RepairRequest(_)
        | Message::RepairResponse(_)
        | Message::Fetch(_)
        | Message::Commit(_)
        | Message::Inform(_) => true,
    }
}

/// Returns whether the leader `id` sends its disk table although it is recovering, and a crash would
/// let its `disk` appear complete. That table no longer shows the disk as replaced.
pub fn hides_replacement<P: Payload>(
    id: ServerId,
    state: &State<P>,
    disk: &Storage<P>,
    message: &Message<P>,
) -> bool {
    let is_recovering = |it: &Broadcast| it.recovering.contains_key(&id);
    matches!(message, Message::NewLeader(_))
        && state.broadcast().is_some_and(is_recovering)
        && disk.disk_state == DiskState::Intact
}

/// Returns whether a storage has logged or compacted `zxid`. The invariants must not rely on the
/// protocol's own function for that.
pub(super) fn covers<P: Payload>(storage: &Storage<P>, zxid: Zxid) -> bool {
    let entries = storage.history.entries();
    zxid <= storage.history.start() || entries.binary_search_by_key(&zxid, |it| it.zxid).is_ok()
}
