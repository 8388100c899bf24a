//! Tests the data of the znode browser. `tests/system/browser/test_status.py` tests its page.

use super::http::ask_with;
use super::*;
use serde_json::{Value, json};

/// The credentials `ann:secret` and `ann:guess`.
const ANN: &str = "Authorization: Basic YW5uOnNlY3JldA==\r\n";
const GUESS: &str = "Authorization: Basic YW5uOmd1ZXNz\r\n";

/// Starts a server, and returns it with a client and the port of its AdminServer.
fn start() -> (Server, Client, u16) {
    let admin = free_port();
    let mut server = Server::start(&format!("admin.serverPort={admin}\ntickTime=2000\n"));
    let client = server.client();
    (server, client, admin)
}

fn fetch(port: u16, url: &str, headers: &str) -> (u16, Value) {
    let (status, body) = ask_with(port, &format!("GET {url}"), headers);
    (status, serde_json::from_str(&body).unwrap())
}

#[test]
fn the_browser_reveals_nothing_that_the_acls_forbid() {
    let (server, mut client, admin) = start();
    let script = "addauth digest ann:secret\ncreate /app\n\
                  create /app/shared text auth::cdrwa,world:anyone:r\n\
                  create /app/private hunter2 auth::cdrwa,world:anyone:c\n";
    let host = format!("127.0.0.1:{}", server.port);
    assert_eq!(run(&["shell", &host], script).2, 0);
    for path in ["/app/lock", "/app/private/lock"] {
        let request =
            keepright_client::requests::create_with_mode(path, Data::NULL, CreateMode::Ephemeral);
        assert!(client.ask(&request).result.is_ok());
    }
    for path in ["/app", "/app/private", "/app/private/missing"] {
        let path = path.to_owned();
        let mode = 1;
        assert!(client.ask(&Request::AddWatch { path, mode }).result.is_ok());
    }
    let id = client.session.id.to_string();
    let session = format!("/sessions.json?id={id}");
    for headers in ["", GUESS] {
        for url in ["/znodes.json?path=/app", &session] {
            let (status, json) = fetch(admin, url, headers);
            assert!(
                status == 200 && !json.to_string().contains("private"),
                "{json}"
            );
        }
        let (status, json) = fetch(admin, "/znodes.json?path=%2Fapp%2Fprivate", headers);
        assert_eq!((status, json.as_object().unwrap().len()), (403, 1));
        let (_, shared) = fetch(admin, "/znodes.json?path=/app/shared", headers);
        assert_eq!(
            shared["acl"],
            json!(["digest:ann:x:cdrwa", "world:anyone:r"])
        );
    }
    let (_, app) = fetch(admin, "/znodes.json?path=/app", "");
    assert_eq!(app["children"]["hidden"], 1);
    let (_, lock) = fetch(admin, "/znodes.json?path=/app/lock", "");
    assert_eq!(lock["stat"]["ephemeral_owner"], id);
    let watch = json!({"path": "/app", "kind": "persistent recursive", "session": id});
    assert_eq!(lock["watches"]["entries"], json!([watch]));

    let (_, private) = fetch(admin, "/znodes.json?path=/app/private", ANN);
    assert_eq!(private["data"]["base64"], "aHVudGVyMg==");
    let (_, own) = fetch(admin, &session, ANN);
    let ephemerals = json!(["/app/lock", "/app/private/lock"]);
    assert_eq!(own["ephemerals"]["entries"], ephemerals);
    assert_eq!(own["watches"]["entries"].as_array().unwrap().len(), 3);

    // The znode with the secret of the session passwords does not exist for clients.
    let (_, reserved) = fetch(admin, "/znodes.json?path=/zookeeper", "");
    let children = &reserved["children"];
    assert_eq!(children["entries"].as_array().unwrap().len(), 2);
    assert_eq!(children["hidden"], 0);
    let secret = format!(
        "/znodes.json?path={}",
        keepright_service::sessions::secret::PATH
    );
    assert_eq!(fetch(admin, &secret, "").0, 404);
    assert_eq!(fetch(admin, "/znodes.json?path=app", "").0, 400);
    assert_eq!(fetch(admin, "/sessions.json?id=x", "").0, 400);
    assert_eq!(fetch(admin, "/znodes.json", "Via: 1.1 proxy\r\n").0, 403);
}

#[test]
fn the_browser_limits_the_size_of_a_response() {
    let (_server, mut client, admin) = start();
    let mut requests = vec![create("/large", &[7; 100_000])];
    requests.extend((0..250).map(|i| create(&format!("/large/{i:03}"), b"")));
    client.call_batch(&requests).unwrap();
    let page = |after: &str| {
        let (_, json) = fetch(
            admin,
            &format!("/znodes.json?path=/large&after={after}"),
            "",
        );
        assert_eq!(json["data"]["length"], 100_000);
        assert!(json["data"]["base64"].as_str().unwrap().len() < 100_000);
        let children = &json["children"];
        let count = children["entries"].as_array().unwrap().len();
        (count, children["more"] == true)
    };
    assert_eq!([page(""), page("199")], [(200, true), (50, false)]);
}
