//! Checks many watches at once, by comparison with a server that has not been interrupted.

use super::Verdict;
use crate::service::alone::{Alone, connection, new_session, outputs_to};
use keepright_data::jute::{
    CreateMode, EventType, KeeperList, KeeperRead, Kinds, Request, SetWatches,
};
use keepright_data::znode;
use keepright_data::znode::{Acl, AuthId, Perms};
use keepright_server_models::service::oracle::LONG_LISTING;
use keepright_server_models::service::script::Access;
use keepright_server_models::service::script::Op::{
    self, Children, Create, Delete, Exists, Set, Watch,
};
use keepright_server_models::service::script::WatchKind::{Persistent, Recursive};
use keepright_service::{ClientInput, ClientOutput};
use keepright_types::Zxid;

const PRESENT: [&str; 5] = ["/a", "/a/b", "/a/c", "/a/c/d", "/z"];
const ABSENT: [&str; 3] = ["/a/n", "/a/c/n", "/a/c/d/n"];

/// Creates the znodes. Sessions are local, so that a watcher causes no transaction.
fn prepare(alone: &mut Alone) -> Verdict {
    alone.config.local_sessions = true;
    alone.commit(&PRESENT.map(|path| Create(path, CreateMode::Persistent)))
}

/// Checks that setWatches restores several watches of each kind, also on a znode that the client
/// may no longer read.
pub fn check_restoration(mut alone: Alone) -> Verdict {
    prepare(&mut alone)?;
    alone.open_unprivileged(0);
    let mut restored = alone.clone();
    let all = || PRESENT.map(str::to_owned).to_vec();
    for op in PRESENT
        .into_iter()
        .flat_map(kinds)
        .chain(ABSENT.map(|path| Exists(path, true)))
    {
        alone.send(0, &op.request(0));
    }
    let watches = SetWatches {
        relative_zxid: alone.service.applied(),
        data: all(),
        exists: ABSENT.map(str::to_owned).to_vec(),
        children: all(),
        persistent: all(),
        recursive: all(),
    };
    restored.commit(&[Op::Permit("/a/c", Access::Restricted)])?;
    restored.send(0, &Request::SetWatches(watches));
    ensure!(
        restored.service.watches() == alone.service.watches(),
        "does not restore all watches"
    );
    Ok(())
}

/// Checks the events of setWatches for each zxid of the history, and for extreme values. The
/// protocol's zxids are signed, and a client that has seen nothing may send -1.
pub fn check_relative_zxids(mut alone: Alone) -> Verdict {
    prepare(&mut alone)?;
    alone.open_unprivileged(0);
    let history = alone.copy.history.entries().iter();
    let zxids = history.map(|entry| entry.zxid.0 as i64);
    for seen in zxids.chain([i64::MIN, -1, 0, i64::MAX]) {
        for path in PRESENT {
            let request = Request::SetWatches(SetWatches {
                relative_zxid: Zxid(seen as u64),
                data: vec![path.to_owned()],
                exists: Vec::new(),
                children: vec![path.to_owned()],
                persistent: Vec::new(),
                recursive: Vec::new(),
            });
            let effects = alone.clone().send(0, &request);
            let node = alone.service.tree().node(path).ok_or("loses a znode")?;
            for (kind, changed) in [
                (EventType::DataChanged, node.mzxid),
                (EventType::ChildrenChanged, node.pzxid),
            ] {
                let events = outputs_to(connection(0), &effects)
                    .flat_map(|it| it.clone().into_messages())
.filter(|it| matches!(it, ClientOutput::Events(one) if one.as_slice()[0].kind == kind))
                    .count();
                ensure!(
                    events == usize::from(changed.0 as i64 > seen),
                    "sends {events} {kind:?} events for {path} to a client that has seen {seen}"
                );
            }
        }
    }
    Ok(())
}

/// Checks each kind of watch and change with each set of permissions. Only the permission to read
/// decides whether a client gets its events.
pub fn check_permissions(mut alone: Alone) -> Verdict {
    prepare(&mut alone)?;
    alone.open_unprivileged(0);
    alone.open(1, &new_session())?;
    for (_, watch) in ["/a", "/a/b"].into_iter().flat_map(watches_on) {
        for change in [Set("/a/b", -1), Delete("/a/b", -1)] {
            let outputs = |perms| {
                let mut alone = alone.clone();
                alone.send(0, &watch);
                for path in ["/a", "/a/b"].map(str::to_owned) {
                    let who = AuthId::new("world", "anyone");
                    let acl = vec![Acl { perms, who }];
                    let version = -1;
                    alone.send(1, &Request::SetAcl { path, acl, version });
                }
                let effects = alone.send(1, &change.request(0));
                Vec::from_iter(outputs_to(connection(0), &effects).cloned())
            };
            let all = outputs(Perms::ALL);
            for perms in (0..Perms::ALL.0).map(Perms) {
                let found = outputs(perms);
                let may_read = perms.0 & Perms::READ.0 != 0;
                ensure!(
                    found == if may_read { &all[..] } else { &[] },
                    "sends {found:?} for {watch:?} after {change:?} to a client with {perms:?}"
                );
            }
        }
    }
    Ok(())
}

/// Checks that a read sets the same watch whether its response is small or large, and whether or
/// not it has waited for a write.
pub fn check_large_listings(mut small: Alone) -> Verdict {
    prepare(&mut small)?;
    small.open_unprivileged(0);
    let mut large = small.clone();
    let create = Create("/a/n", CreateMode::PersistentSequential).request(0);
    large.send(0, &Request::Multi(vec![create; LONG_LISTING]));
    let lists = [
        KeeperList::Filtered(Kinds::All),
        KeeperList::Recursive { limit: u32::MAX },
    ];
    let lists = lists.map(|list| {
        Request::KeeperRead(KeeperRead {
            path: "/a".into(),
            watch: true,
            list,
        })
    });
    let reads = watches_on("/a")
        .into_iter()
        .map(|(_, read)| read)
        .chain(lists);
    for read in reads.flat_map(|read| [Request::MultiRead(vec![read.clone()]), read]) {
        for first in [Request::Ping, Set("/z", -1).request(0)] {
            let [expected, found] = [small.clone(), large.clone()].map(|mut alone| {
                alone.run(&|service, env| {
                    for (xid, request) in (1..).zip([first.clone(), read.clone()]) {
                        service.on_client(
                            env,
                            connection(0),
                            ClientInput::Request { xid, request },
                        );
                    }
                });
                alone.service.watches().clone()
            });
            ensure!(
                found == expected,
                "sets another watch for {read:?} if its response is large"
            );
        }
    }
    Ok(())
}

/// Checks each pair of watches of two clients. The first client gets the same events as if it were
/// alone, also after the other watch has fired or its session has ended.
pub fn check_independence(mut alone: Alone) -> Verdict {
    prepare(&mut alone)?;
    (0..3).for_each(|number| alone.open_unprivileged(number));
    let events = |mut alone: Alone| {
        let effects = [Set("/a/c/d", -1), Set("/a/c", -1), Delete("/a/c/d", -1)]
            .map(|op| alone.send(2, &op.request(0)));
        effects.map(|all| Vec::from_iter(outputs_to(connection(0), &all).cloned()))
    };
    for (_, own) in watches_on("/a/c") {
        for (_, other) in ["/a", "/a/c"].into_iter().flat_map(watches_on) {
            for op in [Op::Close, Set("/a", -1), Delete("/a/b", -1)] {
                let mut single = alone.clone();
                single.send(0, &own);
                let mut both = single.clone();
                both.send(1, &other);
                single.send(1, &op.request(0));
                both.send(1, &op.request(0));
                ensure!(
                    events(both) == events(single),
                    "changes the events of {own:?} after another client's {other:?} and {op:?}"
                );
            }
        }
    }
    Ok(())
}

/// Checks each pair of a last change before a snapshot and a change that the snapshot skips. A
/// connection gets the events that it would have got anyway, or closes if they are uncertain.
pub fn check_snapshots(mut alone: Alone) -> Verdict {
    prepare(&mut alone)?;
    let mut changes = PRESENT.map(|path| Set(path, -1)).to_vec();
    changes.extend(ABSENT.map(|path| Create(path, CreateMode::PersistentSequential)));
    changes.extend([Create("/a/n", CreateMode::Persistent), Delete("/a/b", -1)]);
    let watches = Vec::from_iter(PRESENT.into_iter().chain(ABSENT).flat_map(watches_on));
    for &seen in &changes {
        let mut before = alone.clone();
        before.commit(&[seen])?;
        for (number, (_, watch)) in watches.iter().enumerate() {
            before.open(number, &new_session())?;
            before.send(number, watch);
        }
        for &skipped in &changes {
            let mut live = before.clone();
            live.open(watches.len(), &new_session())?;
            let expected = live.send(watches.len(), &skipped.request(0));
            let found = before.clone().skip(&[skipped])?;
            for (number, (path, watch)) in watches.iter().enumerate() {
                let [expected, found] = [&expected, &found].map(|all| {
                    Vec::from_iter(outputs_to(connection(number), all).flat_map(|output| {
                        match output {
                            ClientOutput::Events(events) => {
                                events.decode().map(|it| Ok((it.kind, it.path))).collect()
                            }
                            other => vec![Err(other)],
                        }
                    }))
                });
                let is_uncertain = match watch {
                    _ if expected.is_empty() => may_have_existed(&before, &live, path),
                    Request::KeeperRead(_) => matches!(skipped, Set(..)),
                    _ => matches!(watch, Request::AddWatch { .. }),
                };
                ensure!(
                    found == expected || is_uncertain && found == [Err(&ClientOutput::Close)],
                    "sends {found:?} for {watch:?} if a snapshot skips {skipped:?} after {seen:?}"
                );
            }
        }
    }
    Ok(())
}

/// Returns whether the znode is absent, and the children of its parent have changed.
fn may_have_existed(before: &Alone, after: &Alone, path: &str) -> bool {
    let children = |alone: &Alone| alone.service.tree().children(znode::path::parent(path)?);
    !after.service.tree().contains(path) && children(before) != children(after)
}

fn watches_on(path: &'static str) -> Vec<(&'static str, Request)> {
    let list = KeeperList::WithStatsAndData {
        kinds: Kinds::All,
        stats: false,
        data: true,
    };
    let contents = Request::KeeperRead(KeeperRead {
        path: path.into(),
        watch: true,
        list,
    });
    let all = kinds(path)
        .map(|op| op.request(0))
        .into_iter()
        .chain([contents]);
    all.map(|request| (path, request)).collect()
}

/// Returns the kinds of watches that ZooKeeper has.
fn kinds(path: &'static str) -> [Op; 4] {
    [
        Exists(path, true),
        Children(path, true),
        Watch(path, Persistent),
        Watch(path, Recursive),
    ]
}
