//! The types of a build without the feature `kerberos`. They let the other crates compile
//! unchanged, and every operation fails with [`Unavailable`].

#![allow(missing_docs, clippy::missing_errors_doc)] // The real types have the documentation.

use crate::kerberos::{Principal, Settings, Step, Unavailable};
use std::path::Path;
use std::time::SystemTime;

pub type InitiatorError = Unavailable;

pub enum Keytab {}

impl Keytab {
    pub fn load(_: &Path, _: &Principal) -> Result<Self, Unavailable> {
        Err(Unavailable)
    }
}

#[derive(Debug, Default)]
pub struct Exchange(());

pub struct Acceptor(());

impl Acceptor {
    pub fn new(_: Settings) -> Self {
        Self(())
    }

    pub fn step(&self, _: &mut Exchange, _: &[u8], _: SystemTime) -> Result<Step, Unavailable> {
        Err(Unavailable)
    }
}

pub struct Initiator(());

impl Initiator {
    pub fn from_environment(_: &str, _: u32) -> Result<Self, Unavailable> {
        Err(Unavailable)
    }

    pub fn login(&self, _: &str) -> Result<(Login, Vec<u8>), Unavailable> {
        Err(Unavailable)
    }
}

pub struct Login(());

impl Login {
    pub fn step(&mut self, _: &[u8]) -> Result<(Vec<u8>, bool), Unavailable> {
        Err(Unavailable)
    }
}
