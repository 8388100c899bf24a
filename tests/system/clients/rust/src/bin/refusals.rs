//! The driver of the crate zookeeper-client for `test_refusals.py`, which describes its interface.

use zookeeper_client::{Acls, Client, CreateMode, Error, LockPrefix};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let hosts = std::env::var("HOSTS").expect("HOSTS is not set");
    let ephemeral = CreateMode::Ephemeral.with_acls(Acls::anyone_all());
    for root in std::env::args().skip(1) {
        let client = Client::connect(&hosts).await?;
        let held = format!("{root}/held");
        client.create(&held, b"", &ephemeral).await?;
        let (_, name) = root.rsplit_once('/').expect("the root is not a path");
        let outcome = match call(&client, name, &format!("{root}/refused")).await {
            Ok(()) => "silent",
            Err(_) => "error",
        };
        let session = match client.check_stat(&held).await {
            Ok(Some(_)) => "kept",
            _ => "lost",
        };
        println!("= {root} {outcome} {session}");
    }
    Ok(())
}

async fn call(client: &Client, name: &str, path: &str) -> Result<(), Error> {
    let open = CreateMode::Persistent.with_acls(Acls::anyone_all());
    match name {
        "create" => _ = client.create(&format!("{path}/a"), b"", &open).await?,
        "set" => _ = client.set_data(path, b"a", None).await?,
        "watch" => _ = client.check_and_watch_stat(path).await?,
        "multi" => {
            let mut writer = client.new_multi_writer();
            writer.add_check_version(path, -1)?;
            writer.add_set_data(path, b"a", None)?;
            writer.commit().await?;
        }
        "lock" => {
            let prefix = LockPrefix::new_curator(path, "lock-")?;
            client.lock(prefix, b"", Acls::anyone_all()).await?;
        }
        _ => panic!("there is no call {name}"),
    }
    Ok(())
}
