//! Runs the same loads against etcd, with the `Put` and `Range` methods of its gRPC service `KV`.
//!
//! Each client has its own connection and key. Reads are "serializable": the server responds from
//! its local state, as a ZooKeeper server does.

use super::load::Clients;
use bytes::{BufMut, Bytes};
use client::load::Workload;
use h2::client::SendRequest;
use hdrhistogram::Histogram;
use prost::Message;
use std::error::Error;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Instant;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

type Failure = Box<dyn Error + Send + Sync>;

/// The number of keys created so far. It makes each new key unique.
static CREATED: AtomicU64 = AtomicU64::new(0);

#[derive(Message)]
struct Put {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes, tag = "2")]
    value: Vec<u8>,
}

#[derive(Message)]
struct Range {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bool, tag = "7")]
    serializable: bool,
}

/// A running load.
pub struct Running {
    shared: Arc<Shared>,
    thread: JoinHandle<Result<(), Failure>>,
}

struct Shared {
    workload: Workload,
    read_credit: AtomicU64,
    stopping: AtomicBool,
    times: Mutex<Histogram<u64>>,
}

/// Connects the clients, lets each write its key, and then starts the load.
pub fn start(workload: &Workload, servers: &[SocketAddr]) -> Result<Running, Box<dyn Error>> {
    let shared = Arc::new(Shared {
        workload: workload.clone(),
        read_credit: AtomicU64::new(0),
        stopping: AtomicBool::new(false),
        times: Mutex::new(Histogram::new(3)?),
    });
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut clients = Vec::new();
    for (number, server) in (0..workload.clients).zip(servers.iter().cycle()) {
        let client = runtime.block_on(Client::connect(*server, number, Arc::clone(&shared)));
        clients.extend(vec![
            client.map_err(|error| error.to_string())?;
            workload.outstanding.into()
        ]);
    }
    let work = async {
        let all: JoinSet<_> = clients.into_iter().map(Client::work).collect();
        all.join_all().await.into_iter().collect()
    };
    let thread = thread::spawn(move || runtime.block_on(work));
    Ok(Running { shared, thread })
}

impl Shared {
    fn times(&self) -> std::sync::MutexGuard<'_, Histogram<u64>> {
        self.times.lock().expect("a client does not panic")
    }
}

impl Clients for Running {
    fn completed(&self) -> u64 {
        self.shared.times().len()
    }

    fn stop(self: Box<Self>) -> Result<Histogram<u64>, Box<dyn Error>> {
        self.shared.stopping.store(true, Relaxed);
        let ended = self.thread.join().expect("a client does not panic");
        ended.map_err(|error| error.to_string())?;
        Ok(self.shared.times().clone())
    }
}

/// Sends one request at a time. Clones share the connection.
#[derive(Clone)]
struct Client {
    connection: SendRequest<Bytes>,
    key: String,
    shared: Arc<Shared>,
}

impl Client {
    async fn connect(
        server: SocketAddr,
        number: u16,
        shared: Arc<Shared>,
    ) -> Result<Self, Failure> {
        let stream = TcpStream::connect(server).await?;
        stream.set_nodelay(true)?;
        let (connection, driver) = h2::client::handshake(stream).await?;
        tokio::spawn(driver);
        let key = format!("/keepright-bench-{number}");
        let client = Self {
            connection,
            key,
            shared,
        };
        client.put(client.key.clone()).await?;
        Ok(client)
    }

    async fn work(self) -> Result<(), Failure> {
        let Shared {
            workload,
            read_credit,
            stopping,
            ..
        } = &*self.shared;
        while !stopping.load(Relaxed) {
            let start = Instant::now();
            let key = self.key.clone();
            let reads = u64::from(workload.read_percent);
            if read_credit.fetch_add(reads, Relaxed) % 100 < reads {
                self.call(
                    "Range",
                    Range {
                        key,
                        serializable: true,
                    },
                )
                .await?;
            } else if workload.pattern == client::load::Pattern::Creates {
                self.put(format!("{key}-{:010}", CREATED.fetch_add(1, Relaxed)))
                    .await?;
            } else {
                self.put(key).await?;
            }
            self.shared
                .times()
                .record(start.elapsed().as_micros().try_into()?)?;
        }
        Ok(())
    }

    async fn put(&self, key: String) -> Result<(), Failure> {
        let value = vec![b'x'; self.shared.workload.data_bytes];
        self.call("Put", Put { key, value }).await
    }

    async fn call(&self, method: &str, message: impl Message) -> Result<(), Failure> {
        let mut framed = vec![0]; // Not compressed.
        framed.put_u32(message.encoded_len().try_into()?);
        message.encode(&mut framed)?;
        let request = hyper::Request::post(format!("http://etcd/etcdserverpb.KV/{method}"));
        let request = request
            .header("content-type", "application/grpc")
            .header("te", "trailers");
        let mut connection = self.connection.clone().ready().await?;
        let (response, mut stream) = connection.send_request(request.body(())?, false)?;
        stream.send_data(framed.into(), true)?;
        let (head, mut body) = response.await?.into_parts();
        while let Some(data) = body.data().await {
            body.flow_control().release_capacity(data?.len())?;
        }
        let end = body.trailers().await?.unwrap_or(head.headers);
        match end.get("grpc-status") {
            Some(status) if status == "0" => Ok(()),
            _ => Err(format!("{method} failed: {end:?}").into()),
        }
    }
}
