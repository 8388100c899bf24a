//! Tests Kerberos logins of the tools at a real server. The tickets are made without a KDC.
//!
//! Spec: `spec/server/kerberos.md`.

use super::{Server, keepright};
use keepright_security::kerberos::testing::{REALM, SERVICE, Ticket, keytab};
use std::fs;
use std::time::SystemTime;

/// Starts a server that requires Kerberos, and whose superuser is `admin`.
fn start(more: &str) -> Server {
    let dir = tempfile::tempdir().unwrap();
    let home = dir.path().display();
    let jaas = format!(
        "Server {{ com.sun.security.auth.module.Krb5LoginModule required \
         keyTab=\"{home}/keytab\" principal=\"{SERVICE}\"; }};"
    );
    let krb5 = format!("[libdefaults]\ndefault_realm = {REALM}\n");
    fs::write(dir.path().join("jaas"), jaas).unwrap();
    fs::write(dir.path().join("krb5.conf"), krb5).unwrap();
    fs::write(dir.path().join("keytab"), keytab(&[(SERVICE, 1, 18)])).unwrap();
    let keys = format!(
        "java.security.auth.login.config={home}/jaas\njava.security.krb5.conf={home}/krb5.conf\n\
         kerberos.removeRealmFromPrincipal=true\nsessionRequireClientSASLAuth=true\n\
         superUser.1=admin\n{more}"
    );
    let mut server = Server::start_in(dir, &keys);
    drop(server.client());
    server
}

/// Runs a tool with a ticket. Returns its output if it succeeds, and its error if not.
fn run(server: &Server, ticket: &Ticket, arguments: &[&str]) -> Result<String, String> {
    let cache = server.dir.path().join("tickets");
    fs::write(&cache, ticket.cache()).unwrap();
    let mut tool = keepright();
    tool.env("KRB5_CONFIG", server.dir.path().join("krb5.conf"));
    let output = tool.env("KRB5CCNAME", cache).args(arguments).output();
    let output = output.unwrap();
    if output.status.success() {
        Ok(String::from_utf8(output.stdout).unwrap())
    } else {
        Err(String::from_utf8(output.stderr).unwrap())
    }
}

fn ticket(user: &str) -> Ticket {
    Ticket::new(user, SystemTime::now())
}

#[test]
fn the_shell_logs_in_with_kerberos_and_acls_apply() {
    let mut server = start("");
    let host = format!("localhost:{}", server.port);
    let shell = |ticket: &Ticket, words: &[&str]| {
        run(&server, ticket, &[&["shell", "--kerberos"], words].concat())
    };
    let create = [&host, "create", "/a", "secret", "sasl:ann:cdrwa"];
    shell(&ticket("ann"), &create).unwrap();
    for (user, may_read) in [("ann", true), ("admin", true), ("bob", false)] {
        let result = shell(&ticket(user), &[&host, "get", "/a"]);
        assert_eq!(result.is_ok(), may_read, "{user}: {result:?}");
    }
    run(&server, &ticket("ann"), &["shell", &host, "ls", "/"]).unwrap_err();

    let mut invalid = ticket("ann");
    invalid.key_version = 2;
    shell(&invalid, &["--timeout", "1", &host, "ls", "/"]).unwrap_err();
    invalid.expires_at = 1;
    let error = shell(&invalid, &[&host, "ls", "/"]).unwrap_err();
    assert!(error.contains("run kinit"), "{error}");
    server.wait_until(|server| server.log().contains("unknown key version"));
}

#[test]
fn a_kerberos_superuser_can_download_a_backup() {
    let mut server = start("");
    server.wait_until(|server| server.word("srvr").contains("Mode: "));
    let url = format!("--server=localhost:{}", server.port);
    let file = server.dir.path().join("backup");
    let backup = |ticket| {
        run(
            &server,
            &ticket,
            &["backup", "--kerberos", &url, file.to_str().unwrap()],
        )
    };
    let error = backup(ticket("ann")).unwrap_err();
    assert!(error.contains("needs a superuser"), "{error}");
    let mut outdated = ticket("admin");
    outdated.key_version = 2;
    let error = backup(outdated).unwrap_err();
    assert!(error.contains("Kerberos"), "{error}");
    assert!(
        backup(ticket("admin"))
            .unwrap()
            .contains("covers every state")
    );
}
