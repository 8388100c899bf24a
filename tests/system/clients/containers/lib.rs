//! The subset of the crate `testcontainers` that the tests of zookeeper-client use. Each
//! "container" is a keepright process, and `KEEPRIGHT` names the binary.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::marker::PhantomData;
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

const TIMEOUT: Duration = Duration::from_secs(60);

pub mod clients {
    pub use super::Cli;
}

pub mod core {
    pub use super::{Container, Healthcheck, LogStream, RunnableImage, WaitFor};
}

pub mod images {
    pub mod generic {
        pub use crate::GenericImage;
    }
}

/// A readiness condition. It is ignored, because a container is ready when its server responds.
pub enum WaitFor {
    Healthcheck,
}

#[derive(Default)]
pub struct Healthcheck;

impl Healthcheck {
    pub fn with_cmd<T>(self, _: impl Iterator<Item = T>) -> Self {
        self
    }

    pub fn with_interval(self, _: Duration) -> Self {
        self
    }

    pub fn with_retries(self, _: u32) -> Self {
        self
    }
}

/// The Java options of a container, and its mounts of local files and folders.
#[derive(Default)]
pub struct GenericImage {
    properties: Vec<String>,
    volumes: BTreeMap<String, PathBuf>,
    has_own_network: bool,
}

pub struct RunnableImage<I>(I);

impl<I> From<I> for RunnableImage<I> {
    fn from(image: I) -> Self {
        Self(image)
    }
}

impl RunnableImage<GenericImage> {
    pub fn with_volume(mut self, (here, there): (&str, &str)) -> Self {
        self.0.volumes.insert(there.to_owned(), here.into());
        self
    }

    pub fn with_network(mut self, network: &str) -> Self {
        self.0.has_own_network = network != "host";
        self
    }
}

impl GenericImage {
    pub fn new(_name: &str, _tag: &str) -> Self {
        Self {
            has_own_network: true,
            ..Self::default()
        }
    }

    pub fn with_env_var(mut self, name: &str, value: String) -> Self {
        if name == "SERVER_JVMFLAGS" {
            self.properties = value.split_whitespace().map(str::to_owned).collect();
        }
        self
    }

    pub fn with_healthcheck(self, _: Healthcheck) -> Self {
        self
    }

    pub fn with_wait_for(self, _: WaitFor) -> Self {
        self
    }

    /// Returns the container's configuration, translated to local paths and ports.
    fn translated(&self, text: &str) -> String {
        let volumes = self.volumes.iter().rev();
        volumes.fold(text.to_owned(), |text, (there, here)| {
            text.replace(&format!("={there}"), &format!("={}", here.display()))
        })
    }
}

#[derive(Default)]
pub struct Cli;

impl Cli {
    pub fn run(
        &self,
        RunnableImage(image): RunnableImage<GenericImage>,
    ) -> Container<'_, GenericImage> {
        static STARTED: AtomicUsize = AtomicUsize::new(0);
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let home = std::env::temp_dir().join(format!("keepright-{}-{number}", std::process::id()));
        fs::create_dir_all(home.join("data")).unwrap();
        let given = image.volumes.get("/conf/zoo.cfg");
        let mut config = match given {
            Some(file) => image.translated(&fs::read_to_string(file).unwrap()),
            None => "dataDir=/data\nclientPort=2181\n".to_owned(),
        };
        config = config.replace("=/data\n", &format!("={}\n", home.join("data").display()));
        let port = match image.has_own_network {
            true => TcpListener::bind("127.0.0.1:0")
                .unwrap()
                .local_addr()
                .unwrap()
                .port(),
            false => own_port(&image, &config),
        };
        config = config.replace("lientPort=2181\n", &format!("lientPort={port}\n"));
        config += "admin.enableServer=false\n";
        fs::write(home.join("zoo.cfg"), config).unwrap();
        let properties = image
            .properties
            .iter()
            .map(|property| image.translated(property));
        let container = Container {
            properties: properties.collect(),
            home,
            port,
            process: RefCell::new(None),
            client: PhantomData,
        };
        container.start();
        let deadline = Instant::now() + TIMEOUT;
        while !container.serves().unwrap_or(false) {
            assert!(Instant::now() < deadline, "{}", read(&container.log()));
            sleep(Duration::from_millis(50));
        }
        container
    }
}

/// Returns the client port from the server's own `server.N` line.
fn own_port(image: &GenericImage, config: &str) -> u16 {
    let id = fs::read_to_string(image.volumes["/data"].join("myid")).unwrap();
    let start = format!("server.{}=", id.trim());
    let line = config
        .lines()
        .find(|line| line.starts_with(&start))
        .unwrap();
    line.rsplit(':').next().unwrap().parse().unwrap()
}

pub struct Container<'a, I> {
    properties: Vec<String>,
    home: PathBuf,
    port: u16,
    process: RefCell<Option<Child>>,
    client: PhantomData<&'a I>,
}

impl<I> Container<'_, I> {
    pub fn get_host_port(&self, _: u16) -> u16 {
        self.port
    }

    pub fn start(&self) {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log())
            .unwrap();
        let server = Command::new(std::env::var("KEEPRIGHT").unwrap())
            .args(["server", "--config"])
            .arg(self.home.join("zoo.cfg"))
            .args(&self.properties)
            .env_remove("RUST_LOG")
            .stderr(log)
            .spawn();
        *self.process.borrow_mut() = Some(server.unwrap());
    }

    fn serves(&self) -> std::io::Result<bool> {
        let mut response = String::new();
        let mut connection = TcpStream::connect(("127.0.0.1", self.port))?;
        connection.write_all(b"srvr")?;
        connection.read_to_string(&mut response)?;
        Ok(response.contains("Mode: "))
    }

    pub fn stop(&self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    pub fn stdout(&self) -> LogStream {
        LogStream(self.log())
    }

    fn log(&self) -> PathBuf {
        self.home.join("log")
    }
}

impl<I> Drop for Container<'_, I> {
    fn drop(&mut self) {
        self.stop();
        let _ = fs::remove_dir_all(&self.home);
    }
}

pub struct LogStream(PathBuf);

impl LogStream {
    pub fn wait_for_message(self, message: &str) -> Result<(), String> {
        let deadline = Instant::now() + TIMEOUT;
        while !read(&self.0).contains(message) {
            if Instant::now() > deadline {
                return Err(format!("the log does not contain {message:?}"));
            }
            sleep(Duration::from_millis(100));
        }
        Ok(())
    }
}

fn read(log: &Path) -> String {
    fs::read_to_string(log).unwrap_or_default()
}
