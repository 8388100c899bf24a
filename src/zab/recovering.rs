//! Servers whose disks have forgotten what they promised.
//!
//! Spec: `spec/10-lineage.md`, "A disk that forgets". A server with an empty disk may have promised and acknowledged
//! anything before it was emptied. What this must never do: count it in a quorum while another quorum may rest on what it
//! has forgotten.
//!
//! Departs from ZooKeeper: D52 in `spec/deviations.toml`.

use super::{Broadcast, DiskState, History, Lineage, Message, Out, Payload, Report, Stage, State};
use super::{Zab, send};
use std::borrow::Cow;
use std::collections::BTreeMap;
use types::quorum::ServerSet;
use types::{Epoch, ServerId, Zxid};

/// The mark of a newcomer that has not caught up yet.
pub(super) const BEHIND: Zxid = Zxid(u64::MAX);

/// The servers that have promised an epoch, its leader among them, by what they remember.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Present {
    /// They know of an epoch that was established.
    experienced: ServerSet,
    /// They have been in an epoch, of which they do not know that.
    young: ServerSet,
    /// Their disks are empty, and may always have been.
    new: ServerSet,
    /// Their disks were empty when others had data.
    forgot: ServerSet,
}

/// Whether a disk remembers what its server has promised: one that was new when an epoch began with it does.
pub(super) fn remembers(disk_state: DiskState, current_epoch: Epoch) -> bool {
    match disk_state {
        DiskState::Intact => true,
        DiskState::New => current_epoch > Epoch(0),
        DiskState::Wiped => false,
    }
}

impl<P: Payload> Zab<P> {
    /// Leader: those who have reported and itself.
    pub(super) fn present<'a>(
        &self,
        me: ServerId,
        s: &State<P>,
        reports: impl Iterator<Item = (&'a ServerId, &'a Report<P>)>,
    ) -> Present
    where
        P: 'a,
    {
        let mut present = Present::default();
        let reports =
            reports.map(|(peer, report)| (*peer, report.disk_state, report.current_epoch));
        let itself = (me, s.storage.disk_state, s.storage.current_epoch);
        for (sid, disk_state, current_epoch) in reports.chain([itself]) {
            let kind = match disk_state {
                DiskState::Intact => &mut present.experienced,
                DiskState::New if remembers(disk_state, current_epoch) => &mut present.young,
                DiskState::New => &mut present.new,
                DiskState::Wiped => &mut present.forgot,
            };
            kind.insert(sid);
        }
        present
    }

    /// Leader: whose acknowledgements are not to count at first in an epoch that begins with this history and these promises;
    /// `None` if it cannot begin, because a quorum of servers that remember is missing.
    ///
    /// Whoever founds an ensemble has a new disk. So new disks count where the history is empty and nobody knows of an epoch that was
    /// established (and where nobody is missing, all do: there is no quorum that another one could rest on); and where those who decided before are not the ones who do now, because the configuration has changed, if
    /// a majority of those is here.
    pub(super) fn newcomers_among(
        &self,
        history: &History<P>,
        lineage: &Lineage,
        present: Present,
    ) -> Option<ServerSet> {
        let Present {
            experienced,
            young,
            new,
            forgot,
        } = present;
        let voter_config = self.electorate_by(history);
        let remembering = experienced.union(&young);
        let last = history.last_zxid();
        let term = lineage
            .records()
            .iter()
            .rev()
            .find(|term| term.after < last);
        let decided_before = term.map(|term| term.voters).filter(|voters| {
            *voters != voter_config.voters()
                && !history.has_membership()
                && remembering.is_majority_of(voters)
        });
        let is_first = last == Zxid::ZERO && experienced.is_empty();
        let all = remembering.union(&new).union(&forgot);
        // With `db.autocreate=false` a server is to be told that it is new.
        let is_everybody = voter_config.voters().difference(&all).is_empty() && all != forgot;
        let counted = match is_first || decided_before.is_some() {
            true if is_first && is_everybody => all,
            true => remembering.union(&new),
            false => remembering,
        };
        let is_quorum = self.is_quorum(voter_config, &counted);
        self.variant_newcomers(is_quorum.then(|| new.union(&forgot).difference(&counted)))
    }

    /// Leader of an epoch that cannot begin: those who would make a quorum with the others, if their disks remembered.
    pub(super) fn forgetful_quorum(&self, me: ServerId, s: &State<P>) -> Option<ServerSet> {
        let Stage::NewEpoch { reports, .. } = &s.leading()?.stage else {
            return None;
        };
        let present = self.present(me, s, reports.iter());
        let remembering = present.experienced.union(&present.young);
        let forgetful = present.new.union(&present.forgot);
        let is_quorum = |servers: &ServerSet| self.is_quorum(self.voter_config(s), servers);
        let is_missed = !is_quorum(&remembering) && is_quorum(&remembering.union(&forgetful));
        is_missed.then_some(forgetful)
    }

    /// Leader: a server that has forgotten what it promised comes while the epoch is under way.
    pub(super) fn note_newcomer(&self, s: &mut Cow<State<P>>, peer: ServerId, incarnation: u64) {
        let known = |epoch: &Broadcast| epoch.incarnations.get(&peer) == Some(&incarnation);
        if !s.broadcast().is_none_or(known)
            && let Some(epoch) = s.to_mut().broadcast_mut()
        {
            epoch.incarnations.insert(peer, incarnation);
            epoch.recovering.insert(peer, BEHIND);
            epoch.acked.remove(&peer); // What it acknowledged before, it has forgotten.
        }
    }

    /// Leader: a newcomer has caught up with everything that is committed. From here on it needs something later.
    pub(super) fn on_newcomer_synchronized(
        &self,
        s: &mut State<P>,
        peer: ServerId,
        o: &mut Out<P>,
    ) {
        let last = s.storage.history.last_zxid();
        let mark = recovering(s).and_then(|recovering| recovering.get_mut(&peer));
        if let Some(mark) = mark.filter(|mark| **mark == BEHIND) {
            *mark = last;
            self.prove_leadership(s, o);
        }
    }

    /// Leader: where a newcomer waits for something to be committed, and nothing is on its way, nothing is proposed.
    pub(super) fn prove_leadership(&self, s: &mut State<P>, o: &mut Out<P>) {
        let last = s.storage.history.last_zxid();
        let waits = |mark: &Zxid| *mark != BEHIND && *mark >= last;
        if recovering(s).is_some_and(|recovering| recovering.values().any(waits))
            && let Some(nothing) = P::noop()
        {
            self.propose(s, nothing, o);
        }
    }

    /// Leader: something is committed. Whoever had caught up before it was proposed counts from now on: a quorum without
    /// it has followed this leader since.
    pub(super) fn admit(&self, me: ServerId, s: &mut State<P>, o: &mut Out<P>) {
        let (committed, last) = (s.committed, s.storage.history.last_zxid());
        let Some(recovering) = recovering(s) else {
            return;
        };
        recovering.retain(|_, mark| *mark >= committed);
        let waits = match recovering.get_mut(&me) {
            None => false,
            Some(mark) => {
                *mark = last.min(*mark);
                true
            }
        };
        if !waits && s.storage.disk_state != DiskState::Intact {
            self.remember(s, o);
        }
    }

    /// Learner: a Commit says that its word counts. But that may have been meant for the disk that it had before, by a leader that did not know yet
    /// of its loss. So a newcomer reports once more, and believes the answer alone.
    pub(super) fn on_told_to_count(
        &self,
        s: &mut Cow<State<P>>,
        leader: ServerId,
        epoch: Epoch,
        o: &mut Out<P>,
    ) {
        match self.variant_doubts(s.storage.disk_state) {
            DiskState::Intact => {}
            DiskState::New => self.remember(s.to_mut(), o),
            DiskState::Wiped if s.durable.current_epoch == epoch => {
                let last_zxid = s.durable.last_zxid;
                let report = Message::AckEpoch(crate::AckEpoch {
                    epoch,
                    current_epoch: epoch,
                    last_zxid,
                    promise: false,
                    lineage: s.storage.lineage.up_to(last_zxid),
                    disk_state: DiskState::Wiped,
                    incarnation: s.storage.incarnation,
                    newer: None,
                });
                send(leader, report, o);
            }
            DiskState::Wiped => {} // The next heartbeat says it again.
        }
    }

    /// From now on the disk holds all that this server has ever promised, as far as anything can come of that.
    pub(super) fn remember(&self, s: &mut State<P>, o: &mut Out<P>) {
        s.storage.disk_state = DiskState::Intact;
        self.save(s, o);
    }

    /// Leader: whether what a server acknowledges counts.
    pub(super) fn counts(&self, s: &State<P>, sid: ServerId) -> bool {
        !s.broadcast()
            .is_some_and(|epoch| epoch.recovering.contains_key(&sid))
    }

    /// Leader: the servers that it has brought up to date and itself, but for those whose acknowledgements do not count yet: members that are
    /// agreed on need a quorum of them. An ensemble whose next quorum needs a server that does not count could not begin again.
    pub fn up_to_date_servers(&self, s: &State<P>, me: ServerId) -> ServerSet {
        let all = s.learners().union(&ServerSet::of(me));
        all.intersection(&self.counted(s, me))
    }

    /// Leader: the servers that follow it and itself, but for those whose acknowledgements do not count.
    pub(super) fn counted(&self, s: &State<P>, me: ServerId) -> ServerSet {
        let active = s.leading().map_or(ServerSet::EMPTY, |leader| leader.active);
        let all = active.union(&ServerSet::of(me));
        all.iter().filter(|sid| self.counts(s, *sid)).collect()
    }
}

fn recovering<P: Payload>(s: &mut State<P>) -> Option<&mut BTreeMap<ServerId, Zxid>> {
    s.broadcast_mut().map(|epoch| &mut epoch.recovering)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{ALL, Numbers, at, history, set, started, term};
    use crate::{DurableMark, EpochRecord, Leader, Message, Msg, Role, StateSummary, StepOutcome};
    use stateright::actor::Command;
    use types::Round;

    fn present(experienced: &[u8], young: &[u8], new: &[u8], forgot: &[u8]) -> Present {
        Present {
            experienced: set(experienced),
            young: set(young),
            new: set(new),
            forgot: set(forgot),
        }
    }

    /// Who does not count at first in an epoch of three voters; `None` if it cannot begin.
    fn among(
        history: &History<Numbers>,
        terms: &[EpochRecord],
        present: Present,
    ) -> Option<ServerSet> {
        let lineage = Lineage::of(terms.to_vec());
        started().0.newcomers_among(history, &lineage, present)
    }

    fn report(disk_state: DiskState, epoch: u32) -> Report<Numbers> {
        Report {
            promised: true,
            current_epoch: Epoch(epoch),
            last_zxid: Zxid::ZERO,
            lineage: Lineage::default(),
            disk_state,
            incarnation: 1,
            newer: None,
        }
    }

    fn leader(stage: Stage<Numbers>) -> Role<Numbers> {
        Role::Leading(Leader {
            round: Round::default(),
            active: set(&[2, 3]),
            serving: true,
            own_summary: StateSummary::default(),
            own_lineage: Lineage::default(),
            stage,
        })
    }

    #[test]
    fn servers_are_told_apart_by_what_they_remember() {
        let (zab, mut s) = started();
        s.storage.disk_state = DiskState::Intact;
        let reports = BTreeMap::from([
            (ServerId(2), report(DiskState::New, 1)),
            (ServerId(3), report(DiskState::New, 0)),
            (ServerId(4), report(DiskState::Wiped, 1)),
        ]);
        let found = zab.present(ServerId(1), &s, reports.iter());
        let said = (found.experienced, found.young, found.new, found.forgot);
        assert_eq!(said, (set(&[1]), set(&[2]), set(&[3]), set(&[4])));
    }

    #[test]
    fn a_leader_says_whose_empty_disks_keep_it_from_beginning() {
        let forgetful = |own, theirs| {
            let (zab, mut s) = started();
            s.storage.disk_state = own;
            let epoch = Epoch(2);
            let reports = BTreeMap::from([(ServerId(3), report(theirs, 0))]);
            s.role = leader(Stage::NewEpoch { epoch, reports });
            zab.forgetful_quorum(ServerId(1), &s)
        };
        assert_eq!(
            forgetful(DiskState::Intact, DiskState::New),
            Some(set(&[3]))
        );
        assert_eq!(
            forgetful(DiskState::Wiped, DiskState::New),
            Some(set(&[1, 3]))
        );
        assert_eq!(forgetful(DiskState::Intact, DiskState::Intact), None);
        let (zab, mut s) = started();
        let (epoch, reports) = (Epoch(2), BTreeMap::new());
        s.role = leader(Stage::NewEpoch { epoch, reports });
        assert_eq!(zab.forgetful_quorum(ServerId(1), &s), None, "it is alone");
    }

    #[test]
    fn new_disks_found_an_ensemble_and_forgetful_ones_only_if_nobody_is_missing() {
        let nothing = history(&[]);
        let found = |present| among(&nothing, &[], present);
        assert_eq!(found(present(&[], &[], &[1, 2], &[])), Some(set(&[])));
        assert_eq!(found(present(&[], &[1], &[2], &[])), Some(set(&[])));
        assert_eq!(found(present(&[], &[], &[1], &[2])), None);
        assert_eq!(found(present(&[], &[], &[1, 2], &[3])), Some(set(&[])));
        assert_eq!(found(present(&[], &[], &[], &[1, 2, 3])), None);
        let knows_of_an_epoch = present(&[1], &[], &[2, 3], &[]);
        assert_eq!(found(knows_of_an_epoch), None);
    }

    #[test]
    fn where_there_are_data_those_who_remember_decide() {
        let (one, terms) = (history(&[1]), [term(1, Zxid::ZERO, &[1, 2, 3])]);
        let go_on = |present| among(&one, &terms, present);
        assert_eq!(go_on(present(&[1, 2], &[], &[3], &[])), Some(set(&[3])));
        assert_eq!(go_on(present(&[1], &[2], &[], &[3])), Some(set(&[3])));
        assert_eq!(go_on(present(&[1], &[], &[2, 3], &[])), None);
    }

    #[test]
    fn who_joins_those_who_decided_before_counts_at_once() {
        let (one, alone) = (history(&[1]), term(1, Zxid::ZERO, &[1]));
        let join = |present| among(&one, &[alone], present);
        assert_eq!(join(present(&[1], &[], &[2, 3], &[])), Some(set(&[])));
        assert_eq!(join(present(&[1], &[], &[2], &[3])), Some(set(&[3])));
        assert_eq!(join(present(&[], &[], &[2, 3], &[1])), None);
        // An epoch in which nothing was decided says nothing, nor does the configuration if the history says who votes.
        let idle = [term(1, Zxid::ZERO, &[1, 2, 3]), term(2, at(1), &[1])];
        let founders = present(&[1], &[], &[2, 3], &[]);
        assert_eq!(among(&one, &idle, founders), None);
        assert_eq!(among(&history(&[ALL]), &[alone], founders), None);
    }

    /// An established leader with a transaction, and a newcomer with this mark.
    fn leading(newcomer: ServerId, mark: Zxid) -> (Zab<Numbers>, State<Numbers>) {
        let (zab, mut s) = started();
        s.storage.accepted_epoch = Epoch(1);
        s.storage.current_epoch = Epoch(1);
        s.storage.history = history(&[1]);
        s.storage.disk_state = DiskState::New;
        s.role = leader(Stage::Broadcast(Broadcast {
            epoch: Epoch(1),
            initial: Zxid::ZERO,
            acked: BTreeMap::new(),
            recovering: BTreeMap::from([(newcomer, mark)]),
            incarnations: BTreeMap::new(),
            established: true,
        }));
        (zab, s)
    }

    #[test]
    fn nothing_is_proposed_but_for_a_newcomer_that_waits_for_something() {
        let proposes = |mark| {
            let (zab, mut s) = leading(ServerId(2), mark);
            zab.prove_leadership(&mut s, &mut Out::new());
            s.storage.history.last_zxid() > at(1)
        };
        assert!(proposes(at(1)));
        assert!(!proposes(BEHIND), "it has not caught up");
        assert!(!proposes(Zxid::ZERO), "something is under way");
    }

    #[test]
    fn what_proves_the_leadership_is_proposed_when_a_newcomer_has_caught_up_and_again_when_that_is_committed()
     {
        let last = |s: &State<Numbers>| s.storage.history.last_zxid();
        let (zab, mut s) = leading(ServerId(2), BEHIND);
        zab.on_newcomer_synchronized(&mut s, ServerId(2), &mut Out::new());
        assert_eq!(last(&s), at(2));
        // It is at the end of all that is committed, again.
        let (zab, mut s) = leading(ServerId(2), at(1));
        s.durable = DurableMark::from(&s.storage);
        if let Some(epoch) = s.broadcast_mut() {
            epoch.acked.insert(ServerId(3), at(1));
        }
        let reaction = zab.advance_commit(ServerId(1), &mut s, &mut Out::new());
        assert_eq!((reaction, last(&s)), (StepOutcome::Handled, at(2)));
    }

    #[test]
    fn who_has_caught_up_is_sent_once_what_is_proposed_because_of_it() {
        let (zab, s) = leading(ServerId(2), BEHIND);
        let (mut s, mut out) = (Cow::Owned(s), Out::new());
        let _ = zab.on_ack(ServerId(1), &mut s, ServerId(2), Epoch(1), at(1), &mut out);
        let is_proposal = |command: &&Command<_, _, _, _>| {
            matches!(command, Command::Send(_, Msg::Peer(Message::Propose(_))))
        };
        assert_eq!(out.iter().filter(is_proposal).count(), 1);
    }

    #[test]
    fn a_newcomer_that_repeats_its_report_is_not_set_back() {
        let (zab, s) = leading(ServerId(3), BEHIND);
        let mut s = Cow::Owned(s);
        let mut notes = |incarnation| {
            zab.note_newcomer(&mut s, ServerId(2), incarnation);
            let recovering = recovering(s.to_mut()).expect("it leads");
            recovering.insert(ServerId(2), at(1))
        };
        assert_eq!([7, 7, 8].map(&mut notes), [BEHIND, at(1), BEHIND].map(Some));
    }

    #[test]
    fn members_can_be_agreed_on_with_those_who_are_up_to_date_and_count() {
        let (zab, mut s) = leading(ServerId(2), BEHIND);
        if let Some(epoch) = s.broadcast_mut() {
            epoch.acked = [2, 3].map(|id| (ServerId(id), at(1))).into();
        }
        assert_eq!(zab.up_to_date_servers(&s, ServerId(1)), set(&[1, 3]));
    }

    #[test]
    fn a_leader_that_does_not_count_in_its_epoch_has_forgotten() {
        let begins = |recovering: &[u8]| {
            let (zab, mut s) = leading(ServerId(2), BEHIND);
            let (recovering, none) = (set(recovering), BTreeMap::new());
            let epoch = Epoch(2);
            zab.begin_synchronization(
                ServerId(1),
                &mut s,
                epoch,
                recovering,
                none,
                &mut Out::new(),
            );
            s.storage.disk_state
        };
        assert_eq!(
            [begins(&[1]), begins(&[2])],
            [DiskState::Wiped, DiskState::New]
        );
    }

    #[test]
    fn a_leader_remembers_as_soon_as_it_counts_and_says_so_once() {
        let admits = |newcomer, disk_state| {
            let (zab, mut s) = leading(newcomer, BEHIND);
            s.storage.disk_state = disk_state;
            let mut out = Out::new();
            zab.admit(ServerId(1), &mut s, &mut out);
            let saved = out.iter().filter_map(|command| match command {
                Command::Save(storage) => Some(storage.disk_state),
                _ => None,
            });
            let mark = recovering(&mut s).and_then(|known| known.get(&newcomer).copied());
            (s.storage.disk_state, saved.collect::<Vec<_>>(), mark)
        };
        let (new, kept) = (DiskState::New, DiskState::Intact);
        assert_eq!(admits(ServerId(2), new), (kept, vec![kept], Some(BEHIND)));
        assert_eq!(admits(ServerId(2), kept), (kept, vec![], Some(BEHIND)));
        assert_eq!(
            admits(ServerId(1), new),
            (new, vec![], Some(at(1))),
            "it has all that there is"
        );
    }
}
