//! The ZooKeeper leader's handling of the requests and sessions of its learners.
//!
//! It decodes the bytes that the translator sends. It validates operations on znodes with
//! keepright's code, which the explorer compares with the sequential specification.

use super::{Context, Process};
use crate::mixed::zookeeper::{Learner, Msg, Role};
use keepright_service::migration::{Link, Output, Packet};
use keepright_service::requests::classify::{Disposition, Write};
use keepright_service::requests::prepare::{self, Requester};
use keepright_types::small::VecMap;
use keepright_types::{ServerId, Zxid};
use keepright_wire::jute;
use keepright_wire::jute::codec::Reader;
use keepright_wire::jute::{CreateMode, DecodeError, Reconfiguration, Request, opcode};
use keepright_wire::members::{Members, VersionedList};
use keepright_wire::znode::{AuthId, ErrorCode, Identities, SessionId, Txn, TxnBody};
use std::sync::Arc;
use std::time::Duration;

/// The types of the packets.
const REQUEST: i32 = 1;
const PING: i32 = 5;
const REVALIDATE: i32 = 6;

/// The state of an established leader beyond its log.
pub(super) struct Pipeline {
    proposed: Zxid,
    /// The number of transactions that were reported as committed.
    reported: usize,
    sessions: VecMap<SessionId, Session>,
    /// The learners whose sync requests wait for the commit of a zxid.
    syncs: Vec<(ServerId, Zxid)>,
}

struct Session {
    expires_at: Duration,
    owner: Option<ServerId>,
}

impl Session {
    fn new(now: Duration, timeout_ms: i32) -> Self {
        Self {
            expires_at: now + Duration::from_millis(timeout_ms.unsigned_abs().into()),
            owner: None,
        }
    }
}

impl Process {
    /// Handles the encoded packets with which a learner forwards requests and renews sessions.
    ///
    /// # Errors
    /// Fails if a packet is malformed.
    pub fn on_forwarded(
        &mut self,
        from: ServerId,
        bytes: &[u8],
        context: &mut Context<'_>,
    ) -> Result<(), DecodeError> {
        let mut reader = Reader::new(bytes);
        while reader.remaining() > 0
            && let Some(pipeline) = &mut self.pipeline
        {
            let kind = reader.i32()?;
            reader.zxid()?;
            let data = reader.buffer()?;
            let mut auth = Vec::new();
            for _ in 0..reader.i32()? {
                auth.push(AuthId::new(&reader.string()?, &reader.string()?));
            }
            let mut data = Reader::new(&data);
            match kind {
                REQUEST => {
                    let session = data.session()?;
                    let request = data.take(data.remaining())?;
                    self.on_request(from, session, &auth.into_iter().collect(), request, context)?;
                }
                PING | REVALIDATE => {
                    while data.remaining() > 0 {
                        let id = data.session()?;
                        let renewed = Session::new(context.now, data.i32()?);
                        if let Some(session) = pipeline.sessions.get_mut(&id) {
                            session.expires_at = renewed.expires_at;
                            session.owner = (kind == REVALIDATE).then_some(from).or(session.owner);
                        }
                    }
                }
                other => return Err(reader.unknown(other, "the type of a packet")),
            }
        }
        Ok(())
    }

    fn pipeline(&mut self) -> &mut Pipeline {
        self.pipeline.as_mut().expect("the leader is established")
    }

    fn on_request(
        &mut self,
        from: ServerId,
        session: SessionId,
        auth: &Identities,
        bytes: &[u8],
        context: &mut Context<'_>,
    ) -> Result<(), DecodeError> {
        let mut header = Reader::new(bytes);
        let cxid = header.i32()?;
        let code = header.i32()?;
        let pipeline = self.pipeline();
        if code == opcode::CREATE_SESSION {
            let timeout_ms = header.i32()?;
            let new = Session {
                owner: Some(from),
                ..Session::new(context.now, timeout_ms)
            };
            pipeline.sessions.insert(session, new);
            self.propose(
                session,
                cxid,
                TxnBody::CreateSession { timeout_ms },
                context,
            );
            return Ok(());
        }
        let (_, mut request) = jute::decode_request(bytes)?;
        // The opcode, and not the flag, makes a container.
        if let Request::Create {
            mode: mode @ CreateMode::Container,
            ..
        } = &mut request
            && code != opcode::CREATE_CONTAINER
        {
            *mode = CreateMode::Persistent;
        }
        let Disposition::Write(write, _) = Disposition::of(request) else {
            pipeline.syncs.push((from, pipeline.proposed));
            self.review_pipeline(context);
            return Ok(());
        };
        let owner = pipeline
            .sessions
            .get_mut(&session)
            .map(|it| *it.owner.get_or_insert(from));
        let tree = context.transactions.tree(pipeline.proposed);
        let zxid = Zxid(pipeline.proposed.0 + 1);
        let requester = Requester {
            session,
            auth,
            is_local: false,
            config: &self.config,
        };
        let body = match write {
            // The session is checked for each operation.
            Write::Multi(all) if all.is_empty() => Ok(TxnBody::Multi(Vec::new())),
            Write::CloseSession => Ok(self.close(session, context)),
            _ if owner.is_none() => Err(ErrorCode::SessionExpired),
            _ if owner != Some(from) => Err(ErrorCode::SessionMoved),
            Write::Operation(operation) => prepare::operation(&tree, requester, operation),
            Write::Multi(all) => Ok(prepare::multi(&tree, zxid, requester, all)),
            Write::Reconfigure(request) => self.reconfigure(&request, zxid, context),
            _ => Err(ErrorCode::Unimplemented),
        };
        self.propose(
            session,
            cxid,
            body.unwrap_or_else(|it| TxnBody::Error(Some(it))),
            context,
        );
        Ok(())
    }

    fn reconfigure(
        &mut self,
        request: &Reconfiguration,
        zxid: Zxid,
        context: &mut Context<'_>,
    ) -> Result<TxnBody, ErrorCode> {
        let (Some(lists), Role::Leading(leader)) = (self.lists(), &self.state.role) else {
            return Err(ErrorCode::ReconfigDisabled);
        };
        if lists.next.is_some() {
            return Err(ErrorCode::ReconfigInProgress);
        }
        if Zxid(request.version.cast_unsigned()) != lists.active.version {
            return Err(ErrorCode::BadVersion);
        }
        let members = Members::parse(&request.members).map_err(|_| ErrorCode::BadArguments)?;
        let followers = leader.learners.iter().filter(|(id, it)| {
            matches!(it, Learner::UpToDate(_)) && !self.sockets[&Link::Follower(**id)].is_observer
        });
        let synchronized = followers.map(|(id, _)| *id).chain([self.config.sid]);
        if !members.membership().is_quorum(&synchronized.collect()) {
            return Err(ErrorCode::NewConfigNoQuorum);
        }
        let list = VersionedList::new(zxid, members);
        let data = list.to_string().into_bytes().into();
        self.receive(self.config.sid, Msg::Proposed(list), context);
        Ok(TxnBody::Reconfigure { data })
    }

    fn close(&mut self, session: SessionId, context: &Context<'_>) -> TxnBody {
        self.pipeline().sessions.remove(&session);
        let tree = context.transactions.tree(self.pipeline().proposed);
        TxnBody::CloseSession {
            ephemerals: tree.ephemerals(session),
        }
    }

    pub(super) fn expire_sessions(&mut self, context: &mut Context<'_>) {
        let sessions = self.pipeline.iter().flat_map(|it| &it.sessions);
        let expired = sessions.filter(|(_, it)| it.expires_at < context.now);
        for session in Vec::from_iter(expired.map(|(id, _)| *id)) {
            let body = self.close(session, context);
            self.propose(session, 0, body, context);
        }
    }

    fn propose(&mut self, session: SessionId, cxid: i32, body: TxnBody, context: &mut Context<'_>) {
        let previous = self.pipeline().proposed;
        let zxid = Zxid(previous.0 + 1);
        self.pipeline().proposed = zxid;
        let txn = Txn {
            session,
            cxid,
            time: context.stamp_ms,
            body,
            digest: None,
        };
        context
            .transactions
            .add(previous, zxid, Some(Arc::new(txn)));
        self.receive(self.config.sid, Msg::Write, context);
    }

    /// Starts or ends the pipeline with the leadership, and handles the new commits.
    pub(super) fn review_pipeline(&mut self, context: &mut Context<'_>) {
        let leader = match &self.state.role {
            Role::Leading(it) if it.is_established => it,
            _ => return self.pipeline = None,
        };
        let start = Zxid::new(self.state.disk.current, 0);
        let committed = &leader.log[..leader.committed];
        let last = committed.last().copied().unwrap_or_default();
        let pipeline = self.pipeline.get_or_insert_with(|| {
            context.transactions.add(last, start, None);
            let tree = context.transactions.tree(start);
            let sessions = tree
                .sessions()
                .iter()
                .map(|(id, timeout_ms)| (*id, Session::new(context.now, *timeout_ms)));
            Pipeline {
                proposed: start,
                reported: 0,
                sessions: sessions.collect(),
                syncs: Vec::new(),
            }
        });
        for (index, zxid) in committed.iter().enumerate().skip(pipeline.reported) {
            context
                .commits
                .push((index, context.transactions.entry(*zxid)));
        }
        pipeline.reported = committed.len();
        pipeline
            .syncs
            .retain(|(id, _)| leader.learners.contains_key(id));
        // The leader does not check that it still has a quorum.
        for (id, _) in pipeline
            .syncs
            .extract_if(.., |(_, zxid)| *zxid <= last.max(start))
        {
            context
                .outputs
                .push(Output::Send(Link::Follower(id), Packet::Sync));
        }
    }
}
