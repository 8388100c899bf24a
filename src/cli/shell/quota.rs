//! Quotas: limits are data of znodes below `/zookeeper/quota`, which clients write.

use super::arguments::Limits;
use super::show::Shown;
use super::{Shell, Trouble};
use jute::{CreateMode, Request, Response};
use serde_json::json;
use znode::quota::{BYTES, BYTES_HARD, COUNT, COUNT_HARD, LIMITS, QUOTAS, STATS, StatsTrack};
use znode::{Data, path};

impl Shell {
    pub(super) fn set_quota(&self, path: &str, limits: &Limits) -> Result<Shown, Trouble> {
        let own = self.path(path)?;
        self.ask(
            path,
            Request::Exists {
                path: own.clone(),
                watch: false,
            },
        )?;
        let place = format!("{QUOTAS}{own}");
        let limits_at = path::join(&place, LIMITS);
        let found = self.read(&limits_at)?;
        if found.is_none() {
            self.refuse_nesting(&own, &place)?;
        }
        let is_new = found.is_none();
        let mut track = found.map(|data| StatsTrack::of(&data)).unwrap_or_default();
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
            let ends = place.match_indices('/').map(|(at, _)| at).skip(1);
            for end in ends.chain([place.len()]) {
                self.make(&place[..end], Data::default())?;
            }
            self.make(&limits_at, data)?;
            // From now on the servers count.
            self.make(&path::join(&place, STATS), b"count=0,bytes=0"[..].into())?;
        } else {
            self.set(&limits_at, data)?;
        }
        Ok(Shown::new(
            "",
            json!({"path": path, "limits": track.to_string()}),
        ))
    }

    pub(super) fn list_quota(&self, path: &str) -> Result<Shown, Trouble> {
        let place = format!("{QUOTAS}{}", self.path(path)?);
        let [limits, stats] = [LIMITS, STATS].map(|name| self.read(&path::join(&place, name)));
        let Some(limits) = limits? else {
            let problem = format!("quota for {path} does not exist.");
            return Err(Trouble::Failed(problem));
        };
        let limits = StatsTrack::of(&limits).to_string();
        let stats = stats?.map(|data| StatsTrack::of(&data).to_string());
        let mut text = format!("Output quota for {path} {limits}");
        if let Some(stats) = &stats {
            text += &format!("\nOutput stat for {path} {stats}");
        }
        let json = json!({"path": path, "limits": limits, "there": stats});
        Ok(Shown::new(text, json))
    }

    /// Removes these limits; all if none is named.
    pub(super) fn delete_quota(&self, path: &str, names: &[&str]) -> Result<Shown, Trouble> {
        let place = format!("{QUOTAS}{}", self.path(path)?);
        let limits_at = path::join(&place, LIMITS);
        let Some(data) = self.read(&limits_at)? else {
            let problem = format!("quota for {path} does not exist.");
            return Err(Trouble::Failed(problem));
        };
        let mut track = StatsTrack::of(&data);
        for name in names {
            track.set(name, -1);
        }
        if names.is_empty() || track.is_unlimited() {
            for name in [LIMITS, STATS] {
                let path = path::join(&place, name);
                self.ask(&path.clone(), Request::Delete { path, version: -1 })?;
            }
            // The znodes above them stay as long as another quota needs them.
            let mut above = &place[..];
            while above != QUOTAS
                && self
                    .ask(
                        above,
                        Request::Delete {
                            path: above.to_owned(),
                            version: -1,
                        },
                    )
                    .is_ok()
            {
                above = path::parent(above).unwrap_or(QUOTAS);
            }
        } else {
            let data = Data::from(track.to_string().into_bytes());
            self.set(&limits_at, data)?;
        }
        Ok(Shown::new("", json!({"path": path})))
    }

    /// As in ZooKeeper, of two paths of which one is below the other only one has a quota.
    fn refuse_nesting(&self, own: &str, place: &str) -> Result<(), Trouble> {
        let mut above = path::parent(own);
        while let Some(parent) = above.filter(|parent| *parent != "/") {
            if self.read(&format!("{QUOTAS}{parent}/{LIMITS}"))?.is_some() {
                let problem = format!("{own} has a parent {parent} which has a quota");
                return Err(Trouble::Failed(problem));
            }
            above = path::parent(parent);
        }
        let below = self.below(place)?;
        if let Some(limits) = below.iter().find(|path| path.ends_with(LIMITS)) {
            let child = path::parent(limits).and_then(|path| path.strip_prefix(QUOTAS));
            let problem = format!(
                "{own} has child {} which has a quota",
                child.unwrap_or_default()
            );
            return Err(Trouble::Failed(problem));
        }
        Ok(())
    }

    /// Makes a znode, if it is not there.
    fn make(&self, path: &str, data: Data) -> Result<(), Trouble> {
        let request = Request::Create {
            path: path.to_owned(),
            data,
            acl: znode::acl::open_unsafe().to_vec(),
            mode: CreateMode::Persistent,
            with_stat: false,
        };
        match self.session.ask(request) {
            Err(failure) if failure != super::EXISTS => Err(super::failed(&failure, path)),
            _ => Ok(()),
        }
    }

    fn set(&self, path: &str, data: Data) -> Result<(), Trouble> {
        let request = Request::SetData {
            path: path.to_owned(),
            data,
            version: -1,
        };
        self.ask(path, request).map(|_| ())
    }

    /// The data of a znode, if that is there.
    fn read(&self, path: &str) -> Result<Option<Data>, Trouble> {
        let request = Request::GetData {
            path: path.to_owned(),
            watch: false,
        };
        match self.session.ask(request) {
            Ok(Response::Data(data, _)) => Ok(Some(data)),
            Err(failure) if failure != super::MISSING => Err(super::failed(&failure, path)),
            _ => Ok(None),
        }
    }
}
