//! An ensemble must work on difficult paths: with a small MTU, address translation, changing
//! addresses, short outages and long distances.

use super::{Ensemble, USUAL};
use keepright_server::peer::status::{PeerStatus, Problem};
use keepright_simulation::Settings;
use keepright_types::ServerId;
use std::time::Duration;

const BEHIND_NAT: Settings = Settings {
    behind_nat: true,
    ..USUAL
};

impl Ensemble {
    fn link(&self, from: u8, to: u8) -> PeerStatus {
        self.links(from).transport().status()[&ServerId(u64::from(to))].clone()
    }

    /// Writes a value, and asserts that all servers apply it within `limit_ms`.
    #[track_caller]
    fn assert_replicated_within(&mut self, bytes: usize, limit_ms: u64) {
        let before = self.state(self.leader()).zab().committed();
        self.write(bytes);
        self.within(limit_ms, |it| {
            it.sids()
                .all(|sid| it.state(sid).service().applied() > before)
        });
    }

    /// Fails all links for `ms`. Returns whether all servers kept serving, and kept their leader.
    fn survives_outage(&mut self, ms: u64) -> bool {
        let epoch = self.epoch();
        self.cut(|_, _| true);
        for elapsed in (0..ms + 3000).step_by(10) {
            if elapsed >= ms {
                self.cut(|_, _| false);
            }
            self.run_ms(10);
            if !self.sids().all(|sid| self.state(sid).serving()) {
                return false;
            }
        }
        self.epoch() == epoch
    }
}

#[test]
fn leader_with_lossy_links_is_replaced_and_returns_as_a_follower() {
    for (percent, limit_ms) in [(25, 20_000), (50, 20_000), (75, 4_000), (90, 4_000)] {
        let mut ensemble = Ensemble::new(USUAL, percent);
        ensemble.assert_all_serve_within(5_000);
        let old = ensemble.leader();
        ensemble.lose(old, percent);
        ensemble.within(limit_ms, |it| {
            let leads = |sid| it.state(sid).serving() && it.state(sid).zab().is_leading();
            it.sids().any(|sid| sid != old && leads(sid))
        });
        let epoch = ensemble.epoch();
        ensemble.run_ms(20_000);
        ensemble.lose(old, 0);
        ensemble.assert_all_serve_within(5_000);
        assert_eq!(ensemble.epoch(), epoch, "with a loss of {percent}%");
    }
}

#[test]
fn preferred_server_leads_only_while_its_links_are_reliable() {
    let settings = Settings {
        adjust: |zab, service| zab.priority += u16::from(service.sid == ServerId(1)),
        ..USUAL
    };
    let mut ensemble = Ensemble::serving(settings, 1);
    ensemble.kill(1);
    ensemble.run_ms(3000);
    let epoch = ensemble.epoch();
    ensemble.lose(1, 25);
    ensemble.start(1);
    ensemble.run_ms(40_000);
    assert_eq!(ensemble.epoch(), epoch);
    ensemble.lose(1, 0);
    ensemble.within(20_000, |it| it.leaders() == [1]);
}

#[test]
fn leader_stays_if_all_links_lose_equally() {
    for percent in [5, 15, 30] {
        let mut ensemble = Ensemble::new(USUAL, percent);
        ensemble.assert_all_serve_within(5_000);
        let epoch = ensemble.epoch();
        ensemble.degrade(percent, 0);
        ensemble.run_ms(40_000);
        assert_eq!(ensemble.epoch(), epoch, "with a loss of {percent}%");
    }
}

#[test]
fn large_writes_pass_a_path_with_a_small_mtu() {
    for payload in [1200, 1232, 1252, 1392] {
        let mut ensemble = Ensemble::new(USUAL, 1);
        ensemble
            .sids()
            .for_each(|sid| ensemble.limit_payload(sid, payload));
        ensemble.assert_all_serve_within(5_000);
        ensemble.connect(ensemble.leader());
        for bytes in [1300, 5000, 100_000] {
            ensemble.assert_replicated_within(bytes, 100);
        }
        ensemble.run_ms(2000);
        let mtu = usize::from(ensemble.link(1, 2).path.expect("the link is up").mtu);
        assert!((payload - 50..=payload).contains(&mtu), "{mtu}");
    }
}

#[test]
fn short_path_with_a_small_mtu_replaces_a_long_one_after_an_outage() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    ensemble.set_latency_ms(100);
    ensemble.run_ms(5000);
    ensemble.cut(|_, _| true);
    ensemble.run_ms(700);
    ensemble.cut(|_, _| false);
    ensemble.set_latency_ms(1);
    ensemble
        .sids()
        .for_each(|sid| ensemble.limit_payload(sid, 1252));
    ensemble.run_ms(300);
    ensemble.assert_replicated_within(100_000, 500);
}

#[test]
fn writes_continue_without_an_election_when_the_mtu_shrinks() {
    for (seed, bytes) in [(1, 1300), (2, 5000), (3, 900_000)] {
        let mut ensemble = Ensemble::serving(USUAL, seed);
        ensemble.run_ms(1000);
        ensemble.assert_replicated_within(bytes, 100);
        let epoch = ensemble.epoch();
        let leader = ensemble.leader();
        ensemble.limit_payload(leader, 1252);
        for _ in 0..5 {
            ensemble.assert_replicated_within(bytes, 1000);
        }
        assert_eq!(ensemble.epoch(), epoch);
    }
}

/// Losses of small packets hide the black hole from quinn's own detection.
#[test]
fn writes_resume_soon_if_the_mtu_shrinks_during_heavy_loss() {
    for seed in 1..=8 {
        let mut ensemble = Ensemble::serving(USUAL, seed);
        ensemble.run_ms(1000);
        ensemble.set_latency_ms(70);
        ensemble.degrade(25, 0);
        ensemble.run_ms(2000);
        ensemble.degrade(0, 0);
        ensemble.set_latency_ms(10);
        ensemble
            .sids()
            .for_each(|sid| ensemble.limit_payload(sid, 1232));
        ensemble.assert_replicated_within(20_000, 3000);
    }
}

#[test]
fn nat_rebinding_causes_no_election() {
    // Only the last ensemble has a key.
    for (seed, changes_address) in [(1, false), (2, true), (3, true)] {
        let mut ensemble = Ensemble::serving(BEHIND_NAT, seed);
        let epoch = ensemble.epoch();
        for sid in ensemble.sids() {
            ensemble.rebind(sid, changes_address);
            ensemble.assert_replicated_within(5000, 300);
            ensemble.run_ms(1000);
        }
        assert_eq!(ensemble.epoch(), epoch);
    }
}

/// The retransmissions after the outage must not abort the validation of the new address. Each
/// further validation would cost several padded datagrams.
#[test]
fn nat_rebinding_hardly_prolongs_a_short_outage() {
    let delay_and_bytes = |seed, rebinds| {
        let mut ensemble = Ensemble::serving(BEHIND_NAT, seed);
        let follower = ensemble.learners()[0];
        let link = [ensemble.leader(), follower];
        ensemble.connect(follower);
        ensemble.set_latency_ms(40);
        ensemble.run_ms(3000 + 7 * seed);
        let outage = 25..40 + seed as i32;
        let pending = (1..=150).map(|sent| {
            let is_down = outage.contains(&sent);
            ensemble.cut(|from, to| is_down && link.contains(&from) && link.contains(&to));
            if rebinds && sent == outage.end {
                ensemble.rebind(follower, false);
            }
            ensemble.write(100);
            ensemble.run_ms(20);
            sent - ensemble.writes(follower)
        });
        (20 * pending.max().unwrap(), ensemble.take_sent_bytes())
    };
    for seed in 0..4 {
        let (usual_ms, usual_bytes) = delay_and_bytes(seed, false);
        let (ms, bytes) = delay_and_bytes(seed, true);
        assert!(ms <= usual_ms + 80, "{ms} instead of {usual_ms} ms");
        assert!(
            bytes < usual_bytes + 40_000,
            "{bytes} instead of {usual_bytes} bytes"
        );
    }
}

/// With NAT, the old flows lead to the old address forever. Without it, DNS never changes here.
#[test]
fn server_that_moves_rejoins_despite_stale_translations_or_names() {
    for settings in [BEHIND_NAT, USUAL] {
        for restarts in [false, true] {
            let mut ensemble = Ensemble::serving(settings, 1);
            for sid in [ensemble.learners()[0], ensemble.leader()] {
                ensemble.move_machine(sid, 2000);
                if restarts {
                    ensemble.restart(sid);
                }
                ensemble.run_ms(1000);
                ensemble.assert_all_serve_within(1000);

                ensemble.run_ms(2000);
            }
            assert!(ensemble.can_commit(ensemble.leader()));
        }
    }
}

/// No server can reach another one until it uses a new source port or resolves the name again.
#[test]
fn ensemble_recovers_after_all_servers_have_moved() {
    for settings in [BEHIND_NAT, USUAL] {
        let mut ensemble = Ensemble::serving(settings, 1);
        for sid in ensemble.sids() {
            ensemble.move_machine(sid, 0);
        }
        ensemble.run_ms(2000);
        ensemble.assert_all_serve_within(1000);
        assert!(ensemble.can_commit(ensemble.leader()));
    }
}

#[test]
fn one_second_without_a_network_causes_no_election() {
    for seed in 0..5 {
        let mut ensemble = Ensemble::serving(USUAL, seed);
        ensemble.run_ms(1000 + 13 * seed);
        // Unacknowledged data makes QUIC back off during the outage.
        ensemble.write(seed as usize * 100_000);
        assert!(ensemble.survives_outage(1000), "seed {seed}");
        ensemble.assert_replicated_within(100, 50);
    }
}

#[test]
fn configured_failure_timeout_decides_which_outage_causes_an_election() {
    for (timeout_ms, outage_ms, survives) in [(5000, 4000, true), (5000, 6000, false)] {
        let settings = Settings {
            failure_timeout_ms: Some(timeout_ms),
            ..USUAL
        };
        let mut ensemble = Ensemble::serving(settings, 1);
        assert_eq!(ensemble.survives_outage(outage_ms), survives, "{outage_ms}");
    }
}

#[test]
fn distant_servers_keep_their_leader_and_replace_a_dead_one() {
    for distance_ms in [50, 150] {
        let round_trip_ms = 2 * distance_ms;
        let mut ensemble = Ensemble::new(USUAL, 3);
        ensemble.set_latency_ms(distance_ms);
        ensemble.assert_all_serve_within(5000);
        ensemble.connect(ensemble.leader());
        let epoch = ensemble.epoch();
        for _ in 0..5 {
            // A commit needs one round trip, and the followers learn of it half a trip later.
            ensemble.run_ms(1000);
            ensemble.assert_replicated_within(100, 2 * round_trip_ms);
        }
        let rtt = ensemble.link(1, 2).path.expect("the link is up").rtt;
        let error = rtt.abs_diff(Duration::from_millis(round_trip_ms));
        assert!(error < Duration::from_millis(5), "{rtt:?}");
        ensemble.assert_replicated_within(1_000_000, 12 * round_trip_ms);
        ensemble.degrade(1, distance_ms / 5);
        for _ in 0..300 {
            ensemble.write(1000);
            ensemble.run_ms(100);
        }
        assert_eq!(ensemble.epoch(), epoch, "{distance_ms} ms");
        let leader = ensemble.leader();
        ensemble.kill(leader);
        ensemble.run_ms(1000 + 8 * round_trip_ms);
        assert_eq!(ensemble.leaders().len(), 1, "{distance_ms} ms");
        ensemble.start(leader);
        ensemble.assert_all_serve_within(1000 + 12 * round_trip_ms);
    }
}

#[test]
fn status_reports_loss_and_a_peer_that_sends_no_packets() {
    let mut ensemble = Ensemble::serving(USUAL, 1);
    ensemble.degrade(5, 0);
    ensemble.run_ms(30_000);
    let path = ensemble.link(1, 2).path.expect("the link is up");
    let percent = 100 * path.lost_packets / path.sent_packets;
    assert!((1..10).contains(&percent), "{path:?}");
    ensemble.cut(|from, to| from != 3 && to != 3);
    ensemble.run_ms(2000);
    assert_eq!(ensemble.link(1, 2).problem, Some(Problem::NoPackets));
    assert!(ensemble.link(1, 3).is_up);
}

#[test]
fn distant_leader_moves_although_it_pauses_repeatedly() {
    let mut ensemble = Ensemble::new(USUAL, 1);
    ensemble.set_distance_ms(3, 200);
    ensemble.kill(2);
    ensemble.run_ms(8000);
    ensemble.start(2);
    ensemble.run_ms(4000);
    assert_eq!(ensemble.leader(), 3);
    for round in 0..8 {
        ensemble.pause_ms(3, 900);
        ensemble.run_ms(3000 + 13 * round);
        for sid in [1, 2] {
            let round_trip = ensemble.links(sid).transport().round_trips()[&ServerId(3)];
            assert_eq!(round_trip.time, Some(Duration::from_millis(400)));
        }
    }
    assert_ne!(ensemble.leader(), 3);
}

/// The slowest write of a run takes a second without loss, and a round trip takes half of that.
#[test]
fn lost_packet_delays_a_light_load_by_about_one_round_trip() {
    let longest_write_ms = |seed| {
        let mut ensemble = Ensemble::serving(USUAL, seed);
        let follower = ensemble.learners()[0];
        ensemble.connect(follower);
        ensemble.run_ms(2000);
        ensemble.keep_order();
        ensemble.degrade(10, 300);
        let pending = (1..=50).map(|sent| {
            ensemble.write(100);
            ensemble.run_ms(100);
            sent - ensemble.writes(follower)
        });
        100 * pending.max().unwrap()
    };
    let mean_ms = (0..30).map(longest_write_ms).sum::<i32>() / 30;
    assert!(mean_ms < 2900, "{mean_ms} ms");
}

#[test]
fn late_or_lost_packets_of_a_light_load_do_not_delay_the_next_burst() {
    let burst_ms = |(late_percent, loss_percent)| {
        let mut ensemble = Ensemble::serving(USUAL, 1);
        ensemble.set_latency_ms(70);
        ensemble.reorder(late_percent, 80);
        ensemble.degrade(loss_percent, 0);
        for _ in 0..750 {
            ensemble.write(100);
            ensemble.run_ms(20);
        }
        ensemble.reorder(0, 0);
        ensemble.degrade(0, 0);
        ensemble.run_ms(2000);
        ensemble.assert_write_within(1_000_000, 20_000)
    };
    let [usual, late, lost] = [(0, 0), (3, 0), (0, 3)].map(burst_ms);
    assert!(
        late.max(lost) < 2 * usual,
        "{late} and {lost} instead of {usual} ms"
    );
}
