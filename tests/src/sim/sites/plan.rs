//! The two sites of a run and the operator's script, drawn from the seed.

use holdfast_wire::configuration::Versioning;
use holdfast_wire::id::BucketName;

use crate::rng::Rng;

/// One of the two sites. East is the first primary.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SimSide {
    #[default]
    East,
    West,
}

impl SimSide {
    pub const BOTH: [Self; 2] = [Self::East, Self::West];

    pub fn other(self) -> Self {
        Self::BOTH[1 - self as usize]
    }

    /// The name under which the other site has this one as a remote.
    pub fn remote(self) -> &'static str {
        ["east", "west"][self as usize]
    }

    pub fn bucket(self) -> &'static str {
        ["photos", "photos-dr"][self as usize]
    }

    pub fn bucket_name(self) -> BucketName {
        self.bucket().parse().expect("a bucket's name")
    }
}

/// A step of the operator's script.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SitesAct {
    /// `demote` at the primary, and `promote` at the standby.
    Switch,
    /// `promote --force` at the standby; the old primary then rejoins.
    Force,
    /// The primary is replaced by an older state of itself, and one of the sites is then promoted by force.
    Recover(RecoveryMethod),
    /// The primary's only node starts from an older copy of its volume, under the same identity.
    RollBack,
    Verify,
    /// The sites are cut apart for longer than a lifecycle rule keeps objects.
    Lifecycle,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryMethod {
    Restore,
    Salvage,
}

#[derive(Clone, Debug)]
pub struct SitesPlan {
    /// The number of nodes of each site. A site of two nodes drains its first one.
    pub nodes: [usize; 2],
    pub versioning: Versioning,
    pub acts: Vec<SitesAct>,
    /// Whether the whole sites are paired, and not two buckets.
    pub is_whole: bool,
    seed: u64,
}

impl SitesPlan {
    /// The script and the versioning take turns, so that a few dozen consecutive seeds have all combinations.
    pub fn draw(seed: u64) -> Self {
        use SitesAct::{Force, Recover, Switch, Verify};
        let versioning = [Versioning::Off, Versioning::Enabled, Versioning::Suspended, Versioning::Enabled];
        let (versioning, is_whole) = (versioning[(seed % 4) as usize], seed.is_multiple_of(5));
        let mut plan = Self { nodes: [1; 2], versioning, acts: Vec::new(), is_whole, seed };
        let mut rng = plan.rng(0);
        plan.nodes = [(); 2].map(|()| *rng.pick(&[1, 1, 2, 2, 3]));
        if is_whole {
            plan.acts = rng.pick(&[[Force, Switch], [Switch, Force], [Force, Force]]).to_vec();
            return plan;
        }
        // Neither node of two has a copy of everything.
        let method =
            if plan.nodes[0] != 2 && rng.percent(70) { RecoveryMethod::Salvage } else { RecoveryMethod::Restore };
        // Each act has its probability in percent.
        let script: &[(SitesAct, u64)] = match seed % 3 {
            0 => &[(Verify, 30), (Switch, 100), (Verify, 30), (Switch, 70)],
            1 => &[(Switch, 30), (Verify, 20), (Force, 100), (Switch, 30)],
            _ => &[(Recover(method), 100), (Switch, 20)],
        };
        plan.acts = script.iter().filter(|(_, percent)| rng.percent(*percent)).map(|(act, _)| *act).collect();
        if seed.is_multiple_of(3) && rng.percent(60) {
            plan.acts.insert(rng.below(plan.acts.len() as u64) as usize, SitesAct::Lifecycle);
        }
        if seed % 3 == 2 && plan.nodes[0] == 1 && rng.percent(70) {
            plan.acts[0] = SitesAct::RollBack;
        }
        plan
    }

    /// A generator that is independent of those with another `salt`.
    pub fn rng(&self, salt: u64) -> Rng {
        Rng::new(Rng::new(self.seed ^ 0x7369_7465_7300_0000 ^ (salt << 24)).next_u64())
    }
}
