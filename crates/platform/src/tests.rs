//! Tests the behavior that the server needs from every system.

use crate::fs::{self, FileExt, FileId};
use crate::{memory, net, process, system, usage};
use std::fs::File;
use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener, TcpStream};

#[test]
fn open_file_can_be_renamed_replaced_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let [old, new] = ["old", "new"].map(|name| dir.path().join(name));
    let files = [&old, &new].map(|path| File::create_new(path).unwrap());
    let ids = files.each_ref().map(|file| FileId::of(file).unwrap());
    assert_ne!(ids[0], ids[1]);
    fs::rename(&new, &old).unwrap();
    assert_eq!(FileId::at(&old).unwrap(), ids[1]);
    fs::remove_file(&old).unwrap();
    assert_eq!(FileId::at(&old).unwrap_err().kind(), ErrorKind::NotFound);
}

#[test]
fn writes_at_offsets_are_visible_through_a_read_only_link() {
    let dir = tempfile::tempdir().unwrap();
    let [path, link] = ["file", "link"].map(|name| dir.path().join(name));
    let file = fs::private_file().open(&path).unwrap();
    file.write_all_at(b"cd", 3).unwrap();
    file.write_all_at(b"ab", 0).unwrap();
    std::fs::hard_link(&path, &link).unwrap();
    let metadata = link.metadata().unwrap();
    assert_eq!(fs::link_count(&link, &metadata), Some(2));
    let mut permissions = metadata.permissions();
    permissions.set_readonly(true);
    file.set_permissions(permissions).unwrap();
    fs::sync_file(&link).unwrap();
    assert!(link.metadata().unwrap().permissions().readonly());
    let reader = File::open(link).unwrap();
    let mut bytes = [9; 8];
    assert_eq!(reader.read_at(&mut bytes, 1).unwrap(), 4);
    assert_eq!(&bytes[..4], b"b\0cd");
    assert_eq!(reader.read_at(&mut bytes, 7).unwrap(), 0);
}

#[test]
fn open_directory_can_be_identified_flushed_and_measured() {
    let dir = tempfile::tempdir().unwrap();
    let opened = fs::open_dir(dir.path()).unwrap();
    assert_eq!(
        FileId::of(&opened).unwrap(),
        FileId::at(dir.path()).unwrap()
    );
    fs::sync_dir(dir.path()).unwrap();
    assert!(fs::free_bytes(dir.path()) > Some(0));
}

#[test]
fn directory_lock_excludes_others_and_adds_no_entry() {
    let dir = tempfile::tempdir().unwrap();
    let [one, other] = [(); 2].map(|()| fs::open_dir_lock(dir.path()).unwrap());
    one.lock_shared().unwrap();
    assert!(other.try_lock().is_err());
    one.unlock().unwrap();
    other.try_lock().unwrap();
    assert!(fs::open_dir_lock(&dir.path().join("missing")).is_none());
    assert_eq!(dir.path().read_dir().unwrap().count(), 0);
}

#[test]
fn port_of_a_listener_cannot_be_reserved() {
    let (address, _reservation) = net::reserve_tcp_port((Ipv4Addr::LOCALHOST, 0).into()).unwrap();
    let _listener = TcpListener::bind(address).unwrap();
    assert!(net::reserve_tcp_port(address).is_err());
}

#[test]
fn dual_stack_listener_accepts_ipv4() {
    let has_ipv6 = TcpListener::bind("[::]:0").is_ok();
    if has_ipv6 {
        let listener = net::listen_dual_stack(0).unwrap();
        TcpStream::connect((Ipv4Addr::LOCALHOST, listener.local_addr().unwrap().port())).unwrap();
    }
}

#[test]
fn system_reports_the_resources_of_this_process() {
    let (resident, _) = usage::memory_bytes().unwrap();
    assert!((1..memory::limit().unwrap()).contains(&resident));
    assert!(usage::open_files().unwrap() < usage::raise_max_files().unwrap());
    assert!(usage::cpu_time().is_some() && system::host_name().is_some());
    assert!(process::parent_identity().is_some());
}
