//! The quota commands. As in ZooKeeper, the client stores the limits in znodes below
//! `/zookeeper/quota`.

use super::arguments::Limits;
use super::output::{Output, failure};
use super::{NO_NODE, Shell};
use anyhow::{Result, anyhow, bail};
use keepright_client::{RequestError, requests};
use keepright_data::jute::Response;
use keepright_data::znode::quota::{LIMITS, QUOTAS, STATS, StatsTrack};
use keepright_data::znode::{Data, ErrorCode, path};
use serde_json::json;

impl Shell {
    pub(super) fn set_quota(&self, path: &str, limits: &Limits) -> Result<Output> {
        let full_path = self.path(path)?;
        self.call(path, requests::exists(&full_path))?;
        let quota_path = format!("{QUOTAS}{full_path}");
        let limits_path = path::join(&quota_path, LIMITS);
        let existing = self.read(&limits_path)?;
        let is_new = existing.is_none();
        let mut track = existing.unwrap_or_default();
        for (name, limit) in limits.given() {
            track.set(name, limit);
        }
        let data = Data::from(track.to_string().into_bytes());
        if is_new {
            self.check_not_nested(&full_path, &quota_path)?;
            let ends = quota_path.match_indices('/').map(|(at, _)| at).skip(1);
            for end in ends.chain([quota_path.len()]) {
                self.create_if_missing(&quota_path[..end], Data::default())?;
            }
            self.create_if_missing(&limits_path, data)?;
            // The servers start to track usage when the stats znode exists.
            let stats_path = path::join(&quota_path, STATS);
            self.create_if_missing(&stats_path, b"count=0,bytes=0"[..].into())?;
        } else {
            self.call(&limits_path, requests::set_data(&limits_path, data))?;
        }
        let json = json!({"path": path, "limits": track.to_string()});
        Ok(Output::new("", json))
    }

    pub(super) fn list_quota(&self, path: &str) -> Result<Output> {
        let (quota_path, limits) = self.existing_quota(path)?;
        let stats = self.read(&path::join(&quota_path, STATS))?;
        let limits = limits.to_string();
        let stats = stats.map(|stats| stats.to_string());
        let mut text = format!("Output quota for {path} {limits}");
        if let Some(stats) = &stats {
            text += &format!("\nOutput stat for {path} {stats}");
        }
        let json = json!({"path": path, "limits": limits, "usage": stats});
        Ok(Output::new(text, json))
    }

    /// Removes the limits in `names`, or all limits if `names` is empty.
    pub(super) fn delete_quota(&self, path: &str, names: &[&str]) -> Result<Output> {
        let (quota_path, mut track) = self.existing_quota(path)?;
        let [limits_path, stats_path] = [LIMITS, STATS].map(|name| path::join(&quota_path, name));
        for name in names {
            track.set(name, -1);
        }
        if names.is_empty() || track.is_unlimited() {
            self.call(&limits_path, requests::delete(&limits_path))?;
            self.call(&stats_path, requests::delete(&stats_path))?;
            // Delete the ancestors, up to the first one that another quota still uses.
            let mut ancestor = &quota_path[..];
            while ancestor != QUOTAS && self.call(ancestor, requests::delete(ancestor)).is_ok() {
                ancestor = path::parent(ancestor).unwrap_or(QUOTAS);
            }
        } else {
            let data = track.to_string().into_bytes();
            self.call(&limits_path, requests::set_data(&limits_path, data))?;
        }
        Ok(Output::new("", json!({"path": path})))
    }

    /// Returns the znode that holds the quota of `path`, and the limits of that quota.
    fn existing_quota(&self, path: &str) -> Result<(String, StatsTrack)> {
        let quota_path = format!("{QUOTAS}{}", self.path(path)?);
        let limits = self.read(&path::join(&quota_path, LIMITS))?;
        let limits = limits.ok_or_else(|| anyhow!("quota for {path} does not exist."))?;
        Ok((quota_path, limits))
    }

    /// Returns an error if an ancestor or a descendant already has a quota. ZooKeeper does not
    /// allow nested quotas either.
    fn check_not_nested(&self, full_path: &str, quota_path: &str) -> Result<()> {
        let mut ancestor = path::parent(full_path);
        while let Some(parent) = ancestor.filter(|parent| *parent != "/") {
            if self.read(&format!("{QUOTAS}{parent}/{LIMITS}"))?.is_some() {
                bail!("{full_path} has a parent {parent} which has a quota");
            }
            ancestor = path::parent(parent);
        }
        let subtree = self.reader().list(quota_path.to_owned())?;
        if let Some(limits) = subtree[1..].iter().find(|path| path.ends_with(LIMITS)) {
            let child = path::parent(limits).and_then(|path| path.strip_prefix(QUOTAS));
            let child = child.unwrap_or_default();
            bail!("{full_path} has child {child} which has a quota");
        }
        Ok(())
    }

    /// Creates a znode unless it already exists.
    fn create_if_missing(&self, path: &str, data: Data) -> Result<()> {
        match self.session.call(requests::create(path, data)) {
            Ok(_) | Err(RequestError::Rejected(ErrorCode::NodeExists)) => Ok(()),
            Err(error) => Err(failure(&error, path)),
        }
    }

    /// Returns the limits or the usage in a znode, or `None` if the znode does not exist.
    fn read(&self, path: &str) -> Result<Option<StatsTrack>> {
        match self.session.call(requests::get_data(path)) {
            Ok(Response::Data(data, _)) => Ok(Some(StatsTrack::of(&data))),
            Ok(_) | Err(NO_NODE) => Ok(None),
            Err(error) => Err(failure(&error, path)),
        }
    }
}
