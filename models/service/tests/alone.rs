//! The steps of a lone server that only tests take.

use crate::alone::{Alone, CONNECTIONS, connection, new_session};
use crate::client::ADDRESS;
use crate::oracle::{BelievedRole, Copy};
use crate::script::Op;
use jute::{ConnectRequest, ConnectResponse};
use service::{ClientInput, Effect};
use types::Zxid;
use znode::Txn;

impl Alone {
    /// Appends a transaction of another leader to the log, and returns its zxid.
    pub fn append(&mut self, txn: Txn) -> Zxid {
        let last = self
            .copy
            .history
            .last_zxid()
            .max(Zxid::new(self.copy.epoch, 0));
        self.copy.history.append(Zxid(last.0 + 1), txn.into());
        self.copy.history.last_zxid()
    }

    /// Commits the writes of a temporary local session, which causes no other transaction.
    pub fn commit(&mut self, ops: &[Op]) -> Result<(), String> {
        let before = std::mem::replace(&mut self.config.local_sessions, true);
        self.open(CONNECTIONS, &new_session())?;
        self.config.local_sessions = before;
        for op in ops.iter().chain([&Op::Close]) {
            self.send(CONNECTIONS, &op.request(0));
        }
        self.outputs.clear();
        Ok(())
    }

    /// Lets the server step down and receive a snapshot that includes these writes.
    pub fn skip(&mut self, ops: &[Op]) -> Result<Vec<Effect>, String> {
        let mut leader = self.clone();
        leader.commit(ops)?;
        leader.compact();
        self.copy = Copy {
            role: BelievedRole::Looking,
            ..leader.copy
        };
        Ok(self.step(&|_, _| {}))
    }

    /// Like [`Self::connect`], but the handshake must succeed.
    pub fn open(
        &mut self,
        number: usize,
        request: &ConnectRequest,
    ) -> Result<ConnectResponse, String> {
        let response = self.connect(number, request).filter(|it| it.timeout_ms > 0);
        response.ok_or_else(|| "rejects a valid handshake".to_owned())
    }

    /// Opens a session on the connection `number` for a client to whom ACLs apply.
    pub fn open_unprivileged(&mut self, number: usize) {
        let input = || ClientInput::Connect {
            request: new_session(),
            from: ADDRESS,
            auth_ids: Vec::new(),
        };
        self.run(&|service, env| service.on_client(env, connection(number), input()));
    }
}
