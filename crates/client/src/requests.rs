//! Constructors for common requests.

use keepright_data::jute::{CreateMode, Request};
use keepright_data::znode;
use keepright_data::znode::Data;

/// Returns a request to create a persistent znode that every client may access.
pub fn create(path: impl Into<String>, data: impl Into<Data>) -> Request {
    create_with_mode(path, data, CreateMode::Persistent)
}

/// Returns a request to create a znode of the given kind that every client may access.
pub fn create_with_mode(
    path: impl Into<String>,
    data: impl Into<Data>,
    mode: CreateMode,
) -> Request {
    Request::Create {
        path: path.into(),
        data: data.into(),
        acl: znode::acl::open_unsafe().to_vec(),
        mode,
        with_stat: false,
    }
}

/// Returns a request to read the data of a znode, without a watch.
pub fn get_data(path: impl Into<String>) -> Request {
    let path = path.into();
    Request::GetData { path, watch: false }
}

/// Returns a request to replace the data of a znode, whatever its version is.
pub fn set_data(path: impl Into<String>, data: impl Into<Data>) -> Request {
    Request::SetData {
        path: path.into(),
        data: data.into(),
        version: -1,
    }
}

/// Returns a request for the stat of a znode, without a watch.
pub fn exists(path: impl Into<String>) -> Request {
    let path = path.into();
    Request::Exists { path, watch: false }
}

/// Returns a request for the names of a znode's children, without a watch.
pub fn get_children(path: impl Into<String>) -> Request {
    Request::GetChildren {
        path: path.into(),
        watch: false,
        with_stat: false,
    }
}

/// Returns a request to delete a znode, whatever its version is.
pub fn delete(path: impl Into<String>) -> Request {
    let path = path.into();
    Request::Delete { path, version: -1 }
}
