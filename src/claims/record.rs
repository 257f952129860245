//! The record of a claim: a cluster-scoped `ObjectBucket`, which tenants cannot edit. It keeps what the class said when
//! the claim was accepted, and exists before anything is created in Holdfast.
//!
//! It names its claim twice: in `spec.claimRef` by convention, and in `spec.additionalState`, because Kubernetes stores an
//! empty `claimRef` under the CRD of NooBaa 5.14 to 5.22. Release 0.2.0 wrote only the former.

use holdfast_wire::identity::TenantLimits;
use holdfast_wire::usage::Quota;
use serde_json::{Map, Value, json};

use super::claim::{ClaimId, Metadata, NAME_MAX, Phase, text};
use crate::resource::bucket::placement::BucketPlacement;

/// The prefixes of the two quotas among the keys of `spec.additionalState`.
const LIMIT: &str = "max";
const APPLIED: &str = "applied";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub name: String,
    /// `None` while the record is only planned.
    pub metadata: Option<Metadata>,
    /// It becomes `Bound` just before the Secret and the ConfigMap are created. The provisioner may not read those, so
    /// this tells its own from those that were there before.
    pub phase: Option<Phase>,
    pub provisioner: String,
    pub claim: ClaimId,
    /// Whether `spec.additionalState` names the claim.
    pub has_claim_in_state: bool,
    pub class: String,
    pub bucket: String,
    /// Whether the class named an existing bucket, which is never changed or deleted.
    pub is_shared: bool,
    /// Whether `reclaimPolicy` is `Delete`. An administrator may change it.
    pub deletes: bool,
    pub versioning: bool,
    pub history_days: Option<u32>,
    pub placement: BucketPlacement,
    /// The class's quota.
    pub limit: Quota,
    /// The class's limits for the tenant of the namespace.
    pub tenant_limits: TenantLimits,
    /// The quota that was last set. An operator's own stays until the claim asks for another.
    pub applied: Quota,
}

impl Record {
    /// `None` if the object names no claim.
    pub fn parse(object: &Value) -> Option<Self> {
        let claim = ClaimId::parse(&object["spec"]["claimRef"]).or_else(|| claim_in_state(object))?;
        Self::parse_as(object, claim)
    }

    /// Reads an object as the record of `claim`, whatever it says itself.
    pub fn parse_as(object: &Value, claim: ClaimId) -> Option<Self> {
        let (spec, state) = (&object["spec"], &object["spec"]["additionalState"]);
        let number = |key: String| state[key].as_str()?.parse::<u64>().ok();
        let quota =
            |prefix| Quota { bytes: number(format!("{prefix}Size")), objects: number(format!("{prefix}Objects")) };
        Some(Self {
            name: object["metadata"]["name"].as_str()?.to_owned(),
            metadata: Some(Metadata::of(object)),
            phase: Phase::of(object),
            provisioner: text(&state["provisioner"]),
            claim,
            has_claim_in_state: claim_in_state(object).is_some(),
            class: text(&spec["storageClassName"]),
            bucket: text(&spec["endpoint"]["bucketName"]),
            is_shared: state["existingBucket"] == "true",
            deletes: spec["reclaimPolicy"] == "Delete",
            versioning: state["versioning"] == "true",
            history_days: state["historyDays"].as_str().and_then(|days| days.parse().ok()),
            placement: state["placement"].as_str().and_then(BucketPlacement::parse).unwrap_or_default(),
            limit: quota(LIMIT),
            tenant_limits: TenantLimits::parse(&text(&state["tenantLimits"])),
            applied: quota(APPLIED),
        })
    }

    /// The value of `spec.additionalState`. An empty text means no limit.
    pub fn state(&self) -> Map<String, Value> {
        let mut state = Map::new();
        let mut set = |key: &str, value: String| state.insert(key.to_owned(), value.into());
        set("provisioner", self.provisioner.clone());
        set("claimNamespace", self.claim.namespace.clone());
        set("claimName", self.claim.name.clone());
        set("claimUid", self.claim.uid.clone());
        set("existingBucket", self.is_shared.to_string());
        set("versioning", self.versioning.to_string());
        if let Some(days) = self.history_days {
            set("historyDays", days.to_string());
        }
        set("placement", self.placement.as_str().to_owned());
        if !self.tenant_limits.is_none() {
            set("tenantLimits", self.tenant_limits.to_string());
        }
        for (prefix, quota) in [(LIMIT, self.limit), (APPLIED, self.applied)] {
            for (suffix, limit) in [("Size", quota.bytes), ("Objects", quota.objects)] {
                set(&format!("{prefix}{suffix}"), limit.map(|limit| limit.to_string()).unwrap_or_default());
            }
        }
        state
    }

    pub fn is_bound(&self) -> bool {
        self.phase == Some(Phase::Bound)
    }

    /// The quota that the bucket should have if its claim asks for `requested`.
    pub fn quota(&self, requested: Quota) -> Quota {
        if self.is_shared { Quota::default() } else { super::quota::lower(self.limit, requested) }
    }

    /// The names that a claim's record can have. The customary one is ambiguous, as `a-b/c` and `a/b-c` show.
    pub fn names(claim: &ClaimId) -> Vec<String> {
        let customary = format!("obc-{}-{}", claim.namespace, claim.name);
        let start: String = customary.chars().take(NAME_MAX.saturating_sub(claim.uid.len() + 1)).collect();
        let unique = format!("{}-{}", start.trim_end_matches(['.', '-']), claim.uid);
        [customary, unique].into_iter().filter(|name| name.len() <= NAME_MAX).collect()
    }
}

fn claim_in_state(object: &Value) -> Option<ClaimId> {
    let state = &object["spec"]["additionalState"];
    ClaimId::parse(
        &json!({ "namespace": state["claimNamespace"], "name": state["claimName"], "uid": state["claimUid"] }),
    )
}
