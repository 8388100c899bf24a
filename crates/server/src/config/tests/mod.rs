//! Tests of valid configurations, and of the errors and warnings for invalid ones.

mod as_zookeeper;
mod reference;
mod sasl;
mod security;

use super::*;
use crate::config::keys::{KEYS, nearest};
use proptest::prelude::*;
use std::fs;
use std::path::Path;

/// Loads a configuration with `myid` in its data directory.
fn load(text: &str, my_id: Option<&str>) -> Result<Config, ConfigError> {
    let dir = tempfile::tempdir().unwrap();
    if let Some(my_id) = my_id {
        fs::write(dir.path().join("myid"), my_id).unwrap();
    }
    let file = dir.path().join("zoo.cfg");
    let text = text.replace("DIR", &crate::config::escape_path(dir.path()).to_string());
    fs::write(&file, text).unwrap();
    Config::load(&file)
}

const THREE: &str =
    "dataDir=DIR\nclientPort=2181\nserver.1=a:1:2\nserver.2=b:3:4\nserver.3=c:5:6\n";

#[test]
fn a_file_without_server_lines_is_a_standalone_server() {
    let config = load("tickTime=2000\ndataDir=DIR\nclientPort=2181\n", None).unwrap();
    assert!(config.is_standalone());
    assert_eq!(config.my_id, ServerId(1));
    assert_eq!(config.data_log_dir, config.data_dir);
    assert_eq!(config.service.min_session_timeout_ms, 4000);
    assert_eq!(config.service.max_session_timeout_ms, 40_000);
    assert_eq!(config.warnings, [""; 0]);
}

#[test]
fn byte_order_mark_is_ignored() {
    let config = load(
        "\u{feff}tickTime=2500\ndataDir=DIR\nclientPort=2181\n",
        None,
    )
    .unwrap();
    assert_eq!(config.tick_time, Duration::from_millis(2500));
    assert_eq!(config.warnings, [""; 0]);
}

#[test]
fn oversized_file_is_rejected() {
    let error = load(&"# nothing\n".repeat(200_000), None).unwrap_err();
    assert!(error.to_string().contains("is longer than 1 MB"), "{error}");
}

#[test]
fn one_server_line_is_a_standalone_server_with_its_own_id_and_port() {
    let config = load("dataDir=DIR\nserver.7=h:1:2;127.0.0.1:2185\n", Some("7\n")).unwrap();
    assert!(config.is_standalone());
    assert_eq!(config.my_id, ServerId(7));
    assert_eq!(config.client_port, Some(2185));
    assert_eq!(config.client_address.as_deref(), Some("127.0.0.1"));
}

#[test]
fn single_server_is_an_ensemble_if_standalone_is_disabled() {
    let text = "dataDir=DIR\nstandaloneEnabled=false\nserver.7=h:1:2;2185\n";
    let config = load(text, Some("7")).unwrap();
    assert!(!config.is_standalone());
    let alone = [ServerId(7)].into_iter().collect();
    assert_eq!(config.membership(), Membership::majority(alone));
    let service = config.service;
    assert!(!service.standalone && !service.reconfig);
}

#[test]
fn server_lines_give_addresses_roles_and_client_ports() {
    let text = "dataDir=DIR\ndataLogDir=/logs \nserver.1=10.0.0.1:2888:3888;2181\n\
                server.2=[::1]:2888:3888:observer;[::1]:2182\nserver.3=c.example:2888:3888:participant\n";
    let config = load(text, Some("1")).unwrap();
    assert_eq!(config.data_log_dir, Path::new("/logs"));
    assert_eq!(config.client_port, Some(2181));
    let members = config.members.unwrap();
    assert_eq!(members.servers().len(), 3);
    let second = &members.servers()[&ServerId(2)];
    assert_eq!(second.peer().host, "::1");
    assert!(second.observer);
    assert_eq!(second.to_string(), "[::1]:2888:3888:observer;[::1]:2182");
    assert!(!members.servers()[&ServerId(3)].observer);
    assert_eq!(
        members.to_string(),
        "server.1=10.0.0.1:2888:3888:participant;0.0.0.0:2181\n\
         server.2=[::1]:2888:3888:observer;[::1]:2182\n\
         server.3=c.example:2888:3888:participant\nversion=0"
    );
}

#[test]
fn service_options_come_from_the_file_or_zookeepers_defaults() {
    let defaults = load(THREE, Some("1")).unwrap().service;
    assert!(!defaults.extended_types && !defaults.enforce_quota && !defaults.reads_through_quorum);
    assert!(defaults.leader_serves && defaults.hold_connections);
    let text = format!(
        "{THREE}zookeeper.extendedTypesEnabled=true\nenforceQuota=TRUE\nreadsThroughQuorum=false\n\
         holdConnectionsDuringElection=false\n\
         leaderServes=no\nkeeper.operations=true\nlocalSessionsEnabled=true\nznode.container.checkIntervalMs=500\njute.maxbuffer=0x200000\n"
    );
    let config = load(&text, Some("1")).unwrap();
    let alone = "dataDir=DIR\nclientPort=1\nleaderServes=no\nlocalSessionsEnabled=true\n";
    let given = load(alone, None).unwrap().service;
    assert!(given.leader_serves && !given.local_sessions);
    let given = &config.service;
    assert!(given.extended_types && given.enforce_quota && !given.reads_through_quorum);
    assert!(!given.leader_serves && given.local_sessions && !given.local_sessions_upgrading);
    assert!(given.keeper_operations && !defaults.keeper_operations);
    assert!(!given.hold_connections);
    assert_eq!(given.container_check_ms, 500);
    assert_eq!(config.max_request, 2 << 20);
    assert_eq!(
        config.warnings.len(),
        1,
        "expected only the plaintext warning"
    );
}

#[test]
fn unknown_key_is_only_a_warning() {
    let keys = "speling=1\nelectionAlg=3\ncommitProcessor.numWorkerThreads=8\n";
    let config = load(&format!("{THREE}{keys}"), Some("1")).unwrap();
    assert_eq!(
        config.warnings.len(),
        4,
        "the fourth is the plaintext warning"
    );
    assert!(config.warnings[0].contains("line 6: speling is not a known key"));
    assert!(config.warnings[1].contains("line 7: electionAlg has no effect"));
    assert!(config.warnings[2].contains("commitProcessor.numWorkerThreads has no effect"));
}

#[test]
fn error_has_file_line_problem_and_hint() {
    let error = load("dataDir=DIR\n\ntickTime=soon\n", None).unwrap_err();
    assert_eq!(error.line, Some(3));
    let text = error.to_string();
    assert!(text.contains("zoo.cfg, line 3: tickTime: `soon` cannot be used; write a number"));
}

#[test]
fn missing_or_contradictory_settings_are_errors() {
    let problem = |text: &str, my_id| load(text, my_id).unwrap_err().to_string();
    assert!(problem("clientPort=1\n", None).contains("dataDir is not set"));
    assert!(problem("dataDir=DIR\n", None).contains("no port for clients"));
    assert!(problem(THREE, None).contains("myid: cannot be read"));
    assert!(problem(THREE, Some("nine")).contains("`nine` is not a server id"));
    assert!(problem(THREE, Some("4")).contains("there is no server.4"));
    assert!(problem(THREE, Some("256")).contains("there is no server.256"));
    assert!(problem(&format!("{THREE}server.4=a:1\n"), Some("1")).contains("two ports"));
    assert!(problem(&format!("{THREE}server.4=a:1:2;3;x\n"), Some("1")).contains("not a port"));
    let observers = "dataDir=DIR\nclientPort=1\nserver.1=a:1:2:observer\nserver.2=a:3:4:observer\n";
    assert!(problem(observers, Some("1")).contains("every server is an observer"));
    let ports = "dataDir=DIR\nclientPort=1\nserver.1=a:1:2;5\nserver.2=a:3:4\n";
    assert!(problem(ports, Some("1")).contains("disagree"));
    let timeouts = "dataDir=DIR\nclientPort=1\nminSessionTimeout=9\nmaxSessionTimeout=8\n";
    assert!(problem(timeouts, None).contains("minSessionTimeout 9 is above"));
}

#[test]
fn groups_and_weights_define_the_quorum() {
    let five = format!("{THREE}server.4=d:1:2\nserver.5=e:1:2:observer\n");
    let text = format!("{five}group.1=1:2\ngroup.2=3 : 4\nweight.2=2\nweight.3=0\n");
    let config = load(&text, Some("1")).unwrap();
    let set = |ids: &[u8]| ids.iter().copied().map(|id| ServerId(id.into())).collect();
    let membership = config.membership();
    assert_eq!(
        membership.voters,
        set(&[1, 2, 4]),
        "server 3 has weight 0, and server 5 is an observer"
    );
    assert_eq!(membership.observers, set(&[5]));
    assert!(membership.is_quorum(&set(&[2, 4])));
    assert!(
        !membership.is_quorum(&set(&[1, 4])),
        "server 1 has a third of its group's weight"
    );
    assert!(
        !membership.is_quorum(&set(&[1, 2, 3])),
        "only one group has a majority"
    );
    let lines = "group.1=1:2\ngroup.2=3:4\nweight.2=2\nweight.3=0\nversion=0";
    let shown = config.members.unwrap().to_string();
    assert!(shown.ends_with(lines), "{shown}");
    assert_eq!(
        config.warnings.len(),
        1,
        "expected only the plaintext warning"
    );
}

#[test]
fn every_voter_is_in_one_group() {
    let problem = |lines: &str| {
        let text = format!("{THREE}{lines}");
        load(&text, Some("1")).unwrap_err().to_string()
    };
    assert!(problem("group.1=1:2\n").contains("server 3 votes and is in no group"));
    assert!(problem("weight.1=2\n").contains("server 1 votes and is in no group"));
    assert!(problem("group.1=1:2\ngroup.2=2:3\n").contains("server 2 is in group 1 as well"));
    assert!(problem("group.1=1:2:3:3\n").contains("server 3 is listed twice"));
    assert!(problem("group.1=1:2:3:9\n").contains("there is no server.9"));
    assert!(problem("group.1=1::2:3\n").contains("`` cannot be used"));
    assert!(problem("group.1=1:2:x\n").contains("`x` cannot be used"));
    assert!(problem("group.x=1:2:3\n").contains("group.x"));
    assert!(problem("group.1=1:2:3\nweight.1=-1\n").contains("weight.1: `-1` cannot be used"));
    let zero = "dataDir=DIR\nclientPort=1\nserver.0=a:1:2\nserver.1=b:1:2\ngroup.1=0:1:\n";
    let voters = load(zero, Some("0")).unwrap().membership().voters;
    assert_eq!(voters.len(), 2, "a trailing colon is allowed");
    let all_zero = "group.1=1:2:3\nweight.1=0\nweight.2=0\nweight.3=0\n";
    assert!(problem(all_zero).contains("no server has a weight above 0"));
}

#[test]
fn misspelled_key_gets_a_suggestion() {
    let config = load(&format!("{THREE}tikTime=3\nservr.4=d:1:2\n"), Some("1")).unwrap();
    assert!(config.warnings[0].ends_with("is ignored; did you mean tickTime?"));
    assert!(config.warnings[1].ends_with("is ignored; did you mean server.4?"));
    // A resulting error repeats the suggestion, because warnings are not shown in that case.
    let error = load("dataDir=DIR\ncleintPort=2181\n", None).unwrap_err();
    let error = error.to_string();
    assert!(error.contains("there is no port for clients"), "{error}");
    assert!(error.contains("line 2: cleintPort") && error.ends_with("did you mean clientPort?"));
}

#[test]
fn every_supported_key_can_be_suggested() {
    for key in KEYS.iter().flat_map(|row| row.names) {
        assert_eq!(nearest(key).as_deref(), Some(*key));
    }
}

/// Each value that a key accepts must fit the type that the configuration stores it in.
#[test]
fn extreme_values_of_any_key_cause_no_panic() {
    let prometheus = format!("metricsProvider.className={}", values::PROMETHEUS);
    for key in KEYS.iter().flat_map(|row| row.names) {
        let most = match keys::row(key).unwrap().kind {
            values::Kind::Number(_, most) | values::Kind::Clamped(_, most) => most.to_string(),
            _ => i32::MAX.to_string(),
        };
        for value in [&most, "-1", "0x10", "", "TRUE", "yes", "no"] {
            problem(&format!("{prometheus}\n{key}={value}\n"));
        }
    }
}

#[test]
fn unsupported_four_letter_command_is_reported() {
    let config = load(
        &format!("{THREE}4lw.commands.whitelist=srvr, lsnp\n"),
        Some("1"),
    )
    .unwrap();
    assert!(config.warnings[0].contains("unsupported commands: lsnp; the supported ones are ruok"));
}

#[test]
fn whitelist_replaces_the_default_commands() {
    let config = load(
        &format!("{THREE}4lw.commands.whitelist=ruok, srvr\n"),
        Some("1"),
    )
    .unwrap();
    assert_eq!(
        config.four_letter_commands,
        ["ruok", "srvr"].map(str::to_owned).into()
    );
    // ZooKeeper's own scripts need `srvr`.
    let none = load(&format!("{THREE}4lw.commands.whitelist=\n"), Some("1")).unwrap();
    assert_eq!(none.four_letter_commands, ["srvr".to_owned()].into());
    let config = load(&format!("{THREE}4lw.commands.whitelist=*\n"), Some("1")).unwrap();
    assert!(config.four_letter_commands.contains("*"));
    let defaults = load(THREE, Some("1")).unwrap().four_letter_commands;
    assert!(defaults.len() == 10 && !defaults.contains("dump"));
}

#[test]
fn server_lines_may_be_in_a_dynamic_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    fs::write(path("myid"), "2").unwrap();
    fs::write(path("dyn"), "server.1=a:1:2;3\nserver.2=b:1:2;4\n").unwrap();
    let data_dir = crate::config::escape_path(dir.path());
    let text = format!("dataDir={data_dir}\ndynamicConfigFile={data_dir}/dyn\n");
    fs::write(path("zoo.cfg"), text).unwrap();
    let config = Config::load(&path("zoo.cfg")).unwrap();
    assert_eq!(config.members.unwrap().servers().len(), 2);
    assert_eq!(config.client_port, Some(4));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_file_makes_the_parser_panic(
        lines in prop::collection::vec("(server\\.|)[a-zA-Z0-9.]{0,9}[=: ][a-z0-9:;\\[\\].|-]{0,20}", 0..8),
    ) {
        let _ = load(&lines.join("\n"), Some("1"));
    }
}

#[test]
fn bootstrap_wait_is_sync_limit_by_default_and_may_be_unlimited() {
    let wait = |line: &str| {
        let config = load(
            &format!("dataDir=DIR\nclientPort=1\ntickTime=100\n{line}"),
            None,
        );
        config.unwrap().bootstrap_wait.map(|wait| wait.as_millis())
    };
    assert_eq!(wait("syncLimit=3\n"), Some(300));
    assert_eq!(wait("bootstrapWait=0\n"), Some(0));
    assert_eq!(wait("bootstrapWait=Forever\n"), None);
    assert!(problem("bootstrapWait=-1\n").contains("or forever"));
}

#[test]
fn directories_are_created_by_default() {
    let made = |line: &str| {
        let config = load(&format!("dataDir=DIR\nclientPort=1\n{line}"), None).unwrap();
        assert_eq!(config.warnings, [""; 0]);
        config.create_directories
    };
    assert!(made(""));
    assert!(made("datadir.autocreate=True\n"));
    assert!(!made("datadir.autocreate=false\n"));
    assert!(problem("zookeeper.datadir.autocreate=no\n").contains("neither true nor false"));
}

#[test]
fn snapshot_and_purge_keys_match_zookeeper() {
    let with = |lines: &str| load(&format!("dataDir=DIR\nclientPort=1\n{lines}"), None);
    let defaults = with("").unwrap();
    assert!(defaults.snapshots_by_size);
    assert_eq!(defaults.service.snap_count, 100_000);
    assert_eq!(defaults.service.snap_size, 4 << 30);
    assert_eq!(defaults.snapshot_compression, Compression::None);
    assert_eq!(defaults.purge, Purge::WithSnapshots);
    for (lines, hours) in [
        ("snapCount=10", 24),
        ("autopurge.snapRetainCount=3", 24),
        ("autopurge.purgeInterval=1", 24),
        ("autopurge.purgeInterval=1\nhistory.retentionHours=2", 2),
    ] {
        assert_eq!(with(lines).unwrap().history.hours, hours, "{lines}");
    }
    let config = with(
        "snapSizeLimitInKb=100\nzookeeper.snapshot.compression.method=snappy\n\
         autopurge.purgeInterval=24\nautopurge.snapRetainCount=9\n",
    );
    let config = config.unwrap();
    assert_eq!(config.service.snap_size, 102_400);
    assert!(!config.snapshots_by_size);
    assert_eq!(config.snapshot_compression, Compression::Snappy);
    let day = Duration::from_secs(86_400);
    assert_eq!(
        (config.purge, config.snap_retain_count),
        (Purge::Every(day), 9)
    );
    assert_eq!(config.warnings, [""; 0]);
    assert_eq!(
        with("autopurge.purgeInterval=0\n").unwrap().purge,
        Purge::Never
    );
    let rejected = with("snapshot.compression.method=lz4\n")
        .unwrap_err()
        .to_string();
    assert!(rejected.contains("write gz or snappy"), "{rejected}");
}

/// Returns the error for a standalone configuration with these extra lines, or an empty string.
fn problem(lines: &str) -> String {
    let result = load(&format!("dataDir=DIR\nclientPort=2181\n{lines}"), None);
    result.map_or_else(|error| error.to_string(), |_| String::new())
}

#[test]
fn command_line_overrides_the_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("zoo.cfg");
    let jaas = dir.path().join("jaas.conf");
    fs::write(
        &jaas,
        "Server { x required user_ann=\"a\" user_super=\"b\"; };",
    )
    .unwrap();
    let text = format!(
        "dataDir={}\nclientPort=2181\nmaxCnxns=7\n",
        crate::config::escape_path(dir.path())
    );
    fs::write(&file, text).unwrap();
    let options = [
        "zookeeper.DigestAuthenticationProvider.superDigest=super:abc=".to_owned(),
        format!("java.security.auth.login.config={}", jaas.display()),
        "zookeeper.SASLAuthenticationProvider.superPassword=c".to_owned(),
        "readonlymode.enabled=true".to_owned(),
        "maxCnxns=8".to_owned(),
        "jute.maxbuffer=100".to_owned(),
        "file.encoding=UTF-8".to_owned(),
    ];
    let config = Config::load_with(&file, &options).unwrap();
    assert_eq!(config.max_request, 100);
    let security = &config.security;
    assert_eq!(security.super_digest.as_deref(), Some("super:abc="));
    let Some(Mechanism::DigestMd5(users)) = &security.mechanism else {
        panic!("{:?}", security.mechanism);
    };
    let users = users.iter();
    let users: Vec<_> = users
        .map(|(user, password)| (&user[..], &password.0[..]))
        .collect();
    assert_eq!(users, [("ann", "a"), ("super", "c")]);
    assert!(security.sasl && config.service.read_only_mode);
    assert_eq!(config.max_cnxns, 8);
    assert!(config.warnings[0].starts_with("the command line: file.encoding is not a known key"));
    let wrong = Config::load_with(&file, &["maxCnxns=x".to_owned()]).unwrap_err();
    assert!(wrong.to_string().starts_with("the command line: maxCnxns"));
}

#[test]
fn server_id_on_the_command_line_must_match_the_myid_file() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("zoo.cfg");
    let text = format!(
        "dataDir={}\nclientPort=2181\nmyid=1\nserver.1=a:1:1\nserver.2=b:1:1\n",
        crate::config::escape_path(dir.path())
    );
    fs::write(&file, text).unwrap();
    let load = |id: &str| Config::load_with(&file, &[format!("myid={id}")]);
    let config = load("2").unwrap();
    assert_eq!(config.my_id, ServerId(2));
    let warning = "line 3: myid is ignored here; it is valid only on the command line";
    assert!(config.warnings[0].ends_with(warning), "{config:?}");
    let error = load("-1").unwrap_err().to_string();
    assert!(error.starts_with("the command line: myid"), "{error}");
    fs::write(dir.path().join("myid"), "1").unwrap();
    assert_eq!(load("1").unwrap().my_id, ServerId(1));
    let error = load("2").unwrap_err().to_string();
    assert!(error.contains("on the command line, but 1 in"), "{error}");
}

#[test]
fn clients_are_throttled_by_the_keys_that_zookeeper_documents() {
    let none = load("dataDir=DIR\nclientPort=2181\n", None)
        .unwrap()
        .throttling;
    assert_eq!((none.outstanding, none.max_concurrent_requests), (1000, 0));
    assert_eq!(none.large_request_bytes, 100 * 1024 * 1024);
    let connections = &none.connections;
    assert_eq!((connections.tokens, connections.fill_count), (0, 1));
    assert_eq!(connections.fill_time, Duration::from_millis(1));
    assert_eq!(connections.weights, None);
    let text = "dataDir=DIR\nclientPort=2181\nglobalOutstandingLimit=7\nrequestThrottleLimit=8\n\
                connectionMaxTokens=9\nzookeeper.connection_throttle_fill_time=10\n\
                connection_throttle_weight_enabled=true\nconnection_throttle_local_session_weight=2\n";
    let config = load(text, None).unwrap();
    assert_eq!(config.warnings, [""; 0]);
    let set = config.throttling;
    assert_eq!((set.outstanding, set.max_concurrent_requests), (7, 8));
    assert_eq!(set.connections.tokens, 9);
    assert_eq!(set.connections.fill_time, Duration::from_millis(10));
    let weights = Weights {
        global: 3,
        renewed: 2,
        local: 2,
    };
    assert_eq!(set.connections.weights, Some(weights));
    let wrong = load("dataDir=DIR\nconnection_throttle_fill_time=x\n", None).unwrap_err();
    assert!(wrong.to_string().contains("connection_throttle_fill_time"));
}

/// The expected results were observed with ZooKeeper 3.9.5. D46 lists the exceptions.
#[test]
fn unusual_values_are_interpreted_as_in_zookeeper() {
    let with = |lines: &str| load(&format!("dataDir=DIR\nclientPort=1\n{lines}"), None);
    for lines in [
        "reconfigEnabled=yes\n",
        "localSessionsEnabled=1\n",
        "reconfigEnabled=true # yes\n",
        "syncEnabled=maybe\n",
        "leaderServes=false\n",
        "holdConnectionsDuringElection=maybe\n",
        "standaloneEnabled=false\n",
        "electionAlg=1\n",
        "clientPortListenBacklog=many\n",
        "metricsProvider.className=org.example.None\n",
        "tickTime=0\n",
        "tickTime=-1\n",
        "maxSessionTimeout=0\n",
        "group.1=1\n",
    ] {
        assert!(with(lines).is_err(), "{lines}");
    }
    let config = with(
        "maxClientCnxns=-1\nmaxCnxns=-5\nminSessionTimeout=0\nautopurge.purgeInterval=-1\n\
         autopurge.snapRetainCount=-1\nsnapCount=1\nsnapSizeLimitInKb=-1\njute.maxbuffer=512\ninitLimit=0\n",
    );
    let config = config.unwrap();
    assert_eq!((config.max_client_cnxns, config.max_cnxns), (0, 0));
    assert_eq!(config.service.min_session_timeout_ms, 0);
    assert_eq!((config.purge, config.snap_retain_count), (Purge::Never, 3));
    assert_eq!(
        (config.service.snap_count, config.service.snap_size),
        (2, 0)
    );
    assert_eq!(config.max_request, 1_048_575);
    let limits = format!("{THREE}syncLimit=0\n");
    let error = load(&limits, Some("1")).unwrap_err().to_string();
    assert!(error.contains("syncLimit is 0"), "{error}");
}

#[test]
fn last_occurrence_of_a_key_wins() {
    let config = load(
        &format!("tickTime=soon\nserver.1=z:7:8\n{THREE}tickTime=500\n"),
        Some("1"),
    );
    let config = config.unwrap();
    assert_eq!(config.tick_time, Duration::from_millis(500));
    assert_eq!(
        config.members.unwrap().servers()[&ServerId(1)].peer().host,
        "a"
    );
    assert!(
        config.warnings[0].ends_with("line 1: tickTime is repeated in line 8; using that line")
    );
}

#[test]
fn standalone_server_accepts_any_id_and_needs_no_myid_file() {
    let alone = "dataDir=DIR\nclientPort=1\n";
    let id = |text: &str, my_id| load(text, my_id).map(|config| config.my_id);
    assert_eq!(id(alone, Some("0\n")), Ok(ServerId(0)));
    assert_eq!(id(alone, Some("70000\n")), Ok(ServerId(70_000)));
    assert_eq!(id(alone, Some("-5\n")), Ok(ServerId(1)));
    assert_eq!(id(alone, Some("2\nrack-a\n")), Ok(ServerId(2)));
    assert!(id(alone, Some("zk-1\n")).is_err());
    let one = format!("{alone}server.3=a:1:2\n");
    assert_eq!(id(&one, None), Ok(ServerId(3)));
    assert_eq!(id(&one, Some("2")), Ok(ServerId(2)));
    assert!(id(&format!("{one}standaloneEnabled=false\n"), None).is_err());
    assert_eq!(
        id(&format!("{THREE}server.0=d:1:2\n"), Some("0")),
        Ok(ServerId(0))
    );
}

#[test]
fn dynamic_file_contains_all_membership_keys_and_no_others() {
    let dir = tempfile::tempdir().unwrap();
    let path = crate::config::escape_path(dir.path());
    fs::write(dir.path().join("myid"), "1").unwrap();
    let problem = |more: &str, dynamic: &str| {
        fs::write(dir.path().join("dyn"), dynamic).unwrap();
        let text = format!("dataDir={path}\nclientPort=1\ndynamicConfigFile={path}/dyn\n{more}");
        fs::write(dir.path().join("zoo.cfg"), text).unwrap();
        let loaded = Config::load(&dir.path().join("zoo.cfg"));
        loaded.map_or_else(|error| error.to_string(), |_| String::new())
    };
    let members = "server.1=a:1:2\nserver.2=b:1:2\n";
    assert_eq!(problem("", members), "");
    assert!(problem("server.3=c:1:2\n", members).contains("move the line into that file"));
    assert!(problem("", &format!("{members}tickTime=1\n")).contains("not a membership key"));
    assert!(problem("", &format!("{members}version=1\n")).contains("not a membership key"));
}

#[test]
fn client_address_must_agree_between_key_and_server_line() {
    let with = |key: &str, line: &str| {
        let text = format!(
            "dataDir=DIR\nclientPort=5\n{key}server.1=a:1:2{line}\nserver.2=b:3:4::\nserver.3=b:5:6;;\n"
        );
        load(&text, Some("1"))
    };
    let address = |key, line| with(key, line).map(|config| config.client_address);
    let local = || Ok(Some("127.0.0.1".to_owned()));
    assert_eq!(address("clientPortAddress=\n", ""), local());
    assert_eq!(
        address("clientPortAddress=127.0.0.1\n", ";127.0.0.1:5"),
        local()
    );
    assert_eq!(address("", ";127.0.0.1:5"), local());
    assert_eq!(
        address("clientPortAddress=::1%lo\n", ";"),
        Ok(Some("::1".to_owned()))
    );
    // A server line must not widen or change the address that the key sets.
    for line in [";5", ";0.0.0.0:5", ";10.0.0.1:5", ";127.0.0.1:6"] {
        assert!(
            address("clientPortAddress=127.0.0.1\n", line).is_err(),
            "{line}"
        );
    }
}

/// Checks each row of the reference table against the actual handling of its key.
#[test]
fn restricting_keys_are_obeyed_or_rejected_as_documented() {
    let list = include_str!("../../../../../docs/src/reference/restrictions.md");
    let rows = list.lines().filter(|line| line.starts_with("| `"));
    let mut count = 0;
    for row in rows {
        let cells: Vec<&str> = row.trim_matches('|').split(" | ").map(str::trim).collect();
        let [line, _, outcome] = cells[..] else {
            panic!("{row}");
        };
        let line = line.trim_matches('`');
        let outcome = outcome.split([':', ',']).next();
        let problem = problem(&format!("{line}\n"));
        let key = line.split('=').next().unwrap_or_default();
        match outcome {
            Some("prevents startup") => assert!(problem.contains(key), "{row}: `{problem}`"),
            Some("enforced") => assert_eq!(nearest(key).as_deref(), Some(key), "{row}"),
            Some("not applicable") => assert_eq!(problem, "", "{row}"),
            _ => panic!("{row}"),
        }
        count += 1;
    }
    assert!(count > 50, "{count} rows");
}

#[test]
fn purge_interval_is_in_hours_unless_it_has_a_unit() {
    let purge = |value| {
        let config = load(
            &format!("{THREE}autopurge.purgeInterval={value}"),
            Some("1"),
        );
        config.ok().map(|config| config.purge)
    };
    for value in ["24", "1d", "24H", "1440m", "86400s", "86400000ms"] {
        let day = Duration::from_secs(86_400);
        assert_eq!(purge(value), Some(Purge::Every(day)), "{value}");
    }
    assert_eq!(purge("0s"), Some(Purge::Never));
    for value in ["", "h", "1w", "1.5h", "1é", "99999999999999d"] {
        assert_eq!(purge(value), None, "{value}");
    }
}
