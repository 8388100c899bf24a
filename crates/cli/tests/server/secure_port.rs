//! Tests TLS on the client ports: key stores, port unification and record boundaries.

use super::*;
use keepright_security::tls::{Store, store};
use rustls::{ClientConfig, ClientConnection, StreamOwned};

pub fn file(name: &str) -> PathBuf {
    keepright_test_support::root().join("tests/tls").join(name)
}

/// Returns the lines that configure a store with the password of the test files.
fn lines(key: &str, path: &std::path::Path) -> String {
    format!("{key}.location={}\n{key}.password=secret\n", path.display())
}

/// Connects with TLS and the certificate of the test client.
fn connect(server: &Server) -> StreamOwned<ClientConnection, TcpStream> {
    let (_, roots) = store::authorities(&Store::new("", file("ca.pem"))).unwrap();
    let own = store::keys(&Store::new("", file("client.pem")))
        .unwrap()
        .remove(0);
    let own = rustls::sign::SingleCertAndKey::from(own.certified);
    let config = ClientConfig::builder_with_provider(keepright_security::tls::provider().into());
    let config = config.with_safe_default_protocol_versions().unwrap();
    let config = config.with_root_certificates(roots);
    let config = config.with_client_cert_resolver(std::sync::Arc::new(own));
    let connection = ClientConnection::new(config.into(), "localhost".try_into().unwrap());
    StreamOwned::new(connection.unwrap(), server.connect().unwrap())
}

pub fn ruok(server: &Server) -> io::Result<String> {
    let mut stream = connect(server);
    let mut response = String::new();
    stream.write_all(b"ruok")?;
    stream.read_to_string(&mut response).map(|_| response)
}

/// Returns the lines that configure `key_store` and trust the test client.
pub fn stores(key_store: &std::path::Path) -> String {
    lines("ssl.keyStore", key_store) + &lines("ssl.trustStore", &file("trust.jks"))
}

/// Starts a server whose client port also accepts TLS.
fn start(key_store: &std::path::Path, more: &str) -> Server {
    let keys = stores(key_store);
    let mut server = Server::start(&format!("client.portUnification=true\n{keys}{more}"));
    drop(server.client());
    server
}

#[test]
fn a_unified_port_accepts_both_protocols_and_reloads_its_key_store() {
    let own = tempfile::NamedTempFile::new().unwrap();
    fs::copy(file("several.p12"), &own).unwrap();
    let mut server = start(own.path(), "");
    assert_eq!(server.word("ruok"), "imok");
    assert!(ruok(&server).is_err(), "the certificate is self-signed");
    fs::copy(file("store.jks"), &own).unwrap();
    server.wait_until(|server| ruok(server).is_ok_and(|response| response == "imok"));
}

#[test]
fn a_revoked_client_is_rejected() {
    let lists = file("revoked.crl");
    let more = format!("ssl.crl=true\nssl.crl.location={}\n", lists.display());
    let mut server = start(&file("legacy.p12"), &more);
    assert!(ruok(&server).is_err());
    server.wait_until(|server| server.log().contains("Revoked"));
}

#[test]
fn each_message_has_its_own_record() {
    let server = start(&file("legacy.p12"), "");
    let mut stream = connect(&server);
    // The last two responses fill the server's TLS buffer and span several records.
    let mut requests = vec![create("/small", b""), create("/large", &[7; 100_000])];
    requests.extend(std::iter::repeat_n(get("/small"), 50));
    requests.extend([get("/large"), get("/large")]);
    let mut bytes = encode_connect(&new_session()).to_vec();
    for (xid, request) in (1..).zip(&requests) {
        bytes.extend(encode_request(xid, request));
    }
    stream.write_all(&bytes).unwrap();
    for _ in 0..=requests.len() {
        // `fill_buf` returns the plaintext of one record.
        let prefix = stream.fill_buf().unwrap().first_chunk().copied();
        let mut remaining = 4 + u32::from_be_bytes(prefix.unwrap()) as usize;
        while remaining > 0 {
            let record = stream.fill_buf().unwrap().len();
            assert!((1..=remaining).contains(&record), "{record} {remaining}");
            stream.consume(record);
            remaining -= record;
        }
    }
}

#[test]
fn a_wrong_password_prevents_the_start() {
    for (switch, key) in [
        ("client.portUnification", "ssl.keyStore"),
        ("admin.forceHttps", "ssl.quorum.keyStore"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let store = lines(key, &file("store.jks")).replace("=secret", "=wrong");
        let text = format!(
            "dataDir={}\nclientPort={}\nssl.clientAuth=none\n{switch}=true\n{store}",
            dir.path().display(),
            free_port()
        );
        fs::write(dir.path().join("zoo.cfg"), text).unwrap();
        let mut server = Server::spawn(0, keepright(), dir);
        assert!(!server.wait_for_exit().success());
        let log = server.log();
        assert!(log.contains(&format!("check {key}.password")), "{log}");
    }
}

#[test]
fn metrics_over_https_need_a_client_certificate() {
    let keys =
        format!("\n{}", stores(&file("server.pem"))).replace("\nssl", "\nmetricsProvider.ssl");
    for is_unified in [false, true] {
        let port = free_port();
        let plain = if is_unified { port.into() } else { -1_i32 };
        let ports = format!("metricsProvider.httpsPort={port}\nmetricsProvider.httpPort={plain}");
        let mut server = Server::start(&format!("{}{ports}{keys}", http::PROMETHEUS));
        server.port = port;
        server.wait_until(|server| server.connect().is_ok());
        let request = "GET /metrics HTTP/1.0\r\n\r\n";
        let mut stream = connect(&server);
        stream.write_all(request.as_bytes()).unwrap();
        assert!(io::read_to_string(stream).unwrap().contains("# TYPE"));
        assert!(http::ask_securely(port, "GET /metrics").is_err());
        let plaintext = server.try_word(request).unwrap_or_default();
        assert_eq!(plaintext.contains("# TYPE"), is_unified);
    }
}
