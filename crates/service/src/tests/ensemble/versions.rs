//! Checks of the ensemble version.

use super::*;
use keepright_types::version::EnsembleVersion;

/// The program of a server.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Program {
    Old,
    New,
}
use Program::{New, Old};

impl Ensemble {
    /// Starts three voters and an observer.
    fn running(programs: [Program; 4]) -> Self {
        let mut ensemble = Self::default();
        for (sid, program) in (1..).zip(programs) {
            ensemble.install(sid, program, Storage::default());
        }
        ensemble.advance(200);
        ensemble
    }

    /// Starts a server, and reports its versions as the transport does.
    fn install(&mut self, sid: u64, program: Program, disk: Storage<TreePayload>) {
        self.configure = Some(match program {
            Old => |config, _| config.versions = EnsembleVersion(1)..=EnsembleVersion(1),
            New => |config, _| config.versions = EnsembleVersion(1)..=EnsembleVersion(2),
        });
        self.isolated = vec![sid];
        self.start(sid, &format!("{THREE}\n{OBSERVER}"), disk);
        for peer in Vec::from_iter(self.servers.keys().copied().filter(|it| *it != sid)) {
            for (to, from) in [(peer, sid), (sid, peer)] {
                let build = self.server(from).0.config().build();
                self.run(to, Input::Build(ServerId(from), build));
            }
        }
        self.isolated.clear();
    }

    /// Requests a version through a new session on the server `sid`.
    fn raise(&mut self, sid: u64, to: u32) -> Result<(), ErrorCode> {
        let client = self.connect(sid, 100 + self.outputs.len() as u64);
        self.send(
            sid,
            client,
            Request::RaiseVersion {
                to: EnsembleVersion(to),
            },
        );
        match self.outputs.last() {
            Some((_, ClientOutput::Reply { reply, .. })) => reply.result.clone().map(drop),
            other => panic!("{other:?}"),
        }
    }

    /// Returns the version that all running servers have.
    fn version(&self) -> u32 {
        let version = self.service(self.leader()).version();
        assert!(
            self.servers
                .keys()
                .all(|it| self.service(*it).version() == version)
        );
        version.0
    }

    /// Opens a session, and returns the request that resumes it.
    fn resumption(&mut self, sid: u64, client: u64) -> ConnectRequest {
        self.connect(sid, client);
        let Some((_, ClientOutput::Connected(it))) = self.outputs.pop() else {
            unreachable!()
        };
        ConnectRequest {
            session: it.session,
            password: it.password,
            ..connect_request()
        }
    }

    /// Returns whether the session is resumed, or `None` if the client must try another server.
    fn resumes(&mut self, sid: u64, client: u64, request: &ConnectRequest) -> Option<bool> {
        self.outputs.clear();
        let input = ClientInput::Connect {
            request: request.clone(),
            from: Ipv4Addr::LOCALHOST.into(),
            auth_ids: Vec::new(),
        };
        self.run(sid, Input::Client((1 << 32) + client, input));
        self.outputs.iter().find_map(|(_, output)| match output {
            ClientOutput::Connected(it) => Some(it.timeout_ms > 0),
            _ => None,
        })
    }

    fn has_closed_a_connection(&self) -> bool {
        self.outputs
            .iter()
            .any(|(_, it)| *it == ClientOutput::Close)
    }
}

/// Iterates over all assignments of two programs to four servers.
fn mixtures(programs: [Program; 2]) -> impl Iterator<Item = [Program; 4]> {
    (0..16).map(move |bits: usize| [0, 1, 2, 3].map(|it| programs[(bits >> it) & 1]))
}

#[test]
fn version_is_raised_exactly_if_all_members_are_running_and_support_it() {
    for programs in mixtures([Old, New]) {
        let all_support = programs == [New; 4];
        assert_eq!(
            Ensemble::running(programs).version(),
            1 + u32::from(all_support)
        );
        for stopped in [None, Some(1), Some(2), Some(3), Some(4)] {
            // All servers are upgraded first, so an earlier report of each one is outdated.
            let mut ensemble = Ensemble::running([Old; 4]);
            let downgrades = (1..).zip(programs).filter(|(_, it)| *it == Old);
            for (sid, program) in (1..).zip([New; 4]).chain(downgrades) {
                let disk = ensemble.stop(sid);
                ensemble.install(sid, program, disk);
            }
            ensemble.advance(200);
            ensemble.servers.retain(|sid, _| Some(*sid) != stopped);
            ensemble.advance(700);
            assert_eq!(ensemble.version(), 1, "an upgrade alone changes nothing");
            let expected = match stopped {
                Some(_) => Err(ErrorCode::NewConfigNoQuorum),
                None if all_support => Ok(()),
                None => Err(ErrorCode::BadVersion),
            };
            assert_eq!(
                ensemble.raise(ensemble.leader(), 2),
                expected,
                "{programs:?} {stopped:?}"
            );
            assert_eq!(ensemble.version(), 1 + u32::from(expected.is_ok()));
        }
    }
}

#[test]
fn sessions_survive_each_raise_and_the_version_never_decreases() {
    let mut ensemble = Ensemble::running([Old; 4]);
    let native = ensemble.resumption(1, 2);
    for sid in 1..=4 {
        let disk = ensemble.stop(sid);
        ensemble.install(sid, New, disk);
    }
    ensemble.advance(200);
    let results = [2, 2, 1, 0].map(|to| ensemble.raise(1, to).is_ok());
    assert_eq!(
        (results, ensemble.version()),
        ([true, true, false, false], 2)
    );
    assert!(!ensemble.has_closed_a_connection());
    assert!(!secret::was_replaced(ensemble.service(1).tree()));
    assert_eq!(ensemble.resumes(2, 4, &native), Some(true));
}

#[test]
fn finalization_needs_permission_and_equal_trees() {
    let mut ensemble = Ensemble::running([Old; 4]);
    for sid in 1..=4 {
        let disk = ensemble.stop(sid);
        ensemble.install(sid, New, disk);
    }
    ensemble.advance(200);
    ensemble.resumes(1, 1, &connect_request());
    ensemble.send(
        1,
        (1 << 32) + 1,
        Request::RaiseVersion {
            to: EnsembleVersion(2),
        },
    );
    assert_eq!(ensemble.version(), 1);
    let zxid = ensemble.service(4).applied();
    let mismatch = Input::Peer(ServerId(4), PeerMsg::DigestMismatch { zxid });
    ensemble.run(ensemble.leader(), mismatch);
    assert_eq!(ensemble.raise(1, 2), Err(ErrorCode::DataInconsistency));
}

#[test]
fn client_that_has_seen_the_start_of_an_epoch_is_not_ahead() {
    let mut ensemble = Ensemble::running([Old; 4]);
    let mut request = ensemble.resumption(4, 1);
    ensemble.stop(ensemble.leader());
    ensemble.advance(700);
    let epoch = ensemble.quorum(4).current_epoch;
    for ahead in [Zxid::new(Epoch(epoch.0 + 1), 0), Zxid::new(epoch, 1)] {
        request.last_zxid_seen = ahead;
        assert_eq!(ensemble.resumes(4, 2, &request), None);
    }
    request.last_zxid_seen = Zxid::new(epoch, 0);
    assert_eq!(ensemble.resumes(4, 2, &request), Some(true));
}
