//! Faults of the network, and of the systems outside the cluster.

use super::{Fault, Strike};
use crate::sim::cluster::name;
use crate::sim::feed::WEBHOOK;
use crate::sim::net::USUAL_LATENCY_US;
use crate::sim::plan::Kind;
use crate::sim::source::SOURCE;

impl Strike<'_, '_> {
    pub(super) fn partition(&mut self) -> Option<Fault> {
        let replicas: Vec<String> = (0..self.site.cluster.machines.len()).map(name).collect();
        let gateways = self.site.cluster.gateway_hosts();
        let everyone = [&replicas[..], &gateways].concat();
        let (one, gateway) = (name(self.at), self.rng.pick(&gateways).clone());
        let other = vec![self.rng.pick(&replicas).clone()];

        match self.rng.below(8) {
            0 => self.cut(one, other, false),
            1 => self.cut(one, other, true),
            2 => self.cut(one, everyone, false),
            3 => self.cut(one, everyone, true),
            // The node may still act as leader, and clients can reach it.
            4 | 5 => self.cut(one, replicas, true),
            6 => self.cut(one, vec![gateway], true),
            _ => self.cut(gateway, replicas, true),
        }
    }

    pub(super) fn disturb_outside(&mut self) -> Option<Fault> {
        let cluster = &mut *self.site.cluster;
        let mut systems = vec![(Kind::Feed, WEBHOOK), (Kind::Migration, SOURCE)];
        systems.retain(|(kind, _)| cluster.plan.has(*kind));
        let system = systems.get(self.rng.below(systems.len().max(1) as u64) as usize)?.1.to_owned();
        let gateway = self.rng.pick(&cluster.gateway_hosts()).clone();

        match self.rng.below(3) {
            0 if system == SOURCE => {
                cluster.restart_source();
                Some(Fault::new("the remote is killed and restarts".to_owned(), 0))
            }
            1 => self.cut(gateway, vec![system], false),
            _ => self.cut(system, vec![gateway], false),
        }
    }

    fn cut(&mut self, from: String, mut hosts: Vec<String>, both_ways: bool) -> Option<Fault> {
        hosts.retain(|host| *host != from);
        hosts.first()?;
        let ms = self.outage_ms * 9 / 5;
        let event = format!("{from} cannot reach {} for {ms} ms, both ways: {both_ways}", hosts.join(" "));

        let mut links: Vec<_> = hosts.into_iter().map(|to| (from.clone(), to)).collect();
        if both_ways {
            links.extend(links.clone().into_iter().map(|(from, to)| (to, from)));
        }
        links.iter().for_each(|(from, to)| self.site.cluster.net.cut(from, to));
        let fault = Fault::new(event, ms);
        Some(fault.undone_by(move |cluster| links.iter().for_each(|(from, to)| cluster.net.mend(from, to))))
    }

    pub(super) fn weather(&mut self) -> Option<Fault> {
        let latency_max_us = 5_000 + self.rng.below(80_000);
        let loss = self.rng.below(50);
        self.site.cluster.net.weather((500, latency_max_us), loss);

        let event = format!("latency up to {latency_max_us} µs, {loss} of 1000 segments lost");
        Some(Fault::new(event, self.outage_ms * 3 / 2).undone_by(|cluster| cluster.net.weather(USUAL_LATENCY_US, 0)))
    }
}
