//! Whose request the actor gets next.
//!
//! Spec: `spec/6-server.md`, "Greedy clients". What it must never do: change the order of one connection's requests, or let one connection
//! wait for ever while others are served.
//!
//! Each connection has a line of its own. The one that has taken least of the server's time goes first (start-time fair queuing), so what
//! a client costs is paid by its own later requests. A large answer is made only for a client that has taken everything before it: a
//! client that does not read its answers holds one of them, however many it has asked for.

use super::ConnectionId;
use foldhash::HashMap;
use service::ClientInput;
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// Answers above this, in bytes, are made one at a time.
pub const LARGE: usize = service::requests::view::MAX_RESPONSE_BYTES;
/// Requests of one connection that may wait for an answer.
const OUTSTANDING: usize = 500;
/// A connection that has not taken so many bytes of its answers is not read.
const UNTAKEN: usize = 1 << 20;
/// Large answers are made while all clients together leave fewer bytes than this lying.
const ROOM: usize = 128 << 20;
/// Those who are there may have so much of the server's time before it cleans up after one who has gone: thousands of watches, perhaps.
const AFTERWARDS: Duration = Duration::from_millis(100);

/// The requests that wait, and what is under way.
#[derive(Debug, Default)]
pub struct Turns {
    lines: HashMap<ConnectionId, Line>,
    /// The connections whose first request may be next, by the time that they have had.
    ready: BTreeSet<(Duration, ConnectionId)>,
    /// Those whose answer has no room.
    crowded_out: Vec<ConnectionId>,
    /// The time that the last one had had when its turn came: whoever comes now begins here.
    now: Duration,
    /// Beyond so many open requests each connection may have one; 0 is no limit.
    crowd: usize,
    /// How many the actor may have at a time; 0 is no limit.
    at_a_time: usize,
    /// Requests that wait or are with the actor.
    open: usize,
    /// Requests that are with the actor.
    unanswered: usize,
    untaken: usize,
    /// Requests whose turn came when their client had gone, and those among them that were passed over.
    pub stale: u64,
    pub dropped: u64,
}

/// One connection.
#[derive(Debug, Default)]
struct Line {
    inputs: VecDeque<ClientInput>,
    had: Duration,
    unanswered: usize,
    /// Bytes of its answers that the client has not taken.
    untaken: usize,
    is_gone: bool,
}

impl Line {
    fn open(&self) -> usize {
        self.inputs.len() + self.unanswered
    }

    fn is_clear(&self) -> bool {
        self.unanswered == 0 && self.untaken == 0
    }
}

impl Turns {
    /// `crowd` is `globalOutstandingLimit`, `at_a_time` is `request_throttle_max_requests`.
    pub fn new(crowd: usize, at_a_time: usize) -> Self {
        Self {
            crowd,
            at_a_time,
            ..Self::default()
        }
    }

    /// Takes an input of a connection that is there.
    pub fn push(&mut self, id: ConnectionId, input: ClientInput) {
        let line = self.lines.entry(id).or_default();
        if line.inputs.is_empty() {
            line.had = line.had.max(self.now);
        }
        line.inputs.push_back(input);
        self.open += 1;
        self.line_up(id);
    }

    /// The connection is gone. What it asked for before still counts, as far as it changes something.
    pub fn leave(&mut self, id: ConnectionId) {
        let line = self.lines.entry(id).or_default();
        self.open -= line.open();
        self.unanswered -= line.unanswered;
        self.untaken -= line.untaken;
        line.is_gone = true;
        self.ready.remove(&(line.had, id));
        line.had = line.had.max(self.now) + AFTERWARDS;
        line.inputs.push_back(ClientInput::Disconnected);
        self.line_up(id);
        self.make_room();
    }

    fn line_up(&mut self, id: ConnectionId) {
        if let Some(line) = self.lines.get(&id)
            && !line.inputs.is_empty()
        {
            self.ready.insert((line.had, id));
        }
    }

    /// Whether there may be a next one.
    pub fn is_ready(&self) -> bool {
        let may_go = self.at_a_time == 0 || self.unanswered < self.at_a_time;
        may_go && !self.ready.is_empty()
    }

    /// The next input. `size` says about how many bytes its answer will have. Its connection has no other turn before
    /// [`Self::on_served`].
    pub fn next(
        &mut self,
        size: impl Fn(&ClientInput) -> usize,
    ) -> Option<(ConnectionId, ClientInput)> {
        while self.is_ready()
            && let Some((had, id)) = self.ready.pop_first()
        {
            let Some(line) = self.lines.get_mut(&id) else {
                continue;
            };
            let is_large = line.inputs.front().is_some_and(|input| size(input) > LARGE);
            if is_large && !line.is_gone && !line.is_clear() {
                continue; // It lines up again when the client takes something.
            }
            if is_large && !line.is_gone && self.untaken >= ROOM {
                self.crowded_out.push(id);
                continue;
            }
            let Some(input) = line.inputs.pop_front() else {
                continue;
            };
            if !line.is_gone {
                self.now = had;
            }
            if matches!(input, ClientInput::Disconnected) {
                self.lines.remove(&id);
            } else if !line.is_gone {
                line.unanswered += 1;
                self.unanswered += 1;
            } else if is_large {
                self.stale += 1;
                self.dropped += 1;
                self.line_up(id);
                continue; // Nobody would read the answer.
            } else {
                self.stale += 1;
            }
            return Some((id, input));
        }
        None
    }

    /// The actor has taken so long for the last input of a connection.
    pub fn on_served(&mut self, id: ConnectionId, took: Duration) {
        if let Some(line) = self.lines.get_mut(&id) {
            line.had += took;
            self.line_up(id);
        }
    }

    /// A connection gets so many bytes, and with them the answers to so many requests.
    pub fn on_answer(&mut self, id: ConnectionId, answers: usize, bytes: usize) {
        if let Some(line) = self.lines.get_mut(&id).filter(|line| !line.is_gone) {
            let answers = answers.min(line.unanswered);
            line.unanswered -= answers;
            line.untaken += bytes;
            self.unanswered -= answers;
            self.open -= answers;
            self.untaken += bytes;
        }
    }

    /// A client has taken so many bytes.
    pub fn on_taken(&mut self, id: ConnectionId, bytes: usize) {
        if let Some(line) = self.lines.get_mut(&id).filter(|line| !line.is_gone) {
            let bytes = bytes.min(line.untaken);
            line.untaken -= bytes;
            self.untaken -= bytes;
            self.line_up(id);
            self.make_room();
        }
    }

    fn make_room(&mut self) {
        if self.untaken < ROOM {
            for id in std::mem::take(&mut self.crowded_out) {
                self.line_up(id);
            }
        }
    }

    /// Of how many connections there is something to remember.
    pub fn count(&self) -> usize {
        self.lines.len()
    }

    /// How many requests wait for their turn.
    pub fn waiting(&self) -> usize {
        self.open - self.unanswered
    }

    /// How many more requests of a connection may be read.
    pub fn room(&self, id: ConnectionId) -> usize {
        let line = self.lines.get(&id);
        let (open, untaken) = line.map_or((0, 0), |line| (line.open(), line.untaken));
        let until_crowded = match self.crowd {
            0 => OUTSTANDING,
            crowd => (crowd + 1).saturating_sub(self.open),
        };
        let room = until_crowded.max(usize::from(open == 0));
        match untaken < UNTAKEN {
            true => room.min(OUTSTANDING.saturating_sub(open)),
            false => 0,
        }
    }

    /// Whether there is room for one.
    pub fn may_read(&self, id: ConnectionId) -> bool {
        self.room(id) > 0
    }

    /// Whether a connection has no request that waits for its answer.
    pub fn is_answered(&self, id: ConnectionId) -> bool {
        self.lines.get(&id).is_none_or(|line| line.open() == 0)
    }

    /// Whether clients leave so much lying that others are not served.
    pub fn is_full(&self) -> bool {
        self.untaken >= ROOM
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jute::Request;
    use proptest::prelude::*;

    const MILLISECOND: Duration = Duration::from_millis(1);

    fn connection(n: u64) -> ConnectionId {
        ConnectionId(n)
    }

    /// A request whose answer will have so many bytes.
    fn request(size: usize) -> ClientInput {
        let request = Request::Unimplemented(0);
        let xid = size as i32;
        ClientInput::Request { xid, request }
    }

    fn size(input: &ClientInput) -> usize {
        match input {
            ClientInput::Request { xid, .. } => *xid as usize,
            _ => 0,
        }
    }

    /// Takes the next request, and says whose it is. It takes the server a millisecond, and is not answered.
    fn serve(turns: &mut Turns) -> Option<u64> {
        let (id, _) = turns.next(size)?;
        turns.on_served(id, MILLISECOND);
        Some(id.0)
    }

    #[test]
    fn who_has_had_least_is_next() {
        let mut turns = Turns::new(0, 0);
        for _ in 0..100 {
            turns.push(connection(1), request(0));
        }
        assert_eq!([serve(&mut turns), serve(&mut turns)], [Some(1), Some(1)]);
        turns.push(connection(2), request(0));
        turns.push(connection(2), request(0));
        turns.push(connection(3), request(0));
        let order: Vec<_> = (0..5).filter_map(|_| serve(&mut turns)).collect();
        assert_eq!(order, [2, 3, 1, 2, 1]);
    }

    #[test]
    fn who_comes_late_has_no_claim_to_the_past() {
        let mut turns = Turns::new(0, 0);
        for _ in 0..100 {
            turns.push(connection(1), request(0));
            serve(&mut turns);
        }
        for _ in 0..3 {
            turns.push(connection(1), request(0));
            turns.push(connection(2), request(0));
        }
        let order: Vec<_> = (0..6).filter_map(|_| serve(&mut turns)).collect();
        assert_eq!(order, [2, 1, 2, 1, 2, 1]);
    }

    #[test]
    fn a_client_that_does_not_read_holds_one_large_answer_however_many_it_asks_for() {
        let mut turns = Turns::new(0, 0);
        for _ in 0..200 {
            turns.push(connection(1), request(3_000_000));
        }
        assert_eq!(serve(&mut turns), Some(1));
        assert_eq!(serve(&mut turns), None, "the first is not answered");
        turns.on_answer(connection(1), 1, 3_000_000);
        assert!(!turns.may_read(connection(1)));
        turns.on_taken(connection(1), 2_999_999);
        assert_eq!(serve(&mut turns), None);
        turns.push(connection(2), request(3_000_000));
        assert_eq!(serve(&mut turns), Some(2), "others are served");
        turns.on_taken(connection(1), 1);
        assert_eq!(serve(&mut turns), Some(1));
    }

    #[test]
    fn all_clients_together_leave_only_so_much_lying() {
        let mut turns = Turns::new(0, 0);
        for n in 0..1000 {
            turns.push(connection(n), request(1 << 20));
        }
        let mut served = 0;
        while let Some(n) = serve(&mut turns) {
            turns.on_answer(connection(n), 1, 1 << 20);
            served += 1;
        }
        assert_eq!((served, turns.is_full()), (ROOM >> 20, true));
        for _ in 0..2 {
            turns.push(connection(0), request(LARGE));
            assert_eq!(serve(&mut turns), Some(0), "small answers go on");
        }
        turns.on_taken(connection(7), 1 << 20);
        assert!(serve(&mut turns).is_some());
        turns.leave(connection(8));
        assert!(serve(&mut turns).is_some());
        let left = (0..1000).filter(|n| *n != 8);
        left.for_each(|n| turns.leave(connection(n)));
        assert_eq!((turns.open, turns.unanswered, turns.untaken), (0, 0, 0));
    }

    #[test]
    fn a_connection_is_read_while_it_has_few_requests_open_and_one_in_a_crowd() {
        let mut turns = Turns::new(1000, 0);
        for _ in 0..OUTSTANDING {
            assert!(turns.may_read(connection(1)));
            turns.push(connection(1), request(0));
        }
        assert!(!turns.may_read(connection(1)));
        for n in 2..=503 {
            assert!(turns.may_read(connection(n)));
            turns.push(connection(n), request(0));
            let is_crowd = turns.open > 1000;
            assert_eq!(turns.may_read(connection(2)), !is_crowd, "{n}");
        }
        assert!(turns.may_read(connection(504)));
        let mut turns = Turns::new(0, 0);
        turns.push(connection(1), request(0));
        assert!(turns.may_read(connection(1)), "there is no limit");
        assert_eq!(serve(&mut turns), Some(1));
        turns.on_answer(connection(1), 1, UNTAKEN);
        assert!(!turns.may_read(connection(1)), "it takes nothing");
    }

    #[test]
    fn the_actor_has_only_so_many_requests_at_a_time() {
        let mut turns = Turns::new(0, 2);
        for n in 0..4 {
            turns.push(connection(n), request(0));
        }
        assert_eq!(serve(&mut turns), Some(0));
        assert_eq!(serve(&mut turns), Some(1));
        assert_eq!(serve(&mut turns), None);
        assert_eq!(turns.waiting(), 2);
        assert!(!turns.is_answered(connection(0)));
        turns.on_answer(connection(0), 1, 20);
        assert!(turns.is_answered(connection(0)));
        assert_eq!(serve(&mut turns), Some(2));
    }

    #[test]
    fn those_who_are_there_go_before_those_who_have_gone_but_not_for_ever() {
        let mut turns = Turns::new(0, 0);
        (1..=9).for_each(|n| turns.push(connection(n), request(0)));
        while serve(&mut turns).is_some() {}
        (1..=9).for_each(|n| turns.leave(connection(n)));
        for _ in 0..200 {
            turns.push(connection(10), request(0));
        }
        let order: Vec<_> = std::iter::from_fn(|| serve(&mut turns)).collect();
        let first_gone = order.iter().position(|n| *n != 10);
        assert_eq!(first_gone, Some(101), "after 100 ms");
        assert_eq!(order.len(), 209);
    }

    #[test]
    fn what_a_client_has_asked_for_before_it_went_is_done_but_for_large_answers() {
        let mut turns = Turns::new(0, 0);
        for size in [1, 2, 1 << 20, 3] {
            turns.push(connection(1), request(size));
        }
        assert_eq!(serve(&mut turns), Some(1));
        turns.leave(connection(1));
        assert_eq!(turns.ready.len(), 1, "it has one turn at a time");
        let mut rest = Vec::new();
        while let Some((id, input)) = turns.next(size) {
            turns.on_served(id, MILLISECOND);
            rest.push(size(&input));
        }
        assert_eq!(rest, [2, 3, 0]);
        assert_eq!((turns.stale, turns.dropped), (3, 1));
        assert!(turns.lines.is_empty());
    }

    #[test]
    fn a_client_that_goes_needs_no_room_and_leaves_its_own_to_the_others() {
        let mut turns = Turns::new(0, 0);
        (1..=3).for_each(|n| turns.push(connection(n), request(ROOM)));
        assert_eq!((serve(&mut turns), turns.waiting()), (Some(1), 2));
        turns.on_answer(connection(1), 1, ROOM);
        assert_eq!(serve(&mut turns), None);
        turns.on_taken(connection(1), 0);
        assert!(!turns.is_ready(), "the event loop may sleep");
        turns.leave(connection(2));
        assert_eq!((serve(&mut turns), turns.count()), (Some(2), 2));
        turns.leave(connection(1));
        assert_eq!((serve(&mut turns), turns.is_full()), (Some(3), false));
    }

    proptest! {
        #[test]
        fn every_request_has_its_turn_and_nothing_is_left_behind(
            steps in prop::collection::vec((0..6_u8, 0..5_u64, 0..40_000_usize), 0..400),
        ) {
            let mut turns = Turns::new(10, 3);
            let (mut asked, mut served) = (vec![Vec::new(); 5], vec![Vec::new(); 5]);
            let mut with_actor: VecDeque<(ConnectionId, usize)> = VecDeque::new();
            let mut serve = |turns: &mut Turns, with_actor: &mut VecDeque<_>| {
                let Some((id, input)) = turns.next(size) else { return };
                turns.on_served(id, Duration::from_nanos(size(&input) as u64));
                served[id.0 as usize].push(size(&input));
                with_actor.push_back((id, size(&input)));
            };
            let answer = |turns: &mut Turns, with_actor: &mut VecDeque<(ConnectionId, usize)>| {
                if let Some((id, size)) = with_actor.pop_front() {
                    turns.on_answer(id, 1, size + 1);
                }
            };
            for (what, n, size) in steps {
                match what {
                    0 | 1 if turns.may_read(connection(n)) => {
                        asked[n as usize].push(size);
                        turns.push(connection(n), request(size));
                    }
                    2 | 3 => serve(&mut turns, &mut with_actor),
                    4 => answer(&mut turns, &mut with_actor),
                    _ => turns.on_taken(connection(n), size),
                }
            }
            for _ in 0..1000 {
                serve(&mut turns, &mut with_actor);
                answer(&mut turns, &mut with_actor);
                (0..5).for_each(|n| turns.on_taken(connection(n), usize::MAX));
            }
            prop_assert_eq!(asked, served);
            prop_assert_eq!((turns.open, turns.unanswered, turns.untaken), (0, 0, 0));
            (0..5).for_each(|n| turns.leave(connection(n)));
            while let Some((id, _)) = turns.next(size) {
                turns.on_served(id, Duration::ZERO);
            }
            prop_assert!(turns.lines.is_empty() && turns.ready.is_empty());
        }
    }
}
