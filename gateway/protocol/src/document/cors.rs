//! The CORS configuration of a bucket.

use s3s::dto::CORSConfiguration;
use s3s::{S3Result, s3_error};

use crate::document_limits::CORS_RULES;
use crate::xml::too_many;

/// Validates the rules as S3 does ("CORSRule" in the API reference).
pub fn check_cors(configuration: &CORSConfiguration) -> S3Result<()> {
    let rules = &configuration.cors_rules;
    if rules.len() > CORS_RULES {
        return Err(too_many(CORS_RULES, "rules"));
    }
    if rules.is_empty() {
        return Err(s3_error!(MalformedXML));
    }
    for rule in rules {
        if rule.allowed_methods.is_empty() || rule.allowed_origins.is_empty() {
            return Err(s3_error!(MalformedXML));
        }
        if let Some(method) = rule
            .allowed_methods
            .iter()
            .find(|method| !["GET", "PUT", "POST", "DELETE", "HEAD"].contains(&method.as_str()))
        {
            return Err(s3_error!(
                InvalidRequest,
                "Found unsupported HTTP method in CORS config. Unsupported method is {method}"
            ));
        }
        let headers = rule.allowed_headers.iter().flatten();
        if let Some(pattern) = rule.allowed_origins.iter().find(|pattern| pattern.matches('*').count() > 1) {
            return Err(s3_error!(InvalidRequest, "AllowedOrigin \"{pattern}\" can not have more than one wildcard."));
        }
        if let Some(pattern) = headers.into_iter().find(|pattern| pattern.matches('*').count() > 1) {
            return Err(s3_error!(InvalidRequest, "AllowedHeader \"{pattern}\" can not have more than one wildcard."));
        }
        if let Some(name) = rule.expose_headers.iter().flatten().find(|name| name.contains('*')) {
            return Err(s3_error!(
                InvalidRequest,
                "ExposeHeader \"{name}\" contains wildcard. We currently do not support wildcard for ExposeHeader."
            ));
        }
    }
    Ok(())
}
