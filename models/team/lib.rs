//! Processes that search together, on one machine or on several, over the communication of timely dataflow.
//!
//! What it must never do: wait for ever for a process that has gone, or let a process take part that explores something else.

mod connect;
mod link;
#[cfg(test)]
mod tests;

pub use connect::{Hosts, connect};
use link::Gone;
use search::memory;
use search::team::{Failure, Team};
use std::collections::VecDeque;
use std::fmt;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use timely_bytes::arc::Bytes;
use timely_communication::{Allocator, AllocatorBuilder, Bytesable, Config, initialize_from};

/// For each process the words that it is given, or has given.
type Words = Vec<Vec<u64>>;

/// What a process has for the others: words, or why it gives up.
type Call = Result<Words, Failure>;

/// What the searches have cost all processes together, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Cost {
    pub sent: u64,
    /// Of each process the most that it has used.
    pub memory: u64,
}

/// One of the processes, with the way to the others.
pub struct Member {
    index: usize,
    count: usize,
    /// The thread that speaks with the others: it takes what is for them, and gives back what they have for us.
    courier: Mutex<(Sender<Call>, Receiver<Words>)>,
    gone: Arc<Gone>,
    /// How many bytes this process has given to others.
    sent: AtomicU64,
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {} of {}", self.index, self.count)
    }
}

impl Member {
    /// A team of this process alone.
    pub fn alone() -> Result<Self, String> {
        let (builders, _) = Config::Thread.try_build()?;
        let members = members(builders, 1, &Arc::default())?;
        members
            .into_iter()
            .next()
            .ok_or_else(|| "no thread".to_owned())
    }

    /// Waits until all have come to their end, so that none goes while another still needs it. `None` if one has gone before it could say
    /// what it has spent.
    pub fn leave(&self) -> Option<Cost> {
        let own = vec![self.sent.load(Relaxed), memory::peak().unwrap_or_default()];
        let all = self.exchange(vec![own; self.count]).ok()?;
        // Whoever has this has had all of the call before. If somebody has gone by then, nothing is missing.
        let _: Result<Words, Failure> = self.exchange(vec![Vec::new(); self.count]);
        let [sent, memory] = [0, 1].map(|place| all.iter().map(|words| words[place]).sum());
        Some(Cost { sent, memory })
    }

    /// Instead of that: tells the others why this process cannot go on, wherever they are, and waits until one of them has ended, too.
    pub fn give_up(&self, why: &Failure) {
        if self.count > 1 && self.call(Err(why.clone())).is_ok() {
            while self.take().is_ok() {}
        }
    }

    fn call(&self, call: Call) -> Result<(), Failure> {
        let courier = self.courier.lock().unwrap_or_else(PoisonError::into_inner);
        // If the thread has ended, it has noted who is gone.
        courier.0.send(call).map_err(|_| Failure(self.gone.who()))
    }
}

impl Team for Member {
    fn index(&self) -> usize {
        self.index
    }

    fn count(&self) -> usize {
        self.count
    }

    fn give(&self, words: Words) -> Result<(), Failure> {
        let others = words.iter().enumerate().filter(|(to, _)| *to != self.index);
        let sent: usize = others.map(|(_, words)| words.len() * 8).sum();
        self.sent.fetch_add(sent as u64, Relaxed);
        self.call(Ok(words))
    }

    fn take(&self) -> Result<Words, Failure> {
        let courier = self.courier.lock().unwrap_or_else(PoisonError::into_inner);
        courier.1.recv().map_err(|_| Failure(self.gone.who()))
    }
}

/// What one process gives to another one.
struct Parcel {
    from: usize,
    words: Vec<u64>,
}

impl Parcel {
    /// From nobody who takes part any more: each word is a letter.
    fn of_last_words(text: &str) -> Self {
        Self {
            from: usize::MAX,
            words: text.chars().map(u64::from).collect(),
        }
    }

    fn last_words(&self) -> String {
        let letters = self.words.iter().map(|word| char::from_u32(*word as u32));
        letters.flatten().collect()
    }
}

impl Bytesable for Parcel {
    fn from_bytes(bytes: Bytes) -> Self {
        let (words, _) = bytes.as_chunks::<8>();
        let mut words = words.iter().map(|word| u64::from_le_bytes(*word));
        Self {
            from: words.next().map_or(usize::MAX, |from| from as usize),
            words: words.collect(),
        }
    }

    fn length_in_bytes(&self) -> usize {
        8 * (1 + self.words.len())
    }

    fn into_bytes<W: Write>(&self, writer: &mut W) {
        let words = std::iter::once(self.from as u64).chain(self.words.iter().copied());
        let written: io::Result<()> = words
            .map(u64::to_le_bytes)
            .try_for_each(|word| writer.write_all(&word));
        written.expect("there is room for as many bytes as was said");
    }
}

/// The members of a team of which some are in this process: all of them in tests, else one.
fn members(
    builders: Vec<AllocatorBuilder>,
    count: usize,
    gone: &Arc<Gone>,
) -> Result<Vec<Member>, String> {
    let (told, hear) = channel();
    let told = Mutex::new(told);
    let of_thread = Arc::clone(gone);
    let threads = initialize_from(builders, Box::new(()), move |allocator| {
        let (to_others, calls) = channel();
        let (answers, from_others) = channel();
        let told = told.lock().unwrap_or_else(PoisonError::into_inner).clone();
        if told
            .send((allocator.index(), to_others, from_others))
            .is_ok()
        {
            carry(allocator, &calls, &answers, &of_thread);
        }
    })?;
    let mut members: Vec<Member> = hear
        .iter()
        .take(threads.guards().len())
        .map(|(index, to_others, from_others)| Member {
            index,
            count,
            courier: Mutex::new((to_others, from_others)),
            gone: Arc::clone(gone),
            sent: AtomicU64::new(0),
        })
        .collect();
    members.sort_by_key(|member| member.index);
    // The threads end with the program: to wait for them would be to wait for the others.
    std::mem::forget(threads);
    Ok(members)
}

/// Carries what is exchanged, until nobody calls any more or somebody is gone.
fn carry(mut allocator: Allocator, calls: &Receiver<Call>, answers: &Sender<Words>, gone: &Gone) {
    let index = allocator.index();
    let (mut to, mut from) = allocator.allocate::<Parcel>(0);
    // What has come from each; who is quicker may be one call ahead.
    let mut come: Vec<VecDeque<Vec<u64>>> = to.iter().map(|_| VecDeque::new()).collect();
    for mut call in calls {
        for (other, to) in to.iter_mut().enumerate() {
            to.send(match &mut call {
                Ok(words) => Parcel {
                    from: index,
                    words: std::mem::take(&mut words[other]),
                },
                // So it waits below until somebody is gone.
                Err(_) if other == index => continue,
                Err(Failure(why)) => {
                    Parcel::of_last_words(&format!("process {index} has given up: {why}"))
                }
            });
            to.done();
        }
        allocator.release();
        while come.iter().any(VecDeque::is_empty) {
            allocator.receive();
            allocator.events().borrow_mut().clear();
            let mut is_idle = true;
            while let Some(parcel) = from.recv() {
                is_idle = false;
                match come.get_mut(parcel.from) {
                    Some(come) => come.push_back(parcel.words),
                    None => gone.note(parcel.last_words()),
                }
            }
            if is_idle {
                if gone.is_any() {
                    return;
                }
                allocator.await_events(Some(Duration::from_millis(50)));
            }
        }
        let all = come
            .iter_mut()
            .map(|come| come.pop_front().unwrap_or_default());
        if answers.send(all.collect()).is_err() {
            return;
        }
    }
}
