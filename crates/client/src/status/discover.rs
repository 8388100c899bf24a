//! Finds all members of an ensemble, starting from the addresses that the user gave.

use super::parse::{Member, Origin, parse_members, parse_server_id};
use super::query::{QueryOptions, four_letter_command, measure_lag, query, query_all};
use super::report::{EnsembleStatus, Role, ServerStatus, leader};
use crate::Session;
use crate::requests::get_data;
use futures_util::future::join_all;
use keepright_data::jute::Response;
use keepright_data::members::{Endpoint, PortKind};
use keepright_data::znode;
use keepright_types::ServerId;
use keepright_types::quorum::ServerSet;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use tokio::runtime::Runtime;

/// A server that the user named, and what it reports about its ensemble.
struct Seed {
    address: Endpoint,
    /// The response to `conf`, or the data of `/zookeeper/config`. It is `None` if the server did
    /// not respond.
    config: Option<String>,
    id: Option<u64>,
}

/// Returns the status of the ensemble to which the servers at `addresses` belong.
///
/// This function blocks. Do not call it from asynchronous code.
///
/// # Errors
///
/// Returns an error if the I/O runtime cannot be created. An unreachable server is not an error.
pub fn discover(addresses: &[Endpoint], options: &QueryOptions) -> io::Result<EnsembleStatus> {
    let runtime = crate::runtime()?;
    let mut seeds = query_seeds(&runtime, addresses, options);
    let lists = seeds.iter().map(|seed| seed.members(options));
    let members = lists.max_by_key(Vec::len).unwrap_or_default();
    let mut servers = runtime.block_on(query_members(&seeds, members.clone(), options));
    if let [seed] = &seeds[..] {
        let searches = servers.iter().map(|it| seed.find_published(it, options));
        let published = runtime.block_on(join_all(searches));
        seeds.extend(published.into_iter().flatten());
        if seeds.len() > 1 {
            servers = runtime.block_on(query_members(&seeds, members.clone(), options));
        }
    }
    // A server that is joining, or that has missed a reconfiguration, reports the list in its own
    // files. Only the leader's list is known to be current.
    let leader = leader(&servers).and_then(|leader| leader.address.clone());
    if let Some(leader) = query_seeds(&runtime, leader.as_slice(), options).pop() {
        let current = leader.members(options);
        let ids = |list: &[Member]| BTreeSet::from_iter(list.iter().map(|member| member.id));
        if !current.is_empty() && ids(&current) != ids(&members) {
            servers = runtime.block_on(query_members(&seeds, current, options));
        }
    }
    Ok(EnsembleStatus::new(servers))
}

/// Asks each server for its id and its member list.
fn query_seeds(runtime: &Runtime, addresses: &[Endpoint], options: &QueryOptions) -> Vec<Seed> {
    let queries = addresses.iter().map(|at| Seed::query(at, options));
    let mut seeds = runtime.block_on(join_all(queries));
    for seed in &mut seeds {
        if let Some(conf) = &seed.config
            && !conf.contains("serverId=")
        {
            seed.read_config_znode(options);
        }
    }
    seeds
}

impl Seed {
    async fn query(address: &Endpoint, options: &QueryOptions) -> Self {
        let config = four_letter_command(address, "conf", options).await.ok();
        Self {
            address: address.clone(),
            id: config.as_deref().and_then(parse_server_id),
            config,
        }
    }

    /// Looks for an unreachable member beside this local seed. The names of containers do not
    /// resolve on their host, where Compose files usually publish consecutive ports.
    async fn find_published(&self, member: &ServerStatus, options: &QueryOptions) -> Option<Self> {
        let is_local = |at: &Endpoint| {
            at.host == "localhost" || at.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        };
        if member.role != Role::NoResponse
            || !is_local(&self.address)
            || is_local(member.address.as_ref()?)
        {
            return None;
        }
        let port = i128::from(self.address.port) + i128::from(member.id?) - i128::from(self.id?);
        let address = Endpoint {
            host: self.address.host.clone(),
            port: port.try_into().ok()?,
        };
        let found = Self::query(&address, options).await;
        (found.id == member.id && found.listed() == self.listed()).then_some(found)
    }

    /// Returns the member list in a form that does not depend on the address of this seed.
    fn listed(&self) -> Option<Vec<Member>> {
        Some(parse_members(self.config.as_deref()?, PortKind::Plain, 0))
    }

    /// Reads the membership through a session, because ZooKeeper runs `conf` only if it is
    /// whitelisted. Any client may read `/zookeeper/config`, and the session id contains the id of
    /// the server.
    fn read_config_znode(&mut self, options: &QueryOptions) {
        let servers = std::slice::from_ref(&self.address);
        let connector = options.connector.clone();
        let Ok(session) = Session::open(servers, connector, options.timeout, Box::new(drop)) else {
            return;
        };
        if let Ok(Response::Data(config, _)) = session.call(get_data(znode::CONFIG)) {
            self.config = Some(String::from_utf8_lossy(&config).into_owned());
            self.id = session.server_id().and_then(|byte| self.id_from_byte(byte));
        }
        session.close();
    }

    /// Returns the id of the server whose session ids start with `byte`, unless that is ambiguous.
    /// ZooKeeper always uses the lowest byte of the id, even if two servers share it.
    fn id_from_byte(&self, byte: u8) -> Option<u64> {
        let members = parse_members(self.config.as_deref()?, PortKind::Plain, self.address.port);
        let all = ServerSet::from_iter(members.iter().map(|member| ServerId(member.id)));
        let fits = |id: &u64| *id as u8 == byte || all.session_prefix(ServerId(*id)) == byte;
        match Vec::from_iter(members.iter().map(|member| member.id).filter(fits))[..] {
            [] => Some(byte.into()),
            [id] => Some(id),
            _ => None,
        }
    }

    fn members(&self, options: &QueryOptions) -> Vec<Member> {
        let text = self.config.as_deref().unwrap_or("");
        let mut members = parse_members(text, PortKind::Plain, self.address.port);
        if options.connector.uses_tls() {
            let listed = parse_members(text, PortKind::Secure, self.address.port);
            for (member, mut secure) in members.iter_mut().zip(listed) {
                // If the line has no TLS port, assume the seed's port on the host for plaintext
                // clients.
                if secure.origin == Origin::Guessed {
                    secure.address.host.clone_from(&member.address.host);
                }
                *member = secure;
            }
        }
        members
    }
}

/// Queries the members, and every seed that is not one of them.
async fn query_members(
    seeds: &[Seed],
    mut members: Vec<Member>,
    options: &QueryOptions,
) -> Vec<ServerStatus> {
    let has_list = !members.is_empty();
    let mut non_members = Vec::new();
    let mut first_seeds = BTreeMap::new();
    let mut duplicates = Vec::new();
    for seed in seeds {
        let member = members.iter_mut().find(|member| {
            Some(member.id) == seed.id || (seed.id.is_none() && member.address == seed.address)
        });
        let Some(member) = member else {
            non_members.push(seed);
            continue;
        };
        if let Some(first) = first_seeds.get(&member.id) {
            duplicates.push((member.id, *first, seed));
        } else {
            first_seeds.insert(member.id, seed);
            // Prefer the address that the user gave over the one in the configuration.
            member.address = seed.address.clone();
            member.origin = Origin::Named;
        }
    }
    let mut servers = query_all(members, options).await;
    // One server can have several addresses, so only a difference shows that there are two servers.
    for (id, first, seed) in duplicates {
        let mut server = query(&seed.address, options).await;
        server.id = Some(id);
        let state = |it: &ServerStatus| (it.id, it.role, it.epoch, it.ensemble.clone());
        let has_same_state = servers.iter().any(|it| state(it) == state(&server));
        if !has_same_state || first.listed() != seed.listed() {
            server.note = Some(format!("another server at {} has this id", first.address));
            servers.push(server);
        }
    }
    for Seed { address, id, .. } in non_members {
        let mut server = query(address, options).await;
        // A server without a known id may be a member under another address.
        if has_list && id.is_some() {
            server.mark_as_non_member();
        }
        server.id = id.or(server.id);
        servers.push(server);
    }
    if !has_list {
        report_omitted_members(&mut servers);
    }
    measure_lag(&mut servers, options).await;
    servers
}

/// Reports the members that the user may not have named, if no server has revealed its list.
fn report_omitted_members(servers: &mut Vec<ServerStatus>) {
    const HINT: &str = "name all servers, or add conf to 4lw.commands.whitelist";
    let peers = servers.iter().flat_map(|it| &it.links).map(|it| it.peer);
    let omitted = peers.filter(|peer| servers.iter().all(|it| it.id != Some(*peer)));
    let omitted = BTreeSet::from_iter(omitted);
    servers.extend(omitted.into_iter().map(|id| ServerStatus {
        id: Some(id),
        note: Some(format!("its client address is unknown; {HINT}")),
        ..ServerStatus::default()
    }));
    let is_alone = servers.len() == 1;
    let is_member = |it: &&mut ServerStatus| it.role.serves() && it.role != Role::Standalone;
    for server in servers.iter_mut().filter(is_member) {
        // Only `quor` has the id and all links. ZooKeeper 3.4 has no way to reveal its members.
        let hint = match &server.version {
            Some(version) if version.starts_with("keepright") && server.id.is_none() => {
                "add conf or quor to 4lw.commands.whitelist"
            }
            _ if is_alone => HINT,
            _ => continue,
        };
        server.note = Some(format!("the other members are unknown; {hint}"));
    }
}
