//! Proptest strategies for all encoded types.

use super::*;

pub(super) fn bytes() -> impl Strategy<Value = Bytes> {
    prop::collection::vec(any::<u8>(), 0..40).prop_map(Bytes::from)
}

/// Generates znode data, often null or empty.
pub(super) fn data() -> impl Strategy<Value = Data> {
    prop_oneof![
        1 => Just(Data::NULL),
        1 => Just(Data::default()),
        4 => bytes().prop_map(Data::from),
    ]
}

pub(super) fn text() -> impl Strategy<Value = String> {
    "\\PC{0,12}"
}

pub(super) fn texts() -> impl Strategy<Value = Vec<String>> {
    prop::collection::vec(text(), 0..4)
}

pub(super) fn zxids() -> impl Strategy<Value = Zxid> {
    any::<u64>().prop_map(Zxid)
}

pub(super) fn acls() -> impl Strategy<Value = Vec<Acl>> {
    let entry = (any::<i32>(), text(), text()).prop_map(|(perms, scheme, id)| Acl {
        perms: Perms(perms),
        who: AuthId { scheme, id },
    });
    prop::collection::vec(entry, 0..3)
}

pub(super) fn stats() -> impl Strategy<Value = Stat> {
    any::<([u64; 3], [i64; 3], [i32; 5])>().prop_map(|(zxids, longs, ints)| Stat {
        czxid: Zxid(zxids[0]),
        mzxid: Zxid(zxids[1]),
        pzxid: Zxid(zxids[2]),
        ctime: longs[0],
        mtime: longs[1],
        ephemeral_owner: SessionId(longs[2]),
        version: ints[0],
        cversion: ints[1],
        aversion: ints[2],
        data_length: ints[3],
        num_children: ints[4],
    })
}

pub(super) fn errors() -> impl Strategy<Value = ErrorCode> {
    (-130..0i32).prop_filter_map("an error code", ErrorCode::from_code)
}

pub(super) fn creates() -> impl Strategy<Value = Request> {
    let modes = prop_oneof![
        Just(CreateMode::Persistent),
        Just(CreateMode::Ephemeral),
        Just(CreateMode::PersistentSequential),
        Just(CreateMode::EphemeralSequential),
        Just(CreateMode::Container),
        Just(CreateMode::SequentialContainer),
        any::<i64>().prop_map(CreateMode::Ttl),
        any::<i64>().prop_map(CreateMode::SequentialTtl),
        (7..i32::MAX).prop_map(CreateMode::Other),
        (i32::MIN..0).prop_map(CreateMode::Other),
    ];
    (text(), data(), acls(), modes, any::<bool>()).prop_map(|(path, data, acl, mode, with_stat)| {
        // `createTTL` and `createContainer` always return the stat.
        let has_ttl = matches!(
            mode,
            CreateMode::Ttl(_)
                | CreateMode::SequentialTtl(_)
                | CreateMode::Container
                | CreateMode::SequentialContainer
        );
        Request::Create {
            path,
            data,
            acl,
            mode,
            with_stat: with_stat || has_ttl,
        }
    })
}

pub(super) fn operations() -> impl Strategy<Value = Request> {
    prop_oneof![
        creates(),
        (text(), any::<i32>()).prop_map(|(path, version)| Request::Delete { path, version }),
        (text(), any::<i32>()).prop_map(|(path, version)| Request::Check { path, version }),
        (text(), any::<(bool, i32)>()).prop_map(|(path, (is_version, to))| Request::RaiseCounter {
            path,
            is_version,
            to
        }),
        (text(), data(), any::<i32>()).prop_map(|(path, data, version)| Request::SetData {
            path,
            data,
            version
        }),
    ]
}

/// Excludes invalid modes, which would make the whole multi malformed.
pub(super) fn operations_of_a_multi() -> impl Strategy<Value = Request> {
    operations().prop_filter("a mode", |request| {
        !matches!(
            request,
            Request::Create {
                mode: CreateMode::Other(_),
                ..
            }
        )
    })
}

pub(super) fn requests() -> impl Strategy<Value = Request> {
    prop_oneof![
        operations(),
        (text(), any::<bool>()).prop_map(|(path, watch)| Request::Exists { path, watch }),
        (text(), any::<bool>()).prop_map(|(path, watch)| Request::GetData { path, watch }),
        text().prop_map(|path| Request::GetAcl { path }),
        (text(), acls(), any::<i32>()).prop_map(|(path, acl, version)| Request::SetAcl {
            path,
            acl,
            version
        }),
        (text(), any::<bool>(), any::<bool>()).prop_map(|(path, watch, with_stat)| {
            Request::GetChildren {
                path,
                watch,
                with_stat,
            }
        }),
        prop::option::of(text()).prop_map(|path| Request::Sync { path }),
        Just(Request::Ping),
        Just(Request::CloseSession),
        prop::collection::vec(operations_of_a_multi(), 0..4).prop_map(Request::Multi),
        (text(), text(), text(), any::<i64>()).prop_map(|(joining, leaving, members, version)| {
            Request::Reconfig(Reconfiguration {
                joining,
                leaving,
                members,
                version,
            })
        }),
        (text(), data()).prop_map(|(scheme, auth)| Request::Auth { scheme, auth }),
        bytes().prop_map(|token| Request::Sasl { token }),
        set_watches().prop_map(Request::SetWatches),
        (text(), any::<i32>()).prop_map(|(path, mode)| Request::AddWatch { path, mode }),
        (text(), any::<i32>()).prop_map(|(path, kind)| Request::CheckWatches { path, kind }),
        (text(), any::<i32>()).prop_map(|(path, kind)| Request::RemoveWatches { path, kind }),
        prop::collection::vec(reads_of_a_multi(), 0..4).prop_map(Request::MultiRead),
        text().prop_map(|prefix| Request::GetEphemerals { prefix }),
        text().prop_map(|path| Request::GetAllChildrenNumber { path }),
        text().prop_map(|path| Request::GetStoredStat { path }),
        Just(Request::WhoAmI),
        prop::option::of(
            (0..=keepright_types::ServerId::MAX.0).prop_map(keepright_types::ServerId)
        )
        .prop_map(|to| Request::MoveLeader { to }),
        any::<u32>()
            .prop_map(keepright_types::version::EnsembleVersion)
            .prop_map(|to| Request::RaiseVersion { to }),
        any::<i64>()
            .prop_map(crate::znode::SessionId)
            .prop_map(|session| Request::EndSession { session }),
        prop_oneof![Just(20), 23..100i32, 108..i32::MAX].prop_map(Request::Unimplemented),
    ]
}

pub(super) fn set_watches() -> impl Strategy<Value = SetWatches> {
    let persistent = prop_oneof![Just((Vec::new(), Vec::new())), (texts(), texts())];
    (zxids(), texts(), texts(), texts(), persistent).prop_map(
        |(relative_zxid, data, exists, children, (persistent, recursive))| SetWatches {
            relative_zxid,
            data,
            exists,
            children,
            persistent,
            recursive,
        },
    )
}

pub(super) fn reads_of_a_multi() -> impl Strategy<Value = Request> {
    (text(), any::<bool>()).prop_map(|(path, data)| {
        if data {
            Request::GetData { path, watch: false }
        } else {
            Request::GetChildren {
                path,
                watch: false,
                with_stat: false,
            }
        }
    })
}

pub(super) fn results() -> impl Strategy<Value = MultiResult> {
    prop_oneof![
        text().prop_map(MultiResult::Create),
        (text(), stats()).prop_map(|(path, stat)| MultiResult::Create2(path, stat)),
        Just(MultiResult::Delete),
        stats().prop_map(MultiResult::SetData),
        Just(MultiResult::Check),
        (data(), stats()).prop_map(|(data, stat)| MultiResult::Data(data, stat)),
        texts().prop_map(MultiResult::Children),
        prop::option::of(errors()).prop_map(MultiResult::Error),
        stats().prop_map(MultiResult::Stat),
        (texts(), stats()).prop_map(|(names, stat)| MultiResult::ChildrenAndStat(names, stat)),
        listed().prop_map(MultiResult::Listed),
        text().prop_map(MultiResult::CreateIfNotExists),
        Just(MultiResult::Done(opcode::REMOVE_RECURSIVE)),
        errors().prop_map(|error| MultiResult::Failed(opcode::EXISTS, error)),
    ]
}

fn listed() -> impl Strategy<Value = Box<Listed>> {
    let stats_and_data = (
        prop::collection::vec(stats(), 0..3),
        prop::collection::vec(data(), 0..3),
    );
    (texts(), stats(), stats_and_data).prop_map(|(names, stat, (stats, data))| {
        Box::new(Listed {
            names,
            stat,
            stats,
            data,
        })
    })
}

/// Generates the requests of ClickHouse Keeper.
pub(super) fn keeper_requests() -> impl Strategy<Value = Request> {
    let kinds = prop_oneof![
        Just(Kinds::All),
        Just(Kinds::Persistent),
        Just(Kinds::Ephemeral)
    ];
    let modes = prop_oneof![Just(CreateMode::Persistent), Just(CreateMode::Other(-1))];
    let writes = prop_oneof![
        (text(), any::<i32>())
            .prop_map(|(path, version)| KeeperWrite::CheckNotExists { path, version }),
        (text(), any::<i32>()).prop_map(|(path, version)| KeeperWrite::TryRemove { path, version }),
        (text(), any::<u32>())
            .prop_map(|(path, limit)| KeeperWrite::RemoveRecursive { path, limit }),
        (text(), any::<i32>(), stats()).prop_map(|(path, version, stat)| {
            KeeperWrite::CheckStat {
                path,
                version,
                stat,
            }
        }),
        (text(), data(), acls(), modes).prop_map(|(path, data, acl, mode)| {
            KeeperWrite::CreateIfNotExists {
                path,
                data,
                acl,
                mode,
            }
        }),
    ];
    let with = (any::<bool>(), any::<bool>());
    let reads = (text(), any::<bool>(), kinds, with, 0..3u8).prop_map(
        |(path, watch, kinds, (stats, data), form)| KeeperRead {
            path,
            watch: watch && form > 0,
            list: match form {
                0 => KeeperList::Recursive { limit: 7 },
                1 => KeeperList::Filtered(kinds),
                _ => KeeperList::WithStatsAndData { kinds, stats, data },
            },
        },
    );
    prop_oneof![
        writes.prop_map(Request::KeeperWrite),
        reads.prop_map(Request::KeeperRead)
    ]
}

/// Generates a request and a matching response.
pub(super) fn exchanges() -> impl Strategy<Value = (Request, Response)> {
    prop_oneof![requests(), keeper_requests()].prop_flat_map(|request| {
        let response = match &request {
            Request::Create {
                with_stat: false, ..
            } => text().prop_map(Response::Path).boxed(),
            Request::Create {
                with_stat: true, ..
            } => (text(), stats())
                .prop_map(|(path, stat)| Response::PathAndStat(path, stat))
                .boxed(),
            Request::Sync { .. } => prop::option::of(text())
                .prop_map(|path| path.map_or(Response::NoPath, Response::Path))
                .boxed(),
            Request::Exists { .. }
            | Request::GetStoredStat { .. }
            | Request::SetData { .. }
            | Request::SetAcl { .. } => stats().prop_map(Response::Stat).boxed(),
            Request::GetData { .. } | Request::Reconfig(_) => (data(), stats())
                .prop_map(|(data, stat)| Response::Data(data, stat))
                .boxed(),
            Request::GetAcl { .. } => (acls(), stats())
                .prop_map(|(acl, stat)| Response::Acl(acl, stat))
                .boxed(),
            Request::GetChildren {
                with_stat: false, ..
            } => texts().prop_map(Response::Children).boxed(),
            Request::GetChildren {
                with_stat: true, ..
            } => (texts(), stats())
                .prop_map(|(names, stat)| Response::ChildrenAndStat(names, stat))
                .boxed(),
            Request::Multi(_) | Request::MultiRead(_) => prop::collection::vec(results(), 0..4)
                .prop_map(Response::Multi)
                .boxed(),
            Request::Sasl { .. } => data().prop_map(Response::Sasl).boxed(),
            Request::AddWatch { .. } => Just(Response::WatchAdded).boxed(),
            Request::GetEphemerals { .. } => texts().prop_map(Response::Ephemerals).boxed(),
            Request::GetAllChildrenNumber { .. } => any::<i32>().prop_map(Response::Count).boxed(),
            Request::WhoAmI => {
                let info = (text(), text()).prop_map(|(scheme, user)| ClientInfo { scheme, user });
                prop::collection::vec(info, 0..3)
                    .prop_map(Response::WhoAmI)
                    .boxed()
            }
            Request::KeeperRead(KeeperRead { list, .. }) => match list {
                KeeperList::Recursive { .. } => texts().prop_map(Response::Children).boxed(),
                KeeperList::Filtered(_) => (texts(), stats())
                    .prop_map(|(names, stat)| Response::ChildrenAndStat(names, stat))
                    .boxed(),
                KeeperList::WithStatsAndData { .. } => listed().prop_map(Response::Listed).boxed(),
            },
            Request::KeeperWrite(KeeperWrite::CreateIfNotExists { .. }) => {
                text().prop_map(Response::Path).boxed()
            }
            Request::KeeperWrite(_)
            | Request::Delete { .. }
            | Request::Check { .. }
            | Request::Ping
            | Request::Auth { .. }
            | Request::SetWatches(_)
            | Request::CheckWatches { .. }
            | Request::RemoveWatches { .. }
            | Request::CloseSession
            | Request::MoveLeader { .. }
            | Request::RaiseVersion { .. }
            | Request::EndSession { .. }
            | Request::RaiseCounter { .. }
            | Request::Unimplemented(_)
            | Request::Malformed(_) => Just(Response::Empty).boxed(),
        };
        (Just(request), response)
    })
}

pub(super) fn lifetimes() -> impl Strategy<Value = Lifetime> {
    let ttls = (1..1i64 << 40).prop_filter_map("a ttl", Ttl::new);
    prop_oneof![
        Just(Lifetime::Persistent),
        Just(Lifetime::Ephemeral),
        Just(Lifetime::Container),
        ttls.prop_map(Lifetime::Ttl),
    ]
}

pub(super) fn simple_bodies() -> impl Strategy<Value = TxnBody> {
    prop_oneof![
        (text(), data(), acls(), lifetimes(), any::<i32>()).prop_map(
            |(path, data, acl, lifetime, parent_cversion)| TxnBody::Create {
                path,
                data,
                acl: acl.into(),
                lifetime,
                parent_cversion
            }
        ),
        text().prop_map(|path| TxnBody::Delete { path }),
        (text(), data(), any::<i32>()).prop_map(|(path, data, version)| TxnBody::SetData {
            path,
            data,
            version
        }),
        (text(), any::<i32>()).prop_map(|(path, version)| TxnBody::Check { path, version }),
    ]
}

pub(super) fn txns() -> impl Strategy<Value = Txn> {
    let bodies = prop_oneof![
        simple_bodies(),
        (text(), acls(), any::<i32>()).prop_map(|(path, acl, version)| TxnBody::SetAcl {
            path,
            acl: acl.into(),
            version
        }),
        any::<i32>().prop_map(|timeout_ms| TxnBody::CreateSession { timeout_ms }),
        // Real paths are never empty. Two empty paths would have the same bytes as a digest.
        texts().prop_map(|mut ephemerals| {
            ephemerals.retain(|path| !path.is_empty());
            TxnBody::CloseSession { ephemerals }
        }),
        prop::option::of(errors()).prop_map(|it| it.map_or(TxnBody::Noop, TxnBody::Error)),
        data().prop_map(|data| TxnBody::Reconfigure { data }),
        Just(TxnBody::Activate),
        prop::collection::vec(simple_bodies(), 0..4).prop_map(TxnBody::Multi),
        prop::collection::vec(prop::option::of(errors()), 1..4).prop_map(TxnBody::FailedMulti),
    ];
    let head = (
        any::<i64>(),
        any::<i32>(),
        any::<i64>(),
        any::<Option<u64>>(),
    );
    (head, bodies).prop_map(|((session, cxid, time, digest), body)| Txn {
        session: SessionId(session),
        cxid,
        time,
        body,
        digest,
    })
}
