//! Carries MinIO's rule element `DeleteReplication` past s3s, which does not know it. Pure.
//!
//! Between the request and the response, and in the stored document, an enabled element is a reserved value of the
//! rule's `Destination/Account`. That element has no other effect, so an older release reads the rule and removes nothing.

use super::reading::XmlReadError;

/// The `Account` that stands for an enabled element.
pub const ACCOUNT: &str = "holdfast:delete-replication";

const ENABLED: &str = "<Status>Enabled</Status>";

/// Converts a client's normalized document. MinIO's clients always send the element. It may be enabled only for a
/// target of `mc replicate add`, whose default that is.
pub(super) fn fold(plain: &str) -> Result<String, XmlReadError> {
    if plain.contains(&format!(">{ACCOUNT}</Account>")) {
        return Err(XmlReadError::Malformed);
    }
    let is_of_mc = plain.contains("<Bucket>arn:minio:replication:");
    let fold_rule = |rule: &str| {
        let Some((before, rest)) = rule.split_once("<DeleteReplication>") else { return Ok(rule.to_owned()) };
        let (inner, after) = rest.split_once("</DeleteReplication>").ok_or(XmlReadError::Malformed)?;
        let kept = [before, after].concat();
        match inner.trim() {
            "" | "<Status></Status>" | "<Status>Disabled</Status>" => Ok(kept),
            ENABLED if is_of_mc => Ok(kept.replace("</Destination>", &format!("{}</Destination>", account()))),
            _ => Err(XmlReadError::Unknown("Rule/DeleteReplication".to_owned())),
        }
    };
    plain.split_inclusive("</Rule>").map(fold_rule).collect()
}

/// Gives a serialized configuration its enabled elements back; `None` if it has none.
pub fn unfold(document: &str) -> Option<String> {
    let (account, end) = (account(), format!("<DeleteReplication>{ENABLED}</DeleteReplication></Rule>"));
    let unfold_rule = |rule: &str| match rule.contains(&account) {
        true => rule.replace(&account, "").replace("</Rule>", &end),
        false => rule.to_owned(),
    };
    document.contains(&account).then(|| document.split_inclusive("</Rule>").map(unfold_rule).collect())
}

fn account() -> String {
    format!("<Account>{ACCOUNT}</Account>")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(status: &str) -> String {
        let element = format!("<DeleteReplication><Status>{status}</Status></DeleteReplication>");
        let element = if status.is_empty() { "" } else { element.as_str() };
        format!("<Rule><Destination><Bucket>arn:minio:replication::x:copy</Bucket></Destination>{element}</Rule>")
    }

    #[test]
    fn each_rule_gets_its_own_element_back() {
        let folded = fold(&["Disabled", "Enabled", ""].map(rule).concat()).ok().unwrap();
        assert!(!folded.contains("<DeleteReplication>"), "{folded}");
        assert_eq!(unfold(&folded), Some(["", "Enabled", ""].map(rule).concat()));
        assert_eq!(unfold(&rule("")), None);
        assert!(fold(&folded).is_err(), "a client cannot send the reserved account");
    }
}
