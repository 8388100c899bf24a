//! The same loads for etcd: `Put` and `Range` of its gRPC service `KV`, a connection and a key for each client. What it must never do: ask
//! more of etcd than of the others. So its reads are "serializable": the server answers from what it has.

use super::load::Clients;
use bytes::{BufMut, Bytes};
use client::load::Plan;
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

/// How many keys were created: each has a new name.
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

/// Clients at work.
pub struct Running {
    shared: Arc<Shared>,
    thread: JoinHandle<Result<(), Failure>>,
}

struct Shared {
    plan: Plan,
    asked: AtomicU64,
    ends: AtomicBool,
    times: Mutex<Histogram<u64>>,
}

/// Lets the clients begin, when each of them has written its key.
pub fn start(plan: &Plan, servers: &[SocketAddr]) -> Result<Running, Box<dyn Error>> {
    let shared = Arc::new(Shared {
        plan: plan.clone(),
        asked: AtomicU64::new(0),
        ends: AtomicBool::new(false),
        times: Mutex::new(Histogram::new(3)?),
    });
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let mut clients = Vec::new();
    for (number, server) in (0..plan.clients).zip(servers.iter().cycle()) {
        let client = runtime.block_on(Client::connect(*server, number, Arc::clone(&shared)));
        clients.extend(vec![
            client.map_err(|error| error.to_string())?;
            plan.outstanding.into()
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
    fn answered(&self) -> u64 {
        self.shared.times().len()
    }

    fn stop(self: Box<Self>) -> Result<Histogram<u64>, Box<dyn Error>> {
        self.shared.ends.store(true, Relaxed);
        let ended = self.thread.join().expect("a client does not panic");
        ended.map_err(|error| error.to_string())?;
        Ok(self.shared.times().clone())
    }
}

/// Asks one thing at a time. Clones share the connection.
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
            plan, asked, ends, ..
        } = &*self.shared;
        while !ends.load(Relaxed) {
            let (begun, key, reads) = (Instant::now(), self.key.clone(), u64::from(plan.reads));
            if asked.fetch_add(reads, Relaxed) % 100 < reads {
                self.call(
                    "Range",
                    Range {
                        key,
                        serializable: true,
                    },
                )
                .await?;
            } else if plan.creates {
                self.put(format!("{key}-{:010}", CREATED.fetch_add(1, Relaxed)))
                    .await?;
            } else {
                self.put(key).await?;
            }
            self.shared
                .times()
                .record(begun.elapsed().as_micros().try_into()?)?;
        }
        Ok(())
    }

    async fn put(&self, key: String) -> Result<(), Failure> {
        let value = vec![b'x'; self.shared.plan.size];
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
            _ => Err(format!("{method} fails: {end:?}").into()),
        }
    }
}
