//! The server programs that are compared, and their configurations. All run with fsync enabled.

use super::ensemble::Member;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A server program.
pub struct Program {
    name: String,
    path: PathBuf,
    /// The arguments that precede the path of the configuration file.
    arguments: Vec<String>,
    pub kind: Kind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// keepright or ZooKeeper, configured by a `zoo.cfg`.
    Plain,
    /// keepright with an ensemble key, with which the servers authenticate each other.
    WithKey,
    Etcd,
    /// The minimal server in `bare.rs`, which accepts ZooKeeper clients.
    Bare,
}

impl Program {
    fn new(name: String, path: PathBuf, arguments: &[&str], kind: Kind) -> Self {
        let arguments = arguments.iter().map(|word| (*word).to_owned()).collect();
        Self {
            name,
            path,
            arguments,
            kind,
        }
    }

    pub fn keepright(name: &str, path: PathBuf) -> Self {
        Self::new(name.to_owned(), path, &["server", "--config"], Kind::Plain)
    }

    /// Gives the servers an ensemble key.
    pub fn with_key(self) -> Self {
        Self {
            name: format!("{}, with a key", self.name),
            kind: Kind::WithKey,
            ..self
        }
    }

    /// Makes every read linearizable.
    pub fn with_quorum_reads(mut self) -> Self {
        self.name = format!("{}, readsThroughQuorum", self.name);
        (self.arguments).insert(1, "-DreadsThroughQuorum=true".to_owned());
        self
    }

    /// Sets the number of threads for client connections.
    pub fn with_threads(mut self, threads: u8) -> Self {
        self.name = format!("{}, clientThreads={threads}", self.name);
        self.arguments
            .insert(1, format!("-DclientThreads={threads}"));
        self
    }

    /// Returns a release of Apache ZooKeeper, and installs it if it is missing.
    pub fn zookeeper(version: &str) -> Result<Self, Box<dyn Error>> {
        let script = support::root().join("tests/system/harness/packages.py");
        let class_path = first_line(
            Command::new("python3")
                .arg(script)
                .args(["zookeeper", version]),
        )?;
        let main = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
        let arguments = ["-Xmx1g", "-cp", &class_path, main];
        Ok(Self::new(
            format!("ZooKeeper {version}"),
            "java".into(),
            &arguments,
            Kind::Plain,
        ))
    }

    /// Returns the etcd on the `PATH`.
    pub fn etcd() -> Result<Self, Box<dyn Error>> {
        let name = first_line(Command::new("etcd").arg("--version"))?.replace(" Version:", "");
        Ok(Self::new(
            name,
            "etcd".into(),
            &["--config-file"],
            Kind::Etcd,
        ))
    }

    /// Returns the minimal server in `bare.rs`, which is part of this benchmark's binary.
    pub fn bare() -> Result<Self, Box<dyn Error>> {
        let name = "bare server".to_owned();
        let path = std::env::current_exe()?;
        Ok(Self::new(name, path, &["bare"], Kind::Bare))
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Writes each member's configuration into its directory, and the shared key into `dir`.
    pub fn configure(&self, dir: &Path, members: &[Member]) -> Result<(), Box<dyn Error>> {
        let key = dir.join("ensemble.key");
        if self.kind == Kind::WithKey {
            first_line(Command::new(&self.path).arg("keygen").arg(&key))?;
        }
        for own in members {
            let text = match self.kind {
                Kind::Plain => zoo_cfg(own, members),
                Kind::WithKey => format!(
                    "{}ensembleKeyFile={}\n",
                    zoo_cfg(own, members),
                    key.display()
                ),
                Kind::Etcd => etcd_yaml(own, members),
                Kind::Bare => {
                    let peers = members.iter().map(|member| format!(" {}", member.peers));
                    format!("{} {}{}", own.id - 1, own.clients, String::from_iter(peers))
                }
            };
            fs::create_dir(&own.home)?;
            fs::write(own.home.join("myid"), format!("{}\n", own.id))?;
            fs::write(own.home.join("server.cfg"), text)?;
        }
        Ok(())
    }

    /// Starts a member. Its output goes to the file `log` in its directory.
    pub fn spawn(&self, member: &Member) -> Result<std::process::Child, Box<dyn Error>> {
        let log = fs::File::create(member.home.join("log"))?;
        let mut command = Command::new(&self.path);
        command
            .args(&self.arguments)
            .arg(member.home.join("server.cfg"));
        command.env_remove("RUST_LOG").stdin(Stdio::null());
        let spawned = command.stdout(log.try_clone()?).stderr(log).spawn();
        spawned.map_err(|error| format!("{}: {error}", self.path.display()).into())
    }
}

/// Returns the path of one of the keys and certificates for tests.
pub fn tls_file(name: &str) -> PathBuf {
    support::root().join("tests/tls").join(name)
}

fn zoo_cfg(own: &Member, members: &[Member]) -> String {
    let keys =
        "tickTime=2000\ninitLimit=10\nsyncLimit=5\nmaxClientCnxns=0\nadmin.enableServer=false";
    let dir = own.home.display();
    let port = own.clients.port();
    let mut text = format!("{keys}\ndataDir={dir}\nclientPort={port}\n");
    if let Some(secure) = own.secure {
        let [key, ca] = ["server.pem", "ca.pem"].map(|name| tls_file(name).display().to_string());
        text += "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n";
        text += &format!("secureClientPort={}\nsslQuorum=true\n", secure.port());
        for prefix in ["ssl", "ssl.quorum"] {
            text +=
                &format!("{prefix}.keyStore.location={key}\n{prefix}.trustStore.location={ca}\n");
        }
    }
    for member in members.iter().filter(|_| members.len() > 1) {
        let role = if member.votes {
            "participant"
        } else {
            "observer"
        };
        text += &format!(
            "server.{}={}:{}:{role}\n",
            member.id, member.peers, member.elections
        );
    }
    text
}

fn etcd_yaml(own: &Member, members: &[Member]) -> String {
    let all = members
        .iter()
        .map(|member| format!("s{}=http://{}", member.id, member.peers));
    [
        format!("name: s{}", own.id),
        format!("data-dir: {}", own.home.join("data").display()),
        format!("listen-client-urls: http://{}", own.clients),
        format!("advertise-client-urls: http://{}", own.clients),
        format!("listen-peer-urls: http://{}", own.peers),
        format!("initial-advertise-peer-urls: http://{}", own.peers),
        format!("initial-cluster: {}", all.collect::<Vec<_>>().join(",")),
        // Otherwise etcd logs every slow request.
        "logger: zap\nlog-level: error".to_owned(),
    ]
    .join("\n")
}

/// Runs a command and returns the first line of its output.
fn first_line(command: &mut Command) -> Result<String, Box<dyn Error>> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| format!("{command:?}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{command:?} failed; see its output above").into());
    }
    Ok(String::from_utf8(output.stdout)?.lines().take(1).collect())
}
