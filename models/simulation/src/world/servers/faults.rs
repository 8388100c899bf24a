//! The faults that need real files, a real transport or a client port.

use super::MAX_UNREAD_BYTES;
use crate::checks::Checks;
use crate::network::Lossy;
use crate::promises::client::persistent_create;
use crate::promises::faults::FaultKind;
use crate::world::procedures::Action;
use crate::world::{Event, World, millis};
use keepright_data::jute::Request;
use keepright_server::runtime;
use keepright_storage::testing::{Fault, Plan};
use keepright_types::rng::Rng;
use std::time::Duration;

/// The choices for the largest UDP payload of a path: the minimum of QUIC, an MTU of 1,280 with
/// IPv6 and with IPv4, and a WireGuard tunnel.
const SMALL_PAYLOADS: [usize; 4] = [1200, 1232, 1252, 1392];
const DISK_FAULTS: [Fault; 4] = [
    Fault::Fails,
    Fault::FailsLate,
    Fault::Torn(1),
    Fault::Torn(30),
];

impl World<'_> {
    /// Applies a fault and describes it. Returns `None` if it is not possible now.
    pub(in crate::world) fn apply_to_server(
        &mut self,
        kind: FaultKind,
        index: usize,
        lasts: Duration,
        rng: &mut Rng,
    ) -> Option<String> {
        let until = self.now + lasts;
        let machine = &mut self.machines[index];
        let id = machine.id;
        Some(match kind {
            FaultKind::DiskError | FaultKind::DiskFull | FaultKind::Descriptors => {
                let server = machine.server_mut()?;
                let call = rng.below(16) as usize;
                let plan = match kind {
                    FaultKind::DiskFull => Plan::Full(rng.below(5000) as usize),
                    FaultKind::Descriptors => {
                        server.lacks_descriptors_until = until;
                        Plan::NoDescriptors
                    }
                    _ if rng.one_in(3) => Plan::Last(call, Fault::Torn(rng.below(40) as usize)),
                    _ => Plan::Once(call, rng.pick(&DISK_FAULTS)),
                };
                server.loses_power_at_error = matches!(plan, Plan::Last(..));
                machine.directory().faults.arm(plan);
                self.schedule(lasts, Event::Action(Action::RepairDisk(index)));
                format!("the disk calls of server {id} fail ({plan:?}) for {lasts:?}")
            }
            FaultKind::BitRot => self.corrupt_running_server(index, lasts, rng)?,
            FaultKind::CorruptMemory => {
                machine.awake(self.now)?;
                self.on_failure(index);
                let event = runtime::Event::CorruptMemory("a simulated error".to_owned());
                self.iterate(index, |it| it.event_loop.on_event(event));
                format!("server {id} finds that its memory is corrupt")
            }
            FaultKind::MtuBlackHole => {
                let bytes = rng.pick(&SMALL_PAYLOADS);
                let affected = if rng.one_in(2) {
                    self.indices()
                } else {
                    index..index + 1
                };
                self.udp.payload_limits[affected.clone()].fill((bytes, until));
                self.inspect(Checks::on_path_change);
                format!(
                    "the paths of {:?} carry only {bytes} bytes for {lasts:?}",
                    &self.setup.ids[affected]
                )
            }
            FaultKind::LossyLinks => {
                let (outgoing, incoming) = FaultKind::draw_heavy_loss(rng);
                self.network.lossy[index] = Lossy {
                    period: self.now..until,
                    outgoing,
                    incoming,
                };
                self.on_failure(index);
                format!(
                    "server {id} loses {outgoing}% of its outgoing and {incoming}% of its incoming \
                     packets for {lasts:?}"
                )
            }
            FaultKind::NatRebinding => {
                self.setup.servers.is_behind_nat.then_some(())?;
                self.udp.routes.rebind(index, rng.one_in(2));
                self.inspect(Checks::on_path_change);
                format!("the gateway forgets the flows of server {id}")
            }
            FaultKind::AddressChange => {
                if !self.setup.servers.is_behind_nat {
                    machine.blocked_until = until.max(machine.blocked_until);
                }
                self.udp.routes.move_machine(index);
                self.inspect(Checks::on_path_change);
                self.schedule(lasts, Event::Action(Action::UpdateName(index)));
                self.on_failure(index);
                if rng.one_in(2) {
                    self.crash(index, lasts / 4);
                }
                format!("server {id} gets a new address, and DNS follows after {lasts:?}")
            }
            FaultKind::Replay => {
                for (route, bytes) in std::mem::take(&mut self.udp.recorded) {
                    self.schedule(millis(rng.below(500)), Event::Datagram(route, bytes));
                }
                "old datagrams arrive again".to_owned()
            }
            FaultKind::Forgery => {
                let is_only_one = self.machines.iter().all(|it| it.wrong_keys.is_none());
                (self.setup.servers.has_key && is_only_one).then_some(())?;
                self.machines[index].wrong_keys = Some(Vec::from_iter(rng.one_in(2).then_some(0)));
                self.crash(index, Duration::ZERO);
                self.schedule(lasts, Event::Action(Action::RestoreKeys(index)));
                format!("a process without the ensemble key acts as server {id} for {lasts:?}")
            }
            FaultKind::NewKey => self.rotate_key()?,
            _ => self.misuse_port(kind, lasts, rng)?,
        })
    }

    fn misuse_port(&mut self, kind: FaultKind, lasts: Duration, rng: &mut Rng) -> Option<String> {
        let number = 1 + self.machines.len() + rng.below(2) as usize;
        let is_expensive = matches!(kind, FaultKind::GreedyClient | FaultKind::GrowingResponses);
        if is_expensive && self.outcome.faults.contains_key(&kind) {
            return None;
        }
        let until = self.instant() + lasts;
        let client = &mut self.users.get_mut(number)?.client;
        match kind {
            FaultKind::HalfRequest => client.stalled_until = until,
            FaultKind::GreedyClient if rng.one_in(2) => {}
            _ => client.not_reading_until = until,
        }
        let what = match kind {
            FaultKind::HalfRequest => "stalls in the middle of a request",
            FaultKind::NonReadingClient => "reads no responses",
            FaultKind::GreedyClient => {
                client.greedy_until = until;
                if client.not_reading_until == until {
                    let path = "/k0".to_owned();
                    let data = vec![0; 200_000].into();
                    client.burst = vec![
                        persistent_create(path.clone(), 0),
                        Request::SetData {
                            path,
                            data,
                            version: -1,
                        },
                    ];
                }
                "floods its server with reads"
            }
            FaultKind::GrowingResponses => {
                client.burst = growing_responses();
                "makes its own responses large, and reads none"
            }
            _ => unreachable!("{kind:?} also applies to replicas"),
        };
        self.let_client_act(number);
        Some(format!("client {number} {what} for {lasts:?}"))
    }
}

/// Returns a write of 100 KB, followed by reads whose responses together exceed the limit of a
/// connection.
fn growing_responses() -> Vec<Request> {
    let path = || "/growing".to_owned();
    let read = Request::GetData {
        path: path(),
        watch: false,
    };
    let mut requests = vec![persistent_create(path(), 100_000)];
    let count = MAX_UNREAD_BYTES / 1_000_000 + 2;
    requests.extend(vec![Request::MultiRead(vec![read; 10]); count]);
    requests.push(Request::Delete {
        path: path(),
        version: -1,
    });
    requests
}
