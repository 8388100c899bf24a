//! Generates every operation that an application can request, with ACLs that deny some of them.

use super::SHARED_ZNODES;
use keepright_data::jute::{CreateMode, KeeperList, KeeperRead, KeeperWrite, Kinds, Request};
use keepright_data::znode::{Acl, AuthId, Perms, Stat};
use keepright_server_models::reference::privileged_id;
use keepright_types::rng::Rng;

/// Draws a request.
pub fn draw(rng: &mut Rng) -> Request {
    let path = draw_path(rng);
    let parts = 0..=rng.below(3);
    let kind = 1 + rng.below(5) as i32;
    match rng.below(40) {
        0..7 => write(rng),
        7..11 => Request::Multi(parts.map(|_| part_of_multi(rng)).collect()),
        11..15 => Request::SetAcl {
            path,
            acl: draw_acl(rng),
            version: draw_version(rng),
        },
        15..18 => Request::GetChildren {
            path,
            watch: rng.one_in(2),
            with_stat: rng.one_in(2),
        },
        18..20 => Request::MultiRead(parts.map(|_| part_of_multi_read(rng)).collect()),
        20..26 => Request::AddWatch {
            path,
            mode: rng.pick(&[0, 1]),
        },
        26..28 => Request::RemoveWatches { path, kind },
        28 => Request::CheckWatches { path, kind },
        29 => Request::Exists { path, watch: true },
        30..32 => Request::GetAcl { path },
        32 => Request::GetAllChildrenNumber { path },
        33 => Request::GetEphemerals {
            prefix: rng.pick(&["/", "/k"]).to_owned(),
        },
        34 => Request::WhoAmI,
        35 => Request::CloseSession,
        36 => Request::GetStoredStat { path },
        _ => listing(rng, path),
    }
}

fn write(rng: &mut Rng) -> Request {
    let path = draw_path(rng);
    let data = vec![rng.next_u64() as u8].into();
    let version = draw_version(rng);
    match rng.below(7) {
        0..3 => Request::Create {
            mode: if path.ends_with("/x") && rng.one_in(4) {
                CreateMode::PersistentSequential
            } else {
                CreateMode::Persistent
            },
            path,
            data,
            acl: draw_acl(rng),
            with_stat: rng.one_in(2),
        },
        3..5 => Request::SetData {
            path,
            data,
            version,
        },
        5 => Request::Delete { path, version },
        _ => Request::KeeperWrite(KeeperWrite::RemoveRecursive { path, limit: 20 }),
    }
}

fn part_of_multi(rng: &mut Rng) -> Request {
    let path = draw_path(rng);
    let version = draw_version(rng);
    match rng.below(12) {
        0..7 => write(rng),
        7..9 => Request::Check { path, version },
        9 => Request::KeeperWrite(KeeperWrite::CheckNotExists { path, version }),
        10 => Request::KeeperWrite(KeeperWrite::CheckStat {
            path,
            version,
            stat: Stat::default(),
        }),
        _ => Request::RaiseCounter {
            path,
            is_version: false,
            to: rng.below(20) as i32,
        },
    }
}

fn part_of_multi_read(rng: &mut Rng) -> Request {
    let path = draw_path(rng);
    if rng.one_in(2) {
        return Request::GetData { path, watch: false };
    }
    Request::GetChildren {
        path,
        watch: false,
        with_stat: false,
    }
}

/// Draws one of ClickHouse Keeper's listings.
fn listing(rng: &mut Rng, path: String) -> Request {
    let kinds = rng.pick(&[Kinds::All, Kinds::Persistent, Kinds::Ephemeral]);
    let list = match rng.below(3) {
        0 => KeeperList::Filtered(kinds),
        1 => KeeperList::Recursive { limit: 3 },
        _ => KeeperList::WithStatsAndData {
            kinds,
            stats: rng.one_in(2),
            data: rng.one_in(2),
        },
    };
    let watch = !matches!(list, KeeperList::Recursive { .. }) && rng.one_in(2);
    Request::KeeperRead(KeeperRead { path, watch, list })
}

fn draw_path(rng: &mut Rng) -> String {
    let child = rng.pick(&["", "", "/x"]);
    format!("/k{}{child}", rng.below(SHARED_ZNODES))
}

fn draw_version(rng: &mut Rng) -> i32 {
    rng.pick(&[-1, -1, -1, 0, 1])
}

/// Draws an ACL. A privileged client keeps all permissions, so that it can delete everything.
fn draw_acl(rng: &mut Rng) -> Vec<Acl> {
    let owner = Acl {
        perms: Perms::ALL,
        who: if rng.one_in(6) {
            AuthId::new("auth", "")
        } else {
            privileged_id()
        },
    };
    let others = Acl {
        perms: Perms(rng.below(32) as _),
        who: match rng.below(6) {
            0 => AuthId::new("ip", "127.0.0.1"),
            1 => AuthId::new("ip", "192.0.2.1"),
            _ => AuthId::anyone(),
        },
    };
    vec![owner, others]
}
