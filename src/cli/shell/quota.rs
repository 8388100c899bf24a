//! The quota commands. As in ZooKeeper, the client stores the limits in znodes below
//! `/zookeeper/quota`.

use super::arguments::Limits;
use super::output::Output;
use super::{CommandError, Shell};
use client::requests;
use jute::Response;
use serde_json::json;
use znode::quota::{BYTES, BYTES_HARD, COUNT, COUNT_HARD, LIMITS, QUOTAS, STATS, StatsTrack};
use znode::{Data, path};

impl Shell {
    pub(super) fn set_quota(&self, path: &str, limits: &Limits) -> Result<Output, CommandError> {
        let full_path = self.path(path)?;
        self.call(path, requests::exists(&full_path))?;
        let quota_path = format!("{QUOTAS}{full_path}");
        let limits_path = path::join(&quota_path, LIMITS);
        let existing = self.read(&limits_path)?;
        if existing.is_none() {
            self.check_not_nested(&full_path, &quota_path)?;
        }
        let is_new = existing.is_none();
        let mut track = existing
            .map(|data| StatsTrack::of(&data))
            .unwrap_or_default();
        for (name, limit) in [
            (COUNT, limits.count),
            (BYTES, limits.bytes),
            (COUNT_HARD, limits.count_hard),
            (BYTES_HARD, limits.bytes_hard),
        ] {
            if let Some(limit) = limit {
                track.set(name, limit);
            }
        }
        let data = Data::from(track.to_string().into_bytes());
        if is_new {
            let ends = quota_path.match_indices('/').map(|(at, _)| at).skip(1);
            for end in ends.chain([quota_path.len()]) {
                self.create_if_missing(&quota_path[..end], Data::default())?;
            }
            self.create_if_missing(&limits_path, data)?;
            // The servers start to track usage when the stats znode exists.
            self.create_if_missing(
                &path::join(&quota_path, STATS),
                b"count=0,bytes=0"[..].into(),
            )?;
        } else {
            self.call(&limits_path, requests::set_data(&limits_path, data))?;
        }
        Ok(Output::new(
            "",
            json!({"path": path, "limits": track.to_string()}),
        ))
    }

    pub(super) fn list_quota(&self, path: &str) -> Result<Output, CommandError> {
        let quota_path = format!("{QUOTAS}{}", self.path(path)?);
        let [limits, stats] = [LIMITS, STATS].map(|name| self.read(&path::join(&quota_path, name)));
        let Some(limits) = limits? else {
            let problem = format!("quota for {path} does not exist.");
            return Err(CommandError::Failed(problem));
        };
        let limits = StatsTrack::of(&limits).to_string();
        let stats = stats?.map(|data| StatsTrack::of(&data).to_string());
        let mut text = format!("Output quota for {path} {limits}");
        if let Some(stats) = &stats {
            text += &format!("\nOutput stat for {path} {stats}");
        }
        let json = json!({"path": path, "limits": limits, "usage": stats});
        Ok(Output::new(text, json))
    }

    /// Removes the limits in `names`, or all limits if `names` is empty.
    pub(super) fn delete_quota(&self, path: &str, names: &[&str]) -> Result<Output, CommandError> {
        let quota_path = format!("{QUOTAS}{}", self.path(path)?);
        let limits_path = path::join(&quota_path, LIMITS);
        let Some(data) = self.read(&limits_path)? else {
            let problem = format!("quota for {path} does not exist.");
            return Err(CommandError::Failed(problem));
        };
        let mut track = StatsTrack::of(&data);
        for name in names {
            track.set(name, -1);
        }
        if names.is_empty() || track.is_unlimited() {
            for name in [LIMITS, STATS] {
                let path = path::join(&quota_path, name);
                self.call(&path, requests::delete(&path))?;
            }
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

    /// Returns an error if an ancestor or a descendant already has a quota. ZooKeeper does not
    /// allow nested quotas either.
    fn check_not_nested(&self, full_path: &str, quota_path: &str) -> Result<(), CommandError> {
        let mut ancestor = path::parent(full_path);
        while let Some(parent) = ancestor.filter(|parent| *parent != "/") {
            if self.read(&format!("{QUOTAS}{parent}/{LIMITS}"))?.is_some() {
                let problem = format!("{full_path} has a parent {parent} which has a quota");
                return Err(CommandError::Failed(problem));
            }
            ancestor = path::parent(parent);
        }
        let descendants = self.descendants(quota_path)?;
        if let Some(limits) = descendants.iter().find(|path| path.ends_with(LIMITS)) {
            let child = path::parent(limits).and_then(|path| path.strip_prefix(QUOTAS));
            let problem = format!(
                "{full_path} has child {} which has a quota",
                child.unwrap_or_default()
            );
            return Err(CommandError::Failed(problem));
        }
        Ok(())
    }

    /// Creates a znode unless it already exists.
    fn create_if_missing(&self, path: &str, data: Data) -> Result<(), CommandError> {
        match self.session.call(requests::create(path, data)) {
            Err(failure) if failure != super::NODE_EXISTS => Err(super::failed(&failure, path)),
            _ => Ok(()),
        }
    }

    /// Returns the data of a znode, or `None` if the znode does not exist.
    fn read(&self, path: &str) -> Result<Option<Data>, CommandError> {
        match self.session.call(requests::get_data(path)) {
            Ok(Response::Data(data, _)) => Ok(Some(data)),
            Err(failure) if failure != super::NO_NODE => Err(super::failed(&failure, path)),
            _ => Ok(None),
        }
    }
}
