//! The two sites of a run, and the script that the operator follows with them.

use holdfast_wire::configuration::Versioning;
use holdfast_wire::id::BucketName;

use crate::sim::handle::bucket_name;
use crate::sim::objects;
use crate::sim::plan::{Kind, Plan, Setting};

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
        bucket_name(self.bucket())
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
    pub versioning: Versioning,
    pub acts: Vec<SitesAct>,
    /// Whether the whole sites are paired, and not two buckets.
    pub is_whole: bool,
    /// The names of each paired bucket in the east and in the west. Only the first changes its role.
    pub pairs: Vec<[&'static str; 2]>,
}

impl SitesPlan {
    pub fn draw(plan: &Plan) -> Self {
        use SitesAct::{Force, Lifecycle, Recover, RollBack, Switch, Verify};

        let mut rng = plan.rng("sites");
        let versioning = *rng.pick(&[Versioning::Off, Versioning::Enabled, Versioning::Suspended, Versioning::Enabled]);
        let nodes = plan[Setting::Nodes];
        // A salvage needs a node that has a copy of everything.
        let is_salvaged = nodes <= plan[Setting::Replicas] && rng.percent(70);
        let method = if is_salvaged { RecoveryMethod::Salvage } else { RecoveryMethod::Restore };

        // Each act has its probability in percent.
        let script: &[(SitesAct, u64)] = if plan.has(Kind::WholeSite) {
            &rng.pick(&[[Force, Switch], [Switch, Force], [Force, Force]]).map(|act| (act, 100))
        } else if plan.has(Kind::SiteForce) {
            &[(Switch, 30), (Verify, 20), (Force, 100), (Switch, 30)]
        } else if plan.has(Kind::SiteRecovery) {
            &[(if nodes == 1 && rng.percent(70) { RollBack } else { Recover(method) }, 100), (Switch, 20)]
        } else {
            &[(Lifecycle, 40), (Verify, 30), (Switch, 100), (Lifecycle, 40), (Verify, 30), (Switch, 70)]
        };
        let acts = script.iter().filter(|(_, percent)| rng.percent(*percent)).map(|(act, _)| *act).collect();
        let mut pairs = vec![SimSide::BOTH.map(SimSide::bucket)];
        pairs.extend(objects::is_used(plan).then_some([objects::BUCKET; 2]));
        Self { versioning, acts, pairs, is_whole: plan.has(Kind::WholeSite) }
    }
}
