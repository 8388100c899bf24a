//! End-to-end tests that run the program `keepright`, and connect to its servers as clients.
//!
//! [`fixture`] starts the processes. `tests/system/` has the tests that need an existing client
//! library.

#![cfg(unix)] // The fixture controls the servers with signals and a shell.
#![allow(clippy::disallowed_macros)] // The test harness captures printed output.

mod addresses;
mod alarms;
mod browser;
mod client;
mod cluster;
mod containers;
mod deploy;
mod diagnostics;
mod elections;
mod failover;
mod files;
mod fixture;
mod handshakes;
mod history;
mod http;
mod identities;
mod import;
mod journal;
mod kerberos;
mod many_clients;
mod move_leader;
mod operators;
mod ownership;
mod peer_auth;
mod recovery;
mod secure_port;
mod shell;
mod standalone;
mod supervisor;
mod threads;
mod tools;
mod traces;
mod watchers;

use client::{Client, create, create_with, get, new_session, read_message};
use fixture::{
    Ensemble, LIMIT, Process, Server, eventually, executable, keepright, member_dir, member_line,
    run, shell,
};
use keepright_data::jute::{
    ConnectRequest, CreateMode, EventType, Request, Response, decode_connect_response,
    decode_event, encode_connect, encode_request,
};
use keepright_data::znode::{Acl, AuthId, Data, ErrorCode, Perms, SessionId};
use keepright_test_support::free_port;
use keepright_types::Zxid;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::io::{self, BufRead, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;
