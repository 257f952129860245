//! The query allow-list, which determines the S3 [operation](holdfast_gateway_protocol::operation) of a request.
//!
//! A *selector* turns the request into another operation (`?tagging`), and a *modifier* qualifies the operation
//! (`versionId`). The table has only selectors that s3s routes to a dedicated operation, so that nothing falls through
//! to the plain operation of its method and path.
//!
//! Two selectors, a repeated parameter or a selector without its required partner get a 400. An S3 subresource that
//! this method does not support gets a 501. So does an unknown parameter without a value where it can only be a
//! subresource, which excludes object reads, whose URLs use such parameters for cache busting. Any other parameter
//! (`x-id`, or those that tracing tools add) is ignored, as in AWS.

use Operation as Op;
use holdfast_gateway_protocol::operation::{Operation, OperationGroup, PathKind};
use holdfast_gateway_protocol::query::{self, QueryPair};
use holdfast_gateway_protocol::refusal::{GuardRefusal, RefusalCause};
use http::{HeaderMap, Method, header};

use super::credentials;

/// Whether a parameter that the method does not support is, or may be, an S3 subresource.
fn is_subresource(pair: &QueryPair<'_>, method: &Method, kind: PathKind) -> bool {
    // Subresources that select no operation here.
    const ELSEWHERE: [&str; 4] = ["append", "list-type", "partNumber", "select-type"];
    let name = pair.name.as_ref();
    if is_extension(name) {
        return false;
    }
    // MinIO has several subresources for replication, and they have values. `changes` and `replica` are not S3's, so
    // URLs may use those names for their own purposes.
    let is_of_s3 = |operation: &&Op| !matches!(operation, Op::PullChanges | Op::Replicate);
    if ELSEWHERE.contains(&name)
        || name.starts_with("replication-")
        || Op::ALL.iter().filter(is_of_s3).any(|operation| operation.row().selector == Some(name))
    {
        return true;
    }
    let reads = matches!(*method, Method::GET | Method::HEAD);
    pair.value.is_empty()
        && match kind {
            PathKind::Object if reads => name == "part",
            // Some clients send all listing parameters with every request, even without values. Others add a number for
            // cache busting.
            PathKind::Service | PathKind::Bucket if reads => {
                name.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'-')
                    && !OperationGroup::has_modifier(name)
            }
            _ => true,
        }
}

/// The modifiers of a query, as far as a rule depends on them.
#[derive(Default)]
struct QueryModifiers {
    part_number: bool,
    version: bool,
    list_type: bool,
    select_type: bool,
    /// How often `x-id` occurs (SDKs add it to every request), and whether its value is `ListDirectoryBuckets`.
    id: (usize, bool),
    /// A modifier that means nothing without a sub-resource.
    dependent: Option<&'static str>,
    seen: u64,
}

/// Determines the operation from the method, the kind of path and the query.
pub fn operation(method: &Method, kind: PathKind, query: &str, headers: &HeaderMap) -> Result<Operation, GuardRefusal> {
    if kind == PathKind::Service
        && let Some(operation) = query_operation(method, query, headers)
    {
        return Ok(operation);
    }
    if kind == PathKind::Service && *method == Method::POST && query::pairs(query).any(|pair| pair.name == "site") {
        return Ok(Op::ReplicateSite);
    }
    let Some(group) = OperationGroup::of(method.as_str(), kind) else {
        return Err(method_not_allowed(method));
    };
    let mut selected: Option<(usize, &'static str)> = None;
    let mut modified = QueryModifiers::default();
    for pair in query::pairs(query) {
        let name = pair.name.as_ref();
        if let Some((at, selector)) = group.selected(name) {
            // A listener repeats `events` for each type.
            if let Some((_, other)) = selected.filter(|(_, other)| (*other, selector) != ("events", "events")) {
                return Err(conflict(other, selector));
            }
            selected = Some((at, selector));
        } else if let Some(index) = group.modifiers.iter().position(|modifier| *modifier == name) {
            modified.note(index, &pair)?;
        } else if name == "x-id" {
            modified.id = (modified.id.0 + 1, pair.value == "ListDirectoryBuckets");
        } else if is_subresource(&pair, method, kind) {
            return Err(not_implemented(name));
        }
    }
    let at = match selected {
        Some((at, _)) => at,
        // WriteGetObjectResponse, whose path looks like a bucket's.
        None if *method == Method::POST && headers.contains_key("x-amz-request-route") => {
            return Err(not_implemented("x-amz-request-route"));
        }
        None if group.has_plain() => 0,
        None => return posted_form(kind, headers).ok_or_else(|| method_not_allowed(method)),
    };
    modified.check(group.operations[at], selected.is_some())?;
    Ok(group.refined(at, |what| modified.has(what, headers)))
}

impl QueryModifiers {
    fn note(&mut self, index: usize, pair: &QueryPair<'_>) -> Result<(), GuardRefusal> {
        let name = pair.name.as_ref();
        let bit = 1 << index;
        if self.seen & bit != 0 {
            return Err(conflict(name, name));
        }
        self.seen |= bit;
        match name {
            "partNumber" => self.part_number = true,
            "versionId" if pair.value.is_empty() => {
                return Err(invalid("Version id cannot be the empty string", name, &pair.value));
            }
            "versionId" => self.version = true,
            "list-type" if pair.value != "2" => return Err(invalid("Invalid List Type", name, &pair.value)),
            "list-type" => self.list_type = true,
            "select-type" => self.select_type = true,
            "id" => self.dependent = Some("id"),
            "annotationName" => self.dependent = Some("annotationName"),
            _ => {}
        }
        Ok(())
    }

    /// Whether the request has the parameter or header that distinguishes two operations.
    fn has(&self, what: &str, headers: &HeaderMap) -> bool {
        match what {
            "list-type" => self.list_type,
            // s3s ignores it if it is repeated.
            "x-id" => self.id == (1, true),
            header if header.starts_with("x-amz-") => headers.contains_key(header),
            modifier => self.dependent == Some(modifier),
        }
    }

    /// Checks the rules between a selector and its modifiers.
    fn check(&self, operation: Operation, selected: bool) -> Result<(), GuardRefusal> {
        if let Some(name) = self.dependent.filter(|_| !selected) {
            return Err(invalid("This parameter requires a subresource.", name, ""));
        }
        match operation {
            Op::UploadPart if !self.part_number => {
                Err(invalid("The uploadId parameter requires a partNumber.", "uploadId", ""))
            }
            Op::PutObject if self.part_number => {
                Err(invalid("The partNumber parameter requires an uploadId.", "partNumber", ""))
            }
            Op::PutObject if self.version => {
                Err(invalid("This operation does not accept a version-id.", "versionId", ""))
            }
            Op::ListParts if self.part_number => Err(conflict("uploadId", "partNumber")),
            Op::ListParts | Op::UploadPart | Op::AbortMultipartUpload | Op::CompleteMultipartUpload if self.version => {
                Err(conflict("uploadId", "versionId"))
            }
            Op::CreateMultipartUpload if self.version => {
                Err(invalid("This operation does not accept a version-id.", "versionId", ""))
            }
            Op::SelectObjectContent if !self.select_type => {
                Err(invalid("The select parameter requires a select-type.", "select", ""))
            }
            _ if self.list_type && selected => Err(GuardRefusal::invalid_argument(
                "Conflicting query string parameters: list-type and a sub-resource",
                RefusalCause::Query,
            )),
            _ => Ok(()),
        }
    }
}

/// Parameters that anybody may add: signatures and what begins with `x-`.
fn is_extension(name: &str) -> bool {
    name.get(..2).is_some_and(|start| start.eq_ignore_ascii_case("x-"))
}

/// The operation of a request to the service's root that is for STS or IAM. Both take their parameters from a form or
/// from the query, so the scope of the signature distinguishes them.
pub fn query_operation(method: &Method, query: &str, headers: &HeaderMap) -> Option<Operation> {
    let has_action = || query::pairs(query).any(|pair| pair.name == "Action");
    let is_query = match *method {
        Method::GET => has_action(),
        Method::POST => is_urlencoded(headers) || has_action(),
        _ => false,
    };
    is_query.then(|| if credentials::is_for_iam(query, headers) { Op::IdentityManagement } else { Op::SecurityToken })
}

/// Whether the body is a form of the kind that STS and IAM read.
pub fn is_urlencoded(headers: &HeaderMap) -> bool {
    headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()).is_some_and(|kind| {
        kind.split(';').next().is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/x-www-form-urlencoded"))
    })
}

/// A browser's form upload names no operation in the query.
fn posted_form(kind: PathKind, headers: &HeaderMap) -> Option<Operation> {
    let form = kind == PathKind::Bucket && super::head::is_form(headers);
    form.then_some(Op::PostObject)
}

fn conflict(one: &str, other: &str) -> GuardRefusal {
    GuardRefusal::invalid_argument(format!("Conflicting query string parameters: {one}, {other}"), RefusalCause::Query)
        .with("ArgumentName", "ResourceType")
        .with("ArgumentValue", one)
}

fn invalid(message: &'static str, name: &str, value: &str) -> GuardRefusal {
    GuardRefusal::invalid_argument(message, RefusalCause::Query).with("ArgumentName", name).with("ArgumentValue", value)
}

fn not_implemented(name: &str) -> GuardRefusal {
    GuardRefusal::not_implemented(RefusalCause::Query).with("Header", name)
}

fn method_not_allowed(method: &Method) -> GuardRefusal {
    GuardRefusal::method_not_allowed(RefusalCause::Query).with("Method", method.as_str())
}

#[cfg(test)]
#[path = "selection_tests.rs"]
mod tests;
