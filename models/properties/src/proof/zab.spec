# Zab with reconfiguration, for any number of servers, epochs and transactions.
#
# `check prove` proves the theorems at the end. The refinement check executes the same actions for
# every step of the production code. spec/verification/proof.md explains both, and the notation.

# The first letter of a variable gives its sort. A sort with `from` is totally ordered.
sort Server n l
sort Quorum q
sort Epoch e c a from no_epoch
sort Zxid z h x y from empty
sort Membership m from configured

# ---- Histories and memberships ----
#
# A zxid stands for the history that ends with it, so all histories form a tree. A snapshot only
# changes how a history is stored.

fixed epoch(z): Epoch
fixed prefix(x, h)          # The history h contains the transaction x.
fixed follows(z, h)         # The history z is h with one more transaction.
fixed skips(h, x, y)        # The history h has no transaction after x and up to y.
fixed forks(h, z, x)        # The histories h and z share no transaction after x.
fixed contains(h, m)        # The history h proposes the membership m, or m is the configured one.
fixed active(h): Membership # The last membership that h activates.
fixed member(n, q)
fixed quorum(q, m)          # The set of servers q is a quorum of the membership m.

axiom root: prefix(empty, h) and prefix(h, h) and epoch(empty) = no_epoch
axiom zxid_order: prefix(x, h) -> x <= h
axiom transitive: prefix(x, y) and prefix(y, h) -> prefix(x, h)
axiom tree: prefix(x, h) and prefix(y, h) and x <= y -> prefix(x, y)
axiom next: follows(z, h) -> prefix(h, z) and (prefix(x, z) -> x = z or prefix(x, h))
axiom gap: skips(h, x, y) and prefix(z, h) and z <= y -> z <= x
axiom fork: forks(h, z, x) and prefix(y, h) and prefix(y, z) -> y <= x
axiom memberships: active(empty) = configured and contains(h, active(h))
axiom growth: prefix(x, h) -> active(x) <= active(h) and (contains(x, m) -> contains(h, m))
axiom intersection:
    exists n. forall m. quorum(q1, m) and quorum(q2, m) -> member(n, q1) and member(n, q2)

# Whether q is a quorum of every membership that h proposes after m.
define joint(q, m, h): forall m2. contains(h, m2) and m < m2 -> quorum(q, m2)

# ---- State ----

# The disk of each server, and the history that the server has delivered since it started.
state accepted(n): Epoch
state current(n): Epoch
state log(n): Zxid
state delivered(n): Zxid

# The memory of a leader.
state candidate(l, e)  # It has not begun the epoch e, which it has promised.
state leads(l, e, h)   # It leads the epoch e, and h is its last proposal.

# Facts. Messages and memory only carry facts, and no action removes one. Message loss, delay and
# duplication, timeouts and elections therefore need no actions.
state promised(n, e, l)
state reported(n, e, l, c, h)                  # AckEpoch, with the current epoch and the history.
state line(e, z) includes x: prefix(x, z)      # The leader of e has the transaction z.
state complete(e, z) includes x: z <= x        # The initial history of e ends at or before z.
state lacks(e, x, y)                           # TRUNC: that history has nothing in (x, y].
state acked(n, e, z) includes x: x <= z        # Ack.
state committed(e, z) includes x: prefix(x, z) # Commit.
state chosen(z) includes x: prefix(x, z)       # Some epoch has committed z.
# A server with the current epoch c and the accepted epoch a may have the history h in memory,
state position(c, h, a) includes a2: a <= a2
# and may replace the history h on its disk by z.
state saving(c, a, h, z)

# History variables, which no guard reads.
state elected(l, e, q, h)
state certified(e, z, h, q)

# Whether h is the initial history of e, possibly followed by proposals of e.
define made(e, h): line(e, h) and complete(e, h)

# At first, all other relations are empty, and each function has the least value of its sort.
# Every history is therefore empty: the theorems do not cover an ensemble that starts with data.
action init()
    add line(no_epoch, empty), complete(no_epoch, empty)
    add position(no_epoch, empty, no_epoch), chosen(empty)

# ---- Discovery ----

# The promise of the epoch e to the leader l becomes durable.
action promise(n, l, e)
    require higher_epoch: accepted(n) < e
    set accepted(n) := e
    add promised(n, e, l), candidate(n, e)

action report(n, l)
    require has_promised: promised(n, accepted(n), l)
    add reported(n, accepted(n), l, current(n), log(n))

# The leader adopts the most recent history h of the quorum q. That history defines the quorums.
action begin(l, e, q, c, h)
    require only_once: candidate(l, e)
    require is_reported: exists n. reported(n, e, l, c, h)
    require is_older: epoch(h) < e
    require active_quorum: quorum(q, active(h))
    require joint_quorum: joint(q, active(h), h)
    require most_recent: forall n. member(n, q) ->
        exists c2, h2. reported(n, e, l, c2, h2) and (c2 < c or c2 = c and h2 <= h)
    remove candidate(l, e)
    add leads(l, e, h), line(e, h), complete(e, h), elected(l, e, q, h)

# ---- Synchronization ----
#
# A server with the epochs c and a changes its history in memory from h to z, as the leader of e
# directs. A server without a vote may follow an epoch below the one that it has promised.

# DIFF, a proposal, or a snapshot that is ahead.
action append(c, a, h, e, z)
    require not_stale: c <= e
    require is_promised: e <= a
    require own_history: position(c, h, a)
    require from_leader: line(e, z)
    require grows: h <= z
    add saving(c, a, h, z), position(c, z, a)

# SNAP, or a leader that adopts the history of a follower.
action replace(c, a, h, e, z)
    require not_adopted: c < e
    require is_promised: e <= a
    require from_leader: made(e, z)
    add saving(c, a, h, z), position(c, z, a)

# The leader derives TRUNC from its history and the last zxid y of a follower.
action send_trunc(e, h, x, y)
    require own_history: made(e, h)
    require has_gap: skips(h, x, y)
    add lacks(e, x, y)

action truncate(c, a, h, e, z, x, y)
    require not_adopted: c < e
    require is_promised: e <= a
    require own_history: position(c, h, a)
    require from_leader: lacks(e, x, y) and h <= y
    require shrinks: prefix(z, h)
    require keeps_rest: skips(h, z, x)
    add saving(c, a, h, z), position(c, z, a)

# NEWLEADER.
action adopt(a, h, e)
    require is_promised: e <= a
    require has_history: made(e, h)
    add position(e, h, a)

# The history z becomes durable. If a crash interrupts the write, the disk is left with x.
action write_log(n, z, x)
    require is_requested: saving(current(n), accepted(n), log(n), z)
    require old_or_new: prefix(x, z) or prefix(x, log(n))
    require keeps_shared: forks(log(n), z, x)
    set log(n) := x
    add position(current(n), x, accepted(n))

action write_epoch(n, e)
    require higher_epoch: current(n) < e
    require is_promised: e <= accepted(n)
    require history_first: made(e, log(n))
    set current(n) := e
    add position(e, log(n), accepted(n))

# ---- Broadcast ----

# The leader proposes z after h. It activates only a membership that it has committed in x.
action propose(l, e, h, z, x)
    require is_leader: leads(l, e, h)
    require new_zxid: h < z and epoch(z) = e
    require extends: follows(z, h)
    require up_to_date: complete(e, delivered(l))
    require committed_first: active(z) = active(h) or committed(e, x) and contains(x, active(z))
    remove leads(l, e, h)
    add leads(l, e, z), line(e, z)

action acknowledge(n)
    require keeps_promise: current(n) = accepted(n)
    add acked(n, current(n), log(n))

# A leader with the history h commits z.
action commit(e, z, h, q)
    require own_proposal: made(e, z)
    require own_history: line(e, h)
    require active_quorum: quorum(q, active(h))
    require joint_quorum: joint(q, active(h), z)
    require acknowledged: forall n. member(n, q) -> acked(n, e, z)
    add committed(e, z), chosen(z), certified(e, z, h, q)

# A follower or an observer receives the commit of z, and applies it to its own history h.
action learn(c, a, h, z, x)
    require own_history: position(c, h, a) and prefix(x, h)
    require is_committed: committed(c, z) and x <= z
    add chosen(x)

action deliver(n, x)
    require is_chosen: chosen(x)
    require advances: delivered(n) <= x
    set delivered(n) := x

# A server begins to serve clients.
action serve(n, c, a, h)
    require up_to_date: complete(c, delivered(n)) or position(c, h, a) and h <= delivered(n)

action crash(n)
    set delivered(n) := empty

# ---- Theorems ----
#
# A theorem holds in every reachable state. A theorem `in` an action holds whenever it is enabled.

# No epoch begins twice, so it has one leader and one initial history.
theorem epoch_begins_once in begin: not line(e, empty)

# No zxid is proposed twice, so a zxid identifies a history.
theorem zxid_identifies_history in propose: not line(c, z)

# The history of a leader contains everything that any earlier epoch commits.
theorem leader_is_complete: committed(e, z) and e < c and made(c, h) -> prefix(z, h)

# A server that has adopted its accepted epoch has the initial history and a prefix of the rest.
theorem follower_matches_leader:
    current(n) <= accepted(n) and (current(n) = accepted(n) -> made(current(n), log(n)))

# Of any two delivered histories, one is a prefix of the other, even across restarts.
theorem one_history:
    chosen(delivered(n)) and (chosen(x) and chosen(y) and x <= y -> prefix(x, y))

# A running server only extends what it has delivered.
theorem delivery_is_final in deliver: prefix(delivered(n), x)

# A delivered transaction was proposed by the leader of its epoch. It follows that leader's earlier
# proposals, and no transaction of a later epoch.
theorem primary_order: chosen(z) -> made(epoch(z), z)
    and (made(epoch(z), x) and x <= z -> prefix(x, z)) and (prefix(x, z) -> epoch(x) <= epoch(z))

# A committed transaction stays on the disks of a quorum of each membership that decided it.
theorem commit_is_durable: committed(e, x) -> exists z, h, q. certified(e, z, h, q) and prefix(x, z)
    and quorum(q, active(h)) and joint(q, active(h), z)
    and forall n. member(n, q) -> prefix(x, log(n))

# A membership is activated only after its proposal is committed.
theorem activation_follows_commit: line(e, h) and active(h) != configured ->
    exists c, x. committed(c, x) and contains(x, active(h))

# A server delivers everything that earlier epochs commit before it proposes or serves.
theorem proposer_is_up_to_date in propose: committed(c, y) and c < e -> prefix(y, delivered(l))
theorem server_is_up_to_date in serve: committed(e, z) and e < c -> prefix(z, delivered(n))

# The axioms must allow two memberships without a common server, and histories that diverge.
example disjoint_quorums: quorum(q1, active(x)) and quorum(q2, active(h)) and prefix(x, h)
    and not (exists n. member(n, q1) and member(n, q2))
example diverging_histories: follows(x, h) and follows(y, h) and x < y and epoch(x) < epoch(y)

# Each action must occur in a run from the initial state. The solver chooses the arguments.
example delivered_write
    after promise, report, begin, adopt, write_epoch, propose, append, write_log, acknowledge,
        commit, learn, deliver, serve:
    delivered(n) != empty
example discarded_proposal
    after promise, report, begin, propose, append, crash, promise, report, begin, send_trunc,
        truncate:
    saving(c, a, h, z) and z < h
example replaced_history
    after promise, report, begin, propose, replace, write_log:
    log(n) != empty
