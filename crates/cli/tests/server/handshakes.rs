//! Tests the responses to handshakes and logins that the server rejects.

use super::*;

#[test]
fn only_a_failed_sasl_request_has_a_null_token_after_its_error() {
    let jaas = tempfile::NamedTempFile::new().unwrap();
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    fs::write(
        &jaas,
        format!("Server {{ {module} required user_ann=\"a\"; }};"),
    )
    .unwrap();
    let file = format!("java.security.auth.login.config={}", jaas.path().display());
    let sasl = |token: &'static str| Request::Sasl {
        token: token.into(),
    };
    for (is_required, request, expected) in [
        (true, sasl("username=\"ann\""), &[-124, -1][..]),
        (false, sasl("username=\"ann\""), &[-115, -1]),
        (true, get("/"), &[-124]),
    ] {
        let keys = format!("{file}\nsessionRequireClientSASLAuth={is_required}\ntickTime=9000\n");
        let (mut client, _server) = Server::start(&keys).client_and_server();
        assert!(client.ask(&sasl("")).result.is_ok());
        client.send(&request);
        let expected = Vec::from_iter(expected.iter().copied().flat_map(i32::to_be_bytes));
        assert_eq!(read_message(&mut client.stream).unwrap()[12..], expected);
        assert!(read_message(&mut client.stream).is_err());
    }
}

#[test]
fn keeper_handshake_gets_no_session_and_the_log_names_its_setting() {
    for (version, setting) in [
        (10, "use_compression"),
        (11, "use_xid_64"),
        (12, "pass_opentelemetry"),
    ] {
        let mut server = Server::start("keeper.operations=true\n");
        let mut request = encode_connect(&ConnectRequest {
            protocol_version: version,
            ..new_session()
        });
        // Flags follow the later versions, and the length prefix does not count them.
        request.splice(8..8, vec![0; version as usize - 10]);
        let mut stream = server.connect().unwrap();
        stream.write_all(&request).unwrap();
        let response = decode_connect_response(&read_message(&mut stream).unwrap()).unwrap();
        assert_eq!(response.session, SessionId(0));
        server.wait_until(|server| server.log().contains(setting));
    }
}
