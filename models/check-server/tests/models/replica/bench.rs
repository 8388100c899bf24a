//! The service of one server on a replicated log whose status a check can set freely.

use keepright_data::jute::{ConnectRequest, Request, Response};
use keepright_data::members::Members;
use keepright_data::znode::{AuthId, CONFIG, ErrorCode, SessionId, Tree, Txn, TxnBody};
use keepright_service::reconfig::EnsembleStatus;
use keepright_service::replication::{Replication, settle};
use keepright_service::{
    ClientInput, ClientOutput, Config, Effect, Env, PeerMsg, Service, TreePayload,
};
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{History, Snapshot};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

/// The result of one check. An error describes the input and the difference.
pub type Outcome = Result<(), String>;

/// The server that is checked.
pub const ME: ServerId = ServerId(1);

pub struct Bench {
    pub config: Config,
    pub service: Service,
    pub log: Log,
    pub since_snapshot: u64,
    /// The effects of the last step.
    effects: Vec<Effect>,
}

/// A log that commits each transaction at once, up to `limit`.
#[derive(Default)]
pub struct Log {
    pub history: History<TreePayload>,
    pub limit: Option<Zxid>,
    pub leader: Option<ServerId>,
    pub epoch: Epoch,
    pub status: EnsembleStatus,
    /// The servers that do not acknowledge a probe.
    pub behind: ServerSet,
}

impl Bench {
    /// Creates a server without a leader, whose configuration file has the list `members`.
    pub fn new(members: &str) -> Self {
        let mut config = Config::new(ME, 1, Duration::from_secs(1));
        config.members = Members::parse(members).ok();
        Self {
            config,
            service: Service::default(),
            log: Log {
                epoch: Epoch(1),
                ..Log::default()
            },
            since_snapshot: 0,
            effects: Vec::new(),
        }
    }

    /// Passes an input to the service, and lets it apply and propose transactions.
    pub fn step(&mut self, input: impl FnOnce(&mut Service, &mut Env)) {
        let mut env = Env::new(&self.config);
        input(&mut self.service, &mut env);
        settle(
            &mut self.service,
            &mut env,
            &mut self.log,
            &mut self.since_snapshot,
        );
        self.effects = env.out;
    }

    pub fn settle(&mut self) {
        self.step(|_, _| {});
    }

    /// Ends the current epoch, and starts the next one under `leader`.
    pub fn elect(&mut self, leader: ServerId) {
        self.log.leader = None;
        self.settle();
        (self.log.leader, self.log.epoch) = (Some(leader), Epoch(self.log.epoch.0 + 1));
        self.settle();
    }

    pub fn connect(&mut self, auth_ids: Vec<AuthId>) {
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: i32::MAX,
            session: SessionId::default(),
            password: vec![0; 16].into(),
            read_only: None,
        };
        let from = Ipv4Addr::LOCALHOST.into();
        self.send(ClientInput::Connect {
            request,
            from,
            auth_ids,
        });
    }

    pub fn request(&mut self, request: Request) {
        self.send(ClientInput::Request { xid: 1, request });
    }

    fn send(&mut self, input: ClientInput) {
        self.step(|service, env| service.on_client(env, 1000.into(), input));
    }

    /// Returns the response of the last step.
    pub fn response(&self) -> Option<Result<Response, ErrorCode>> {
        self.effects.iter().find_map(|effect| match effect {
            Effect::ToClient(_, ClientOutput::Reply { reply, .. }) => Some(reply.result.clone()),
            _ => None,
        })
    }

    /// Returns the messages of the last step, with their recipients.
    pub fn sent(&self) -> Vec<(ServerId, PeerMsg)> {
        Vec::from_iter(self.effects.iter().filter_map(|effect| match effect {
            Effect::ToPeer(to, message) => Some((*to, message.clone())),
            _ => None,
        }))
    }

    /// Returns the content of `/zookeeper/config`, and the transaction that wrote it.
    pub fn shown(&self) -> (String, Zxid) {
        let node = self.service.tree().node(CONFIG).expect("it always exists");
        (String::from_utf8_lossy(&node.data).into(), node.mzxid)
    }
}

impl Log {
    pub fn next(&self) -> Zxid {
        Zxid(self.history.last_zxid().max(Zxid::new(self.epoch, 0)).0 + 1)
    }

    pub fn append(&mut self, body: TxnBody, digest: Option<u64>) -> Zxid {
        let zxid = self.next();
        let session = SessionId::default();
        let txn = Txn {
            session,
            cxid: 0,
            time: 0,
            body,
            digest,
        };
        self.history.append(zxid, Arc::new(txn));
        zxid
    }

    /// Appends the proposal of a member list, with a version of at least `digits` digits.
    pub fn append_list(&mut self, lines: &str, digits: usize) -> Zxid {
        let text = format!("{lines}version={:0digits$x}", self.next().0);
        let data = text.into_bytes().into();
        self.append(TxnBody::Reconfigure { data }, None)
    }

    /// Returns the tree after the transaction `zxid`.
    pub fn replay(&self, zxid: Zxid) -> Snapshot<Tree> {
        let mut state = self.history.snapshot().state.clone();
        let later = self.history.after(self.history.snapshot().zxid);
        for entry in later.filter(|entry| entry.zxid <= zxid) {
            let _ = state.apply(entry.zxid, &entry.txn);
        }
        Snapshot { zxid, state }
    }
}

impl Replication for Log {
    fn committed(&self) -> Zxid {
        self.limit.unwrap_or(self.history.last_zxid())
    }

    fn leader(&self) -> Option<ServerId> {
        self.leader
    }

    fn epoch(&self) -> Epoch {
        self.epoch
    }

    fn history(&self) -> &History<TreePayload> {
        &self.history
    }

    fn next_zxid(&self) -> Option<Zxid> {
        (self.leader == Some(ME)).then(|| self.next())
    }

    fn ensemble(&self) -> EnsembleStatus {
        self.status.clone()
    }

    fn servers_behind(&self, _: Zxid) -> ServerSet {
        self.behind.clone()
    }

    fn propose(&mut self, txns: Vec<Arc<Txn>>) {
        assert!(
            self.next().counter() < 1000,
            "the leader never stops proposing"
        );
        for txn in txns {
            self.history.append(self.next(), txn);
        }
    }

    fn compact(&mut self, snapshot: Snapshot<Tree>) {
        self.history.compact(snapshot, 0, Zxid(u64::MAX));
    }
}

pub fn set_data(path: &str, data: Vec<u8>) -> TxnBody {
    TxnBody::SetData {
        path: path.into(),
        data: data.into(),
        version: -1,
    }
}
