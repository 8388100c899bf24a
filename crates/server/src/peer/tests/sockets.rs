//! Tests of real sockets on the loopback interface.

use super::*;
use crate::config::Config;
use crate::peer::network::{Network, OpenError};
use std::net::UdpSocket;
use std::sync::Arc;
use tokio::task::LocalSet;

type Server = (LinkLayer, Arc<Network>);

fn free_ports() -> [u16; 2] {
    let sockets = [(); 2].map(|()| UdpSocket::bind("127.0.0.1:0").unwrap());
    sockets.map(|socket| socket.local_addr().unwrap().port())
}

/// Opens server `id` of two, whose own line has `host`.
async fn open(id: u64, host: &str, ports: [u16; 2]) -> Result<Server, OpenError> {
    let dir = tempfile::tempdir().unwrap();
    let mut text = format!(
        "dataDir={}\nclientPort=1\nsyncLimit=99\n",
        crate::config::escape_path(dir.path())
    );
    for (other, port) in (1..).zip(ports) {
        let host = if other == id { host } else { "127.0.0.1" };
        text += &format!("server.{other}={host}:{port}:{}\n", other + 1);
    }
    std::fs::write(dir.path().join("zoo.cfg"), text).unwrap();
    std::fs::write(dir.path().join("myid"), id.to_string()).unwrap();
    let config = Config::load(&dir.path().join("zoo.cfg")).unwrap();
    let settings = Settings {
        id: ServerId(id),
        admits_non_members: true,
        failure_timeout: Some(Duration::from_secs(600)),
        sync_limit: Duration::from_secs(10),
        incarnation: 1,
        seed: [id as u8; 32],
    };
    let layer = LinkLayer::new(Transport::new(settings, Identity::load(&config).unwrap()));
    let own = config
        .members
        .as_ref()
        .unwrap()
        .servers()
        .get(&ServerId(id));
    let network = Network::open(&config, own, None, &layer).await?;
    Ok((layer, network))
}

/// Runs a single loop iteration, in which the server dials server 2 at `port`.
fn dial((layer, network): &Server, port: u16) {
    let mut transport = layer.transport();
    let now = Instant::now();
    transport.set_members([(ServerId(2), String::new())].into());
    transport.set_addresses(now, ServerId(2), Ok(vec![([127, 0, 0, 1], port).into()]));
    transport.transmit(now, |datagrams| network.send(datagrams));
}

#[tokio::test]
async fn keepalive_thread_runs_the_transport_while_the_event_loop_is_blocked() {
    let test = async {
        let ports = free_ports();
        let two = open(2, "127.0.0.1", ports).await.unwrap();
        let one = open(1, "0.0.0.0", ports).await.unwrap();
        two.0.transport().transmit(Instant::now(), |_| ());
        dial(&one, ports[1]);
        while one.0.transport().links().is_empty() {
            std::thread::sleep(STEP);
        }
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn closed_port_wakes_the_event_loop() {
    let test = async {
        let ports = free_ports();
        let one = open(1, "127.0.0.1", ports).await.unwrap();
        dial(&one, ports[1]);
        while one.0.transport().status()[&ServerId(2)].problem != Some(Problem::PortClosed) {
            one.1.wake.notified().await;
        }
    };
    LocalSet::new().run_until(test).await;
}

#[tokio::test]
async fn port_in_use_or_foreign_ip_address_prevents_the_start() {
    let test = async {
        let ports = free_ports();
        assert!(open(1, "192.0.2.1", ports).await.is_err());
        let _first = open(1, "localhost", ports).await.unwrap();
        assert!(open(1, "localhost", ports).await.is_err());
    };
    LocalSet::new().run_until(test).await;
}
