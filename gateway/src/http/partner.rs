//! Authorizes and runs a request of another site, or of a paired bucket there, after s3s has verified its signature.

use holdfast_gateway_protocol::error::not_implemented;
use holdfast_gateway_protocol::operation::Operation;
use holdfast_gateway_sync::replication::server;
use holdfast_gateway_sync::replication::server::PartnerCaller;
use holdfast_wire::bucket::Bucket;
use http::Response;
use s3s::{Body, S3ErrorCode, S3Result, s3_error};

use super::GatewayShared;
use super::body::ResponseContent;
use super::failure::RequestFailure;
use crate::auth::AccessChecker;
use crate::call::{Call, CallerIdentity, Intent, ObjectName};
use crate::guard;

const REPLICATE: &str = "s3:ReplicateObject";

pub async fn respond(
    shared: &GatewayShared,
    call: &Call,
    body: Body,
) -> Result<Response<ResponseContent>, RequestFailure> {
    if call.operation == Operation::ReplicateSite {
        return Ok(run_for_site(shared, call, body).await?.map(ResponseContent::Streamed));
    }
    let bucket = guard::bucket(&call.head.parts(), &shared.domains).unwrap_or_default();
    Ok(authorize_and_run(shared, call, &bucket, body).await?.map(ResponseContent::Streamed))
}

/// No policy can allow this request: only being the site key does.
async fn run_for_site(shared: &GatewayShared, call: &Call, body: Body) -> S3Result<Response<Body>> {
    let (Some(site), Some(key)) = (&shared.site, call.who().and_then(permanent_key)) else {
        return Err(s3_error!(AccessDenied));
    };
    let served = site.serve(key, &call.head.headers, body).await?;
    call.notes().site_call = served.audited.map(|name| (name, served.is_refused));
    served.response
}

async fn authorize_and_run(shared: &GatewayShared, call: &Call, bucket: &str, body: Body) -> S3Result<Response<Body>> {
    // A partner replicates every key, so its policy must allow all of them.
    let intent = Intent { target: ObjectName::new(bucket, "*"), ..Intent::default() };
    let authorized = shared.access.authorize(call, intent).await.map(drop);
    let Some(replicator) = &shared.replicator else { return authorized.and(Err(not_implemented("Replication"))) };
    let Some(who) = call.who().filter(|who| who.access_key().is_some()) else { return Err(s3_error!(AccessDenied)) };
    let denial = match authorized {
        Err(error) if *error.code() != S3ErrorCode::AccessDenied => return Err(error),
        authorized => authorized.err(),
    };
    let caller = SignedCaller { access: &shared.access, call, who };
    server::respond(replicator, (&caller, denial), bucket, &call.head.headers, body).await
}

struct SignedCaller<'a> {
    access: &'a AccessChecker,
    call: &'a Call,
    who: &'a CallerIdentity,
}

#[async_trait::async_trait]
impl PartnerCaller for SignedCaller<'_> {
    fn permanent_key(&self) -> Option<&str> {
        permanent_key(self.who)
    }

    async fn may_replicate(&self, bucket: &str, key: &str) -> bool {
        self.access.may_also(self.call, REPLICATE, &ObjectName::new(bucket, key)).await
    }

    async fn denied_key(&self, bucket: &Bucket) -> S3Result<Option<String>> {
        self.access.denied_key(self.call, REPLICATE, bucket).await
    }
}

fn permanent_key(who: &CallerIdentity) -> Option<&str> {
    match who {
        CallerIdentity::Root { access_key } | CallerIdentity::User { access_key, session: None, .. } => {
            Some(access_key)
        }
        CallerIdentity::Anonymous | CallerIdentity::User { .. } | CallerIdentity::Session { .. } => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::call::Policies;

    #[test]
    fn a_session_cannot_pass_for_the_key_that_an_operator_has_named() {
        let (policies, limits) = (Policies::default(), Policies::default());
        let user = |session| CallerIdentity::User {
            session,
            name: "east".into(),
            path: "/".into(),
            id: "east".into(),
            access_key: "AKEAST".into(),
            policies: policies.clone(),
            limits: limits.clone(),
        };
        assert_eq!(permanent_key(&user(None)), Some("AKEAST"));
        assert_eq!(permanent_key(&user(Some(Default::default()))), None);
        assert_eq!(permanent_key(&CallerIdentity::Root { access_key: "root".into() }), Some("root"));
        assert_eq!(permanent_key(&CallerIdentity::Anonymous), None);
        let (role, id, session, access_key) = ("r".into(), "r".into(), "s".into(), "AKEAST".into());
        let provenance = Default::default();
        let session =
            CallerIdentity::Session { role, path: "/".into(), id, session, access_key, policies, limits, provenance };
        assert_eq!(permanent_key(&session), None);
    }
}
