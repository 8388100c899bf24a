//! Draws the machines, the memberships and the settings of a run.
//!
//! Each server starts from the production configuration. Some runs then change options and make
//! limits small, so that a few transactions reach the code beyond them.

use crate::server::directory::Directory;
use crate::sites::Sites;
use crate::{Bug, Settings};
use keepright_data::members::Members;
use keepright_service::Replica;
use keepright_service::sessions::secret::SECRET_BYTES;
use keepright_types::ServerId;
use keepright_types::rng::Rng;
use std::time::Duration;

const MAX_MACHINES: usize = 6;
/// Twice the largest rate at which NTP slews a clock.
pub const MAX_DRIFT_PPM: u32 = 1000;

/// The choices that stay the same during a run.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The id of each machine. Some machines may not be members at first.
    pub ids: Vec<ServerId>,
    pub initial: Members,
    pub settings: keepright_zab::Settings,
    /// The value of `reconfigEnabled`.
    pub reconfigures: bool,
    /// The value of `db.autocreate`.
    pub autocreates: bool,
    /// The value of `localSessionsEnabled` and of `localSessionsUpgradingEnabled`.
    pub local_sessions: bool,
    /// Whether servers can rewrite their configuration files after a reconfiguration.
    pub rewrites_files: bool,
    pub sites: Sites,
    /// The largest error in the rate of a server's monotonic clock, in parts per million.
    pub max_drift_ppm: u32,
    /// The duration of a flush on a healthy disk.
    pub flush: Duration,
    /// The silence after which a server reports a link as down.
    pub link_timeout: Duration,
    /// Whether a short outage of a link delays its messages. Otherwise it loses them.
    pub retransmits: bool,
    /// The longest time between two actions of a client.
    pub think_time_ms: u64,
    /// The [`File::seed`] with which all servers start.
    pub file_seed: u64,
    /// Whether the machines run whole servers, or only replicas.
    pub runs_servers: bool,
    pub servers: ServerSetup,
    max_counter: u32,
    has_sites: bool,
    /// Replaces the drawing of limits and options.
    adjust: Option<Adjust>,
}

/// Changes the production configuration of a server.
pub type Adjust = fn(&mut keepright_zab::Config, &mut keepright_service::Config);

/// The choices that concern only whole servers.
#[derive(Clone, Debug, Default)]
pub struct ServerSetup {
    /// The value of `clientThreads`.
    pub client_threads: usize,
    pub has_key: bool,
    pub is_behind_nat: bool,
    /// Whether `dataLogDir` differs from `dataDir`.
    pub separates_logs: bool,
    pub compresses: bool,
    /// Whether the servers keep all history. No file becomes too old or too large during a run.
    pub retains_history: bool,
    /// Whether clients sometimes write values that span many datagrams.
    pub has_large_values: bool,
    /// The value of `peerFailureTimeoutMs`, if it is set.
    pub failure_timeout_ms: Option<u64>,
    /// The time that a background thread needs to encode a large message.
    pub encoding: Duration,
}

impl Setup {
    pub fn draw(seed: u64) -> Self {
        let mut rng = Rng::new(seed);
        let reconfigures = !rng.one_in(4);
        // With the larger steps, the ids are equal modulo 255 or in their low bytes.
        let step = rng.pick(&[1, 1, 1, 1, 1, 255, 1 << 32]);
        let count = rng.pick(&[3, 3, 4, 4, 5, 5, 6]);
        let ids: Vec<ServerId> = (0..count).map(|index| ServerId(1 + index * step)).collect();
        let initial = if rng.one_in(2) {
            parse(ids[..3].iter().map(|id| line(*id, false)))
        } else {
            draw_members(&mut rng, &ids)
        };
        let tick = Duration::from_millis(rng.pick(&[200, 500, 500, 2000]));
        let autocreates = !rng.one_in(4);
        let defaults = keepright_zab::Settings::default();
        Self {
            ids,
            initial,
            settings: keepright_zab::Settings {
                tick,
                bootstrap_wait: autocreates.then_some(tick * defaults.sync_limit),
                ..defaults
            },
            reconfigures,
            autocreates,
            local_sessions: rng.one_in(4),
            rewrites_files: rng.one_in(2),
            sites: Sites::single(
                MAX_MACHINES,
                Duration::from_micros(rng.pick(&[200, 1000, 5000])),
            ),
            max_drift_ppm: 0,
            flush: Duration::from_millis(rng.pick(&[1, 3, 10])),
            link_timeout: Duration::from_millis(rng.pick(&[250, 500, 500, 1500])),
            retransmits: rng.one_in(2),
            think_time_ms: rng.pick(&[300, 1000, 4000]),
            file_seed: seed.wrapping_add(1 << 62),
            has_sites: false,
            runs_servers: false,
            servers: ServerSetup::default(),
            adjust: None,
            max_counter: rng.pick(&[20, 200, u32::MAX, u32::MAX]),
        }
    }

    /// Spreads the machines over several sites, and raises the timeouts to suit their distance.
    pub fn spread(&mut self, seed: u64) {
        let rng = &mut Rng::new(seed.rotate_left(8) ^ 1 << 61);
        self.sites = Sites::draw(rng, self.ids.len(), self.sites.path(0, 0).latency);
        if self.runs_servers {
            // A whole server sends only real data.
            self.sites.tree_bytes = 0;
        }
        let round_trip = self.sites.max_round_trip();
        self.settings.tick = self.settings.tick.max(5 * round_trip);
        self.settings.bootstrap_wait = self.autocreates.then_some(self.sync_limit());
        self.link_timeout = (self.link_timeout + 2 * round_trip).min(Duration::from_millis(1500));
        // A rollover every few seconds would leave no time for writes and transfers.
        self.max_counter = u32::MAX;
        self.has_sites = true;
    }

    /// Lets the ensemble start with one or two voters.
    pub fn start_small(&mut self, seed: u64) {
        let count = Rng::new(seed.rotate_left(48)).pick(&[1, 1, 2]);
        self.initial = parse(self.ids[..count].iter().map(|id| line(*id, false)));
        self.reconfigures = true;
    }

    /// Makes the machines run whole servers.
    pub fn draw_servers(&mut self, seed: u64) {
        let mut rng = Rng::new(seed.rotate_left(40));
        self.runs_servers = true;
        self.link_timeout = Duration::from_millis(500);
        self.servers = ServerSetup {
            has_key: rng.one_in(2),
            is_behind_nat: rng.one_in(3),
            separates_logs: rng.one_in(3),
            compresses: rng.one_in(4),
            has_large_values: rng.one_in(3),
            failure_timeout_ms: None,
            encoding: Duration::from_millis(rng.pick(&[0, 0, 20])),
            retains_history: rng.one_in(2),
            client_threads: rng.pick(&[0, 2, 2, 2]),
        };
    }

    /// Leaves room for writes in each epoch. If congested links or a slow disk delay each rollover,
    /// the handshakes of the clients alone could use up an epoch of a few transactions. The cleanup
    /// of a full ensemble would cause dozens of rollovers without a pause.
    pub fn avoid_short_epochs(&mut self) {
        self.max_counter = self.max_counter.max(200);
    }

    /// Gives every server the limits and the options that it has by default.
    pub fn use_defaults(&mut self) {
        self.adjust = Some(|_, _| ());
        self.local_sessions = false;
    }

    pub fn for_script(script: &Settings, seed: u64) -> Self {
        let count = u64::from(script.servers);
        let voters = count - u64::from(script.observers);
        let tick = Duration::from_millis(script.tick_ms);
        Self {
            ids: (1..=count + 1).map(ServerId).collect(),
            initial: parse((1..=count).map(|id| line(ServerId(id), id > voters))),
            settings: keepright_zab::Settings {
                tick,
                bootstrap_wait: Some(5 * tick),
                ..Default::default()
            },
            reconfigures: true,
            autocreates: true,
            local_sessions: false,
            sites: Sites::single(MAX_MACHINES, Duration::from_micros(200)),
            flush: Duration::from_millis(1),
            runs_servers: true,
            servers: ServerSetup {
                has_key: seed.is_multiple_of(3),
                is_behind_nat: script.behind_nat,
                failure_timeout_ms: script.failure_timeout_ms,
                encoding: Duration::from_millis(script.encoding_ms),
                ..ServerSetup::default()
            },
            adjust: Some(script.adjust),
            ..Self::draw(seed)
        }
    }

    /// Returns the setup in which one of the servers runs standalone.
    pub fn standalone(&self, id: ServerId) -> Self {
        Self {
            ids: vec![id],
            initial: parse([line(id, false)]),
            settings: keepright_zab::Settings {
                is_standalone: true,
                ..self.settings
            },
            autocreates: false,
            local_sessions: false,
            ..self.clone()
        }
    }

    pub fn empty_directory(&self) -> Option<Directory> {
        self.runs_servers
            .then(|| Directory::new(self.servers.separates_logs))
    }

    /// Returns `syncLimit` as a duration.
    pub fn sync_limit(&self) -> Duration {
        self.settings.tick * self.settings.sync_limit
    }

    /// Draws the configuration of the protocol.
    fn protocol(&self, file: &File, rng: &mut Rng) -> keepright_zab::Config {
        let mut zab =
            keepright_zab::Config::with_settings(file.members.membership().clone(), self.settings);
        zab.max_counter = self.max_counter;
        vary(rng, &mut zab.retain, &[0, 2, 20]);
        vary(rng, &mut zab.retain_bytes, &[500]);
        vary(rng, &mut zab.remembered_epochs, &[1, 2]);
        vary(rng, &mut zab.learner_log_bytes, &[1, 2000]);
        vary(rng, &mut zab.repeat_window, &[1, 2]);
        vary(rng, &mut zab.max_batch_bytes, &[1, 500]);
        if self.sites.tree_bytes > 0 {
            // A short absence must be enough to need a snapshot. A leader keeps as much log for its
            // learners as its snapshot has bytes.
            zab.retain = zab.retain.min(20);
            zab.learner_log_bytes += self.sites.tree_bytes as usize;
        }
        if let Some(flow) = zab.flow_control.as_mut().filter(|_| !self.has_sites) {
            vary(rng, &mut flow.window_bytes, &[1000, 5000]);
            vary(rng, &mut flow.repeat_bytes, &[200, 500]);
            vary(rng, &mut flow.early_bytes, &[1000]);
            vary(rng, &mut flow.unsaved_bytes, &[2000, 5000]);
            // On a slow path, such small limits would make catching up look like a stall.
            if self.sites.path(0, 0).latency + self.flush > Duration::from_millis(4) {
                flow.repeat_bytes = flow.repeat_bytes.max(5000);
                flow.window_bytes = flow.window_bytes.max(10_000);
                flow.unsaved_bytes = flow.unsaved_bytes.max(20_000);
            }
            // As in production, a window must fit. Otherwise each request would end in a timeout.
            flow.window_bytes = flow.window_bytes.min(flow.unsaved_bytes / 2);
            flow.repeat_bytes = flow.repeat_bytes.min(flow.window_bytes);
            // It must also fit if the network reorders it.
            flow.early_bytes = flow.early_bytes.max(flow.window_bytes);
        }
        zab
    }

    /// Builds the actor of a process. `incarnation` identifies the process, and `boot_id` the last
    /// boot of its machine.
    pub fn replica(
        &self,
        id: ServerId,
        file: &File,
        incarnation: u64,
        boot_id: u64,
        bug: &Bug,
    ) -> Replica {
        let rng = &mut Rng::new(file.seed);
        let mut zab = keepright_zab::Config {
            // These limits are constants of the program, so all servers have the same.
            flow_control: self
                .protocol(file, &mut Rng::new(self.file_seed))
                .flow_control,
            ..self.protocol(file, rng)
        };
        let mut service = keepright_service::Config {
            boot_id,
            entropy: [incarnation as u8; SECRET_BYTES],
            members: Some(file.members.clone()),
            max_session_timeout_ms: i32::MAX,
            reconfig: self.reconfigures,
            standalone: false,
            extended_types: true,
            container_check_ms: 500,
            enforce_quota: true,
            keeper_operations: true,
            local_sessions: self.local_sessions,
            local_sessions_upgrading: true,

            hooks: bug.service,
            ..keepright_service::Config::new(id, incarnation, self.settings.tick)
        };
        if let Some(adjust) = self.adjust {
            zab = keepright_zab::Config::with_settings(
                file.members.membership().clone(),
                self.settings,
            );
            adjust(&mut zab, &mut service);
            return Replica::new(bug.protocol.actor(zab), service);
        }
        service.read_only_mode = rng.one_in(4);
        service.reads_through_quorum = rng.one_in(4);
        service.hold_connections = !rng.one_in(6);
        vary(rng, &mut service.snap_count, &[5, 30, 100]);
        vary(rng, &mut service.share_interval, &[2]);
        vary(rng, &mut service.max_queued_response_bytes, &[100]);
        if self.sites.tree_bytes > 0 {
            service.snap_count = service.snap_count.min(30);
        }
        if !self.has_sites {
            // Without the transport, messages get lost, and only a later write reveals that. With
            // a smaller window, each loss would stop all writes until a timeout.
            let windows = if self.runs_servers { [1, 2] } else { [4, 8] };
            vary(rng, &mut service.forwarding.window_writes, &windows);
            vary(rng, &mut service.forwarding.burst_writes, &[1, 2]);
        }
        vary(rng, &mut service.job_budget, &[1, 1, 10]);
        if let Some(wait) = &mut zab.leader_transfer_wait {
            vary(rng, wait, &[Duration::from_secs(3)]);
        }
        if rng.one_in(4) {
            zab.priority = Rng::new(file.seed ^ id.0).pick(&[0, 1, 2]);
        }
        Replica::new(bug.protocol.actor(zab), service)
    }
}

/// The configuration file of one server.
#[derive(Clone)]
pub struct File {
    pub members: Members,
    /// Determines the settings in which the servers of an ensemble may differ.
    pub seed: u64,
}

/// Replaces a production limit with a small one in half of the calls.
fn vary<T: Copy>(rng: &mut Rng, limit: &mut T, small: &[T]) {
    if rng.one_in(2) {
        *limit = rng.pick(small);
    }
}

/// Draws voters, observers, and sometimes groups and weights.
pub fn draw_members(rng: &mut Rng, ids: &[ServerId]) -> Members {
    let first = rng.pick(ids);
    let mut groups = vec![Vec::new(); rng.pick(&[0, 0, 0, 0, 0, 1, 2, 3])];
    let mut lines = Vec::new();
    for &id in ids {
        let votes = id == first || !rng.one_in(3);
        if votes || rng.one_in(3) {
            lines.push(line(id, !votes));
        }
        if votes && !groups.is_empty() {
            let index = rng.below(groups.len() as u64) as usize;
            groups[index].push(id.to_string());
            lines.push(format!("weight.{id}={}", rng.pick(&[1, 1, 2])));
        }
    }
    groups.retain(|group| !group.is_empty());
    let groups = (1..).zip(groups);
    lines.extend(groups.map(|(number, group)| format!("group.{number}={}", group.join(":"))));
    parse(lines)
}

/// Returns the list for the file of a server, which must contain that server.
pub fn with_server(members: &Members, id: ServerId, observes: bool) -> Members {
    if members.servers().contains_key(&id) {
        return members.clone();
    }
    let lines = members.lines();
    // A participant would have to be in a group.
    let own = line(id, observes || lines.contains("group."));
    parse([lines.trim().to_owned(), own])
}

/// Returns the `server.N` line of a server.
pub fn line(id: ServerId, observes: bool) -> String {
    let role = if observes { "observer" } else { "participant" };
    format!("server.{id}=host{id}:2888:3888:{role};2181")
}

fn parse(lines: impl IntoIterator<Item = String>) -> Members {
    let text = Vec::from_iter(lines).join("\n");
    Members::parse(&text).expect("the generated lines are valid")
}

pub fn describe_setup(setup: &Setup) -> String {
    format!(
        "the ensemble starts with {}; tickTime {:?}, link timeout {:?}{}",
        describe_members(&setup.initial),
        setup.settings.tick,
        setup.link_timeout,
        setup.sites.describe()
    )
}

pub fn describe_members(members: &Members) -> String {
    let membership = members.membership();
    let mut text = format!("the voters {:?}", membership.voters);
    if !membership.observers.is_empty() {
        text += &format!(" and the observers {:?}", membership.observers);
    }
    for line in members.lines().lines() {
        if line.starts_with("group.") || line.starts_with("weight.") && !line.ends_with("=1") {
            text += &format!(", {line}");
        }
    }
    text
}
