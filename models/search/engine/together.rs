//! One search by several processes.
//!
//! Every hash belongs to one process, which alone knows whether its state was visited. A state stays with the process that has found it: what
//! travels is its hash with that of the state before it, and the answer whether it is new. A level is worked off in rounds. In each of them a
//! process expands some states, offers what they lead to to the owners of the hashes, and keeps what is new. While the offers of one round are
//! under way it expands the states of the next, so that nobody waits for who is a little slower. Nobody begins a level before all
//! have ended the one before, so a counterexample is a shortest one. In between, who has many states gives some to the others
//! (`models/search/engine/balance.rs`).
//!
//! Who finds what depends on how many processes there are. So nothing that is told of a search is what was found first: of several states
//! before a new one the one with the least hash is noted, and of several states of a depth that discover a property the same one is told.

use super::kept::{Known, Place};
use super::level::{BATCH, Search, most_in_memory, share, share_out};
use super::waiting::{Batch, Level};
use super::{Discovery, End, Expand, Successor, fingerprint, touch};
use crate::team::{Failure, Team};
use crate::visited::{Visited, owner};
use std::collections::{BTreeSet, VecDeque};
use std::hash::Hash;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

/// Levels with fewer states are explored by every process by itself: that is quicker than to ask the others.
pub const ENOUGH: usize = 1 << 12;

/// What some states lead to.
struct Offers<S> {
    /// Each with whether it is new, and this process keeps it.
    states: Vec<(S, bool)>,
    /// By the process that the hash belongs to: hash, hash of the state before, and place among the states.
    keys: Vec<Vec<(u64, u64, usize)>>,
    /// For each property the least hash of a state that discovers it.
    least: Vec<u64>,
}

/// What each process tells all others in a round, after its offers and answers: the fields of [`Standing`], its load, and how many words are
/// answers.
const TOLD: usize = 6;

/// Where the whole search stands, once all have told their part.
#[derive(Default)]
struct Standing {
    /// States of this level that are still to be expanded.
    left: usize,
    /// Which of the states that were offered in the last round were new.
    found: usize,
    /// Successors that were found in this round.
    generated: usize,
    end: Option<End>,
}

/// What one process has told this one in a round.
struct Told<'a> {
    offered: &'a [u64],
    answers: &'a [u64],
    standing: Standing,
    load: u64,
}

impl<'a> Told<'a> {
    fn of(words: &'a [u64]) -> Self {
        let (words, told) = words.split_last_chunk::<TOLD>().expect("all tell so much");
        let [left, found, generated, load, answers, end] = *told;
        let (offered, answers) = words.split_at(words.len() - answers as usize);
        Self {
            offered,
            answers,
            standing: Standing {
                left: left as usize,
                found: found as usize,
                generated: generated as usize,
                end: end_of(end),
            },
            load,
        }
    }
}

/// A search with others.
pub struct Shared<'s, 'a, M: Expand> {
    pub search: &'s mut Search<'a, M>,
    pub team: &'static dyn Team,
    /// The states that were found in this level, of the hashes that belong to this process.
    fresh: Visited,
    /// How many states of the next level each process has: who has least is given what several have found.
    loads: Vec<u64>,
    /// Empty ones, with the room that they had in earlier rounds.
    spare: Vec<Offers<M::State>>,
}

/// The process that a hash belongs to. (The first bits say where it stands in a table.)
const fn owner_of(hash: u64, count: usize) -> usize {
    (hash % count as u64) as usize
}

/// Why a search ends, as a number for the others. More serious reasons are higher.
const fn code(end: Option<End>) -> u64 {
    match end {
        None => 0,
        Some(End::Complete) => 1,
        Some(End::Violation) => 2,
        Some(End::Stopped) => 3,
        Some(End::OutOfMemory) => 4,
        Some(End::Failed) => 5,
    }
}

const fn end_of(code: u64) -> Option<End> {
    match code {
        0 => None,
        1 => Some(End::Complete),
        2 => Some(End::Violation),
        3 => Some(End::Stopped),
        4 => Some(End::OutOfMemory),
        _ => Some(End::Failed),
    }
}

impl<'s, 'a, M> Shared<'s, 'a, M>
where
    M: Expand + Sync,
    M::State: Hash + Send + Sync,
{
    pub fn new(search: &'s mut Search<'a, M>, team: &'static dyn Team) -> Self {
        Self {
            search,
            team,
            fresh: Visited::default(),
            loads: vec![0; team.count()],
            spare: Vec::new(),
        }
    }

    /// Explores what is left, after every process has explored the first levels by itself. The result is the same for all of them.
    pub fn explore(
        &mut self,
        level: &mut Level<M::State>,
        depth: &mut usize,
        end: Option<End>,
    ) -> Result<End, Failure> {
        let (end, digest) = self.assemble(level, *depth, end)?;
        if let Some(end) = end {
            return Ok(end);
        }
        // Everybody has counted these.
        let common = self.counts();
        let keep = self.search.limits.keep;
        let place = keep.map(|keep| Place::new(keep, digest, self.team.index(), self.team.count()));
        if let Some(place) = place
            .as_ref()
            .filter(|_| keep.is_some_and(|keep| keep.resume))
        {
            self.resume(place, level, depth)?;
        }
        let mut kept = Instant::now();
        let end = loop {
            *depth += 1;
            self.search.progress.depth.store(*depth, Relaxed);
            let end = self.explore_level(level, *depth)?;
            let is_due = keep.is_some_and(|keep| kept.elapsed() >= keep.every);
            let all = self.tell_all(&[is_due.into(), level.len() as u64])?;
            let is_due = all.iter().any(|words| words[0] != 0);
            if end.is_none() {
                let sizes: Vec<usize> = all.iter().map(|words| words[1] as usize).collect();
                self.even_out(level, &sizes)?;
            }
            match (end, &place) {
                (Some(end), Some(place)) if matches!(end, End::Complete | End::Violation) => {
                    place.keep_only(None);
                    break end;
                }
                (Some(end), _) => break end,
                (None, Some(place)) if is_due => {
                    self.keep(place, level, *depth)?;
                    kept = Instant::now();
                }
                (None, _) => {}
            }
        };
        let all = self.tell_all(&self.counts())?;
        for (number, counter) in self.search.model.counters().into_iter().enumerate() {
            // Threads may have counted a step twice in one process, and once in another.
            let own = all
                .iter()
                .map(|counts| counts[number].saturating_sub(common[number]));
            counter.store(common[number] + own.sum::<u64>(), Relaxed);
        }
        self.fetch_paths()?;
        Ok(end)
    }

    /// What the model has counted in this process.
    fn counts(&self) -> Vec<u64> {
        let counters = self.search.model.counters().into_iter();
        counters.map(|counter| counter.load(Relaxed)).collect()
    }

    /// Writes down how far the search has come. What an earlier level was like is forgotten when all have done it.
    fn keep(&self, place: &Place, level: &Level<M::State>, depth: usize) -> Result<(), Failure> {
        let progress = self.search.progress;
        let discoveries = self.search.discoveries.iter().map(|found| {
            let mut properties = self.search.properties.iter();
            let number = properties.position(|property| property.name == found.property);
            let number = number.expect("what is discovered is a property") as u64;
            [
                number,
                found.depth as u64,
                found.states as u64,
                found.fingerprint,
            ]
        });
        let known = Known {
            depth: depth as u64,
            distinct: progress.distinct.load(Relaxed) as u64,
            generated: progress.generated.load(Relaxed) as u64,
            discoveries: discoveries.collect(),
            counters: self.counts(),
        };
        let written = place.write(self.search.model, &known, &self.search.visited, level);
        let failed = self.tell_all(&[written.is_err().into()])?;
        written.map_err(Failure)?;
        if let Some(other) = failed.iter().position(|words| words[0] != 0) {
            return Err(Failure(format!(
                "process {other} cannot write down how far it has come"
            )));
        }
        place.keep_only(Some(known.depth));
        Ok(())
    }

    /// Goes on from the deepest level that all have written down, if there is one.
    fn resume(
        &mut self,
        place: &Place,
        level: &mut Level<M::State>,
        depth: &mut usize,
    ) -> Result<(), Failure> {
        let all = self.tell_all(&place.depths())?;
        let shared = |depth: &&u64| all.iter().all(|depths| depths.contains(depth));
        let Some(deepest) = all[0].iter().filter(shared).max() else {
            return self.begin_anew(place, &all);
        };
        let read = place.read(self.search.model, *deepest);
        let failed = self.tell_all(&[read.is_err().into()])?;
        let (known, visited, its_level) = read.map_err(Failure)?;
        if let Some(other) = failed.iter().position(|words| words[0] != 0) {
            return Err(Failure(format!(
                "process {other} cannot read how far it had come"
            )));
        }
        (*level, self.search.visited, *depth) = (its_level, visited, known.depth as usize);
        let progress = self.search.progress;
        progress.distinct.store(known.distinct as usize, Relaxed);
        progress.generated.store(known.generated as usize, Relaxed);
        for (counter, count) in self.search.model.counters().into_iter().zip(known.counters) {
            counter.store(count, Relaxed);
        }
        self.search.discoveries.clear();
        for [number, depth, states, fingerprint] in known.discoveries {
            self.search.open &= !(1 << number);
            let property = self.search.properties.get(number as usize);
            self.search
                .discoveries
                .extend(property.map(|property| Discovery {
                    property: property.name,
                    depth: depth as usize,
                    states: states as usize,
                    fingerprint,
                }));
        }
        Ok(())
    }

    /// Nobody has kept anything, because another search of the same run was under way: else that is an error.
    fn begin_anew(&self, place: &Place, depths: &[Vec<u64>]) -> Result<(), Failure> {
        let changed = self.tell_all(&[place.is_changed().into()])?;
        if changed.iter().any(|words| words[0] != 0) {
            return Err(Failure(
                "the search that was kept had other hashes (--hash-seed), or is of another version of this program".to_owned(),
            ));
        }
        match depths.iter().position(Vec::is_empty) {
            Some(other) if depths.iter().any(|depths| !depths.is_empty()) => Err(Failure(format!(
                "process {other} has kept nothing of this search in its directory, but others have: give it the directory that it had; or, if \
                 it ended before it had kept anything, remove those of the others and begin anew"
            ))),
            _ => Ok(()),
        }
    }

    /// Sees that all stand at the same level, and takes this process's part of it. Returns what tells this search from others, too.
    fn assemble(
        &self,
        level: &mut Level<M::State>,
        depth: usize,
        end: Option<End>,
    ) -> Result<(Option<End>, u64), Failure> {
        let all = std::mem::take(level).next_slab(self.search.model, usize::MAX)?;
        let states = all
            .into_iter()
            .flat_map(|part| part.open(self.search.model));
        let states: Vec<M::State> = states.collect();
        let sum = states.iter().fold(depth as u64, |sum, state| {
            sum.wrapping_add(fingerprint(state))
        });
        let all = self.tell_all(&[code(end), sum])?;
        let end = all.iter().map(|words| words[0]).max().and_then(end_of);
        let is_cut_short = end.is_some_and(|end| !matches!(end, End::Complete | End::Violation));
        let other = all.iter().position(|words| *words != all[0]);
        if let Some(other) = other.filter(|_| !is_cut_short) {
            return Err(Failure(format!(
                "process {other} explores something else than process 0"
            )));
        }
        let (index, count) = (self.team.index(), self.team.count());
        // States side by side share more of their parts than others.
        let [first, next] = [index, index + 1].map(|index| states.len() * index / count);
        let own: Vec<_> = states.into_iter().take(next).skip(first).collect();
        let mut own = own.into_iter();
        let share = share(self.search.limits.slab);
        while own.len() > 0 {
            let part = own.by_ref().take(share).collect();
            level.add(Batch::of(self.search.model, part), share);
        }
        Ok((end, sum))
    }

    /// Gives everybody the same words, and returns those of each.
    fn tell_all(&self, words: &[u64]) -> Result<Vec<Vec<u64>>, Failure> {
        self.team.exchange(vec![words.to_vec(); self.team.count()])
    }

    /// Visits every state of a level and puts the next one in its place. Says why the search ends, if it does.
    fn explore_level(
        &mut self,
        level: &mut Level<M::State>,
        depth: usize,
    ) -> Result<Option<End>, Failure> {
        let (model, slab) = (self.search.model, self.search.limits.slab);
        let progress = self.search.progress;
        let before = progress.distinct.load(Relaxed);
        let mut least = vec![u64::MAX; self.search.properties.len()];
        let mut waiting = std::mem::take(level);
        let (mut found, mut end) = (0, None);
        self.loads.fill(0);
        let nothing = || (vec![Vec::new(); self.team.count()], 0);
        // What others have offered is answered in the next round.
        let (mut answers, mut new) = nothing();
        let mut unanswered = VecDeque::from([Vec::new()]);
        let mut round = self.expand_all(&waiting.next_slab(model, slab)?, depth, &mut least);
        let mut is_last = false;
        loop {
            let told = Standing {
                left: waiting.len(),
                found: new,
                generated: round.1,
                end: self.search.must_stop(),
            };
            self.tell(&round.0, answers, &told, level.len())?;
            unanswered.push_back(round.0);
            M::make_room(&mut self.search.memory);
            let next = match is_last {
                true => Vec::new(),
                false => waiting.next_slab(model, slab)?,
            };
            round = self.expand_all(&next, depth, &mut least);
            drop(next);

            let come = self.team.take()?;
            let come: Vec<Told<'_>> = come.iter().map(|words| Told::of(words)).collect();
            self.keep_new(unanswered.pop_front().unwrap_or_default(), &come, level);
            if let Some(directory) = self.search.limits.spill {
                level.relieve(model, directory, most_in_memory(slab))?;
            }
            let standing = self.hear(&come);
            found += standing.found;
            progress.distinct.fetch_add(standing.found, Relaxed);
            progress.generated.fetch_add(standing.generated, Relaxed);
            progress.queue.store(standing.left + found, Relaxed);
            end = end_of(code(standing.end).max(code(end)));
            if is_last {
                break;
            }
            (answers, new) = self.judge(&come);
            is_last = standing.left == 0 || end.is_some();
        }
        let end = end.or((found == 0).then_some(End::Complete));
        let fresh = std::mem::take(&mut self.fresh);
        let shards = self.search.visited.absorb(fresh);
        share_out(self.search.limits.threads, shards, |shard| shard());
        self.search.forget_ways();
        self.note_discoveries(&least, depth, before)?;
        match self.search.limits.stop_at_first && self.search.is_violated() {
            true => Ok(Some(End::Violation)),
            false => Ok(end),
        }
    }

    /// What some states lead to, and how many successors there are.
    fn expand_all(
        &mut self,
        slab: &[Batch<M::State>],
        depth: usize,
        least: &mut [u64],
    ) -> (Vec<Offers<M::State>>, usize) {
        let share = share(self.search.limits.slab);
        let shares: Vec<_> = slab.iter().flat_map(|part| part.pieces(share)).collect();
        let mut offers: Vec<Offers<M::State>> = shares.iter().map(|_| self.no_offers()).collect();
        let generated = AtomicUsize::new(0);
        let work = shares.into_iter().zip(&mut offers);
        share_out(self.search.limits.threads, work, |(piece, offers)| {
            let expand = |states: &[M::State]| self.expand(states, depth, offers);
            generated.fetch_add(piece.open(self.search.model, expand), Relaxed);
        });
        for offers in &offers {
            for (least, of_share) in least.iter_mut().zip(&offers.least) {
                *least = (*least).min(*of_share);
            }
        }
        (offers, generated.into_inner())
    }

    /// Gives each process what it is offered, the answers to what it has offered, and how far this process is.
    fn tell(
        &self,
        offers: &[Offers<M::State>],
        answers: Vec<Vec<u64>>,
        told: &Standing,
        load: usize,
    ) -> Result<(), Failure> {
        let size = self.size_of_offer();
        let words = answers.into_iter().enumerate().map(|(owner, answers)| {
            let keys = || offers.iter().flat_map(|offers| &offers.keys[owner]);
            let mut words = Vec::with_capacity(size * keys().count() + answers.len() + TOLD);
            keys().for_each(|(hash, parent, _)| words.extend(&[*hash, *parent][..size]));
            let numbers = [told.left, told.found, told.generated, load, answers.len()];
            words.extend(answers);
            words.extend(numbers.map(|number| number as u64));
            words.push(code(told.end));
            words
        });
        self.team.give(words.collect())
    }

    /// Adds to the next level what is new of the states that were offered.
    fn keep_new(
        &mut self,
        mut offers: Vec<Offers<M::State>>,
        come: &[Told<'_>],
        next: &mut Level<M::State>,
    ) {
        for (owner, told) in come.iter().enumerate() {
            let mut place = 0;
            for offers in &mut offers {
                for (_, _, state) in &offers.keys[owner] {
                    offers.states[*state].1 = told.answers[place / 64] & (1 << (place % 64)) != 0;
                    place += 1;
                }
            }
        }
        for mut offers in offers {
            let is_kept = |(_, is_kept): &(M::State, bool)| *is_kept;
            let mut new = Vec::with_capacity(offers.states.iter().filter(|o| is_kept(o)).count());
            let kept = offers.states.drain(..).filter(is_kept);
            new.extend(kept.map(|(state, _)| state));
            let share = share(self.search.limits.slab);
            next.add(Batch::of(self.search.model, new), share);
            offers.keys.iter_mut().for_each(Vec::clear);
            offers.least.fill(u64::MAX);
            self.spare.push(offers);
        }
    }

    /// Adds up how far all processes are.
    fn hear(&mut self, come: &[Told<'_>]) -> Standing {
        let mut standing = Standing::default();
        for (load, told) in self.loads.iter_mut().zip(come) {
            *load = told.load;
            standing.left += told.standing.left;
            standing.found += told.standing.found;
            standing.generated += told.standing.generated;
            standing.end = end_of(code(told.standing.end).max(code(standing.end)));
        }
        standing
    }

    /// How many words are told of a state that is offered: its hash, and that of the state before while that is noted.
    fn size_of_offer(&self) -> usize {
        1 + usize::from(self.search.visited.has_parents())
    }

    fn no_offers(&mut self) -> Offers<M::State> {
        self.spare.pop().unwrap_or_else(|| Offers {
            states: Vec::new(),
            keys: vec![Vec::new(); self.team.count()],
            least: vec![u64::MAX; self.search.properties.len()],
        })
    }

    /// Finds what some states lead to, and how many successors there are.
    fn expand(&self, states: &[M::State], depth: usize, offers: &mut Offers<M::State>) -> usize {
        let search = &*self.search;
        let (index, count) = (self.team.index(), self.team.count());
        let (mut found, mut generated) = (Vec::new(), 0);
        for states in states.chunks(BATCH) {
            states.iter().for_each(|state| (search.look)(state, depth));
            let discovered =
                search
                    .model
                    .discovered(&search.memory, &search.properties, search.open, states);
            for (state, discovered) in states.iter().zip(discovered) {
                let mut news = discovered & search.open;
                while news != 0 {
                    let least = &mut offers.least[news.trailing_zeros() as usize];
                    *least = (*least).min(fingerprint(state));
                    news &= news - 1;
                }
            }
            search.model.successors(&search.memory, states, &mut found);
            let is_own = |next: &Successor<M::State>| owner_of(next.hash, count) == index;
            let own = found.iter().filter(|next| is_own(next));
            touch(own.map(|next| search.visited.touch(next.hash)));
            generated += found.len();
            for next in found.drain(..) {
                if is_own(&next) && search.visited.contains(next.hash) {
                    continue;
                }
                let parent = fingerprint(&states[next.parent]);
                let keys = &mut offers.keys[owner_of(next.hash, count)];
                keys.push((next.hash, parent, offers.states.len()));
                offers.states.push((next.state, false));
            }
        }
        generated
    }

    /// Says of each state that was offered whether the process that has found it is to keep it, as a bit in the words for that process; and how
    /// many are new.
    fn judge(&mut self, come: &[Told<'_>]) -> (Vec<Vec<u64>>, usize) {
        let offered: Vec<&[u64]> = come.iter().map(|told| told.offered).collect();
        // Who has least comes first.
        let mut order: Vec<usize> = (0..offered.len()).collect();
        order.sort_by_key(|process| (self.loads[*process], *process));
        let size = self.size_of_offer();
        let words = |offered: &[u64]| (offered.len() / size).div_ceil(64);
        let answers: Vec<Vec<AtomicU64>> = offered
            .iter()
            .map(|offered| (0..words(offered)).map(|_| AtomicU64::new(0)).collect())
            .collect();
        let found = AtomicUsize::new(0);
        let threads = self.search.limits.threads;
        // Of a state of this level another one may be noted that came before it. Where none is, no state has to stand apart.
        let (visited, fresh) = match self.search.visited.has_parents() {
            true => (Some(&self.search.visited), &mut self.fresh),
            false => (None, &mut self.search.visited),
        };
        let work = fresh.split(threads).enumerate();
        share_out(threads, work, |(part_number, mut part)| {
            let mut new = 0;
            for process in &order {
                for (first, keys) in offered[*process].chunks(size * BATCH).enumerate() {
                    let keys = || {
                        let numbered = keys.chunks(size).enumerate();
                        numbered.filter(|(_, key)| owner(key[0], threads) == part_number)
                    };
                    let known = |hash| visited.map_or(0, |visited| visited.touch(hash));
                    touch(keys().map(|(_, key)| known(key[0]) ^ part.touch(key[0])));
                    for (place, key) in keys() {
                        let (hash, parent) = (key[0], key[size - 1]);
                        if !visited.is_some_and(|visited| visited.contains(hash))
                            && part.insert_least(hash, parent)
                        {
                            let place = first * BATCH + place;
                            answers[*process][place / 64].fetch_or(1 << (place % 64), Relaxed);
                            new += 1;
                        }
                    }
                }
            }
            found.fetch_add(new, Relaxed);
        });
        let answers = answers
            .into_iter()
            .map(|words| words.into_iter().map(AtomicU64::into_inner).collect());
        (answers.collect(), found.into_inner())
    }

    /// Notes which properties are discovered by a state of this depth, when `states` were known.
    fn note_discoveries(
        &mut self,
        least: &[u64],
        depth: usize,
        states: usize,
    ) -> Result<(), Failure> {
        let all = self.tell_all(least)?;
        for number in 0..least.len() {
            let least = all.iter().map(|least| least[number]).min();
            if let Some(fingerprint) = least.filter(|least| *least != u64::MAX) {
                self.search.open &= !(1 << number);
                self.search.discoveries.push(Discovery {
                    property: self.search.properties[number].name,
                    depth,
                    states,
                    fingerprint,
                });
            }
        }
        Ok(())
    }

    /// Asks the owners for the ways to all that was discovered. After that this process knows these, and no other states.
    fn fetch_paths(&mut self) -> Result<(), Failure> {
        if !self.search.visited.has_parents() {
            return Ok(());
        }
        let mut known = Visited::default();
        let found = self.search.discoveries.iter();
        let mut wanted: BTreeSet<u64> = found.map(|found| found.fingerprint).collect();
        while !wanted.is_empty() {
            // Each with what is noted of the state before it, by whoever knows it.
            let visited = &self.search.visited;
            let noted = wanted
                .iter()
                .filter_map(|hash| Some((*hash, visited.parent(*hash)?)));
            let noted: Vec<u64> = noted
                .flat_map(|(hash, parent)| [hash, parent.into()])
                .collect();
            let all = self.tell_all(&noted)?;
            let mut parents = BTreeSet::new();
            for [hash, parent] in all.iter().flat_map(|noted| noted.as_chunks().0) {
                if !known.contains(*hash) {
                    known.restore(*hash, *parent as u32);
                    parents.insert(*parent as u32);
                }
            }
            let meant = parents.iter().flat_map(|parent| visited.meant_by(*parent));
            let all = self.tell_all(&meant.collect::<Vec<_>>())?;
            let meant = all.into_iter().flatten();
            wanted = meant.filter(|hash| !known.contains(*hash)).collect();
        }
        self.search.visited = known;
        Ok(())
    }
}
