//! Assembles incoming transfers, and keeps their chunks so that an interrupted one can resume.
//!
//! A transfer ends early if its connection or its sender fails. The receiver keeps what it
//! has verified, and announces the ids of those chunks to all peers. The actor then requests the
//! data again, possibly from another server, which sends only the id of each chunk that is kept.
//!
//! The chunks are not stored in their encoded form. A chunk refers to its znodes in the partial
//! tree, so an uninterrupted transfer needs little more memory than its result.
//!
//! Spec: `spec/server/server.md`.

use super::continuation::{self, Awaited, Base, Kept, Presence, Trial};
use super::encoding::{self, ChunkId, Frame, Inventory, Item, Logged, TransferId};
use keepright_data::znode::{BuildError, ReceivedZnode, SessionId, Tree, TreeBuilder};
use keepright_service::PeerMsg;
use keepright_types::quorum::ServerSet;
use keepright_types::{ServerId, Zxid};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The time after the last frame of any transfer for which chunks are kept.
const KEEP_TIME: Duration = Duration::from_secs(60);
/// The limits on the time for which a new leader waits for the silent sender of a snapshot. Between
/// them, it waits for as long as the transfer has taken so far.
const MIN_GRACE_PERIOD: Duration = Duration::from_millis(250);
const MAX_GRACE_PERIOD: Duration = Duration::from_secs(5);
/// The time after which a new leader may repeat a [`Trial`], because the links may have changed.
const TRIAL_INTERVAL: Duration = Duration::from_secs(10);
/// The interval at which the peers are reminded that a snapshot is arriving.
pub(super) const REMINDER_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of ended transfers whose chunks are kept.
const MAX_ENDED: usize = 3;

/// The result of a frame.
#[derive(Debug, PartialEq)]
pub enum Outcome {
    /// The frame completes this message.
    Message(PeerMsg),
    /// The frame completes no message.
    Incomplete,
    /// The frame is malformed.
    Invalid,
    /// The frame omits a chunk that is no longer kept, so this transfer cannot succeed.
    MissingChunk(TransferId),
}

/// The incoming transfers of one server.
#[derive(Default)]
pub struct Assembly {
    /// The transfer that each peer has begun last, until it ends.
    running: BTreeMap<ServerId, Running>,
    /// The transfers that have ended, oldest first.
    ended: Vec<Ended>,
    /// The chunks that have arrived since the last announcement.
    unannounced: Vec<ChunkId>,
    /// Whether a chunk has been dropped since the last announcement.
    has_dropped: bool,
    /// Whether a frame of a transfer has arrived since the last tick, and the last such tick.
    has_activity: bool,
    active_at: Option<Instant>,
    /// The last complete SNAP, until the actor's history reaches its snapshot.
    kept: Option<Kept>,
    /// The state of the snapshot in the last announcement, and the time of that announcement.
    awaited: Option<Awaited>,
    announced_at: Option<Instant>,
    trial: Option<Trial>,
    /// The transfers whose senders must still be asked to stop.
    cancelled: Vec<(ServerId, TransferId)>,
}

struct Running {
    id: TransferId,
    outline: PeerMsg,
    tree: TreeBuilder,
    /// The tree of the SNAP that this transfer continues.
    base: Option<Tree>,
    entries: Vec<Logged>,
    chunks: BTreeMap<ChunkId, Chunk>,
    /// Whether a frame has arrived since the last tick, and the first and the last such tick.
    has_activity: bool,
    active: Option<(Instant, Instant)>,
    /// The bytes that have arrived since the first tick or the last trial.
    bytes: usize,
    /// The end of the last trial, and its sender.
    tried: Option<(Instant, ServerId)>,
}

struct Ended {
    /// The znodes that have arrived. A snapshot has each parent before its children.
    tree: Option<Tree>,
    /// The chunks that no later transfer has used.
    chunks: BTreeMap<ChunkId, Chunk>,
    /// The number of chunks that have arrived.
    length: usize,
    is_complete: bool,
}

#[derive(Default)]
struct Chunk {
    sessions: Vec<(SessionId, i32)>,
    /// The path of the first znode. The others follow it in the order of the tree.
    first_path: Option<String>,
    znode_count: usize,
    entries: Vec<Logged>,
}

/// The reason why a chunk cannot be added.
enum Failure {
    Malformed,
    Missing,
    Corrupt(BuildError),
}

impl Assembly {
    /// Processes a frame from `peer`. Completing a large tree may take seconds.
    pub fn on_frame(&mut self, peer: ServerId, frame: Frame) -> Outcome {
        let running_id = self.running.get(&peer).map(|it| it.id);
        let has_other_sender =
            matches!(self.awaited, Some(Awaited::Arriving { sender, .. }) if sender != peer);
        if let Some(trial) = self.trial.as_mut().filter(|it| it.sender == peer) {
            match &frame {
                Frame::Chunk(id, _, Some(bytes)) if *id == trial.id => trial.bytes += bytes.len(),
                Frame::End(id) if *id == trial.id => trial.is_complete = true,
                _ => {}
            }
        }
        match frame {
            Frame::Message(message) => return Outcome::Message(message),
            Frame::Begin(id, outline, _)
                if has_other_sender && continuation::is_snapshot(&outline) =>
            {
                self.end_trial();
                self.trial = Some(Trial::new(peer, id));
            }
            Frame::Begin(id, outline, last_zxid) => {
                if continuation::is_snapshot(&outline) {
                    tracing::info!(%peer, "receiving a snapshot");
                }
                self.kept = None;
                self.begin(peer, id, outline, last_zxid);
            }
            Frame::Continue(id, outline, base) => return self.resume(peer, id, outline, &base),
            Frame::Chunk(id, chunk, bytes) if running_id == Some(id) => {
                self.has_activity = true;
                if let Err(failure) = self.add(peer, chunk, bytes.as_deref()) {
                    return self.fail(peer, id, failure);
                }
            }
            Frame::End(id) if running_id == Some(id) => {
                return self
                    .complete(peer)
                    .map_or(Outcome::Invalid, Outcome::Message);
            }
            // The transfer has failed or has been replaced.
            Frame::Chunk(..) | Frame::End(_) | Frame::Inventory(_) => {}
        }
        Outcome::Incomplete
    }

    /// Drops the chunks that are no longer useful, and returns the change that the peers must learn.
    ///
    /// A complete transfer is kept until the server serves, because the actor ignores a message
    /// whose epoch has ended meanwhile.
    pub(super) fn tick(
        &mut self,
        now: Instant,
        is_serving: bool,
        presence: impl Fn(ServerId) -> Presence,
    ) -> Option<Inventory> {
        if std::mem::take(&mut self.has_activity) {
            self.active_at = Some(now);
        }
        let is_unused = self.active_at.take_if(|at| now > *at + KEEP_TIME).is_some();
        if is_unused {
            self.has_dropped |= !std::mem::take(&mut self.running).is_empty();
            self.kept = None;
        }
        self.review_trial(now);
        let is_due = self.update_awaited(now, presence);
        self.drop_ended(|it| is_unused || is_serving && it.is_complete);
        let chunks = std::mem::take(&mut self.unannounced);
        if std::mem::take(&mut self.has_dropped) {
            return Some(self.inventory());
        }
        (is_due || !chunks.is_empty()).then(|| Inventory {
            chunks,
            awaited: self.awaited.clone(),
            ..Inventory::default()
        })
    }

    /// Ends a trial that has a result. If it was faster, its sender may start a real transfer.
    fn review_trial(&mut self, now: Instant) {
        let Some(trial) = &mut self.trial else {
            return;
        };
        let mut running = self.running.values_mut();
        if let Some(earlier) = running.find(|it| continuation::is_snapshot(&it.outline)) {
            let began = earlier.active.map_or(now, |(first, _)| first);
            let elapsed = now - earlier.tried.map_or(began, |(at, _)| at);
            let rate = earlier.bytes as f64 / elapsed.max(MIN_GRACE_PERIOD).as_secs_f64();
            match trial.is_faster(now, rate) {
                None => return,
                Some(false) => (earlier.tried, earlier.bytes) = (Some((now, trial.sender)), 0),
                Some(true) => self.cancel_snapshots_except(&ServerSet::EMPTY),
            }
        }
        self.end_trial();
    }

    fn end_trial(&mut self) {
        let trial = self.trial.take();
        self.cancelled.extend(trial.map(|it| (it.sender, it.id)));
    }

    /// Determines the state of the snapshot, and returns whether it must be announced.
    fn update_awaited(&mut self, now: Instant, presence: impl Fn(ServerId) -> Presence) -> bool {
        let mut next = (self.kept.as_ref()).map(|it| Awaited::Complete(it.base.clone()));
        for (peer, it) in &mut self.running {
            let (first, last) = it.active.get_or_insert((now, now));
            if std::mem::take(&mut it.has_activity) {
                *last = now;
            }
            let grace_period = (*last - *first).clamp(MIN_GRACE_PERIOD, MAX_GRACE_PERIOD);
            if now < *last + grace_period
                && presence(*peer) != Presence::Gone
                && continuation::is_snapshot(&it.outline)
            {
                let recent = it.tried.filter(|(at, _)| now < *at + TRIAL_INTERVAL);
                next = Some(Awaited::Arriving {
                    sender: *peer,
                    id: it.id,
                    slower: recent.map(|(_, sender)| sender),
                    is_silent: presence(*peer) == Presence::Silent,
                });
            }
        }
        let needs_reminder = matches!(next, Some(Awaited::Arriving { .. }))
            && self
                .announced_at
                .is_none_or(|at| now >= at + REMINDER_INTERVAL);
        let is_due = needs_reminder || self.awaited != next;
        if is_due {
            (self.awaited, self.announced_at) = (next, Some(now));
        }
        is_due
    }

    /// Drops the kept SNAP if a history that ends at `last` cannot use it.
    pub(super) fn on_history(&mut self, last: Zxid) {
        self.kept.take_if(|it| it.base.snapshot <= last);
    }

    /// Ends the transfers of snapshots from all servers other than `wanted`, and keeps their chunks.
    pub(super) fn cancel_snapshots_except(&mut self, wanted: &ServerSet) {
        let running = self.running.iter();
        let unwanted = running.filter(|(peer, it)| {
            !wanted.contains(**peer) && continuation::is_snapshot(&it.outline)
        });
        for (peer, id) in Vec::from_iter(unwanted.map(|(peer, it)| (*peer, it.id))) {
            self.interrupt(peer);
            self.cancelled.push((peer, id));
        }
    }

    /// Returns a cancelled transfer whose sender has not been asked to stop.
    pub(super) fn take_cancelled(&mut self) -> Option<(ServerId, TransferId)> {
        self.cancelled.pop()
    }

    /// Frees the memory of the transfers that have ended.
    pub(crate) fn release(&mut self) {
        self.kept = None;
        self.drop_ended(|_| true);
    }

    /// Returns all chunks that are kept.
    pub(super) fn inventory(&self) -> Inventory {
        let running = self.running.values().map(|it| &it.chunks);
        let all = running.chain(self.ended.iter().map(|it| &it.chunks));
        Inventory {
            is_complete: true,
            chunks: all.flat_map(BTreeMap::keys).copied().collect(),
            failed: None,
            awaited: self.awaited.clone(),
        }
    }

    fn begin(&mut self, peer: ServerId, id: TransferId, outline: PeerMsg, last_zxid: Zxid) {
        self.has_activity = true;
        self.interrupt(peer);
        if continuation::is_snapshot(&outline) {
            self.cancel_snapshots_except(&ServerSet::EMPTY);
        }
        let running = Running {
            id,
            outline,
            tree: TreeBuilder::new(last_zxid),
            base: None,
            entries: Vec::new(),
            chunks: BTreeMap::new(),
            has_activity: true,
            active: None,
            bytes: 0,
            tried: None,
        };
        self.running.insert(peer, running);
    }

    /// Begins a transfer that continues the kept SNAP.
    fn resume(&mut self, peer: ServerId, id: TransferId, outline: PeerMsg, base: &Base) -> Outcome {
        self.begin(peer, id, outline, Zxid::ZERO);
        let kept = self.kept.as_ref().filter(|it| it.base == *base);
        let Some((running, kept)) = self.running.get_mut(&peer).zip(kept) else {
            return self.fail(peer, id, Failure::Missing);
        };
        tracing::info!(%peer, after = %base.end, "continuing the snapshot of an earlier leader");
        running.base = Some(kept.tree.clone());
        running.entries.clone_from(&kept.entries);
        Outcome::Incomplete
    }

    /// Ends the transfer from `peer`, and keeps its chunks.
    fn interrupt(&mut self, peer: ServerId) {
        if let Some(running) = self.running.remove(&peer) {
            self.keep(running.tree.finish().ok(), running.chunks, false);
        }
    }

    fn keep(&mut self, tree: Option<Tree>, chunks: BTreeMap<ChunkId, Chunk>, is_complete: bool) {
        if chunks.is_empty() {
            return;
        }
        if self.ended.len() == MAX_ENDED {
            self.ended.remove(0);
            self.has_dropped = true;
        }
        self.ended.push(Ended {
            tree,
            length: chunks.len(),
            chunks,
            is_complete,
        });
    }

    fn drop_ended(&mut self, is_useless: impl Fn(&Ended) -> bool) {
        for ended in self
            .ended
            .extract_if(.., |it| it.chunks.is_empty() || is_useless(it))
        {
            self.has_dropped |= !ended.chunks.is_empty();
        }
    }

    fn add(&mut self, peer: ServerId, id: ChunkId, bytes: Option<&[u8]>) -> Result<(), Failure> {
        // The sender of an unfinished transfer with this chunk has failed, or has been replaced.
        let mut others = self.running.iter().filter(|(other, _)| **other != peer);
        if bytes.is_none()
            && let Some((&other, _)) = others.find(|(_, it)| it.chunks.contains_key(&id))
        {
            self.interrupt(other);
        }
        let running = self.running.get_mut(&peer).ok_or(Failure::Malformed)?;
        running.has_activity = true;
        running.bytes += bytes.map_or(0, <[u8]>::len);
        let chunk = match bytes {
            Some(bytes) => {
                self.unannounced.push(id);
                running.decode(bytes)?
            }
            None => {
                let mut ended = self.ended.iter_mut();
                let kept = ended.find_map(|it| Some((it.chunks.remove(&id)?, it.tree.as_ref())));
                let (chunk, tree) = kept.ok_or(Failure::Missing)?;
                running.copy_znodes(&chunk, tree)?;
                chunk
            }
        };
        for &(session, timeout_ms) in &chunk.sessions {
            running.tree.session(session, timeout_ms);
        }
        running.entries.extend_from_slice(&chunk.entries);
        running.chunks.insert(id, chunk);
        // All transfers have the same order, so this one will not use the rest of a shorter one.
        let length = running.chunks.len();
        self.drop_ended(|it| it.length + it.length / 8 + 8 < length);
        Ok(())
    }

    fn fail(&mut self, peer: ServerId, id: TransferId, failure: Failure) -> Outcome {
        self.has_dropped = true;
        match failure {
            Failure::Missing => {
                self.interrupt(peer);
                Outcome::MissingChunk(id)
            }
            Failure::Malformed => {
                self.running.remove(&peer);
                Outcome::Invalid
            }
            Failure::Corrupt(error) => {
                tracing::error!(%error, "rejected snapshot from peer");
                self.running.remove(&peer);
                Outcome::Incomplete
            }
        }
    }

    fn complete(&mut self, peer: ServerId) -> Option<PeerMsg> {
        let running = self.running.remove(&peer)?;
        self.has_activity = true;
        self.drop_ended(|_| true);
        let tree = running.base.or_else(|| running.tree.finish().ok());
        let message = encoding::with_content(running.outline, tree.clone(), running.entries);
        self.kept = message.as_ref().and_then(Kept::of);
        match message {
            Some(_) => self.keep(tree, running.chunks, true),
            None => self.has_dropped = true,
        }
        message
    }
}

impl Running {
    /// Adds the znodes of an encoded chunk to the tree, and returns all its items.
    fn decode(&mut self, mut bytes: &[u8]) -> Result<Chunk, Failure> {
        let mut chunk = Chunk::default();
        while !bytes.is_empty() {
            let item: Item<ReceivedZnode, Logged>;
            (item, bytes) = postcard::take_from_bytes(bytes).map_err(|_| Failure::Malformed)?;
            match item {
                Item::Session(session, timeout_ms) => chunk.sessions.push((session, timeout_ms)),
                Item::Znode(znode) => {
                    chunk
                        .first_path
                        .get_or_insert_with(|| znode.path().to_owned());
                    chunk.znode_count += 1;
                    self.tree.receive(znode).map_err(Failure::Corrupt)?;
                }
                Item::Entry(entry) => chunk.entries.push(entry),
            }
        }
        Ok(chunk)
    }

    /// Adds the znodes of a chunk that has arrived with the earlier `tree`.
    fn copy_znodes(&mut self, chunk: &Chunk, tree: Option<&Tree>) -> Result<(), Failure> {
        let mut paths = std::iter::successors(chunk.first_path.clone(), |it| tree?.path_after(it));
        for _ in 0..chunk.znode_count {
            let path = paths.next().ok_or(Failure::Missing)?;
            let node = tree.and_then(|it| it.node(&path)).ok_or(Failure::Missing)?;
            self.tree.node(&path, node).map_err(Failure::Corrupt)?;
        }
        Ok(())
    }
}
