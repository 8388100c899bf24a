//! A search that is distributed over several processes.
//!
//! Each hash belongs to one process, its owner, which alone knows whether that state was visited. A
//! state stays with the process that found it. Only its hash and its parent's hash are sent to the
//! owner, which responds with one bit that is set if the state is new.
//!
//! A level is processed in rounds. In each round, a process expands a batch, offers the successors
//! to their owners, and keeps those that are new. It expands the next batch while the offers are in
//! flight, so a slightly slower process delays no other. All processes finish a level before the
//! next one starts, so a counterexample is a shortest one. Between levels, `balance.rs` evens out
//! the frontier.
//!
//! The order in which states are found depends on the number of processes, so no result depends on
//! that order. A state's recorded parent is the one with the smallest hash, and a discovery is the
//! state with the smallest hash at its depth.

use super::checkpoint::{CheckpointFiles, SearchSummary};
use super::control::End;
use super::expand::touch;
use super::frontier::Level;
use super::level::{Search, run_parallel, share};
use super::space::{Expansion, PREFETCH_STATES};
use crate::search::visited::{Visited, owner};
use crate::search::workers::{Failure, WorkerGroup};
use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Instant;

/// The level size below which every process explores the whole level, because that is faster than
/// communicating.
pub const MIN_DISTRIBUTED_LEVEL: usize = 1 << 12;

/// The number of words at the end of each message: the fields of [`RoundProgress`], the sender's
/// load, and the number of response words.
const TRAILER_WORDS: usize = 6;

/// The progress of one process in a round, or the sum over all processes.
#[derive(Default)]
struct RoundProgress {
    /// The number of states of this level that remain to be expanded.
    left: usize,
    /// The number of states that were offered in the previous round and were new.
    found: usize,
    /// The number of successors that were generated in this round.
    generated: usize,
    end: Option<End>,
}

/// The message that one process sent to this process in a round.
struct RoundMessage<'a> {
    offered: &'a [u64],
    responses: &'a [u64],
    status: RoundProgress,
    load: u64,
}

impl<'a> RoundMessage<'a> {
    fn of(words: &'a [u64]) -> Self {
        let (words, message) = words
            .split_last_chunk::<TRAILER_WORDS>()
            .expect("every message has a trailer");
        let [left, found, generated, load, responses, end] = *message;
        let (offered, responses) = words.split_at(words.len() - responses as usize);
        Self {
            offered,
            responses,
            status: RoundProgress {
                left: left as usize,
                found: found as usize,
                generated: generated as usize,
                end: end_of(end),
            },
            load,
        }
    }
}

/// One process's part of a distributed search.
pub struct DistributedSearch<'s, 'a> {
    pub search: &'s mut Search<'a>,
    pub workers: &'static dyn WorkerGroup,
    /// The states of the next level whose hashes this process owns.
    fresh: Visited,
    /// The size of each process's next level. If several find a state, the least loaded keeps it.
    loads: Vec<u64>,
    /// Empty buffers from earlier rounds, for reuse.
    spare: Vec<Expansion>,
}

/// Encodes the reason why a search ends. A more serious reason has a higher number.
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

impl<'s, 'a> DistributedSearch<'s, 'a> {
    pub fn new(search: &'s mut Search<'a>, workers: &'static dyn WorkerGroup) -> Self {
        Self {
            search,
            workers,
            fresh: Visited::default(),
            loads: vec![0; workers.count()],
            spare: Vec::new(),
        }
    }

    /// Explores the remaining levels, after each process has explored the first levels on its own.
    /// All processes return the same result.
    pub fn explore(
        &mut self,
        level: &mut Level,
        depth: &mut usize,
        end: Option<End>,
    ) -> Result<End, Failure> {
        let (end, digest) = self.assemble(level, *depth, end)?;
        if let Some(end) = end {
            return Ok(end);
        }
        // All processes have counted the first levels, so these counts must be added only once.
        let common = self.counts();
        let config = self.search.limits.checkpoint;
        let files = config.map(|config| {
            CheckpointFiles::new(config, digest, self.workers.index(), self.workers.count())
        });
        if let Some(files) = files
            .as_ref()
            .filter(|_| config.is_some_and(|config| config.resume))
        {
            self.resume(files, level, depth)?;
        }
        let mut last_checkpoint = Instant::now();
        let end = loop {
            *depth += 1;
            self.search.progress.depth.store(*depth, Relaxed);
            let end = self.explore_level(level, *depth)?;
            let is_due = config.is_some_and(|config| last_checkpoint.elapsed() >= config.interval);
            let all = self.broadcast(&[is_due.into(), level.len() as u64])?;
            let is_due = all.iter().any(|words| words[0] != 0);
            if end.is_none() {
                let sizes: Vec<usize> = all.iter().map(|words| words[1] as usize).collect();
                self.even_out(level, &sizes)?;
            }
            match (end, &files) {
                (Some(end), Some(files)) if matches!(end, End::Complete | End::Violation) => {
                    files.keep_only(None);
                    break end;
                }
                (Some(end), _) => break end,
                (None, Some(files)) if is_due => {
                    self.write_checkpoint(files, level, *depth)?;
                    last_checkpoint = Instant::now();
                }
                (None, _) => {}
            }
        };
        let all = self.broadcast(&self.counts())?;
        for (number, counter) in self.search.space.counters().into_iter().enumerate() {
            // The counts of the first levels can differ between processes, because two threads may
            // count the same step. The subtraction therefore saturates.
            let own = all
                .iter()
                .map(|counts| counts[number].saturating_sub(common[number]));
            counter.store(common[number] + own.sum::<u64>(), Relaxed);
        }
        self.fetch_paths()?;
        Ok(end)
    }

    /// Returns the model's own counters in this process.
    fn counts(&self) -> Vec<u64> {
        let counters = self.search.space.counters().into_iter();
        counters.map(|counter| counter.load(Relaxed)).collect()
    }

    /// Writes a checkpoint, and deletes the previous one after all processes have written theirs.
    fn write_checkpoint(
        &self,
        files: &CheckpointFiles,
        level: &Level,
        depth: usize,
    ) -> Result<(), Failure> {
        let progress = self.search.progress;
        let discoveries = self.search.discoveries.iter().map(|found| {
            let mut properties = self.search.properties.iter();
            let number = properties.position(|(name, _)| *name == found.property);
            let number = number.expect("what is discovered is a property") as u64;
            [
                number,
                found.depth as u64,
                found.states as u64,
                found.fingerprint,
            ]
        });
        let known = SearchSummary {
            depth: depth as u64,
            distinct: progress.distinct.load(Relaxed) as u64,
            generated: progress.generated.load(Relaxed) as u64,
            discoveries: discoveries.collect(),
            counters: self.counts(),
        };
        let written = files.write(self.search.space, &known, &self.search.visited, level);
        self.agree(written, "write")?;
        files.keep_only(Some(known.depth));
        Ok(())
    }

    /// Resumes from the deepest checkpoint that all processes have, if there is one.
    fn resume(
        &mut self,
        files: &CheckpointFiles,
        level: &mut Level,
        depth: &mut usize,
    ) -> Result<(), Failure> {
        let all = self.broadcast(&files.depths())?;
        let shared = |depth: &&u64| all.iter().all(|depths| depths.contains(depth));
        let Some(deepest) = all[0].iter().filter(shared).max() else {
            return self.check_fresh_start(files, &all);
        };
        let read = files.read(self.search.space, *deepest);
        let (known, visited, its_level) = self.agree(read, "read")?;
        (*level, self.search.visited, *depth) = (its_level, visited, known.depth as usize);
        let progress = self.search.progress;
        progress.distinct.store(known.distinct as usize, Relaxed);
        progress.generated.store(known.generated as usize, Relaxed);
        for (counter, count) in self.search.space.counters().into_iter().zip(known.counters) {
            counter.store(count, Relaxed);
        }
        self.search.forget_discoveries();
        for [property, depth, states, hash] in known.discoveries {
            self.search
                .discover(property as usize, hash, depth as usize, states as usize);
        }
        Ok(())
    }

    /// Fails in all processes if `result` is an error in any of them. `verb` names what they did
    /// with their checkpoints.
    fn agree<T>(&self, result: Result<T, Failure>, verb: &str) -> Result<T, Failure> {
        let failed = self.broadcast(&[result.is_err().into()])?;
        let value = result?;
        match failed.iter().position(|words| words[0] != 0) {
            Some(other) => Err(Failure(format!(
                "process {other} cannot {verb} its checkpoint"
            ))),
            None => Ok(value),
        }
    }

    /// Checks that the search may start from the beginning, which is normal if the run was
    /// interrupted during another search. Fails if only some processes have a checkpoint, or if a
    /// checkpoint has the same description but a different digest.
    fn check_fresh_start(
        &self,
        files: &CheckpointFiles,
        depths: &[Vec<u64>],
    ) -> Result<(), Failure> {
        let changed = self.broadcast(&[files.is_changed().into()])?;
        if changed.iter().any(|words| words[0] != 0) {
            return Err(Failure(
                "the checkpoint was written with another --hash-seed or by another version of this program".to_owned(),
            ));
        }
        match depths.iter().position(Vec::is_empty) {
            Some(other) if depths.iter().any(|depths| !depths.is_empty()) => Err(Failure(format!(
                "process {other} has no checkpoint of this search, but other processes do; give it its previous directory, or \
                 delete the other checkpoints to start again"
            ))),
            _ => Ok(()),
        }
    }

    /// Checks that all processes have reached the same level, and keeps this process's share of it.
    /// It also returns a digest that identifies the search.
    fn assemble(
        &self,
        level: &mut Level,
        depth: usize,
        end: Option<End>,
    ) -> Result<(Option<End>, u64), Failure> {
        let space = &*self.search.space;
        let batches = std::mem::take(level).next_batch(usize::MAX);
        let pieces = batches.iter().flat_map(|batch| batch.pieces(usize::MAX));
        let hashes: Vec<u64> = pieces.flat_map(|piece| space.hashes(piece)).collect();
        let sum = hashes.iter().copied().fold(depth as u64, u64::wrapping_add);
        // A search must not continue from states in which other properties were checked.
        let properties = self.search.properties.iter();
        let sum = properties.fold(sum, |sum, (name, _)| super::fingerprint(&(sum, name)));
        let all = self.broadcast(&[code(end), sum])?;
        let end = all.iter().map(|words| words[0]).max().and_then(end_of);
        let is_cut_short = end.is_some_and(|end| !matches!(end, End::Complete | End::Violation));
        let other = all.iter().position(|words| *words != all[0]);
        if let Some(other) = other.filter(|_| !is_cut_short) {
            return Err(Failure(format!(
                "process {other} explores a different model than process 0"
            )));
        }
        let index = self.workers.index();
        let count = self.workers.count();
        // Adjacent states share more interned parts, so each process takes a contiguous range.
        let [first, next] = [index, index + 1].map(|index| hashes.len() * index / count);
        let mut batches = batches.into_iter().map(|batch| space.restore(batch));
        if let Some(mut states) = batches.next() {
            batches.for_each(|more| states.append(more));
            states.split_off(next);
            let share = share(self.search.limits.batch_size);
            level.add_states(space, states.split_off(first), share);
        }
        Ok((end, sum))
    }

    /// Sends the same words to all processes, and returns the words that each process sent.
    fn broadcast(&self, words: &[u64]) -> Result<Vec<Vec<u64>>, Failure> {
        self.workers
            .exchange(vec![words.to_vec(); self.workers.count()])
    }

    /// Expands `level` and replaces it with the next level. Returns the reason if the search ends.
    fn explore_level(&mut self, level: &mut Level, depth: usize) -> Result<Option<End>, Failure> {
        let progress = self.search.progress;
        let before = progress.distinct.load(Relaxed);
        let mut least = vec![u64::MAX; self.search.properties.len()];
        let mut waiting = std::mem::take(level);
        let mut found = 0;
        let mut end = None;
        self.loads.fill(0);
        // Responses to the offers of one round are sent in the next round.
        let mut responses = vec![Vec::new(); self.workers.count()];
        let mut new = 0;
        let mut in_flight = VecDeque::from([Vec::new()]);
        let mut offers = self.expand_next(&mut waiting, depth, &mut least);
        let mut is_last = false;
        loop {
            let message = RoundProgress {
                left: waiting.len(),
                found: new,
                generated: offers.iter().map(|offers| offers.generated).sum(),
                end: self.search.must_stop(),
            };
            self.send_round(&offers, responses, &message, level.len());
            in_flight.push_back(std::mem::take(&mut offers));
            if !is_last {
                offers = self.expand_next(&mut waiting, depth, &mut least);
            }

            let received = self.workers.receive()?;
            let received: Vec<_> = received
                .iter()
                .map(|words| RoundMessage::of(words))
                .collect();
            self.keep_new(in_flight.pop_front().unwrap_or_default(), &received, level);
            let status = self.sum_progress(&received);
            found += status.found;
            progress.distinct.fetch_add(status.found, Relaxed);
            progress.generated.fetch_add(status.generated, Relaxed);
            progress.queue.store(status.left + found, Relaxed);
            end = end_of(code(status.end).max(code(end)));
            if is_last {
                break;
            }
            (responses, new) = self.look_up_offers(&received);
            is_last = status.left == 0 || end.is_some();
        }
        let end = end.or((found == 0).then_some(End::Complete));
        let fresh = std::mem::take(&mut self.fresh);
        let shards = self.search.visited.absorb(fresh);
        run_parallel(self.search.limits.threads, shards, |shard| shard());
        self.search.drop_parents_if_large();
        self.record_discoveries(&least, depth, before)?;
        if self.search.must_report() {
            return Ok(Some(End::Violation));
        }
        Ok(end)
    }

    /// Expands the next batch of `waiting`. `least` has the smallest hash of a state that discovers
    /// each property.
    fn expand_next(
        &mut self,
        waiting: &mut Level,
        depth: usize,
        least: &mut [u64],
    ) -> Vec<Expansion> {
        let batch = self.search.next_batch(waiting);
        let process = Some((self.workers.index(), self.workers.count()));
        let offers = self.search.expand(&batch, depth, process, &mut self.spare);
        for (property, hash) in offers.iter().flat_map(|offers| &offers.discovered) {
            least[*property] = least[*property].min(*hash);
        }
        offers
    }

    /// Sends each process its offers, the responses to its earlier offers, and this process's
    /// progress.
    fn send_round(
        &self,
        offers: &[Expansion],
        responses: Vec<Vec<u64>>,
        message: &RoundProgress,
        load: usize,
    ) {
        let size = self.size_of_offer();
        let words = responses.into_iter().enumerate().map(|(owner, responses)| {
            let keys = || offers.iter().flat_map(|offers| &offers.keys[owner]);
            let mut words =
                Vec::with_capacity(size * keys().count() + responses.len() + TRAILER_WORDS);
            keys().for_each(|key| words.extend(&[key.hash, key.parent][..size]));
            let numbers = [
                message.left,
                message.found,
                message.generated,
                load,
                responses.len(),
            ];
            words.extend(responses);
            words.extend(numbers.map(|number| number as u64));
            words.push(code(message.end));
            words
        });
        self.workers.send(words.collect());
    }

    /// Adds the offered states that their owners reported as new to the next level.
    fn keep_new(
        &mut self,
        mut offers: Vec<Expansion>,
        received: &[RoundMessage<'_>],
        next: &mut Level,
    ) {
        for (owner, message) in received.iter().enumerate() {
            let marks = offers.iter().flat_map(|offers| {
                offers.keys[owner]
                    .iter()
                    .map(|key| &offers.is_new[key.index])
            });
            for (index, is_new) in marks.enumerate() {
                is_new.store(
                    message.responses[index / 64] & (1 << (index % 64)) != 0,
                    Relaxed,
                );
            }
        }
        self.search.keep_new(&mut offers, next);
        self.spare.append(&mut offers);
    }

    /// Sums the progress of all processes and records their loads.
    fn sum_progress(&mut self, received: &[RoundMessage<'_>]) -> RoundProgress {
        let mut status = RoundProgress::default();
        for (load, message) in self.loads.iter_mut().zip(received) {
            *load = message.load;
            status.left += message.status.left;
            status.found += message.status.found;
            status.generated += message.status.generated;
            status.end = end_of(code(message.status.end).max(code(status.end)));
        }
        status
    }

    /// Returns the number of words per offer: the hash, and the parent's hash if parents are
    /// recorded.
    fn size_of_offer(&self) -> usize {
        1 + usize::from(self.search.visited.has_parents())
    }

    /// Looks up the offered states in the visited set. Returns a bit set for each process, which
    /// marks the states that it must keep, and the number of new states.
    fn look_up_offers(&mut self, received: &[RoundMessage<'_>]) -> (Vec<Vec<u64>>, usize) {
        let offered: Vec<&[u64]> = received.iter().map(|message| message.offered).collect();
        // The least loaded process comes first, so it keeps a state that several have offered.
        let mut order: Vec<usize> = (0..offered.len()).collect();
        order.sort_by_key(|process| (self.loads[*process], *process));
        let size = self.size_of_offer();
        let words = |offered: &[u64]| (offered.len() / size).div_ceil(64);
        let responses: Vec<Vec<AtomicU64>> = offered
            .iter()
            .map(|offered| (0..words(offered)).map(|_| AtomicU64::new(0)).collect())
            .collect();
        let found = AtomicUsize::new(0);
        let threads = self.search.limits.threads;
        // A new state may get a smaller parent later in this level, so it goes into a separate set.
        // Without parents, one set is enough.
        let (visited, fresh) = if self.search.visited.has_parents() {
            (Some(&self.search.visited), &mut self.fresh)
        } else {
            (None, &mut self.search.visited)
        };
        let work = fresh.split(threads).enumerate();
        run_parallel(threads, work, |(part_number, mut part)| {
            let mut new = 0;
            for process in &order {
                for (first, keys) in offered[*process].chunks(size * PREFETCH_STATES).enumerate() {
                    let keys = || {
                        let numbered = keys.chunks(size).enumerate();
                        numbered.filter(|(_, key)| owner(key[0], threads) == part_number)
                    };
                    let known = |hash| visited.map_or(0, |visited| visited.touch(hash));
                    touch(keys().map(|(_, key)| known(key[0]) ^ part.touch(key[0])));
                    for (index, key) in keys() {
                        let hash = key[0];
                        let parent = key[size - 1];
                        if !visited.is_some_and(|visited| visited.contains(hash))
                            && part.insert_least(hash, parent)
                        {
                            let index = first * PREFETCH_STATES + index;
                            responses[*process][index / 64].fetch_or(1 << (index % 64), Relaxed);
                            new += 1;
                        }
                    }
                }
            }
            found.fetch_add(new, Relaxed);
        });
        let responses = responses
            .into_iter()
            .map(|words| words.into_iter().map(AtomicU64::into_inner).collect());
        (responses.collect(), found.into_inner())
    }

    /// Records the discoveries of all processes at this depth. `states` is the number of states
    /// that were known before the level was expanded.
    fn record_discoveries(
        &mut self,
        least: &[u64],
        depth: usize,
        states: usize,
    ) -> Result<(), Failure> {
        let all = self.broadcast(least)?;
        for number in 0..least.len() {
            let least = all.iter().map(|least| least[number]).min();
            if let Some(fingerprint) = least.filter(|least| *least != u64::MAX) {
                self.search.discover(number, fingerprint, depth, states);
            }
        }
        Ok(())
    }

    /// Fetches the paths to all discoveries from their owners, and replaces the visited set with
    /// them.
    fn fetch_paths(&mut self) -> Result<(), Failure> {
        if !self.search.visited.has_parents() {
            return Ok(());
        }
        let mut known = Visited::default();
        let found = self.search.discoveries.iter();
        let mut wanted: BTreeSet<u64> = found.map(|found| found.fingerprint).collect();
        while !wanted.is_empty() {
            // Each owner sends the parent entries of the wanted states.
            let visited = &self.search.visited;
            let noted = wanted
                .iter()
                .filter_map(|hash| Some((*hash, visited.parent(*hash)?)));
            let noted: Vec<u64> = noted
                .flat_map(|(hash, parent)| [hash, parent.into()])
                .collect();
            let all = self.broadcast(&noted)?;
            let mut parents = BTreeSet::new();
            for [hash, parent] in all.iter().flat_map(|noted| noted.as_chunks().0) {
                if !known.contains(*hash) {
                    known.restore(*hash, *parent as u32);
                    parents.insert(*parent as u32);
                }
            }
            let meant = parents
                .iter()
                .flat_map(|parent| visited.candidate_parents(*parent));
            let all = self.broadcast(&meant.collect::<Vec<_>>())?;
            let meant = all.into_iter().flatten();
            wanted = meant.filter(|hash| !known.contains(*hash)).collect();
        }
        self.search.visited = known;
        Ok(())
    }
}
