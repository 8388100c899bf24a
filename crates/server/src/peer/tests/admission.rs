//! Tests of authentication, and of the rules that admit or reject a server.

use super::*;
use crate::config::{Certificates, Store, Trust};
use crate::peer::identity::IdentityError;
use keepright_zab::EnsembleId;
use proptest::prelude::*;
use std::path::Path;

/// Loads a certificate from `tests/tls` for a server whose own line has `host`.
fn certified(file: &str, host: Option<&str>, accepts_all: bool) -> Result<Identity, IdentityError> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/tls");
    let files = Certificates {
        key_store: Store::new("key", folder.join(file)),
        trust: Trust {
            store: Store::new("trust", folder.join("ca.pem")),
            revocation_lists: None,
        },
        verify_hostnames: [true; 2],
    };
    let peers = Peers {
        credentials: Some(Credentials::Certificates(files.into())),
        allow_unauthenticated: accepts_all,
        ..Peers::default()
    };
    Identity::new(&peers, ServerId(0), host)
}

fn ensemble(epoch: u32) -> Option<EnsembleId> {
    Some(EnsembleId {
        epoch: Epoch(epoch),
        ..EnsembleId::NONE
    })
}

#[test]
fn servers_connect_only_if_each_accepts_the_credentials_of_the_other() {
    let none = || Identity::new(&Peers::default(), ServerId(0), None).unwrap();
    let certificate = |file, accepts_all| certified(file, None, accepts_all).unwrap();
    let valid = || certificate("server.pem", false);
    for (one, other, connects) in [
        (keys(&[1, 2]), keys(&[2, 1]), true),
        (keys(&[1]), keys(&[2, 1]), false),
        (keys(&[1]), none(), false),
        (keys(&[1]), load_keys(&[1], true), true),
        (keys(&[1]), valid(), false),
        (none(), load_keys(&[1], true), true),
        (none(), certificate("server.pem", true), true),
        (valid(), certificate("server.pem", true), true),
        (valid(), none(), false),
        (valid(), certificate("client.pem", false), false), // It is for another host.
    ] {
        let mut net = Net::empty();
        net.start(1, 1, one);
        net.start(2, 2, other);
        net.transport(2).own.has_data = true;
        net.run(100);
        assert_eq!(net.transport(1).contacts.len(), usize::from(connects));
        for (host, peer) in [(1, 2), (2, 1)] {
            let label = net.problem(host, peer).map(|problem| problem.label());
            assert_eq!(label, (!connects).then_some("handshake_rejected"));
        }
    }
}

#[test]
fn server_rejects_its_own_certificate_if_its_peers_would() {
    let error = |file, host| {
        certified(file, Some(host), false)
            .err()
            .map(|it| it.to_string())
    };
    assert_eq!(error("server.pem", "localhost"), None);
    assert!(
        error("server.pem", "other")
            .unwrap()
            .contains("alternative name")
    );
    assert!(
        error("untrusted.pem", "ann")
            .unwrap()
            .contains("trustStore")
    );
}

#[test]
fn key_rotation_keeps_the_links_except_to_a_server_with_only_the_old_key() {
    let mut net = Net::empty().connect();
    for secrets in [&[1, 2][..], &[2, 1], &[2]] {
        for host in [1, 2] {
            net.transport(host).set_identity(keys(secrets));
            net.run(300);
        }
    }
    net.run(10_100);
    assert_eq!((net.lost(1), net.links(1)), (ids([3]), ids([2])));
}

#[test]
fn copy_does_not_displace_a_live_member_and_both_report_the_conflict() {
    let mut net = Net::empty().connect();
    net.start(9, 3, keys(&[1]));
    net.run(1000);
    assert_eq!((net.lost(1), net.links(9)), (ids([]), ids([])));
    let conflict = Some(Problem::Duplicate(ServerId(3)));
    assert_eq!(
        [net.problem(1, 3), net.problem(9, 1)],
        [conflict.clone(), conflict]
    );
    // A short conflict may be a restart, so only a lasting one is logged.
    let is_quiet = |net: &mut Net| [1, 9].map(|host| net.transport(host).logged.is_empty());
    assert_eq!(is_quiet(&mut net), [true; 2]);
    net.run(2000);
    assert_eq!(is_quiet(&mut net), [false; 2]);
    let duplicates = |net: &mut Net| [1, 9].map(|host| net.transport(host).duplicates());
    assert_eq!(duplicates(&mut net), [ids([]), ids([])]);
    for _ in 0..5 {
        net.run(2000);
        assert_eq!(duplicates(&mut net), [ids([3]), ids([3])]);
    }
}

#[test]
fn restart_within_a_long_configured_timeout_is_not_reported_as_a_copy() {
    let mut net = Net::empty();
    net.failure_timeout = Some(Duration::from_secs(10));
    let mut net = net.connect();
    net.hosts.remove(&3);
    net.start(9, 3, keys(&[1]));
    for _ in 0..24 {
        net.run(500);
        for host in [1, 9] {
            let transport = net.transport(host);
            assert_eq!(transport.duplicates(), ids([]));
            let label = Problem::Duplicate(ServerId(3)).label();
            assert!(transport.logged.iter().all(|it| it.1 != label));
        }
    }
    assert_eq!(net.links(9), ids([1, 2]));
}

#[test]
fn member_at_its_address_replaces_a_copy_that_connected_during_its_restart() {
    let mut net = Net::empty();
    net.start(1, 1, keys(&[1]));
    net.start(9, 3, keys(&[1]));
    net.run(400);
    assert_eq!(net.links(9), ids([1]));
    net.start(3, 3, keys(&[1]));
    net.run(700);
    assert_eq!((net.links(3), net.links(9)), (ids([1]), ids([])));
}

#[test]
fn new_process_does_not_wait_for_the_extended_timeout_of_its_predecessor() {
    let mut net = Net::after_long_pauses();
    net.hosts.remove(&3);
    net.start(9, 3, keys(&[1]));
    net.run(1000);
    assert_eq!(net.links(9), ids([1, 2]));
}

#[test]
fn server_of_another_ensemble_is_reported_and_admitted_only_at_the_configured_address() {
    for host in [9, 3] {
        let mut net = Net::empty();
        for (host, id) in [(1, 1), (host, 3)] {
            net.start(host, id, keys(&[1]));
            net.transport(host).own.ensemble = ensemble(id.into());
        }
        net.run(600);
        assert_eq!(net.links(1).is_empty(), host == 9);
        for problem in [net.problem(1, 3), net.problem(host, 1)] {
            assert_eq!(problem.unwrap().label(), "wrong_ensemble");
        }
    }
}

#[test]
fn unlisted_server_is_rejected_but_learns_that_the_ensemble_has_data() {
    let mut net = Net::empty();
    net.start(1, 1, keys(&[1]));
    net.start(4, 4, keys(&[1]));
    net.transport(1).own.has_data = true;
    net.run(100);
    assert_eq!(net.problem(4, 1), Some(Problem::NotAMember(ServerId(4))));
    assert_eq!(net.transport(4).contacts, [(ServerId(1), true)].into());
    assert_eq!(net.transport(1).contacts, [].into());
}

#[test]
fn unlisted_servers_need_the_key_and_must_be_a_minority_of_their_list() {
    for (voters, accepts_all, is_admitted) in [
        (ids([1, 2, 4]), false, true),
        (ids([1, 4, 5]), false, false),
        (ids([1, 2, 4]), true, false),
    ] {
        let mut net = Net::empty();
        for (id, voters) in [(1, ids([1, 2, 3])), (4, voters)] {
            net.start(id, id, load_keys(&[1], accepts_all));
            net.transport(id).own.voters = Some(voters);
        }
        net.run(100);
        assert_eq!(net.links(1).contains(ServerId(4)), is_admitted);
    }
}

#[test]
fn unlisted_server_without_the_key_is_admitted_if_it_is_a_voter_of_a_member() {
    // Server 1 does not list server 4. Server 2 reports its own voters.
    let (ours, all) = (ensemble(1), ids([1, 2, 3, 4]));
    for (role, voters, of_2, of_4, is_admitted) in [
        (Role::NotServing, all.clone(), ours, ours, true),
        (Role::Leader, all.clone(), ours, ours, false),
        (Role::NotServing, ids([1, 2, 3]), ours, ours, false),
        (Role::NotServing, all.clone(), ours, None, false),
        (Role::NotServing, all, None, None, false),
    ] {
        let mut net = Net::empty();
        for (id, ensemble) in [(1, ours), (2, of_2), (4, of_4)] {
            net.start(id, id, load_keys(&[1], true));
            net.transport(id).own.ensemble = ensemble;
        }
        net.transport(1).set_role(role);
        net.transport(2).own.voters = Some(voters);
        net.run(2000);
        assert_eq!(net.links(1).contains(ServerId(4)), is_admitted);
    }
}

#[test]
fn link_works_if_heartbeats_list_many_large_ids() {
    for count in [30, 200] {
        let mut net = Net::empty();
        for id in [1, 2] {
            net.start(id, id, keys(&[1]));
            net.transport(id).own.voters = Some(
                (0..count)
                    .map(|it| ServerId(ServerId::MAX.0 - it))
                    .collect(),
            );
        }
        net.run(100);
        assert_eq!(net.links(1), ids([2]));
    }
}

#[test]
fn older_build_is_admitted_until_the_version_is_raised() {
    let old = keepright_types::version::Build::CURRENT;
    let next = keepright_types::version::EnsembleVersion(old.latest.0 + 1);
    let mut net = Net::empty();
    for id in 1..=3 {
        net.start(id, id, keys(&[1]));
    }
    for id in [1, 2] {
        net.transport(id).own.build.latest = next;
    }
    net.run(400);
    assert_eq!(net.links(1), ids([2, 3]));
    assert_eq!(net.transport(1).builds[&ServerId(3)], old);
    let older = [2, 3].map(|id| net.transport(1).older_version(ServerId(id)));
    assert_eq!(older, [None, Some(old.latest)]);

    net.transport(1).set_version(next);
    net.run(1000);
    assert_eq!(net.links(1), ids([2]));
    let problem = Some(Problem::UnsupportedVersion(ServerId(3), next));
    assert_eq!(
        [net.problem(1, 3), net.problem(3, 1)],
        [problem.clone(), problem]
    );
}

#[test]
fn wrong_server_at_an_address_is_reported() {
    let mut net = Net::empty();
    net.start(1, 1, keys(&[1]));
    net.start(2, 3, keys(&[1]));
    net.run(100);
    let [expected, found] = [2, 3].map(ServerId);
    assert_eq!(
        net.problem(1, 2),
        Some(Problem::WrongServer { expected, found })
    );
    assert_eq!(net.links(1), ids([3]));
}

#[test]
fn member_connects_while_many_senders_cannot_receive() {
    let mut net = Net::empty();
    net.drops = |from, to| to >= 10 || (from, to) == (1, 3);
    net.start(1, 1, keys(&[1]));
    for host in 10..40 {
        net.start(host, 2, keys(&[1]));
    }
    net.run(1200);
    // Server 1 dials a wrong address, so only an incoming connection can succeed.
    let moved = Ok(vec![address(9)]);
    net.transport(1).set_addresses(net.now, ServerId(3), moved);
    net.drops = |_, to| to >= 10;
    net.start(3, 3, keys(&[1]));
    net.run(200);
    assert_eq!(net.links(3), ids([1]));
}

#[test]
fn certificate_is_checked_again_when_the_host_of_a_member_changes() {
    let mut net = Net::empty();
    for id in [1, 2] {
        net.start(id, id, certified("server.pem", None, false).unwrap());
    }
    for (host, links) in [("localhost", ids([2])), ("other", ids([]))] {
        net.run(400);
        let members = [(ServerId(2), host.to_owned())];
        net.transport(1).set_members(members.into());
        net.run(100);
        assert_eq!(net.links(1), links);
    }
}

#[test]
fn attempts_at_an_outdated_address_do_not_hide_an_unresolved_name() {
    let mut net = Net::empty();
    net.start(1, 1, keys(&[1]));
    net.run(3000);
    let error = Err(Problem::Unresolved("no such host".to_owned()));
    net.transport(1).set_addresses(net.now, ServerId(2), error);
    let mut label_after = |millis| {
        net.run(millis);
        net.problem(1, 2).unwrap().label()
    };
    assert_eq!(label_after(900), "name_not_resolved");
    assert_eq!(label_after(2000), "no_packets");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(16))]
    #[test]
    fn corrupt_copies_of_datagrams_disturb_no_link(at: prop::sample::Index, bits: u8) {
        let mut net = Net::empty().connect();
        for _ in 0..40 {
            net.run(5);
            for (_, to, mut bytes) in net.in_transit.clone() {
                *at.get_mut(&mut bytes) ^= bits;
                net.deliver(address(9), to, &bytes[..bytes.len() - 1]);
            }
        }
        prop_assert_eq!((net.lost(1), net.links(1)), (ids([]), ids([2, 3])));
    }
}
