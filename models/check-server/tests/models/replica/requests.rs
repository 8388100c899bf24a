//! The specification of member lists and of the leader's responses to an operator.

use super::bench::{Bench, ME, Outcome};
use super::grammar::{self, Flaw, List};
use super::random::{Random, some_servers};
use keepright_data::jute::{Request, Response};
use keepright_data::members::{Draft, Members};
use keepright_data::znode::ErrorCode::{
    self, BadArguments, BadVersion, NewConfigNoQuorum, NoAuth, ReconfigDisabled,
    ReconfigInProgress, Unimplemented,
};
use keepright_data::znode::{Acl, AuthId, CONFIG, Perms, TxnBody};
use keepright_service::Service;
use keepright_types::quorum::ServerSet;
use keepright_types::{Epoch, ServerId, Zxid};

/// Checks the lines, the roles, all quorums and the version of a parsed list.
pub fn check_list(random: &mut Random) -> Outcome {
    let (text, list) = List::generate(random);
    let parsed = Members::parse(&text);
    let is_bound = parsed.as_ref().err().map(|error| error.is_bound);
    let expected = list.flaw.map(|flaw| flaw == Flaw::Unsupported);
    same!(is_bound, expected, "the kind of error for {text:?}");
    let Ok(parsed) = parsed else { return Ok(()) };
    let found = parsed.membership();
    same!(parsed.lines(), list.text(), "the lines of {text:?}");
    same!(found.voters, list.voters(), "the voters of {text:?}");
    same!(
        found.observers,
        list.observers(),
        "the observers of {text:?}"
    );
    for bits in 0..1 << list.servers.len() {
        let all = list.servers.keys().enumerate();
        let set = all
            .filter_map(|(at, id)| (bits >> at & 1 == 1).then_some(*id))
            .collect();
        same!(
            found.is_quorum(&set),
            list.is_quorum(set.clone()),
            "the quorum {set:?} of {text:?}"
        );
    }
    let zxid = Zxid(u64::MAX >> random.below(64));
    let texts = [parsed.shown_at(zxid), parsed.proposed_at(zxid).to_string()];
    let versions = texts
        .each_ref()
        .map(|it| Members::parse(it).map(|it| it.version()));
    same!(
        versions,
        [Ok(None), Ok(Some(zxid))],
        "the versions of {texts:?}"
    );
    check_draft(&list)
}

/// Checks the queries with which a server finds its own line in a configuration file.
fn check_draft(list: &List) -> Outcome {
    let text = list.text();
    let mut draft = Draft::default();
    for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
        same!(
            (Draft::knows(key), draft.on_line(key, value)),
            (true, Ok(())),
            "{key}"
        );
    }
    let lowest = list.ids.values().min().map(|id| *id as u64);
    let found = (
        draft.servers().keys().next().map(|id| id.0),
        draft.has_groups(),
    );
    same!(
        found,
        (lowest, text.contains("group.")),
        "the lowest id and the groups of {text:?}"
    );
    for id in [0, 1, 2, 255, 256, 257] {
        let peer = draft
            .servers()
            .get(&ServerId(id))
            .map(|it| format!("server.{id}={}:", it.peer()));
        let expected = text.contains(&format!("server.{id}=")).then_some(true);
        same!(
            peer.map(|it| text.contains(&it)),
            expected,
            "the line of {id} in {text:?}"
        );
    }
    Ok(())
}

/// Checks that a line with stray characters is rejected, or can be read again after it is stored.
pub fn check_typing_errors(random: &mut Random) -> Outcome {
    let generated = grammar::line(random).0;
    let mut text = random.pick(&[&*generated, "[a]:1:2;[a]:3"]).to_owned();
    for _ in 0..=random.below(2) {
        let at = random.below(text.len());
        let stray = random.pick(&["", "[", "]", ":", ";", "|", "=", ",", " ", "\n", "0"]);
        text.replace_range(at..at + random.below(2), stray);
    }
    let before = Members::parse("server.1=z:1:2").map_err(|it| it.to_string())?;
    if let Ok(next) = before.change(&[], &[&format!("server.2={text}")]) {
        let read = Members::parse(&next.lines()).map(|read| read == next);
        same!(
            read,
            Ok(true),
            "whether the accepted line {text:?} can be read again"
        );
    }
    Ok(())
}

/// Checks the result of a reconfiguration, and the number of ticks for which it waits.
pub fn check_reconfiguration(random: &mut Random) -> Outcome {
    let (mut bench, now, rights) = leader(random);
    let is_permitted = rights.is_superuser || rights.may_write_config;
    let (mut request, next) = now.request(random);
    let before = bench.shown();
    let version = before.1.0 as i64;
    let similar = version + random.pick(&[1, -1, 1 << 32, -1 << 32]);
    request.version = random.mostly(-1, 4, &[version, version, version, similar, similar, 0, -2]);
    let config = &bench.config;
    let status = bench.log.status.clone();
    let error = first_error(&[
        (!config.reconfig, ReconfigDisabled),
        (config.members.is_none(), Unimplemented),
        (status.is_changing, ReconfigInProgress),
        (![-1, version].contains(&request.version), BadVersion),
        (
            next.flaw == Some(Flaw::Unsupported) && !is_permitted,
            NoAuth,
        ),
        (next.flaw.is_some(), BadArguments),
        (config.standalone && next.voters().len() < 2, BadArguments),
        (next.has_ambiguous_wildcard(), BadArguments),
    ]);
    let context = format!("{request:?} on {:?}", before.0);
    let quorums = |all: ServerSet| {
        [all.clone(), all.difference(&ServerSet::of(ME))].map(|it| next.is_quorum(it))
    };
    bench.request(Request::Reconfig(request));
    for ticks in 0.. {
        let status = bench.log.status.clone();
        let has_probe = error.is_none() && is_permitted;
        let mut ready = status.synchronized.difference(&status.catching_up);
        if has_probe {
            ready = ready.difference(&bench.log.behind);
        }
        let running = status.synchronized.union(&status.catching_up);
        let awaited = running.union(&next.voters().difference(&now.voters()));
        let is_possible = next.is_quorum(running.clone());
        if has_probe && ticks < 2 && is_possible && quorums(ready.clone()) != quorums(awaited) {
            same!(
                bench.response(),
                None,
                "{context} with {status:?} at tick {ticks}"
            );
            if random.one_in(2) {
                change_status(random, &mut bench);
            }
            bench.step(Service::on_session_timeout);
            continue;
        }
        let is_ready = is_possible && quorums(ready) == quorums(running);
        let late = first_error(&[(!is_ready, NewConfigNoQuorum), (!is_permitted, NoAuth)]);
        let zxid = bench.log.history.last_zxid().0;
        let text = || Ok(format!("{}version={zxid:016x}", next.text()));
        let expected = error.or(late).map_or_else(text, Err);
        let as_text = |response| match response {
            Response::Data(data, _) => String::from_utf8_lossy(&data).into(),
            other => format!("{other:?}"),
        };
        let found = bench.response().map(|result| result.map(as_text));
        same!(
            found,
            Some(expected.clone()),
            "{context} with {status:?} at tick {ticks}"
        );
        same!(
            bench.shown().0,
            expected.unwrap_or(before.0),
            "the list after {context}"
        );
        break;
    }
    Ok(())
}

/// Checks the result of a leadership transfer, and which servers yield.
pub fn check_transfer(random: &mut Random) -> Outcome {
    let (mut bench, now, rights) = leader(random);
    let to = (!random.one_in(3)).then(|| ServerId(random.below(7) as u64));
    let status = bench.log.status.clone();
    let followers = now.voters().difference(&ServerSet::of(ME));
    let candidates = to.map_or(followers.clone(), ServerSet::of);
    let error = first_error(&[
        (bench.config.members.is_none(), Unimplemented),
        (!rights.is_superuser, NoAuth),
        (status.is_changing, ReconfigInProgress),
        (!candidates.difference(&followers).is_empty(), BadArguments),
        (
            candidates.intersection(&status.synchronized).is_empty(),
            NewConfigNoQuorum,
        ),
    ]);
    bench.request(Request::MoveLeader { to });
    let response = bench.response().map(Result::err);
    let found = (
        response,
        bench.service.take_committed_transfer().map(|it| it.to),
    );
    let expected = (Some(error), error.is_none().then_some(to));
    let text = now.text();
    same!(
        found,
        expected,
        "a transfer to {to:?} in {text:?} with {status:?}"
    );
    Ok(())
}

/// The rights of a generated client.
struct Rights {
    is_superuser: bool,
    /// Whether the ACL of `/zookeeper/config` gives it the WRITE permission.
    may_write_config: bool,
}

/// Generates a leader with a client. Also returns its list, and the rights of the client.
fn leader(random: &mut Random) -> (Bench, List, Rights) {
    let mut list = List::valid(random);
    let mut bench = Bench::new(random.mostly(&*list.text(), 40, &[""]));
    bench.log.epoch = Epoch(random.mostly(1, 4, &[0xab, 0x1000_0000]));
    (bench.config.reconfig, bench.config.standalone) = (!random.one_in(30), random.one_in(2));
    if random.one_in(2) {
        list = List::valid(random);
        bench.log.append_list(&list.text(), 16);
        let active = keepright_data::members::Members::parse(&list.text());
        bench.log.status.unlisted = active.ok().map(|it| it.membership().clone());
    }
    let perms = Perms(random.below(32) as i32);
    let who = AuthId::digest(b"a:b");
    let is_named = !random.one_in(4);
    let is_superuser = random.one_in(2);
    let ids = [
        is_named.then(|| who.clone()),
        is_superuser.then(AuthId::superuser),
    ];
    let path = CONFIG.into();
    let acl = [Acl { perms, who }].into();
    let version = 1;
    bench
        .log
        .append(TxnBody::SetAcl { path, acl, version }, None);
    bench.elect(ME);
    bench.connect(ids.into_iter().flatten().collect());
    change_status(random, &mut bench);
    bench.log.status.is_changing = random.one_in(20);
    let rights = Rights {
        is_superuser,
        may_write_config: is_named && perms.intersects(Perms::WRITE),
    };
    (bench, list, rights)
}

fn change_status(random: &mut Random, Bench { log, .. }: &mut Bench) {
    log.status.synchronized = some_servers(random, 75).union(&ServerSet::of(ME));
    log.status.catching_up = some_servers(random, 10);
    log.behind = some_servers(random, 10).intersection(&log.status.synchronized);
}

fn first_error(rules: &[(bool, ErrorCode)]) -> Option<ErrorCode> {
    rules
        .iter()
        .find_map(|(applies, error)| applies.then_some(*error))
}
