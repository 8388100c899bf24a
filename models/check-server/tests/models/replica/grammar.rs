//! A grammar of member lists. It generates each text together with its meaning, so the
//! specification needs no parser.

use super::random::{Random, some_servers};
use keepright_data::jute::Reconfiguration;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use std::collections::{BTreeMap, BTreeSet};

const HOSTS: &[&str] = &[
    "a",
    "Zk-1.example",
    "10.0.0.1",
    "127.0.0.1",
    "[::1]",
    "[fe80::2]",
];
const WILDCARDS: &[&str] = &["0.0.0.0", "[::]", "[0:0:0:0:0:0:0:0]", "[::ffff:0.0.0.0]"];
const RARE_IDS: &[i128] = &[-1, 0, 1, 2, 10, 255, 256, 257, 300, (1 << 63) - 1, 1 << 63];
const MALFORMED: &[&str] = &[
    "",
    "z;9",
    "z:1;9",
    ":1:2;9",
    "z z:1:2;9",
    "z:0:2;9",
    "z:1:0;9",
    "z:1:2;0",
    "z:65537:2",
    "z:1:x;9",
    "z:1:2:o;9",
    "z:1:2::x;9",
    "[::1:1:2;9",
    "::1:1:2;9",
    "z:1:2|;9",
    "z:1:2;z",
    "z:1:2;:9",
    "z:1:2;7;8;9",
];

/// The reason why a list is invalid.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Flaw {
    Malformed,
    /// ZooKeeper would accept the list, but keepright does not support one of its ids.
    Unsupported,
}

/// The meaning of a `server.N` line.
#[derive(Clone, Default)]
pub struct Line {
    /// The value as a server must write it.
    text: String,
    /// The hosts and ports that no other server may have.
    endpoints: BTreeSet<(&'static str, usize)>,
    has_client: bool,
    pub is_observer: bool,
    /// The hosts and ports for peers.
    peers: Vec<(&'static str, usize)>,
}

/// The meaning of a member list.
#[derive(Clone, Default)]
pub struct List {
    pub servers: BTreeMap<ServerId, Line>,
    pub ids: BTreeMap<ServerId, i128>,
    groups: BTreeMap<usize, ServerSet>,
    weights: BTreeMap<ServerId, i64>,
    /// The first flaw in the text. If there is one, the other fields have no meaning.
    pub flaw: Option<Flaw>,
}

/// Generates the value of a valid `server.N` line.
pub fn line(random: &mut Random) -> (String, Line) {
    let mut line = Line::default();
    let mut written = Vec::new();
    let mut unique = Vec::new();
    for _ in 0..random.mostly(1, 4, &[2, 3]) {
        let hosts = random.mostly(HOSTS, 40, &[WILDCARDS]);
        let host = random.pick(hosts);
        let ports = [port(random), port(random)];
        line.peers.push((host, ports[0]));
        line.endpoints.extend(ports.map(|port| (host, port)));
        let address = format!("{host}:{}:{}", ports[0], ports[1]);
        written.extend(vec![address.clone(); random.mostly(1, 10, &[2])]);
        unique.extend((!unique.contains(&address)).then_some(address));
    }
    line.is_observer = random.one_in(5);
    let roles = [
        [":participant", ":Participant", "", ":"],
        [":observer", ":OBSERVER", ":Observer", ":observer:"],
    ];
    let roles = roles[usize::from(line.is_observer)];
    let position = random.below(written.len());
    written[position] += random.pick(&roles);
    let mut text = written.join(random.pick(&["|", " | "]));
    line.text = unique.join("|") + roles[0];
    let separators: &[&str] = random.mostly(&[";"][..], 4, &[&[], &[";", ";"], &[";;"]]);
    line.has_client = !separators.is_empty();
    for separator in separators {
        let hosts = random.pick(&[HOSTS, WILDCARDS, &WILDCARDS[..1]]);
        let host = random.pick(hosts);
        let port = port(random);
        line.endpoints.insert((host, port));
        line.text += &format!("{separator}{host}:{port}");
        text += &separator.replace(';', random.pick(&[";", " ; "]));
        text += &format!("{host}:{port}").replacen("0.0.0.0:", "", random.below(2));
    }
    line.endpoints.retain(|(host, _)| HOSTS.contains(host));
    (text + random.mostly("", 5, &[";", " "]), line)
}

fn port(random: &mut Random) -> usize {
    random.pick(&[1, 2, 3, 4, 5, 6, 7, 8, 9, 2181, 2888, 3888, 32768, 65535])
}

impl List {
    /// Generates a complete list, which is often valid.
    pub fn generate(random: &mut Random) -> (String, Self) {
        let mut list = Self::default();
        let mut items = Vec::new();
        let mut ids = Vec::from_iter(some_servers(random, 55).iter().map(|id| i128::from(id.0)));
        ids.sort_by_cached_key(|_| random.below(8));
        for id in &mut ids {
            *id = random.mostly(*id, 20, RARE_IDS);
            let (text, server, line) = list.server(random, *id);
            list.require(!list.servers.contains_key(&server));
            list.servers.insert(server, line);
            items.push(text);
        }
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        let has_groups = random.one_in(3);
        for id in ids.iter().filter(|_| has_groups) {
            for _ in 0..random.mostly(1, 15, &[0, 2]) {
                let group = groups.entry(random.pick(&[0, 2, 2, 10, 258])).or_default();
                group.push(random.mostly(*id, 40, RARE_IDS));
            }
        }
        for (group, ids) in groups {
            for id in &ids {
                let server = list.id(*id);
                list.require(!list.is_grouped(server));
                list.groups.entry(group).or_default().insert(server);
            }
            let ids =
                Vec::from_iter(ids.iter().map(i128::to_string)).join(random.pick(&[":", " : "]));
            items.push(format!("group.{group}={ids}{}", random.pick(&["", ":"])));
        }
        for id in ids {
            if random.one_in(if has_groups { 2 } else { 100 }) {
                let id = random.mostly(id, 20, RARE_IDS);
                let small = random.below(4) as i64;
                let weight = random.mostly(small, 6, &[-1, 256, (1 << 32) - 1, 1 << 32]);
                list.require(u32::try_from(weight).is_ok());
                let server = list.id(id);
                list.weights.insert(server, weight);
                let forms = [format!("{weight}"), format!("{weight:#x}")];
                items.push(format!("weight.{id} = {}", forms[random.below(2)]));
            }
        }
        items.push(list.nonsense(random, &["server.1", "color=red", "group.x=1", "group.1=x"]));
        items.push(
            random
                .pick(&["", "version=100000002", "version=0000000100000002"])
                .into(),
        );
        (
            items.join(random.pick(&[",", "\n", " , ", "\r\n", ",,"])),
            list.finish(),
        )
    }

    /// Generates a list without a flaw.
    pub fn valid(random: &mut Random) -> Self {
        let mut all = std::iter::repeat_with(|| Self::generate(random).1).take(1000);
        all.find(|list| list.flaw.is_none())
            .expect("many lists are valid")
    }

    /// Generates a request to change this list, and returns it with the requested list.
    pub fn request(&self, random: &mut Random) -> (Reconfiguration, Self) {
        let mut next = self.clone();
        let mut leaving = Vec::new();
        let mut joining = Vec::new();
        next.require(self.groups.is_empty());
        for id in some_servers(random, 15).iter() {
            let id = random.mostly(id.0.into(), 15, RARE_IDS);
            let server = next.id(id);
            next.servers.remove(&server);
            leaving.push(id.to_string());
        }
        leaving.push(next.nonsense(random, &["x", "server.1", "1 2"]));
        for id in some_servers(random, 20).iter() {
            let id = random.mostly(id.0.into(), 10, RARE_IDS);
            let (text, server, line) = next.server(random, id);
            next.servers.remove(&server);
            let is_apart = |other: &Line| other.endpoints.is_disjoint(&line.endpoints);
            next.require(line.has_client && next.servers.values().all(is_apart));
            next.servers.insert(server, line);
            joining.push(text);
        }
        joining.push(next.nonsense(random, &["weight.1=2", "1=z:1:2;9", "version=0"]));
        let complete = random.one_in(3).then(|| Self::generate(random));
        let (members, next) = complete.unwrap_or((String::new(), next.finish()));
        let [leaving, joining] = [leaving, joining].map(|it| it.join(random.pick(&[",", " , "])));
        (
            Reconfiguration {
                joining,
                leaving,
                members,
                version: -1,
            },
            next,
        )
    }

    /// Returns the lines as a server must write them, without the version.
    pub fn text(&self) -> String {
        let servers = BTreeMap::from_iter(self.servers.iter().map(|(id, it)| (self.ids[id], it)));
        let servers = servers
            .iter()
            .map(|(id, it)| format!("server.{id}={}\n", it.text));
        let groups = self.groups.iter().map(|(group, all)| {
            let ids = Vec::from_iter(all.iter().map(|id| self.ids[&id].to_string()));
            format!("group.{group}={}\n", ids.join(":"))
        });
        let weight = |(id, weight)| format!("weight.{}={weight}\n", self.ids[id]);
        servers
            .chain(groups)
            .chain(self.weights.iter().map(weight))
            .collect()
    }

    pub fn addresses(&self) -> impl Iterator<Item = (ServerId, String)> {
        self.servers.iter().map(|(id, it)| (*id, it.text.clone()))
    }

    /// Returns whether a peer address is a wildcard, although the servers need several machines.
    pub fn has_ambiguous_wildcard(&self) -> bool {
        let servers = self.servers.iter();
        let peers =
            servers.flat_map(|(id, line)| line.peers.iter().map(move |it| (id, it.0, it.1)));
        let is_remote = |host| HOSTS.contains(&host) && !matches!(host, "127.0.0.1" | "[::1]");
        let mut wildcards = peers
            .clone()
            .filter(|(_, host, _)| WILDCARDS.contains(host));
        wildcards.any(|(own, _, taken)| {
            peers
                .clone()
                .any(|(id, host, port)| is_remote(host) || id != own && port == taken)
        })
    }

    pub fn voters(&self) -> ServerSet {
        let all = self.servers.keys().copied();
        all.filter(|id| self.weight(*id) > 0).collect()
    }

    pub fn observers(&self) -> ServerSet {
        let all = self.servers.keys().copied();
        all.filter(|id| self.servers[id].is_observer).collect()
    }

    /// Returns whether `servers` have most of the weight in most of the groups that have any.
    pub fn is_quorum(&self, servers: ServerSet) -> bool {
        let sum = |all: &ServerSet| all.iter().map(|id| self.weight(id)).sum::<i64>();
        let single = self.groups.is_empty().then(|| self.voters());
        let groups = self.groups.values().chain(&single).filter(|it| sum(it) > 0);
        let is_won = |group: &&ServerSet| 2 * sum(&group.intersection(&servers)) > sum(group);
        2 * groups.clone().filter(is_won).count() > groups.count()
    }

    fn weight(&self, id: ServerId) -> i64 {
        let participates = self.servers.get(&id).is_some_and(|it| !it.is_observer);
        i64::from(participates) * self.weights.get(&id).unwrap_or(&1)
    }

    fn server(&mut self, random: &mut Random, id: i128) -> (String, ServerId, Line) {
        let server = self.id(id);
        let (valid, line) = line(random);
        let value = random.mostly(&*valid, 30, MALFORMED);
        self.require(value == valid);
        let equals = random.pick(&["=", " = "]);
        (format!("server.{id}{equals}{value}"), server, line)
    }

    fn id(&mut self, id: i128) -> ServerId {
        self.require(id < 1 << 63);
        let server = ServerId(id as u64);
        self.ids.insert(server, id);
        self.require_support(id >= 0);
        server
    }

    /// Usually returns an empty item, and otherwise one of the malformed items in `all`.
    fn nonsense(&mut self, random: &mut Random, all: &[&str]) -> String {
        let text = random.mostly("", 40, all);
        self.require(text.is_empty());
        text.into()
    }

    fn finish(mut self) -> Self {
        let is_plain = self.groups.is_empty() && self.weights.is_empty();
        let fits = |id: &ServerId| match self.servers.get(id) {
            Some(line) => is_plain || line.is_observer || self.is_grouped(*id),
            None => is_plain,
        };
        self.require(self.ids.keys().all(fits) && !self.voters().is_empty());
        self
    }

    fn is_grouped(&self, id: ServerId) -> bool {
        self.groups.values().any(|group| group.contains(id))
    }

    fn require(&mut self, holds: bool) {
        self.flaw = self.flaw.or((!holds).then_some(Flaw::Malformed));
    }

    fn require_support(&mut self, holds: bool) {
        self.flaw = self.flaw.or((!holds).then_some(Flaw::Unsupported));
    }
}
