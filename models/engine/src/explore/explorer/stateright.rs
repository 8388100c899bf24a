//! A proxy for stateright's explorer.
//!
//! Stateright serves its pages on a separate port. The proxy adds the name of the model, numbers
//! the steps as `check` does, makes the text of each state unique, and marks the violations on
//! the displayed path, which stateright knows only after a search of its own.

use super::Shown;
use serde_json::Value;
use stateright::Model as _;
use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;
use tiny_http::Method;

/// Forwards requests to stateright's HTTP server.
pub struct StaterightProxy {
    address: SocketAddr,
    /// The name of the model.
    name: String,
    violations: Mutex<Violations>,
}

/// The address of the first state that the page has loaded for each violated invariant.
type Violations = BTreeMap<String, String>;

impl StaterightProxy {
    /// Starts stateright's server on a free port.
    pub fn start(model: Shown, name: String) -> io::Result<Self> {
        let address = free_port()?;
        thread::spawn(move || model.checker().serve(address));
        Ok(Self {
            address,
            name,
            violations: Mutex::default(),
        })
    }

    /// Forwards a request. Returns the status code and the patched body of the response.
    pub fn forward(&self, method: &Method, path: &str) -> (u16, Vec<u8>) {
        let path = if path == "/stateright" { "/" } else { path };
        match request(self.address, method, path) {
            Ok((status, body)) => {
                let mut known = self
                    .violations
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner);
                (status, patch(path, body, &self.name, &mut known))
            }
            Err(error) => {
                let text = format!("stateright's explorer does not respond: {error}\n");
                (502, text.into_bytes())
            }
        }
    }
}

/// Returns an unused address on localhost.
fn free_port() -> io::Result<SocketAddr> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()
}

/// Sends a request to stateright's server and returns the status code and the body.
fn request(address: SocketAddr, method: &Method, path: &str) -> io::Result<(u16, Vec<u8>)> {
    let mut stream = connect(address)?;
    write!(
        stream,
        "{method} {path} HTTP/1.0\r\nContent-Length: 0\r\n\r\n"
    )?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response)?;
    let end = response.windows(4).position(|four| four == b"\r\n\r\n");
    let end = end.ok_or(io::ErrorKind::UnexpectedEof)?;
    let head = String::from_utf8_lossy(&response[..end]).into_owned();
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    let status = status.ok_or(io::ErrorKind::InvalidData)?;
    Ok((status, response.split_off(end + 4)))
}

/// Connects with retries, because stateright's server takes a moment to start.
fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    for _ in 0..100 {
        if let Ok(stream) = TcpStream::connect(address) {
            return Ok(stream);
        }
        thread::sleep(Duration::from_millis(50));
    }
    TcpStream::connect(address)
}

/// The HTML of the step list in stateright's page, and its replacement. The replacement numbers the
/// steps as `check` does, with 0 as the initial state.
pub const STEP_LIST_PATCH: [&str; 2] = [
    "<ol class=\"path-list\" data-bind=\"foreach: farthestStep().pathSteps()\">\n                <li>",
    "<ol class=\"path-list\" start=\"0\" data-bind=\"foreach: farthestStep().pathSteps()\">\n                \
     <li data-bind=\"visible: $data.prevStep\">",
];

/// Updates the list of properties when a path has loaded.
const PAGE_END: &str = r#"<script>
app.farthestStep.subscribe(async () => {
  app.status(new Status(await (await fetch('/.status')).json()))
})
</script></body>"#;

/// Applies the changes described in the module documentation to a response body.
fn patch(path: &str, body: Vec<u8>, name: &str, known: &mut Violations) -> Vec<u8> {
    if path == "/" {
        let page = String::from_utf8_lossy(&body);
        return page
            .replace(STEP_LIST_PATCH[0], STEP_LIST_PATCH[1])
            .replace("</body>", PAGE_END)
            .into_bytes();
    }
    let Ok(mut response) = serde_json::from_slice::<Value>(&body) else {
        return body;
    };
    match &mut response {
        Value::Object(status) if path == "/.status" => {
            status.insert("model".to_owned(), name.into());
            mark(&mut response, |id| known.get(id).cloned());
        }
        // The page compares states by their text, which omits details. Append the hash.
        Value::Array(states) => {
            for state in states {
                let address = format!("{}/{}", path.trim_end_matches('/'), state["actionIndex"]);
                let address = address.trim_start_matches("/.states/");
                let outcome = state["outcome"].to_string();
                mark(state, |id| {
                    outcome.contains(&format!("BROKEN: {id}:")).then(|| {
                        known.entry(id.to_owned()).or_insert(address.to_owned());
                        address.to_owned()
                    })
                });
                let text = state["state"].as_str();
                let hash = state["fingerprint"].as_str();
                if let (Some(text), Some(hash)) = (text, hash) {
                    state["state"] = format!("{text}\n(state {hash})").into();
                }
            }
        }
        _ => return body,
    }
    response.to_string().into_bytes()
}

/// Sets the path of each property of `object` for which `counterexample` returns an address.
fn mark(object: &mut Value, mut counterexample: impl FnMut(&str) -> Option<String>) {
    let properties = object.get_mut("properties").and_then(Value::as_array_mut);
    // A property is an array of its expectation, its id and its path.
    for property in properties.into_iter().flatten() {
        if let Some(address) = property[1].as_str().and_then(&mut counterexample) {
            property[2] = address.into();
        }
    }
}
