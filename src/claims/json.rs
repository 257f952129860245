//! Parses the responses of the Kubernetes API.
//!
//! Kubernetes stores objects that are nested 10,000 levels deep, and `serde_json` refuses more than 128. One such claim
//! must not make the list of all claims unreadable.

use serde::de::DeserializeOwned;

use super::kubernetes::KubernetesError;

/// Far deeper than any field that the provisioner reads.
const DEPTH_MAX: usize = 32;

/// Arrays and objects below [`DEPTH_MAX`] are read as empty.
pub fn parse<T: DeserializeOwned>(text: &[u8]) -> Result<T, KubernetesError> {
    let mut kept = Vec::with_capacity(text.len());
    let (mut depth, mut is_in_string, mut is_escaped) = (0_usize, false, false);
    for &byte in text {
        let before = depth;
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_in_string = !is_in_string,
            b'[' | b'{' if !is_in_string => depth += 1,
            b']' | b'}' if !is_in_string => depth = depth.saturating_sub(1),
            _ => {}
        }
        if before.min(depth) <= DEPTH_MAX {
            kept.push(byte);
        }
    }
    serde_json::from_slice(&kept).map_err(|_| KubernetesError::Malformed)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_what_is_nested_too_deeply_is_dropped() {
        let brackets = format!("\\\"{}\\", "[".repeat(100));
        let deep = format!("{}{}{}", "[{\"]\":".repeat(5000), json!(brackets), "}]".repeat(5000));
        let text = format!(r#"{{"before": {}, "deep": {deep}, "after": [1]}}"#, json!(brackets));
        let parsed: Value = parse(text.as_bytes()).unwrap();
        assert_eq!((&parsed["before"], &parsed["after"]), (&json!(brackets), &json!([1])));
        assert!(parsed["deep"][0]["]"].is_array());
        assert!(parse::<Value>(&text.as_bytes()[..text.len() / 2]).is_err());
    }
}
