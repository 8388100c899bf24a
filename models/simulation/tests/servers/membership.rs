//! An operator can rely on a reconfiguration from the moment of its acknowledgement.

use super::{Ensemble, USUAL};
use keepright_data::jute::{Reconfiguration, Request};
use keepright_service::reconfig;
use keepright_types::ServerId;
use std::time::Duration;

const JOINER: &str = "server.4=host4:2888:3888:participant;2181";

impl Ensemble {
    fn request_change(&mut self, joining: &str, leaving: &str) {
        self.request(Request::Reconfig(Reconfiguration {
            joining: joining.to_owned(),
            leaving: leaving.to_owned(),
            members: String::new(),
            version: -1,
        }));
    }

    /// Returns as soon as the client's server has acknowledged the change.
    pub fn reconfigure(&mut self, joining: &str, leaving: &str) {
        let agreed = |it: &Self| reconfig::agreed(it.state(it.host).service().tree());
        let before = agreed(self);
        self.request_change(joining, leaving);
        let is_acknowledged = (0..100_000).any(|_| {
            self.run_for(Duration::from_micros(50));
            agreed(self) != before
        });
        assert!(is_acknowledged);
    }

    fn add_joiner(&mut self) {
        let leader = self.leader();
        self.servers = 4;
        self.start(4);
        self.within(5000, |it| {
            it.state(leader).zab().learners().contains(ServerId(4))
        });
        self.reconfigure(JOINER, "");
    }

    /// Kills all servers, which loses the datagrams in flight, and restarts all but the `lost` ones.
    fn assert_leader_without(&mut self, lost: [u8; 2]) {
        self.sids().for_each(|sid| self.kill(sid));
        self.run_ms(1000);
        self.sids()
            .filter(|sid| !lost.contains(sid))
            .for_each(|sid| self.start(sid));
        self.within(5000, |it| !it.leaders().is_empty());
    }
}

#[test]
fn joiner_with_a_slow_disk_counts_at_once() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    let lost = [ensemble.leader(), ensemble.learners()[1]];
    ensemble.reconfigure("", &lost[1].to_string());
    ensemble.run_ms(1000);
    ensemble.slow_disk_ms(4, 60);
    ensemble.add_joiner();
    ensemble.assert_leader_without(lost);
}

#[test]
fn old_voters_may_stop_at_once() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    ensemble.add_joiner();
    ensemble.run_ms(1000);
    let lost = [ensemble.leader(), ensemble.learners()[0]];
    ensemble.reconfigure("", &lost[1].to_string());
    ensemble.assert_leader_without(lost);
}

#[test]
fn change_that_relies_on_a_hung_voter_does_not_stop_writes() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    let followers = ensemble.learners();
    ensemble.hang_disk_ms(followers[0], 60_000);
    ensemble.write(100);
    ensemble.request_change("", &followers[1].to_string());
    ensemble.run_ms(3000);
    ensemble.assert_write_within(100, 5000);
}

#[test]
fn member_finds_a_leader_that_has_joined_in_its_absence() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    let absent = ensemble.learners()[0];
    ensemble.kill(absent);
    ensemble.add_joiner();
    ensemble.run_ms(1000);
    ensemble.request(Request::MoveLeader {
        to: Some(ServerId(4)),
    });
    ensemble.within(5000, |it| it.leaders() == [4]);
    ensemble.run_ms(1000);
    ensemble.start(absent);
    ensemble.assert_all_serve_within(5000);
}
