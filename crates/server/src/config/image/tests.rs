//! Tests of the settings that stop the image, and of those that do not.

use crate::config::image::volumes::uses_log_volume;
use crate::config::{Config, Environment};
use keepright_platform::mounts::MountKind::{Anonymous, Memory, Persistent};
use keepright_platform::mounts::{Mount, MountKind};
use std::fs;
use tempfile::TempDir;

const MEMBERS: &str = "server.1=a:2888:3888 server.2=b:2888:3888";

/// The variables and mounts of a container. `ROOT` in a value stands for its root directory.
struct Container {
    root: TempDir,
    environment: Environment,
}

impl Container {
    /// Creates a container of the image with further variables, which `|` separates.
    fn with(variables: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let own = "KEEPRIGHT_IMAGE=true|ZOO_CONF_DIR=ROOT/conf|ZOO_DATA_DIR=ROOT/data|ZOO_SERVERS=";
        let all = format!("{own}|{variables}").replace("ROOT", root.path().to_str().unwrap());
        let pairs = all.split('|').filter_map(|it| it.split_once('='));
        let environment = Environment {
            variables: pairs.map(|(a, b)| (a.to_owned(), b.to_owned())).collect(),
            mounts: Vec::new(),
        };
        Self { root, environment }
    }

    fn file(self, path: &str, text: &str) -> Self {
        let path = self.root.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        self
    }

    /// Mounts a file that exists, or else a directory.
    fn mount(mut self, path: &str, kind: MountKind) -> Self {
        let path = self.root.path().join(path);
        if !path.exists() {
            fs::create_dir_all(&path).unwrap();
        }
        self.environment.mounts.push(Mount {
            path,
            kind,
            is_writable: true,
        });
        self
    }

    fn start(&self) -> Result<Config, String> {
        let config = self.environment.load_for_start(None, &[]);
        let root = self.root.path().to_str().unwrap();
        let config = config.map_err(|faults| faults.first.to_string());
        config.map_err(|error| error.replace(root, "").replace('\\', "/"))
    }

    #[track_caller]
    fn assert_stops(&self, text: &str) {
        let error = self.start().expect_err(text);
        assert!(error.contains(text), "{text} is not in: {error}");
    }
}

#[test]
fn each_form_of_a_member_list_is_converted() {
    for variables in [
        "ZOOKEEPER_SERVERS=a:2888:3888;b:2888:3888",
        "ZOO_SERVERS=a:2888:3888,b:2888:3888|ZOO_CFG_EXTRA=clientPort=2181",
        "ZOO_SERVERS=a:2888:3888::1 b:2888:3888::2",
        "PEER_LIST=server.1=a:2888:3888,server.2=b:2888:3888",
        "EXTRA_1=server.1=a:2888:3888|EXTRA_2=server.2=b:2888:3888",
        "SERVERS=a,b",
    ] {
        Container::with(variables).assert_stops(&format!("set ZOO_SERVERS=\"{MEMBERS}\""));
    }
    Container::with("ZOO_SERVERS=[::1]:2888:3888::4,b:2888:3888:observer::7")
        .assert_stops("server.4=[::1]:2888:3888 server.7=b:2888:3888:observer");
    for variables in ["ZK_REPLICAS=3", "SERVER_COUNT=3", "MYID=2"] {
        Container::with(variables).assert_stops("the server would run alone");
    }
    let first = Container::with("MYID=1").start().unwrap();
    assert!(first.warnings.concat().contains("this server runs alone"));
    let members = format!("ZOO_SERVERS={MEMBERS}|ZOO_MY_ID=1|ZK_REPLICAS=2|ZOO_SERVER_ID");
    Container::with(&format!("{members}=2")).assert_stops("set ZOO_MY_ID=2");
    Container::with(&format!("{members}=1")).start().unwrap();
}

#[test]
fn the_printed_equivalent_lets_the_server_start() {
    for (variable, equivalent) in [
        ("ZOOKEEPER_CLIENT_PORT=32181", "ZOO_PORT=32181"),
        ("ZOO_PORT_NUMBER=2182", "ZOO_PORT=2182"),
        ("ZK_dataLogDir=/elsewhere", "ZOO_DATA_LOG_DIR=/elsewhere"),
        (
            "ZOO_ENABLE_ADMIN_SERVER=no",
            "ZOO_ADMINSERVER_ENABLED=false",
        ),
        (
            "ZOO_CFG_ADMIN_SERVERPORT=9090",
            "ZOO_CFG_EXTRA=admin.serverPort=9090",
        ),
        (
            "JAVA_TOOL_OPTIONS=-Xmx1g -Dzookeeper.skipACL=yes",
            "ZOO_CFG_EXTRA=skipACL=yes",
        ),
    ] {
        let instruction = match equivalent.strip_prefix("ZOO_CFG_EXTRA=") {
            Some(line) => format!("add {line} to ZOO_CFG_EXTRA"),
            None => format!("set {equivalent}"),
        };
        Container::with(variable).assert_stops(&instruction);
        let both = format!("{variable}|{equivalent}");
        Container::with(&both).start().unwrap();
    }
}

#[test]
fn a_request_for_security_stops_the_server_and_is_not_printed() {
    for variable in [
        "KAFKA_OPTS=-Dzookeeper.sessionRequireClientSASLAuth=true",
        "EXTRA_ARGS=\"-Djava.security.auth.login.config=/jaas.conf\"",
        "JAVA_OPTS=-Dzookeeper.fips-mode=true",
        "ZOOKEEPER_AUTH_PROVIDER_SASL=org.example.Provider",
        "ZOOKEEPER_SECURE_CLIENT_PORT=2182",
        "ZOOKEEPER_SSL_KEYSTORE_PASSWORD=hidden",
        "ZOO_ENABLE_AUTH=yes",
        "ZOO_SERVER_PASSWORDS=hidden",
        "ZOO_TLS_QUORUM_KEYSTORE_PASSWORD=hidden",
        "ALLOW_ANONYMOUS_LOGIN=no",
    ] {
        let error = Container::with(variable).start().expect_err(variable);
        let name = variable.split('=').next().unwrap();
        assert!(
            error.starts_with(name) && !error.contains("hidden"),
            "{error}"
        );
    }
    Container::with("")
        .file("conf/java.env", "# Logins\nFLAGS=-Dzookeeper.superUser=ann")
        .mount("conf", Persistent)
        .assert_stops("/java.env: keepright does not read superUser");
}

#[test]
fn harmless_variables_do_not_stop_the_server() {
    let container = Container::with(
        "KAFKA_HEAP_OPTS=-Xmx512m|ZOO_HEAP_SIZE=512|ZOOKEEPER_LOG4J_ROOT_LOGLEVEL=WARN|\
         KAFKA_JMX_OPTS=-Dcom.sun.management.jmxremote.ssl=false|ZOO_LOG_DIR=/logs|\
         ZOOKEEPER_CLIENT_PORT=2181|ZOOKEEPER_SERVER_ID=2|ZOOKEEPER_SERVERS=a:2888:3888|\
         ZOO_SERVERS=0.0.0.0:2888:3888|ZOOKEEPER_TICK_TIME=3000|ZOOKEEPER_SASL_ENABLED=false|\
         ALLOW_ANONYMOUS_LOGIN=yes|ZOO_ENABLE_AUTH=no|ZOO_TLS_QUORUM_ENABLE=false|\
         ZK_SERVERS=a:2181,b:2181|CLIENT_JVMFLAGS=-Dzookeeper.ssl.trustStore.location=/store|\
         ZOOKEEPER_SERVICE_HOST=10.0.0.1|ZOOKEEPER_PORT=tcp://10.0.0.1:2182|\
         ZOO_PORT=tcp://10.0.0.1:2182|ZOO_PORT_2181_TCP_PORT=2181|ZK_TLS_SERVICE_PORT=2281|\
         ZOOKEEPER_ADMIN_SERVER_PORT=tcp://10.0.0.1:80|ZK_TLS_PORT_2281_TCP_ADDR=10.0.0.1|\
         OTHER_ENV_SERVERS=a:2888:3888,b:2888:3888|TIMES=10:20:30,11:20:30",
    );
    let config = container.start().unwrap();
    assert!(config.is_standalone() && config.client_port == Some(2181));
    assert!(config.warnings.concat().contains("set ZOO_TICK_TIME=3000"));
}

#[test]
fn nothing_is_examined_outside_the_image() {
    let host = Container::with("KEEPRIGHT_IMAGE=|ZOOKEEPER_CLIENT_PORT=2182|ZK_SERVERS=a,b");
    host.mount("zookeeper", Persistent).start().unwrap();
}

#[test]
fn java_options_are_not_lost_with_an_explicit_file() {
    let container = Container::with("JVMFLAGS=-Dzookeeper.superUser=ann");
    container.start().unwrap();
    let container = container.file("own.cfg", "dataDir=none\nclientPort=2181");
    let file = container.root.path().join("own.cfg");
    let error = container.environment.load_for_start(Some(&file), &[]);
    assert!(
        error
            .unwrap_err()
            .first
            .hint
            .starts_with("write superUser=ann in")
    );
}

#[test]
fn an_unused_volume_for_data_stops_the_server() {
    for (path, variable) in [
        ("bitnami", "ZOO_DATA_DIR"),
        ("opt/zookeeper-3.4.13/data", "ZOO_DATA_DIR"),
        ("var/lib/zookeeper/log", "ZOO_DATA_LOG_DIR"),
    ] {
        let container = Container::with("").mount(path, Persistent);
        container.assert_stops(&format!("set {variable}=/{path}"));
        container.mount("data", Persistent).start().unwrap();
        let used = Container::with(&format!("{variable}=ROOT/{path}"));
        used.mount(path, Persistent).start().unwrap();
    }
    for path in ["logs", "var/log/zookeeper", "opt/zookeeper/logs", "scripts"] {
        Container::with("").mount(path, Persistent).start().unwrap();
    }
    Container::with("").mount("zk", Memory).start().unwrap();
}

#[test]
fn unused_data_stops_the_server() {
    for (mount, dir) in [
        ("bitnami", "bitnami/zookeeper/data"),
        ("store", "store"),
        ("data", "data/zookeeper"),
    ] {
        Container::with("")
            .file(&format!("{dir}/version-2/snapshot.0"), "")
            .mount("data", Persistent)
            .mount(mount, Persistent)
            .assert_stops(&format!("set ZOO_DATA_DIR=/{dir},"));
    }
    for (variables, mount) in [("", "backup"), ("ZOO_DATA_DIR=ROOT/zk/2", "zk")] {
        let container = Container::with(variables);
        let container = container.file(&format!("{mount}/1/version-2/snapshot.0"), "");
        container.mount(mount, Persistent).start().unwrap();
    }
}

#[test]
fn a_configuration_in_another_place_stops_the_server() {
    for (file, mount) in [
        ("opt/zookeeper/conf/zoo.cfg", "opt/zookeeper/conf"),
        ("etc/kafka/zk.properties", "etc/kafka/zk.properties"),
    ] {
        let container = Container::with("").file(file, "clientPort=2182");
        let container = container.mount(mount, Persistent);
        container.assert_stops("mount the file at /conf/zoo.cfg");
        let container = container.file("conf/zoo.cfg", "dataDir=none\nclientPort=2182");
        container.start().unwrap();
    }
}

#[test]
fn snapshots_of_the_official_image_need_their_log_or_consent() {
    let restored = Container::with("").file("data/version-2/snapshot.64", "");
    restored.start().unwrap();
    let official = restored.file("data/myid", "1");
    official.assert_stops("the volume /datalog");
    let confirmed = official.file("data/version-2/keepright.nologs", "");
    confirmed.start().unwrap();
}

#[test]
fn a_new_log_is_as_durable_as_its_snapshots() {
    for (data, log, file, expected) in [
        (Persistent, Persistent, "none", true),
        (Anonymous, Anonymous, "none", true),
        (Persistent, Anonymous, "none", false),
        (Persistent, Anonymous, "datalog/version-2/log.1", true),
        (Anonymous, Anonymous, "data/version-2/log.1", false),
    ] {
        let container = Container::with("").file(file, "");
        let container = container.mount("data", data).mount("datalog", log);
        let [data, log] = ["data", "datalog"].map(|it| container.root.path().join(it));
        let mounts = &container.environment.mounts;
        assert_eq!(uses_log_volume(&data, &log, mounts), expected, "{file}");
    }
}
