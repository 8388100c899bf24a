//! Mixed ensembles: the ZooKeeper processes, the gateways, and the limits of the promises.
//!
//! Spec: `spec/server/migration.md`.

use super::tcp::Data;
use super::{Event, World};
use crate::machine::BEGINNING_MS;
use crate::machine::{Machine, Process};
use crate::witness::Witness;
use keepright_engine::explore::display::svg::Mark;
use keepright_server_models::mixed::process::{Context, Process as ZooKeeperProcess};
use keepright_service::migration;
use keepright_service::migration::{Host, Link, Output, Packet, Problem};
use keepright_service::{Input, PeerMsg, ZooKeeper};
use keepright_types::quorum::{Membership, ServerSet};
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_wire::members::{Members, VersionedList, ZooKeeperLists};
use keepright_zab::{DiskState, Payload, Zab};

/// The ids of two known failures.
const NEEDS_PROPOSED_VOTERS: &str = "zookeeper-elects-no-leader-during-a-reconfiguration";
const VOTES_ARE_NOT_REPEATED: &str = "zookeeper-voters-wait-for-each-other";

/// Returns the content of configuration files without a proposed list.
pub(super) fn only(version: Zxid, members: &Members) -> ZooKeeperLists {
    ZooKeeperLists {
        active: VersionedList::new(version, members.clone()),
        next: None,
    }
}

/// The ZooKeeper processes.
impl World<'_> {
    /// Gives the first members the directories of a ZooKeeper ensemble with one transaction.
    pub(super) fn install_zookeeper(&mut self) {
        let epoch = Epoch(1);
        let version = if self.setup.reconfigures {
            Zxid::new(epoch, 0)
        } else {
            Zxid::ZERO
        };
        self.oracle.memberships[0] = Some(self.setup.initial.clone().proposed_at(version));
        for machine in &mut self.machines {
            machine.runs_zookeeper = machine.rng.one_in(2);
            if machine.is_installed {
                machine.file.lists = Some(only(version, &self.setup.initial));
                machine.has_data = true;
                let disk = &mut machine.disk;
                disk.accepted_epoch = epoch;
                disk.current_epoch = epoch;
                disk.disk_state = DiskState::Intact;
                disk.history.append(
                    Zxid::new(epoch, 1),
                    ZooKeeper::noop().expect("the service has a no-op"),
                );
                self.transactions.record(&disk.history);
            }
        }
    }

    /// Returns whether a machine starts ZooKeeper. The operator sometimes starts the other program.
    pub(super) fn choose_program(&mut self, index: usize) -> bool {
        let machine = &mut self.machines[index];
        if self.setup.anchor.is_none_or(|it| it == machine.id) {
            machine.runs_zookeeper = false;
        } else if machine.rejects_datagrams && machine.rng.one_in(2) {
            machine.runs_zookeeper ^= true;
            self.count(Witness::Replacement);
        }
        self.machines[index].runs_zookeeper
    }

    pub(super) fn start_zookeeper(&mut self, index: usize, config: keepright_service::Config) {
        let settings = self.setup.settings;
        self.step_zookeeper(index, &mut |machine, context| {
            let snap = machine.rng.one_in(3);
            machine.zookeeper = Some(ZooKeeperProcess::start(
                config.clone(),
                settings,
                snap,
                &machine.disk,
                context,
            ));
        });
    }

    pub(super) fn stop_zookeeper(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        if let Some(process) = machine.zookeeper.take() {
            machine.flushes_since = None;
            machine.disk = process.storage(&self.transactions);
            if !machine.disk.has_data() {
                machine.disk.disk_state = DiskState::New;
            }
        }
    }

    pub(super) fn sample_migration(&mut self) {
        self.update_streams();
        for index in self.indices() {
            self.flush_zookeeper(index);
            self.run_zookeeper(index, &mut ZooKeeperProcess::on_clock);
        }
        // The end of a suspension causes a handover.
        if !self.suspended_servers().is_empty() {
            self.on_planned_change();
        }
    }

    pub(super) fn flush_zookeeper(&mut self, index: usize) {
        let machine = &mut self.machines[index];
        let Some(since) = machine.flushes_since else {
            return;
        };
        let end = (since + machine.slow_flush).min(machine.slow_until);
        if machine.is_awake(self.now)
            && end.max(since + self.setup.flush).max(machine.hung_until) <= self.now
        {
            machine.flushes_since = None;
            self.run_zookeeper(index, &mut ZooKeeperProcess::on_flushed);
        }
    }

    /// Passes an event of the two TCP ports to a process of either kind.
    pub(super) fn on_port_event(&mut self, index: usize, event: migration::Event<ZooKeeper>) {
        if self.subject.records_all_steps {
            self.note(Some(index), Mark::Step, |it| {
                format!(
                    "server {}: {:.160}",
                    it.setup.ids[index],
                    format!("{event:?}")
                )
            });
        }
        self.run_zookeeper(index, &mut |process, context| {
            process.handle(event.clone(), context)
        });
        self.on_gateway_event(index, event);
    }

    /// Lets a ZooKeeper process take a step, if the machine has one that is not paused.
    pub(super) fn run_zookeeper(
        &mut self,
        index: usize,
        run: &mut dyn FnMut(&mut ZooKeeperProcess, &mut Context<'_>),
    ) {
        let machine = &self.machines[index];
        if machine.runs_zookeeper && machine.is_awake(self.now) {
            self.step_zookeeper(index, &mut |machine, context| {
                machine.zookeeper.iter_mut().for_each(|it| run(it, context))
            });
        }
    }

    fn step_zookeeper(
        &mut self,
        index: usize,
        run: &mut dyn FnMut(&mut Machine, &mut Context<'_>),
    ) {
        let status = |it: &Machine| {
            it.zookeeper
                .as_ref()
                .map(|it| (it.leader(), it.serves(), it.epochs()))
        };
        let machine = &mut self.machines[index];
        let before = status(machine);
        let mut context = Context {
            now: self.now,
            stamp_ms: BEGINNING_MS + self.now.as_millis() as i64,
            transactions: &mut self.transactions,
            outputs: Vec::new(),
            commits: Vec::new(),
        };
        run(machine, &mut context);
        let Context {
            outputs, commits, ..
        } = context;
        let process = machine
            .zookeeper
            .as_ref()
            .expect("the process has taken a step");
        let id = machine.id;
        let (current, accepted) = process.epochs();
        let lists = process
            .lists()
            .filter(|it| machine.file.lists.as_ref() != Some(it))
            .cloned();
        let has_changed = status(machine) != before;
        machine.has_data |= process.serves();
        if process.is_flushing() && machine.flushes_since.is_none() {
            machine.flushes_since = Some(self.now);
            self.schedule(self.setup.flush, Event::ZooKeeperFlushed(index));
        }
        if let Some(lists) = lists {
            self.write_lists(index, lists);
        }
        if has_changed {
            self.note(Some(index), Mark::Step, |_| {
                format!("server {id} has the epochs {current}/{accepted}")
            });
        }
        if !commits.is_empty() {
            let observed = self.oracle.observe_commits(id.0, current, &commits);
            self.check(observed);
            self.check_sessions();
        }
        for output in outputs {
            self.act(index, output);
        }
    }

    /// Writes the configuration files of a server of either kind.
    fn write_lists(&mut self, index: usize, lists: ZooKeeperLists) {
        let members = Members::clone(&lists.active.members);
        if Some(lists.active.version) > self.members().version() {
            self.oracle.memberships[0] = Some(members.clone().proposed_at(lists.active.version));
            self.count(Witness::ZooKeeperList);
            self.on_planned_change();
            self.note(Some(index), Mark::Step, |_| {
                format!("the voters {:?} are active", members.membership().voters)
            });
        }
        let file = &mut self.machines[index].file;
        file.members = members;
        file.lists = Some(lists);
    }

    pub(super) fn active_list(&self, index: usize) -> VersionedList {
        let lists = self.machines[index].file.lists.as_ref();
        lists.expect("the ensemble is mixed").active.clone()
    }
}

/// The limits that ZooKeeper sets to the promise of availability.
impl World<'_> {
    /// Returns the memberships of which some member needs a quorum.
    pub(super) fn listed_memberships(&self) -> Vec<Membership> {
        let members = self
            .machines
            .iter()
            .filter(|it| it.has_data && self.members().servers().contains_key(&it.id));
        let lists = members.filter_map(|it| it.file.lists.as_ref());
        let lists = lists.flat_map(|it| [&it.active].into_iter().chain(&it.next));
        let mut all = vec![self.members().membership()];
        all.extend(lists.map(|it| it.members.membership()));
        all.dedup();
        all.into_iter().cloned().collect()
    }

    /// Returns whether the clients of a healthy, connected quorum must be able to write.
    ///
    /// ZooKeeper's election can choose a faulty server again and again. A quorum that includes a
    /// ZooKeeper server is therefore available only if no other server reaches it. A serving
    /// ZooKeeper leader is not replaced, even if it needs its hung disk because a server cannot join.
    pub(super) fn must_commit(&self, quorum: &ServerSet) -> bool {
        let is_inside = |it: &usize| quorum.contains(self.setup.ids[*it]);
        let inside = || self.indices().filter(is_inside);
        let interferes = |other: usize| {
            !is_inside(&other)
                && self.machines[other].is_awake(self.now)
                && inside().any(|it| !self.network.is_cut(self.now, it, other))
        };
        let needs_hung_disk = |it: &Machine| {
            let is_leader = it.serves() && it.leader() == Some(it.id);
            (it.runs_zookeeper && is_leader && self.now < it.hung_until)
                && inside().any(|other| !self.machines[other].serves())
        };
        inside().any(|it| self.accepts_clients(&self.machines[it]))
            && !self.machines.iter().any(needs_hung_disk)
            && !(self.has_zookeeper_leader()
                && quorum.iter().any(|it| self.waits_for_proposed_voters(it)))
            && (inside().all(|it| !self.machines[it].runs_zookeeper)
                || !self.indices().any(interferes))
    }

    /// Returns the known failure of ZooKeeper's own election that explains the lack of a leader.
    pub(super) fn stalled_zookeeper_election(&self) -> Option<&'static str> {
        if self.machines.iter().any(|it| it.leader() == Some(it.id)) {
            return None;
        }
        let quorums = &self.checks.quorums;
        if quorums.is_empty() {
            return (!self.proposed_voters().is_empty()).then_some(NEEDS_PROPOSED_VOTERS);
        }
        let voters = &self.members().membership().voters;
        let has_keepright_vote = |it: &Machine| {
            let is_available = quorums.iter().any(|quorum| quorum.contains(it.id));
            is_available && !it.runs_zookeeper && voters.contains(it.id)
        };
        (!self.machines.iter().any(has_keepright_vote)).then_some(VOTES_ARE_NOT_REPEATED)
    }

    pub(super) fn has_zookeeper_leader(&self) -> bool {
        let leader = self.leader().map(|it| &self.machines[it]);
        leader.is_some_and(|it| it.runs_zookeeper && it.serves())
    }

    /// Returns whether the simulated clients can use a server.
    pub(super) fn accepts_clients(&self, machine: &Machine) -> bool {
        !machine.runs_zookeeper
            && self.members().servers().contains_key(&machine.id)
            && !self.is_locked_out(machine)
    }

    /// Returns the servers that vote only in a list that a ZooKeeper server has not activated yet.
    /// ZooKeeper cannot rely on their votes or acknowledgements.
    pub(super) fn proposed_voters(&self) -> ServerSet {
        let zookeeper = self.machines.iter().filter(|it| it.runs_zookeeper);
        let voters = |list: &VersionedList| list.members.membership().voters.clone();
        let added = zookeeper.filter_map(|it| {
            let lists = it.file.lists.as_ref()?;
            let known = voters(&lists.active).intersection(&self.members().membership().voters);
            Some(voters(lists.next.as_ref()?).difference(&known))
        });
        added.fold(ServerSet::EMPTY, |all, it| all.union(&it))
    }

    /// Returns whether a ZooKeeper server holds a proposed list that has no quorum among the
    /// servers that can report the leader. ZooKeeper ignores the reports of observers.
    pub(super) fn waits_for_proposed_voters(&self, id: ServerId) -> bool {
        // Its own vote does not count for a leader that is already established.
        let reporting = self.indices().filter(|index| {
            let machine = &self.machines[*index];
            let may_follow = machine.runs_zookeeper
                && !self.members().servers().contains_key(&machine.id)
                && self.proposed_list(*index).is_none();
            machine.serves() || may_follow && self.is_healthy(*index)
        });
        let reporting: ServerSet = reporting.map(|it| self.setup.ids[it]).collect();
        let reporting = reporting.difference(&self.members().membership().observers);
        let proposed = self.index_of(id).and_then(|it| self.proposed_list(it));
        self.leader().is_some()
            && proposed.is_some_and(|it| !it.members.membership().is_quorum(&reporting))
    }

    /// Returns the list that a ZooKeeper server holds, but has not activated.
    fn proposed_list(&self, index: usize) -> Option<&VersionedList> {
        let machine = Some(&self.machines[index]).filter(|it| it.runs_zookeeper)?;
        machine.file.lists.as_ref()?.next.as_ref()
    }

    /// Returns the healthy members that need not serve.
    pub(super) fn excluded_servers(&self) -> ServerSet {
        let locked_out = self.machines.iter().filter(|it| self.is_locked_out(it));
        self.suspended_servers()
            .union(&locked_out.map(|it| it.id).collect())
    }

    fn suspended_servers(&self) -> ServerSet {
        let gateways = self
            .machines
            .iter()
            .filter_map(|it| it.process.as_ref()?.gateway.as_ref());
        gateways.flat_map(|it| it.suspended().iter()).collect()
    }

    /// Returns whether a server has accepted a later epoch than the one in which a quorum of
    /// ZooKeeper servers serves. Only an operator can end that epoch. If the server runs ZooKeeper
    /// too, the leader alone is enough, because no message shows that promise to the others. For
    /// the same reason, a ZooKeeper server that is locked out counts toward that quorum.
    fn is_locked_out(&self, machine: &Machine) -> bool {
        let accepted = machine
            .zookeeper
            .as_ref()
            .map_or(machine.disk.accepted_epoch, |it| it.epochs().1);
        let serves_earlier = |it: &ZooKeeperProcess| it.serves() && it.epochs().0 < accepted;
        let earlier = self
            .machines
            .iter()
            .filter(|it| it.zookeeper.as_ref().is_some_and(serves_earlier));
        let earlier: ServerSet = earlier.map(|it| it.id).collect();
        let has_leader = self
            .oracle
            .leader()
            .is_some_and(|it| earlier.contains(ServerId(it)));
        let is_also_out = |it: &&Machine| {
            let zookeeper = it.zookeeper.as_ref();
            has_leader && zookeeper.is_some_and(|it| !it.serves() && it.epochs().1 >= accepted)
        };
        let also_out = self.machines.iter().filter(is_also_out).map(|it| it.id);
        let counted = earlier.union(&also_out.collect());
        self.members().membership().is_quorum(&counted) || machine.runs_zookeeper && has_leader
    }
}

/// The gateways of the keepright servers.
impl World<'_> {
    pub(super) fn on_gateway_event(&mut self, index: usize, event: migration::Event<ZooKeeper>) {
        let proposed = match &event {
            migration::Event::Received(_, Packet::Proposal(it) | Packet::Inform(it))
                if self.machines[index].serves() =>
            {
                Some(it.zxid)
            }
            _ => None,
        };
        self.run_gateway(index, Some(event));
        // The limits of flow control are so small here that a healthy disk can exceed them. The
        // server must then synchronize again, and it loses its clients.
        if let Some(process) = &self.machines[index].process
            && proposed > Some(process.state().zab().summary().last_zxid)
        {
            self.count(Witness::DroppedProposal);
            self.on_planned_change();
        }
    }

    /// Lets a gateway handle an event and react to its replica, unless it is already doing so.
    pub(super) fn run_gateway(&mut self, index: usize, event: Option<migration::Event<ZooKeeper>>) {
        let process = self.machines[index].process.as_mut();
        let Some(mut gateway) = process.and_then(|it| it.gateway.take()) else {
            return;
        };
        let mut server = Server { world: self, index };
        if let Some(event) = event {
            gateway.handle(&mut server, event);
            server.set_zookeeper_servers(gateway.zookeeper_servers());
        }
        gateway.review(&mut server);
        while let Some((peer, message)) = server.process_mut().for_zookeeper.pop_front() {
            if gateway.leader() == Some(peer) {
                server.forward(peer, message);
            }
        }
        let servers = gateway.zookeeper_servers();
        server.process_mut().gateway = Some(gateway);
        server.set_zookeeper_servers(servers);
    }
}

/// A keepright process as the host of its gateway.
struct Server<'w, 'a> {
    world: &'w mut World<'a>,
    index: usize,
}

impl Server<'_, '_> {
    fn process(&self) -> &Process {
        self.world.machines[self.index]
            .process
            .as_ref()
            .expect("a step does not end its process")
    }

    fn process_mut(&mut self) -> &mut Process {
        self.world.machines[self.index]
            .process
            .as_mut()
            .expect("a step does not end its process")
    }

    fn set_zookeeper_servers(&mut self, servers: ServerSet) {
        if self.process().zookeeper_servers != servers {
            self.process_mut().zookeeper_servers = servers;
            self.world.report_links(self.index);
        }
    }

    fn forward(&mut self, leader: ServerId, message: PeerMsg) {
        let is_quorum = self.is_quorum_with(leader);
        let process = self.process_mut();
        let state = process.runtime.state();
        let mut bytes = Vec::new();
        let response =
            process
                .translator
                .translate(message, state.service().tree(), is_quorum, &mut bytes);
        if !bytes.is_empty() {
            self.world
                .send_on(self.index, Link::Leader(leader), Data::Forwarded(bytes));
        }
        if let Some(response) = response {
            self.world.step(self.index, Input::Peer(leader, response));
        }
    }
}

impl Host<ZooKeeper> for Server<'_, '_> {
    fn id(&self) -> ServerId {
        self.world.setup.ids[self.index]
    }

    fn zab(&self) -> &Zab<ZooKeeper> {
        self.process().replica.zab()
    }

    fn state(&self) -> &keepright_zab::State<ZooKeeper> {
        self.process().state().zab()
    }

    fn run(&mut self, input: migration::Input<ZooKeeper>) {
        if let migration::Input::Members(lists) = &input {
            self.process_mut().peers.clear();
            self.world.write_lists(self.index, lists.clone());
        }
        self.world.step(self.index, input.for_replica());
    }

    fn emit(&mut self, output: Output<ZooKeeper>) {
        match output {
            Output::Dial(_) => self.process_mut().translator = Default::default(),
            Output::Synced(committed) => {
                let response = self.process_mut().translator.on_synced(committed);
                if let (Some(leader), Some(response)) = (self.state().following(), response) {
                    self.world.step(self.index, Input::Peer(leader, response));
                }
            }
            Output::Warn(Problem::Suspended(peer, seconds)) => {
                let id = self.id();
                self.world.count(Witness::Suspension);
                self.world.note(Some(self.index), Mark::Timeout, |_| {
                    format!("server {id} suspends server {peer} for {seconds} s")
                });
            }
            _ => {}
        }
        self.world.act(self.index, output);
    }
}
