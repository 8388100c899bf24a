//! Tests of valid member lists, and of the errors for invalid ones.

use super::*;
use proptest::prelude::*;

const THREE: &str = "server.1=a:1:2;9\nserver.2=b:1:2;9\nserver.3=c:1:2:observer;9\n";

fn three() -> Members {
    Members::parse(THREE).unwrap()
}

fn ids(members: &Members) -> Vec<u64> {
    members.servers().keys().map(|sid| sid.0).collect()
}

#[test]
fn servers_leave_and_join_and_one_that_joins_again_has_its_new_line() {
    let four = three().change(&["2", " 9 "], &["server.4=d:1:2;9", "server.3=c:1:2;9"]);
    let four = four.unwrap();
    assert_eq!(ids(&four), [1, 3, 4]);
    assert_eq!(four.membership().voters.len(), 3, "server 3 is now a voter");
    assert!(four.membership().observers.is_empty());
}

#[test]
fn list_keeps_large_ids_in_its_lines_and_groups() {
    let text = "server.7=a:1:2:participant\nserver.1001=b:1:2:participant\n\
                server.4294967297=c:1:2:participant\ngroup.1=7:1001:4294967297\nweight.1001=2\n";
    let members = Members::parse(text).unwrap();
    assert_eq!(members.lines(), text);
    assert_eq!(ids(&members), [7, 1001, 4_294_967_297]);
    let changed = three().change(&["3"], &["server.257=d:1:2;9"]).unwrap();
    assert_eq!(ids(&changed), [1, 2, 257]);
    let problem = |text: String| Members::parse(&text).unwrap_err().problem;
    assert!(problem(format!("{text}weight.1002=1")).contains("there is no server.1002"));
}

#[test]
fn invalid_changes_are_rejected_with_a_description() {
    let problem = |leaving: &[&str], joining: &[&str]| {
        let error = three().change(leaving, joining).unwrap_err();
        error.to_string()
    };
    assert!(problem(&["x"], &[]).contains("leaving: `x` cannot be used"));
    assert!(problem(&[], &["server.4"]).contains("server.4: "));
    assert!(problem(&[], &["server.4=d:1:2"]).contains("server.4 has no port for clients"));
    assert!(problem(&[], &["server.4=10.0,0.4:1:2;9"]).contains("it has a comma"));
    assert!(problem(&[], &["server.4=[[d]:1:2;9"]).contains("extra bracket"));
    assert!(problem(&[], &["weight.1=2"]).contains("`weight.1=2` is not a server line"));
    assert!(problem(&[], &["server.4=a:5:2;6"]).contains("server.4 and server.1 share a:2"));
    assert!(problem(&["1", "2"], &[]).contains("every server is an observer"));
}

#[test]
fn addresses_that_stand_for_all_are_not_shared() {
    let joining = "server.4=d:1:2;0.0.0.0:9";
    let zero = three().change(&[], &["server.5=e:1:2;0.0.0.0:9"]).unwrap();
    assert_eq!(ids(&zero.change(&[], &[joining]).unwrap()), [1, 2, 3, 4, 5]);
}

#[test]
fn wildcard_is_reachable_only_on_one_machine() {
    for (other, is_valid) in [
        ("localhost:3:4", true),
        ("127.0.0.2:3:4|[::1]:3:4", true),
        ("[::]:3:4", true),
        ("0.0.0.0:1:2", false),
        ("127.0.0.1:3:4|10.0.0.1:3:4", false),
        ("a:3:4:observer", false),
    ] {
        let list = Members::parse(&format!("server.1=0.0.0.0:1:2,server.2={other}")).unwrap();
        assert_eq!(list.ensure_reachable().is_ok(), is_valid, "{other}");
    }
}

#[test]
fn a_list_with_weights_is_replaced_whole() {
    let weighted = Members::parse(&format!("{THREE}group.1=1:2\nweight.1=3")).unwrap();
    let error = weighted.change(&["2"], &[]).unwrap_err().to_string();
    assert!(
        error.contains("groups and weights; give the whole list"),
        "{error}"
    );
}

#[test]
fn only_sixteen_digit_versions_mark_a_committed_list() {
    assert_eq!(three().version(), None);
    let agreed = three().proposed_at(Zxid(0x1_0000_0005));
    let shown = agreed.to_string();
    assert!(shown.ends_with("\nversion=0000000100000005"), "{shown}");
    assert_eq!(Members::parse(&shown), Ok(agreed));
    let of_the_files = [
        (0x1_0000_0005, "100000005"),
        (0x1234_5678_0000_0005, "01234567800000005"),
    ];
    for (zxid, version) in of_the_files {
        let shown = three().shown_at(Zxid(zxid));
        assert!(shown.ends_with(&format!("\nversion={version}")), "{shown}");
        assert_eq!(Members::parse(&shown).unwrap().version(), None);
    }
}

#[test]
fn a_list_may_stand_in_one_line_and_holds_nothing_else() {
    let text = THREE.replace('\n', ",");
    assert_eq!(Members::parse(&text), Ok(three()));
    let problem = |text: &str| Members::parse(text).unwrap_err().problem;
    assert!(problem("server.1=a:1:2,hello").contains("`hello` has no ="));
    assert!(problem("server.1=a:1:2,tickTime=5").contains("`tickTime` is not about members"));
    assert!(problem("server.1=a:1:2,server.1=b:1:2").contains("a second line for server.1"));
    assert!(problem("").contains("every server is an observer"));
}

#[test]
fn line_closes_only_a_port_that_an_earlier_line_has_opened() {
    let follow = |ports: &mut ClientPorts, end: &str| {
        ports.follow(&format!("a:1:2{end}").parse().unwrap());
        PortKind::ALL.map(|kind| ports.get(kind).map(|it| it.port))
    };
    let ports = &mut ClientPorts::default();
    let host = String::new();
    ports.configure(PortKind::Secure, Some(Endpoint { host, port: 9 }));
    assert_eq!(follow(ports, ";5"), [Some(5), Some(9)]);
    assert_eq!(follow(ports, ";;6"), [None, Some(6)]);
    assert_eq!(follow(ports, ";5"), [Some(5), None]);
    assert_eq!(follow(ports, ""), [Some(5), None]);
    ports.disable(PortKind::Plain);
    assert_eq!(follow(ports, ";5;6"), [None, Some(6)]);
    assert_eq!(follow(ports, ";5"), [None, Some(6)]);
}

proptest! {
    #[test]
    fn an_address_is_read_back_as_it_is_shown(
        addresses in prop::collection::vec(("[a-z][a-z0-9.-]{0,10}|::1|10\\.0\\.0\\.1", 1..=u16::MAX, 1..=u16::MAX), 1..4),
        observer: bool,
        client in prop::option::of(("|[a-z]{1,5}|::", 1..=u16::MAX)),
        secure in prop::option::of(("|[a-z]{1,5}|::", 1..=u16::MAX)),
    ) {
        let mut addresses: Vec<_> = addresses
            .into_iter()
            .map(|(host, port, election_port)| QuorumAddress { peer: Endpoint { host, port }, election_port })
            .collect();
        addresses.dedup();
        let address = PeerAddress {
            addresses,
            observer,
            client: client.map(|(host, port)| Endpoint { host, port }),
            secure_client: secure.map(|(host, port)| Endpoint { host, port }),
        };
        prop_assert_eq!(address.to_string().parse::<PeerAddress>(), Ok(address));
    }

    #[test]
    fn no_text_makes_a_list_panic(text in "(server|group|weight|version|)[.=:;,a-f0-9\\[\\]\n]{0,40}") {
        let _ = Members::parse(&text);
        let _ = three().change(&[&text], &[&text]);
    }
}
