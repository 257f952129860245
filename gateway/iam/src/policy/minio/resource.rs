//! Translates MinIO's resources. MinIO matches a bucket request as `BUCKET/`, so `BUCKET/*` also covers the bucket.

use super::actions::MinioTarget;
use crate::policy::pattern::Pattern;

const ARN: &str = "arn:aws:s3:::";

/// The `Resource` or `NotResource` of a MinIO statement.
pub struct Resources {
    /// Without the ARN prefix.
    patterns: Vec<String>,
    negated: bool,
}

/// The resources of a translated statement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourceElement {
    /// `Resource` or `NotResource`.
    pub name: &'static str,
    pub arns: Vec<String>,
}

impl ResourceElement {
    pub fn everything() -> Self {
        Self { name: "Resource", arns: vec!["*".to_owned()] }
    }

    /// A bucket and all its objects.
    pub fn bucket(name: &str) -> Self {
        Self { name: "Resource", arns: vec![format!("{ARN}{name}"), format!("{ARN}{name}/*")] }
    }

    /// Whether it can match nothing but resources of this kind, so that `s3:*` may stand for all actions on them.
    pub fn matches_only(&self, target: MinioTarget) -> bool {
        let only = |arn: &String| {
            if target == MinioTarget::Bucket { !arn.contains(['*', '?', '$']) } else { arn.contains('/') }
        };
        self.name == "Resource" && self.arns.iter().all(only)
    }
}

impl Resources {
    /// `negated` is for `NotResource`. Fails for a resource or a policy variable that has a different meaning in
    /// Holdfast.
    pub fn new(arns: &[String], negated: bool) -> Result<Self, String> {
        let mut patterns = Vec::new();
        for arn in arns {
            let pattern = arn.strip_prefix(ARN).or((arn == "*").then_some(arn));
            let pattern = pattern.ok_or_else(|| format!("the resource {arn} is not an S3 ARN"))?;
            // These have a value only for users of an identity provider, and the others match nothing with them.
            if pattern.contains("${jwt:") || pattern.contains("${ldap:") {
                continue;
            }
            check_variables(pattern)?;
            patterns.push(pattern.to_owned());
        }
        Ok(Self { patterns, negated })
    }

    /// Whether the statement applies to ListBuckets, which MinIO matches as `/`.
    pub fn covers_account(&self) -> bool {
        let matches = |pattern: &String| Pattern::new(pattern, false, true).is_ok_and(|it| it.could_match("/"));
        self.patterns.iter().any(matches) != self.negated
    }

    /// The element for actions on `target`; `None` if the statement applies to none.
    pub fn element(&self, target: MinioTarget) -> Option<ResourceElement> {
        let buckets = self.patterns.iter().filter_map(|pattern| bucket_pattern(pattern));
        let mut patterns: Vec<String> = match target {
            MinioTarget::Bucket => buckets.collect(),
            MinioTarget::BucketOfObject => buckets.map(|it| if it == "*" { it } else { format!("{it}/*") }).collect(),
            MinioTarget::Object => self.patterns.iter().filter(|it| it.contains(['/', '*', '?'])).cloned().collect(),
        };
        patterns.sort();
        patterns.dedup();
        let arns = patterns.iter().map(|pattern| format!("{ARN}{pattern}")).collect();
        match (patterns.is_empty(), patterns.iter().any(|pattern| pattern == "*"), self.negated) {
            (true, _, false) | (_, true, true) => None,
            (true, _, true) | (_, true, false) => Some(ResourceElement::everything()),
            (false, false, negated) => {
                Some(ResourceElement { name: if negated { "NotResource" } else { "Resource" }, arns })
            }
        }
    }
}

/// Fails for a policy variable other than the two that name the user in both systems.
pub fn check_variables(text: &str) -> Result<(), String> {
    match text.replace("${aws:username}", "").replace("${aws:userid}", "").contains("${") {
        true => Err(format!("the policy variable in {text} has a different value in Holdfast")),
        false => Ok(()),
    }
}

/// The pattern that matches the name of a bucket if, and only if, MinIO matches the bucket with `pattern`.
fn bucket_pattern(pattern: &str) -> Option<String> {
    let stem = pattern.trim_end_matches('*');
    let name = match stem.strip_suffix('/') {
        Some(name) => name,
        None if stem.len() < pattern.len() => pattern,
        // The last character has to match the slash.
        None if stem.ends_with('?') => &stem[..stem.len() - 1],
        None if stem.contains(['*', '?']) => return None,
        None => stem,
    };
    (!name.is_empty() && !name.contains('/')).then(|| name.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_covers_the_buckets_that_it_covers_in_minio() {
        let matches = |pattern: &str, text: &str| Pattern::new(pattern, false, true).unwrap().could_match(text);
        for pattern in
            ["*", "*/*", "logs", "logs/", "logs/*", "logs/a*", "log*", "*-logs", "*-logs/*", "log?", "logs?", "l*s/**"]
        {
            for bucket in ["logs", "log", "logs2", "app-logs"] {
                let in_minio = pattern == bucket || matches(pattern, &format!("{bucket}/"));
                let here = bucket_pattern(pattern).is_some_and(|pattern| matches(&pattern, bucket));
                assert_eq!(here, in_minio, "{pattern} and {bucket}");
            }
        }
    }
}
