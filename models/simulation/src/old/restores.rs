//! The last phase of some runs: the operator restores a backup on all members.
//!
//! Spec: `spec/verification/simulation.md`.

use super::World;
use keepright_storage::Layout;
use keepright_storage::backup::{BackupError, RestorePoint, backup, restore};
use std::fs::File;
use std::time::Duration;

/// The time within which all restored members must serve.
const START_LIMIT: Duration = Duration::from_secs(5);

impl World {
    /// Restores a backup of one member on all members. Checks that they serve, that no session has
    /// survived, and that their zxid is higher than any that a client has seen.
    pub(super) fn restore_backup(&mut self) {
        let members: Vec<u8> = self
            .members()
            .servers()
            .keys()
            .map(|id| id.0 as u8)
            .collect();
        for sid in self.sids() {
            self.stop(sid);
            self.forget_datagrams(sid);
            self.machine(sid).is_retired = !members.contains(&sid);
        }
        for client in &mut self.clients {
            client.is_absent = true;
        }
        if let Err(error) = self.replace_data(&members) {
            return self.fail(format!("the backup cannot be restored: {error}"));
        }
        self.note(|| "a backup is restored on all members".to_owned());
        self.oracle.has_ended = true;
        for sid in &members {
            self.start(*sid);
        }
        self.within(START_LIMIT, "the restored members serve", |world| {
            members.iter().all(|sid| world.machines[sid].serves())
        });
        let Some(process) = &self.machines[&members[0]].process else {
            return;
        };
        let service = process.event_loop.state().service();
        let seen = self.oracle.seen;
        let session = service.tree().sessions().keys().next();
        let zxid = service.applied();
        if let Some(session) = session.copied() {
            self.fail(format!("session {session} survives a restore"));
        } else if zxid <= seen {
            self.fail(format!(
                "the restored ensemble serves zxid {zxid}, although a client has seen {seen}"
            ));
        }
    }

    fn replace_data(&mut self, members: &[u8]) -> Result<(), BackupError> {
        let file = self.root.path().join("backup.tar.gz");
        backup(
            &Layout::from(&self.machines[&members[0]].configure()),
            &file,
        )?;
        for sid in members {
            self.renew_configuration(*sid);
            let machine = self.machine(*sid);
            machine.empty_disk();
            let layout = Layout::from(&machine.configure());
            let mut archive = File::open(&file).expect("the backup exists");
            restore(&mut archive, &file, &layout, RestorePoint::default())?;
            machine.remount();
        }
        Ok(())
    }
}
