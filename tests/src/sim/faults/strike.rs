//! The individual faults.

use std::path::PathBuf;

use holdfast_replica::file::IoFault;
use holdfast_wire::heartbeat::RaftRole;
use holdfast_wire::id::{GroupId, NodeId, RequestId};
use holdfast_wire::request::{Request, RootRequest};
use holdfast_wire::service::Body;

use super::cleanup::segments;
use super::clocks::skew_only;
use super::{Adversary, Event, GROWN, leader};
use crate::sim::cluster::{Cluster, RunState, name};
use crate::sim::coding::BLOCK;
use crate::sim::feed::WEBHOOK;
use crate::sim::scenario::Scenario;
use crate::sim::source::SOURCE;

impl Adversary {
    /// Injects a fault of this kind; `None` if that is not possible now.
    pub(super) fn strike(&mut self, scenario: Scenario, cluster: &mut Cluster, now: u64) -> Option<Event> {
        let count = cluster.machines.len();
        let any = self.rng.below(count as u64) as usize;
        // Target a leader half of the time.
        let one = if self.rng.percent(50) { leader(cluster, &mut self.rng).unwrap_or(any) } else { any };
        let outage = 50 + self.rng.below(2500);
        if self.is_down(cluster, one) {
            return None;
        }
        match scenario {
            Scenario::Mixed
            | Scenario::Collect
            | Scenario::Election
            | Scenario::Calm
            | Scenario::Restore
            | Scenario::Undelete
            | Scenario::Rewind
            | Scenario::Zones => None,
            Scenario::Overload | Scenario::SlowSync | Scenario::SlowVoter | Scenario::SlowNode => None,
            Scenario::Stall => Some(self.stall_disks(cluster, one)),
            Scenario::Disks => self.begin_disk_fault(cluster, one, now),
            Scenario::Cleanup => self.begin_cleanup(cluster, one, now),
            Scenario::Migrate => self.disturb_migration(cluster, now),
            Scenario::Feed => Some(self.disturb_delivery(cluster, now)),
            Scenario::Sites => Some(self.kill_gateway(cluster)),
            Scenario::Recode => {
                cluster.machines[one].device.hangs = true;
                self.heal_ms = Some(now + outage);
                Some(format!("the next sync of a blob on {} hangs for up to {outage} ms", name(one)))
            }
            Scenario::Kill if self.rng.percent(15) => Some(self.kill_gateway(cluster)),
            Scenario::Kill => {
                cluster.kill(one);
                self.down.push((one, now + outage));
                Some(format!("{} is killed for {outage} ms", name(one)))
            }
            Scenario::Power => {
                self.plan_power_cut(one, outage, now);
                None
            }
            Scenario::Early => {
                let one = leader(cluster, &mut self.rng)?;
                cluster.cut_power(one, false, &mut self.rng);
                self.down.push((one, now + outage));
                Some(format!("leader {} loses power for {outage} ms", name(one)))
            }
            Scenario::Partition => Some(self.partition(cluster, one, now)),
            Scenario::Hang => Some(self.hang_disk(cluster, one, now)),
            Scenario::Pause => {
                let ms = 100 + self.rng.below(3000);
                cluster.machines[one].host.pause(ms);
                self.heal_ms = Some(now + ms + 500);
                Some(format!("{} is paused for {ms} ms", name(one)))
            }
            Scenario::Weather => {
                let (max, loss) = (5_000 + self.rng.below(80_000), self.rng.below(50));
                cluster.net.weather(500, max, loss);
                self.heal_ms = Some(now + 1000 + self.rng.below(3000));
                Some(format!("latency up to {max} µs, {loss} of 1000 segments lost"))
            }
            Scenario::Disk if self.rng.percent(50) => {
                let room = self.rng.below(3 << 20);
                let many = if self.rng.percent(25) { count } else { 1 };
                for at in (one..count).chain(0..one).take(many) {
                    let disk = &cluster.machines[at].disk;
                    disk.set_capacity(disk.used() + room);
                }
                self.heal_ms = Some(now + 1000 + self.rng.below(3000));
                Some(format!("{many} disks from {} on have {room} bytes left", name(one)))
            }
            Scenario::Disk => {
                let many = 1 + self.rng.below((count as u64 - 1).max(1)) as usize;
                for at in (one..count).chain(0..one).take(many) {
                    cluster.machines[at].disk.fail_after(IoFault::Sync, self.rng.below(20));
                }
                Some(format!("{many} disks from {} on fail to sync soon", name(one)))
            }
            Scenario::Rot => {
                // One of the three replicas may have been down when the blob was written.
                let most = if self.scenario == Scenario::Rot && !cluster.erasure { count - 1 } else { 1 };
                let files = self.corruptible_blobs(cluster, one, most);
                if files.is_empty() {
                    return None;
                }
                let file = self.rng.pick(&files).clone();
                let at = self.rng.next_u64();
                let rotten = cluster.machines[one].disk.corrupt(&file, |bytes| {
                    let at = (at % bytes.len().max(1) as u64) as usize;
                    if let Some(byte) = bytes.get_mut(at) {
                        *byte ^= 1 << (at % 8);
                    }
                });
                rotten.ok()?;
                self.spoilt.entry(file.clone()).or_default().insert(one);
                Some(format!("a bit of {} of {} flips", file.display(), name(one)))
            }
            Scenario::Latent => {
                // One of the three replicas may have been down when the blob was written.
                let files = self.corruptible_blobs(cluster, one, 1);
                if files.is_empty() {
                    return None;
                }
                let file = self.rng.pick(&files).clone();
                cluster.machines[one].disk.spoil(&file).ok()?;
                self.spoilt.entry(file.clone()).or_default().insert(one);
                Some(format!("{} of {} cannot be read", file.display(), name(one)))
            }
            Scenario::Clocks if self.scenario == Scenario::Clocks => Some(self.skew_minority(cluster, now)),
            Scenario::Clocks => {
                let skew_ms = *self.rng.pick(&[3_600_000, -3_600_000, 60_000, -120_000, 0]);
                skew_only(cluster, one, skew_ms);
                Some(format!("the clock of {} is {skew_ms} ms off", name(one)))
            }
            Scenario::Grow => {
                if count >= GROWN || now < 2500 && self.scenario == Scenario::Grow {
                    return None;
                }
                let at = cluster.add();
                Some(format!("{} asks to join", name(at)))
            }
            Scenario::Transfer => {
                let group = {
                    let node = cluster.machines[one].node.lock();
                    let statuses = node.as_ref().map(|node| node.statuses()).unwrap_or_default();
                    let led = statuses.into_iter().find(|s| s.leader.is_some() && s.role == RaftRole::Leader);
                    led.and_then(|status| {
                        let to = *status.voters.iter().find(|voter| Some(**voter) != status.leader)?;
                        Some((status.group, to, node.as_ref()?.service()))
                    })
                };
                let (group, to, service): (_, NodeId, _) = group?;
                let asked = service.call(Request::TransferLeader { group, to }, Body::empty());
                cluster.machines[one].host.spawn(async move {
                    // The request may be rejected.
                    let _ = asked.await;
                });
                Some(format!("{} transfers leadership of group {group} to node {to}", name(one)))
            }
            Scenario::Split | Scenario::Cascade | Scenario::Directory | Scenario::Spread => None,
            Scenario::Operator | Scenario::Turnover | Scenario::Volumes | Scenario::Decay | Scenario::Surge => None,
            Scenario::Absence => {
                // When the node returns, its files are older than the upload timeout, by elapsed time or by its clock.
                let long = self.installed == 0 && self.rng.percent(25);
                let outage = if long { self.scenario.upload_max().as_millis() as u64 + outage } else { 2500 + outage };
                let skew_ms = if long { 0 } else { 25 * 3_600_000 };
                cluster.kill(one);
                skew_only(cluster, one, skew_ms);
                self.down.push((one, now + outage));
                Some(format!("{} is down for {outage} ms, and its clock is then {skew_ms} ms off", name(one)))
            }
            Scenario::Members => {
                let node = match self.drained {
                    Some(node) => node,
                    None => one,
                };
                self.drained = match self.drained {
                    Some(_) => None,
                    None => Some(node),
                };
                drain(cluster, node, self.drained.is_some());
                Some(format!(
                    "{} is asked to hold {}",
                    name(node),
                    if self.drained.is_some() { "nothing" } else { "its share" }
                ))
            }
            Scenario::LogRot => {
                if self.rotten.is_some() {
                    cluster.kill(one);
                    self.down.push((one, now + outage));
                    return Some(format!("{} is killed for {outage} ms", name(one)));
                }
                if !cluster.is_ready() || now < 2500 {
                    return None;
                }
                let event = self.rot_log(cluster, one)?;
                self.down.push((one, now + outage));
                Some(event)
            }
            Scenario::Wipe => {
                if !self.wiped.is_empty() || !cluster.is_ready() || now < 4000 {
                    return None;
                }
                cluster.kill(one);
                cluster.wipe(one);
                self.wiped.push(one);
                self.down.push((one, now + outage));
                Some(format!("{} loses its disk and is down for {outage} ms", name(one)))
            }
        }
    }

    fn kill_gateway(&mut self, cluster: &mut Cluster) -> Event {
        let gateway = self.rng.below(cluster.gateways().len() as u64) as usize;
        cluster.restart_gateway(gateway);
        format!("g{} is killed and restarts", gateway + 1)
    }

    fn disturb_migration(&mut self, cluster: &mut Cluster, now: u64) -> Option<Event> {
        let gateway = *self.rng.pick(&["g1", "g2"]);
        let (from, to) = match self.rng.below(6) {
            0 => return Some(self.kill_gateway(cluster)),
            1 | 2 => return self.order_split(cluster, now),
            3 => {
                cluster.restart_source();
                return Some("the remote is killed and restarts".to_owned());
            }
            4 => (gateway, SOURCE),
            _ => (SOURCE, gateway),
        };
        Some(self.hold_back(cluster, from, to, now))
    }

    fn disturb_delivery(&mut self, cluster: &mut Cluster, now: u64) -> Event {
        let gateway = *self.rng.pick(&["g1", "g2"]);
        match self.rng.below(4) {
            0 => self.hold_back(cluster, gateway, WEBHOOK, now),
            1 => self.hold_back(cluster, WEBHOOK, gateway, now),
            _ => self.kill_gateway(cluster),
        }
    }

    fn hold_back(&mut self, cluster: &Cluster, from: &str, to: &str, now: u64) -> Event {
        cluster.net.cut(from, to);
        self.heal_ms = Some(now + 200 + self.rng.below(4000));
        format!("messages from {from} to {to} are held back")
    }

    fn partition(&mut self, cluster: &mut Cluster, one: usize, now: u64) -> Event {
        self.heal_ms = Some(now + 500 + self.rng.below(4000));
        let count = cluster.machines.len();
        let other = (one + 1 + self.rng.below((count as u64 - 1).max(1)) as usize) % count;
        let (one, other) = (name(one), name(other));
        let replicas: Vec<String> = (0..count).map(name).filter(|host| *host != one).collect();
        let hosts: Vec<String> = replicas.iter().cloned().chain(["g1".to_owned(), "g2".to_owned()]).collect();
        let apart = |cluster: &mut Cluster, hosts: &[String]| {
            for host in hosts {
                cluster.net.cut(&one, host);
                cluster.net.cut(host, &one);
            }
        };
        match self.rng.below(8) {
            0 => {
                cluster.net.cut(&one, &other);
                format!("messages from {one} to {other} are dropped")
            }
            1 => {
                apart(cluster, std::slice::from_ref(&other));
                format!("{one} and {other} are cut off from each other")
            }
            2 => {
                hosts.iter().for_each(|host| cluster.net.cut(&one, host));
                format!("all messages from {one} are dropped")
            }
            3 => {
                apart(cluster, &hosts);
                format!("{one} is cut off from all hosts")
            }
            // The node may still act as leader, and clients can reach it.
            4 | 5 => {
                apart(cluster, &replicas);
                format!("{one} is cut off from the other replicas")
            }
            6 => {
                apart(cluster, &["g1".to_owned()]);
                format!("{one} and g1 are cut off from each other")
            }
            _ => {
                for host in (0..count).map(name) {
                    cluster.net.cut("g1", &host);
                    cluster.net.cut(&host, "g1");
                }
                "g1 is cut off from all replicas".to_owned()
            }
        }
    }

    pub(super) fn is_down(&self, cluster: &Cluster, at: usize) -> bool {
        cluster.machines[at].run_state != RunState::Enabled || self.down.iter().any(|(down, _)| *down == at)
    }

    /// Returns the blobs on a machine that may be corrupted. At most `most` machines get a corrupt copy, so that an
    /// intact one remains.
    fn corruptible_blobs(&mut self, cluster: &Cluster, at: usize, most: usize) -> Vec<PathBuf> {
        let mut files = cluster.blob_files(at);
        files.retain(|file| {
            self.spoilt.get(file).is_none_or(|machines| machines.contains(&at) || machines.len() < most)
        });
        // Most files are too small to be coded.
        if cluster.erasure && self.rng.percent(70) {
            files.retain(|file| cluster.machines[at].disk.len_of(file) > Some(BLOCK as u64));
        }
        files
    }

    /// Flips a bit in a log segment that is followed by others, and has therefore certainly been synced.
    fn rot_log(&mut self, cluster: &mut Cluster, at: usize) -> Option<Event> {
        let mut files = segments(&cluster.machines[at].disk);
        // The newest segments are active or preallocated.
        files.truncate(files.len().saturating_sub(3));
        let file = files.pop()?;
        let place = self.rng.next_u64();
        cluster.kill(at);
        let intact = cluster.machines[at].disk.fork();
        let flipped = cluster.machines[at].disk.corrupt(&file, |bytes| {
            let place = (place % (bytes.len() as u64 / 2).max(1)) as usize;
            bytes[place] ^= 1 << (place % 8);
        });
        flipped.ok()?;
        cluster.lost.extend(cluster.machines[at].id.map(|id| (id, intact)));
        self.rotten = Some(at);
        Some(format!("a bit of the log of {} flips while it is stopped", name(at)))
    }
}

/// Asks the root group's leader to drain a node, or to cancel the drain.
pub(in crate::sim) fn drain(cluster: &Cluster, node: usize, drain: bool) {
    let Some(id) = cluster.node_id(node) else { return };
    for machine in &cluster.machines {
        let running = machine.node.lock();
        let Some(running) = running.as_ref() else { continue };
        let statuses = running.statuses();
        let leads = statuses.iter().any(|status| status.group == GroupId::ROOT && status.role == RaftRole::Leader);
        if !leads {
            continue;
        }
        let request = RequestId(u128::from(cluster.now_ms()) << 32 | node as u128);
        let asked = Request::Root(RootRequest::DrainNode { request, node: id, drain });
        let asked = running.service().call(asked, Body::empty());
        machine.host.spawn(async move {
            // The request may be rejected.
            let _ = asked.await;
        });
    }
}
