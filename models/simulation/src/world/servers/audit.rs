//! The checks after a run of whole servers: nothing leaks, the files are valid, and a backup works.
//! Backups are also checked while the servers run.

use crate::checks::LIMITS;
use crate::promises::{Promise, Violation};
use crate::server::directory::Directory;
use crate::witness::Witness;
use crate::world::{Event, ProcessEvent, World};
use keepright_data::znode::{Lifetime, Node, Tree};
use keepright_engine::explore::display::svg::Mark;
use keepright_storage::archive::{Cursor, Depth, Past, PastError, Point, receive_subtree};
use keepright_storage::backup::{RestorePoint, backup, backup_to_stream, restore};
use keepright_storage::inspect::{FileState, fsck, trial_recovery};
use keepright_storage::testing::{Plan, oldest};
use keepright_storage::{Layout, OnCorruption};
use keepright_types::Zxid;
use std::error::Error;
use std::fs::File;
use std::time::Duration;

/// The time within which an ensemble without clients must become idle, or must start.
const IDLE_LIMIT: Duration = Duration::from_secs(15);
/// The number of earlier states that are rebuilt from each directory.
const PAST_STATES: usize = 4;

impl World<'_> {
    /// Removes the clients of an ensemble that has recovered, stops it, and examines its files.
    pub(in crate::world) fn audit(&mut self) {
        self.has_ended = false;
        self.note(None, Mark::Step, |_| "all clients disconnect".to_owned());
        (0..self.users.len()).for_each(|number| self.disconnect(number));
        self.events.retain(|event| match event {
            Event::Process(.., event) => !matches!(event, ProcessEvent::Client(..)),
            event => matches!(
                event,
                Event::Datagram(..) | Event::Start(_) | Event::Resume(_)
            ),
        });
        for index in self.indices() {
            self.machines[index].directory().faults.arm(Plan::None);
            self.iterate(index, |it| it.port.close_all());
        }
        if !self.run_until(IDLE_LIMIT, |world| world.check_idle().is_ok()) {
            return self.check(self.check_idle());
        }
        let members = Vec::from_iter(self.indices().filter(|it| self.view().is_member(*it)));
        members.iter().for_each(|index| self.scrub(*index));
        for index in self.indices() {
            self.close_log(index);
            self.crash(index, Duration::ZERO);
        }
        self.events.retain(|_| false);
        for &index in &members {
            if let Err(problem) = self.examine(index) {
                return self.fail_files(index, problem);
            }
        }
        if self.network.rng.one_in(8)
            && let Err(problem) = self.restore_backup(&members)
        {
            self.fail(Promise::Consistency.violation(format!("a restore fails: {problem}")));
        }
    }

    /// Checks that all members have applied everything, and that nothing remains of the clients.
    fn check_idle(&self) -> Result<(), Violation> {
        let last = self.oracle.last();
        for (index, machine) in self.machines.iter().enumerate() {
            let id = machine.id;
            let state = machine.process.as_ref().map(|it| it.state());
            let ends = state.map(|it| {
                [
                    it.service().applied(),
                    it.zab().storage().history.last_zxid(),
                ]
            });
            if self.view().is_member(index) && (ends != Some([last; 2]) || !machine.serves()) {
                return Err(Promise::Availability.violation(format!(
                    "server {id} has applied and logged {ends:?}, but must serve {last}"
                )));
            }
            if let Some(server) = machine.server()
                && let service = server.event_loop.state().service()
                && let kept = [
                    service.connections().count(),
                    service.watch_count(),
                    server.event_loop.clients.tracked_connections(),
                ]
                && kept != [0; 3]
            {
                return Err(Violation::new(
                    LIMITS,
                    format!(
                        "server {id} keeps {kept:?} connections, watches and queues without a client"
                    ),
                ));
            }
        }
        let is_unused = |node: &Node<'_>| match node.lifetime() {
            Lifetime::Ttl(ttl) => node.num_children == 0 && ttl.ms() < 1000,
            Lifetime::Container => node.num_children == 0 && node.cversion > 0,
            Lifetime::Persistent | Lifetime::Ephemeral => false,
        };
        let unused = self
            .oracle
            .tree(last)
            .and_then(|tree| tree.walk().find(|(_, node)| is_unused(node)));
        unused.map_or(Ok(()), |(path, _)| {
            Err(Violation::new(
                LIMITS,
                format!("the unused znode {path} remains"),
            ))
        })
    }

    /// Checks that a directory passes `keepright fsck`, is complete, and suits ZooKeeper.
    fn examine(&self, index: usize) -> Result<(), Box<dyn Error>> {
        let config = self.configure(index);
        let layout = Layout::from(&config);
        let directory = self.machines[index].directory();
        let report = fsck(&layout)?;
        for finding in &report.findings {
            let is_valid = match (&finding.state, &finding.zookeeper) {
                (FileState::Corrupt { .. }, _) => false,
                // The scrubber leaves a torn end if other files have its transactions.
                _ if directory.was_corrupt => true,
                (FileState::Valid(_), Some(it)) => it.starts_with("reads ") && !it.contains(','),
                // Recovery ignores the remains of an interrupted write.
                (_, verdict) => verdict.is_none(),
            };
            if !is_valid {
                return Err(format!("{finding:?}").into());
            }
        }
        report.start?;
        let disk = directory.open(&config)?.storage().clone();
        let last = self.oracle.last();
        let own = disk.history.last_zxid();
        // ZooKeeper starts only if these epochs are in order.
        let epochs = [last.epoch(), disk.current_epoch, disk.accepted_epoch];
        if own != last || !epochs.is_sorted() || disk.corruption.is_some() {
            return Err(
                format!("they end at {own} instead of {last}, with the epochs {epochs:?}").into(),
            );
        }
        // Recovery needs the oldest snapshot if all newer ones are corrupt.
        if let (Some(snapshot), Some(log)) = oldest(&layout)?
            && !directory.was_corrupt
            && log > snapshot
            && self.oracle.is_between(snapshot, log)
        {
            return Err(format!("no log continues the oldest snapshot, {snapshot}").into());
        }
        self.check_past(&layout, directory.was_corrupt)
    }

    /// Checks that the earlier states which an export would read are the committed ones.
    fn check_past(&self, layout: &Layout, was_corrupt: bool) -> Result<(), Box<dyn Error>> {
        let last = self.oracle.last();
        let past = Past::open(layout, last)?;
        let mut zxids = Vec::new();
        let mut cursor = Cursor::after(past.start.zxid);
        while let Err(error) = past.read(&mut cursor, last, &mut |zxid, _| {
            zxids.push(zxid);
            true
        }) {
            match error {
                PastError::Gap { resume, .. } if resume > cursor.zxid => {
                    cursor = Cursor::after(resume)
                }
                error => return Err(error.into()),
            }
        }
        if let Some(zxid) = zxids.iter().find(|it| self.oracle.tree(**it).is_none()) {
            return Err(format!("their history has {zxid}, which was never committed").into());
        }
        for &zxid in zxids.iter().step_by(zxids.len() / PAST_STATES + 1) {
            let mut bytes = Vec::new();
            match past.send_subtree("/", Point::Zxid(zxid), Depth::All, &mut bytes) {
                Err(PastError::Gap { .. }) if was_corrupt => continue,
                sent => sent?,
            }
            let found = receive_subtree(&mut &bytes[..])?;
            if self
                .oracle
                .tree(zxid)
                .is_none_or(|it| !of_clients(it).eq(of_clients(&found)))
            {
                return Err(format!("their history has a wrong state at {zxid}").into());
            }
        }
        Ok(())
    }

    /// Takes a backup of a whole server that serves, and compares its restored tree with the
    /// specification.
    pub(in crate::world) fn check_live_backup(&mut self, index: usize) {
        let machine = &self.machines[index];
        let is_intact = machine.server().is_some() && !machine.directory().was_corrupt;
        let is_usable = is_intact && machine.serves() && machine.is_healthy(self.now);
        let Some(zab) = machine.zab().filter(|_| is_usable) else {
            return;
        };
        let zxid = zab.committed().min(zab.durable().last_zxid);
        if let Some(expected) = self.oracle.tree(zxid).filter(|_| zxid.counter() > 0) {
            match self.compare_backup(index, zxid, expected) {
                Ok(()) => self.count(Witness::LiveBackup),
                Err(problem) => self.fail_files(index, format!("their backup {problem}")),
            }
        }
    }

    /// Checks that a backup has the persistent znodes of `expected`, which is the tree at `zxid`.
    fn compare_backup(&self, index: usize, zxid: Zxid, expected: &Tree) -> Result<(), String> {
        let mut archive = Vec::new();
        let layout = Layout::from(&self.configure(index));
        let range = backup_to_stream(&layout, &mut archive).map_err(|it| format!("fails: {it}"))?;
        // Without a limit, the result would include transactions that are not committed yet.
        let point = RestorePoint {
            to: Some(zxid).filter(|it| *it != range.last),
            epoch: None,
        };
        let folder = Directory::new(false);
        let target = Layout::new(&folder.data_dir(), &folder.data_dir());
        let restored = restore(&mut &archive[..], "archive".as_ref(), &target, point);
        restored.map_err(|it| format!("cannot be restored to {zxid}: {it}"))?;
        let found = trial_recovery(&target, &Default::default(), OnCorruption::Fail);
        let found = found.map_err(|it| format!("is unreadable: {it}"))?.tree;
        let persistent = |tree| {
            let kept = of_clients(tree).filter(|(_, it)| !it.is_ephemeral());
            kept.map(|(path, it)| (path, it.data, it.acl, it.version, it.mzxid))
        };
        let is_equal = persistent(expected).eq(persistent(&found));
        (is_equal.then_some(())).ok_or_else(|| format!("has a wrong state at {zxid}"))
    }

    /// Restores a backup of one member on all. They must serve without any session, and at a higher
    /// zxid than any client has seen.
    fn restore_backup(&mut self, members: &[usize]) -> Result<(), Box<dyn Error>> {
        self.count(Witness::Restore);
        self.note(None, Mark::Fault, |_| {
            "the operator restores a backup".to_owned()
        });
        let folder = Directory::new(false);
        let file = folder.data_dir().join("backup.tar.gz");
        backup(&Layout::from(&self.configure(members[0])), &file)?;
        self.oracle.has_ended = true;
        for &index in members {
            self.machines[index].file.members = self.view().members().clone();
            self.machines[index].directory = self.setup.empty_directory();
            let layout = Layout::from(&self.configure(index));
            restore(
                &mut File::open(&file)?,
                &file,
                &layout,
                RestorePoint::default(),
            )?;
            self.machines[index].directory_mut().remount();
            self.start(index);
        }
        let serve = self.run_until(IDLE_LIMIT, |world| {
            members.iter().all(|it| world.machines[*it].serves())
        });
        let process = self.machines[members[0]].process.as_ref().filter(|_| serve);
        let service = process.ok_or("not all members serve")?.state().service();
        if let Some(session) = service.tree().sessions().keys().next() {
            return Err(format!("session {session} survives").into());
        }
        if service.applied() <= self.oracle.seen {
            return Err(format!("a client has already seen the zxid {}", service.applied()).into());
        }
        Ok(())
    }
}

fn of_clients(tree: &Tree) -> impl Iterator<Item = (String, Node<'_>)> {
    tree.walk()
        .filter(|(path, _)| !path.starts_with("/zookeeper"))
}
