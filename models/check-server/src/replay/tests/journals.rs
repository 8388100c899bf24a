//! Tests the replay of incomplete and incompatible journals from a deterministic run.

use crate::replay::{Error, Run};
use keepright_data::jute;
use keepright_data::znode;
use keepright_service::journal;
use keepright_service::journal::{ChainDigests, FRAME_HEADER_BYTES, Header, MAGIC};
use keepright_service::replica::{State, Timer};
use keepright_service::{ClientInput, Config, Input, Replica, TreePayload};
use keepright_types::quorum::Membership;
use keepright_types::{Epoch, ServerId, Zxid};
use keepright_zab::{Storage, Zab};
use stateright::actor::Out;
use std::collections::VecDeque;
use std::fs;
use std::time::Duration;

const IDS: [ServerId; 3] = [ServerId(1), ServerId(2), ServerId(3)];

/// The header and the records of a journal file.
type File = Vec<Vec<u8>>;

#[derive(Clone, Default)]
struct Server {
    state: Option<State>,
    disk: Storage<TreePayload>,
    files: Vec<File>,
    digests: ChainDigests,
}

/// Three servers whose messages and saves complete in order.
#[derive(Clone, Default)]
struct Ensemble {
    servers: [Server; 3],
    now: u64,
}

impl Ensemble {
    /// Starts the servers and opens a session at each of them.
    fn start() -> Self {
        let mut ensemble = Self::default();
        (0..3).for_each(|index| ensemble.restart(index));
        ensemble.elect_and_write();
        ensemble
    }

    fn replica(index: usize) -> Replica {
        let zab = Zab::new(keepright_zab::Config {
            bootstrap: None,
            consultation_wait: Duration::ZERO,
            ..keepright_zab::Config::new(Membership::majority(IDS.into_iter().collect()))
        });
        Replica::new(zab, Config::new(IDS[index], 1, Duration::from_secs(2)))
    }

    fn restart(&mut self, index: usize) {
        let server = &mut self.servers[index];
        let mut header = Vec::new();
        journal::push_start(&mut header, &Header::of(&Self::replica(index)));
        server.files.push(vec![header]);
        server.digests = ChainDigests::default();
        let start = Input::Start(Box::new(server.disk.clone()));
        self.run(index, start);
    }

    fn elect_and_write(&mut self) {
        while !self
            .servers
            .iter()
            .flat_map(|it| &it.state)
            .all(State::serving)
        {
            assert!(self.now < 2000, "no leader was elected");
            for timer in [
                keepright_zab::Timer::Heartbeat,
                keepright_zab::Timer::Finalize,
            ] {
                (0..3).for_each(|index| self.run(index, Input::Timeout(Timer::Zab(timer))));
            }
        }
        for index in 0..3 {
            let connect = ClientInput::Connect {
                request: jute::ConnectRequest {
                    protocol_version: 0,
                    last_zxid_seen: Zxid::ZERO,
                    timeout_ms: 10_000,
                    session: znode::SessionId(0),
                    password: Vec::new().into(),
                    read_only: None,
                },
                from: [127, 0, 0, 1].into(),
                auth_ids: Vec::new(),
            };
            self.run(index, Input::Client(self.now << 32, connect));
        }
    }

    /// Runs and records an input, and all inputs that it causes.
    fn run(&mut self, index: usize, input: Input) {
        let mut queue = VecDeque::from([(index, input)]);
        while let Some((index, input)) = queue.pop_front() {
            let server = &mut self.servers[index];
            let Some(file) = server.files.last_mut() else {
                continue; // The server has not started yet.
            };
            self.now += 1;
            let mut bytes = Vec::new();
            let mut out = Out::new();
            let record = journal::begin_record(&mut bytes, self.now, &input);
            input.run(&Self::replica(index), &mut server.state, &mut out);
            server.digests =
                journal::end_record(&mut bytes, record, server.digests, &out, &mut Vec::new());
            file.push(bytes);
            for save in Replica::protocol_outputs(&out).0 {
                server.disk = save.clone();
                queue.push_back((index, Input::Saved(1)));
            }
            for (id, message) in crate::replay::outgoing(IDS[index], &out) {
                queue.push_back((id.to.0 as usize - 1, Input::Peer(id.from, message.clone())));
            }
        }
    }

    /// Replays the journals after `edit` has changed the first file of one server.
    fn replay(&self, index: usize, edit: impl FnOnce(&mut File)) -> Result<Run, Error> {
        let mut journals = self.servers.each_ref().map(|it| it.files.clone());
        edit(&mut journals[index][0]);
        let root = tempfile::tempdir().unwrap();
        for (id, files) in IDS.iter().zip(journals) {
            let dir = root.path().join(id.to_string());
            fs::create_dir(&dir).unwrap();
            for (number, file) in files.iter().enumerate() {
                fs::write(dir.join(format!("journal.{number}")), file.concat()).unwrap();
            }
        }
        let mut run = Run::open(&[root.path().to_owned()])?;
        run.replay()?;
        Ok(run)
    }
}

#[test]
fn journal_may_end_at_any_record_before_a_restart() {
    for (index, id) in IDS.into_iter().enumerate() {
        let mut ensemble = Ensemble::start();
        ensemble.restart(index);
        let timer = Timer::Zab(keepright_zab::Timer::Peer(id));
        for other in (0..3).filter(|other| *other != index) {
            ensemble.run(other, Input::Timeout(timer));
        }
        ensemble.elect_and_write();
        let complete = ensemble.replay(index, |_| ()).unwrap();
        assert!(complete.observer.window.committed() >= 6);
        assert!(!complete.report().contains("note:"));
        for last in 2..ensemble.servers[index].files[0].len() {
            // The file ends before or inside a record.
            for bytes in [0, 30] {
                let cut = |file: &mut File| {
                    file.truncate(last + 1);
                    file[last].truncate(bytes);
                };
                let run = ensemble.replay(index, cut).unwrap();
                let server = &run.servers[&id];
                assert_eq!(server.lost, None, "{index}, {last}");
                assert!(
                    run.conclusion().is_passed(),
                    "{index}, {last}: {}",
                    run.report()
                );
                assert!(last > 2 || server.journal.notes.concat().contains("recovered more"));
            }
        }
    }
}

#[test]
fn torn_journal_does_not_hide_lost_data() {
    let losses: [fn(&mut Storage<TreePayload>); 3] = [
        |disk| disk.current_epoch = Epoch(0),
        |disk| disk.history = Default::default(),
        |disk| {
            disk.accepted_epoch = Epoch(9);
            disk.history = Default::default();
        },
    ];
    for lose in losses {
        let mut ensemble = Ensemble::start();
        lose(&mut ensemble.servers[0].disk);
        ensemble.restart(0);
        let run = ensemble.replay(0, |file| file.last_mut().unwrap().truncate(30));
        assert!(run.unwrap().servers[&IDS[0]].lost.is_some());
    }
}

/// Changes the content of the frame at `start`, and gives it a valid length and checksum.
fn rewrite(bytes: &mut Vec<u8>, start: usize, edit: impl FnOnce(&mut Vec<u8>)) {
    let mut content = bytes.split_off(start + FRAME_HEADER_BYTES);
    edit(&mut content);
    let length = content.len() as u64;
    bytes.truncate(start);
    bytes.extend([length, !length].map(u64::to_be_bytes).concat());
    bytes.extend(simd_adler32::adler32(&&content[..]).to_be_bytes());
    bytes.extend(content);
}

#[test]
fn journal_of_an_incompatible_build_is_reported() {
    let ensemble = Ensemble::start();
    let assert_reported = |edit: &dyn Fn(&mut File)| {
        let error = ensemble.replay(0, edit).err().unwrap().to_string();
        assert!(
            error.contains("another build") && error.contains("same source"),
            "{error}"
        );
    };
    let setting = r#""leader_serves":true,"#;
    for other in [String::new(), format!(r#"{setting}"new":1,"#)] {
        assert_reported(&|file| {
            rewrite(&mut file[0], MAGIC.len(), |json| {
                *json = String::from_utf8_lossy(json)
                    .replace(setting, &other)
                    .into();
            });
        });
    }
    // An input has a further field.
    assert_reported(&|file| rewrite(&mut file[2], 0, |record| record.push(0)));
    // The outputs have another digest.
    assert_reported(&|file| rewrite(&mut file[2], 0, |record| record[16] ^= 1));
}
