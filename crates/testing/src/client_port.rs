//! The port at which the proxy accepts the clients of one server.

use crate::Error;
use crate::ports::TcpPort;
use crate::proxy::{Proxy, Route};
use std::net::SocketAddr;
use std::sync::Arc;

/// The public client port of a server. A reconfiguration can move it.
pub(crate) struct ClientPort {
    server: u64,
    port: TcpPort,
    /// The listener and the server's address behind the proxy, while the server is running.
    route: Option<(Route, SocketAddr)>,
    proxy: Arc<Proxy>,
}

impl ClientPort {
    /// Binds a port that refuses connections until [`Self::open`].
    pub(crate) fn reserve(
        server: u64,
        address: SocketAddr,
        proxy: &Arc<Proxy>,
    ) -> Result<Self, Error> {
        Ok(Self {
            server,
            port: TcpPort::reserve("client", address)?,
            route: None,
            proxy: Arc::clone(proxy),
        })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.port.address
    }

    /// Starts forwarding connections to `direct`.
    pub(crate) fn open(&mut self, direct: SocketAddr) -> Result<(), Error> {
        let route = self.proxy.route(self.server, self.port.listen()?, direct)?;
        self.route = Some((route, direct));
        Ok(())
    }

    /// Refuses new connections.
    pub(crate) fn close(&mut self) {
        self.route = None;
    }

    /// Changes the port number. Connections stay open. After an error, the old port stays in use.
    pub(crate) fn move_to(&mut self, port: u16) -> Result<(), Error> {
        if port != 0 && port != self.address().port() {
            let address = (self.address().ip(), port).into();
            let mut moved = Self::reserve(self.server, address, &self.proxy)?;
            if let Some((_, direct)) = self.route {
                moved.open(direct)?;
            }
            *self = moved;
        }
        Ok(())
    }
}
