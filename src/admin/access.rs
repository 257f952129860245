//! Users, groups, roles, keys, policies, buckets: everything about who may do what.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use holdfast_wire::configuration::Document;
use holdfast_wire::identity::{EntityKind, Identities, IdentityChange};
use http::{Method, Response, StatusCode};
use schemars::{JsonSchema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use super::AdminContext;
use super::route::{ResponseKind, Right, Route, RouteRequest, SchemaOf};
use crate::access::edit::{self, CreateKeyRequest, GroupSpec, KeySpec, PolicySpec, RoleSpec, UserSpec};
use crate::access::explain::{ExplainRequest, Explanation};
use crate::access::provision::{Provision, ProvisionFileError, ProvisionResult};
use crate::access::removal::{Principal, PrincipalRemoval};
use crate::access::review::PolicyFinding;
use crate::access::view::{self, BucketView, CreatedKey, GroupView, KeyView, PolicyView, RoleView, UserView};
use crate::access::{Access, AccessError, keys};
use crate::cluster::OperationError;
use crate::http::{HttpBody, error, json};

pub(super) type AccessResponse = Result<Response<HttpBody>, AccessError>;

/// What to make of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "BucketWish")]
pub struct BucketSpec {
    /// Whose it is; the root key's if the process asked knows it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The other store that is to have its objects.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// What it is called there, if it is there already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub existing: Option<String>,
}

const fn read(
    path: &'static str,
    about: &'static str,
    command: &'static str,
    answer: SchemaOf,
    handle: super::route::RouteHandler,
) -> Route {
    Route {
        method: Method::GET,
        path,
        right: Right::Read,
        about,
        command,
        query: &[],
        body: None,
        answer: ResponseKind::Json(answer),
        handle,
    }
}

const fn put(
    path: &'static str,
    about: &'static str,
    command: &'static str,
    body: SchemaOf,
    handle: super::route::RouteHandler,
) -> Route {
    Route {
        method: Method::PUT,
        path,
        right: Right::Write,
        about,
        command,
        query: &[],
        body: Some(body),
        answer: ResponseKind::Nothing,
        handle,
    }
}

const fn remove(
    path: &'static str,
    about: &'static str,
    command: &'static str,
    handle: super::route::RouteHandler,
) -> Route {
    Route {
        method: Method::DELETE,
        path,
        right: Right::Write,
        about,
        command,
        query: &[],
        body: None,
        answer: ResponseKind::Nothing,
        handle,
    }
}

const fn remove_principal(
    path: &'static str,
    about: &'static str,
    command: &'static str,
    handle: super::route::RouteHandler,
) -> Route {
    let answer = ResponseKind::Json(SchemaGenerator::subschema_for::<PrincipalRemoval>);
    Route { method: Method::DELETE, path, right: Right::Write, about, command, query: &[], body: None, answer, handle }
}

const fn post(
    path: &'static str,
    about: &'static str,
    command: &'static str,
    body: SchemaOf,
    answer: SchemaOf,
    handle: super::route::RouteHandler,
) -> Route {
    let answer = ResponseKind::Json(answer);
    Route {
        method: Method::POST,
        path,
        right: Right::Write,
        about,
        command,
        query: &[],
        body: Some(body),
        answer,
        handle,
    }
}

/// What there is.
pub const ROUTES: &[Route] = &[
    read("/v1/users", "All users", "user list", SchemaGenerator::subschema_for::<Vec<UserView>>, |c, _| {
        list(c, view::users)
    }),
    put(
        "/v1/users/{name}",
        "Make or change a user",
        "user set",
        SchemaGenerator::subschema_for::<UserSpec>,
        |c, ask| change(c, ask, |now, ask| edit::user(now, ask.parameter(0), &wish(ask)?)),
    ),
    remove_principal(
        "/v1/users/{name}",
        "Remove a user with its keys, sessions and grants",
        "user remove",
        |c, ask| {
            acted(c, ask, |access, ask| {
                async move { ok(&access.remove_principal(Principal::User(ask.parameter(0))).await?) }.boxed()
            })
        },
    ),
    read("/v1/groups", "All groups", "group list", SchemaGenerator::subschema_for::<Vec<GroupView>>, |c, _| {
        list(c, view::groups)
    }),
    put(
        "/v1/groups/{name}",
        "Make or change a group",
        "group set",
        SchemaGenerator::subschema_for::<GroupSpec>,
        |c, ask| change(c, ask, |now, ask| edit::group(now, ask.parameter(0), &wish(ask)?)),
    ),
    remove("/v1/groups/{name}", "Remove a group", "group remove", |c, ask| {
        change(c, ask, |_, ask| Ok(vec![IdentityChange::Group(ask.parameter(0).to_owned(), None)]))
    }),
    read("/v1/roles", "All roles", "role list", SchemaGenerator::subschema_for::<Vec<RoleView>>, |c, _| {
        list(c, view::roles)
    }),
    put(
        "/v1/roles/{name}",
        "Make or change a role",
        "role set",
        SchemaGenerator::subschema_for::<RoleSpec>,
        |c, ask| change(c, ask, |now, ask| edit::role(now, ask.parameter(0), &wish(ask)?)),
    ),
    remove_principal("/v1/roles/{name}", "Remove a role with its sessions and grants", "role remove", |c, ask| {
        acted(c, ask, |access, ask| {
            async move { ok(&access.remove_principal(Principal::Role(ask.parameter(0))).await?) }.boxed()
        })
    }),
    read("/v1/policies", "All policies", "policy list", SchemaGenerator::subschema_for::<Vec<PolicyView>>, |c, _| {
        list(c, view::policies)
    }),
    read("/v1/policies/{name}", "One policy", "policy show", SchemaGenerator::subschema_for::<PolicyView>, |c, ask| {
        acted(c, ask, |access, ask| policy(access, ask).boxed())
    }),
    put(
        "/v1/policies/{name}",
        "Make or change a policy",
        "policy set",
        SchemaGenerator::subschema_for::<PolicySpec>,
        |c, ask| change(c, ask, |now, ask| edit::policy(now, ask.parameter(0), &wish(ask)?)),
    ),
    remove("/v1/policies/{name}", "Remove a policy that nobody has", "policy remove", |c, ask| {
        change(c, ask, |_, ask| Ok(vec![IdentityChange::Policy(edit::policy_name(ask.parameter(0))?.to_owned(), None)]))
    }),
    read(
        "/v1/policy-check",
        "Statements of stored policies that have no effect or whose meaning has changed",
        "policy check",
        SchemaGenerator::subschema_for::<Vec<PolicyFinding>>,
        |c, ask| acted(c, ask, |access, _| async move { ok(&access.check_policies().await?) }.boxed()),
    ),
    Route {
        method: Method::POST,
        path: "/v1/policy-check/accept",
        right: Right::Write,
        about: "Accept the present findings, so that the cluster status no longer mentions them",
        command: "policy check",
        query: &[],
        body: None,
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<Vec<PolicyFinding>>),
        handle: |c, ask| acted(c, ask, |access, _| async move { ok(&access.accept_findings().await?) }.boxed()),
    },
    read(
        "/v1/keys",
        "All access keys, without their secrets",
        "key list",
        SchemaGenerator::subschema_for::<Vec<KeyView>>,
        |c, _| list(c, view::keys),
    ),
    post(
        "/v1/keys",
        "Make an access key; its secret is shown this once",
        "key create",
        SchemaGenerator::subschema_for::<CreateKeyRequest>,
        SchemaGenerator::subschema_for::<CreatedKey>,
        |c, ask| acted(c, ask, |access, ask| create_key(access, ask).boxed()),
    ),
    put(
        "/v1/keys/{access_key}",
        "Enable, disable or expire an access key, or change its policy",
        "key set",
        SchemaGenerator::subschema_for::<KeySpec>,
        |c, ask| acted(c, ask, |access, ask| set_key(access, ask).boxed()),
    ),
    remove("/v1/keys/{access_key}", "Remove an access key", "key remove", |c, ask| {
        change(c, ask, |now, ask| Ok(keys::remove(now, ask.parameter(0))))
    }),
    read("/v1/buckets", "All buckets", "bucket list", SchemaGenerator::subschema_for::<Vec<BucketView>>, |c, _| {
        buckets(c).boxed()
    }),
    put(
        "/v1/buckets/{name}",
        "Make a bucket, for any owner",
        "bucket create",
        SchemaGenerator::subschema_for::<BucketSpec>,
        |c, ask| acted(c, ask, |access, ask| create_bucket(access, ask).boxed()),
    ),
    remove("/v1/buckets/{name}", "Remove an empty bucket", "bucket remove", |c, ask| {
        acted(c, ask, |access, ask| remove_bucket(access, ask).boxed())
    }),
    Route {
        method: Method::POST,
        path: "/v1/buckets/{name}/release",
        right: Right::Write,
        about: "Forget a bucket whose objects are in another store; they stay there",
        command: "bucket release",
        query: &[],
        body: None,
        answer: ResponseKind::Nothing,
        handle: |c, ask| acted(c, ask, |access, ask| release_bucket(access, ask).boxed()),
    },
    read(
        "/v1/buckets/{name}/policy",
        "A bucket's policy",
        "bucket policy",
        SchemaGenerator::subschema_for::<PolicyView>,
        |c, ask| acted(c, ask, |access, ask| policy_of_bucket(access, ask).boxed()),
    ),
    put(
        "/v1/buckets/{name}/policy",
        "Set a bucket's policy",
        "bucket policy",
        SchemaGenerator::subschema_for::<PolicySpec>,
        |c, ask| acted(c, ask, |access, ask| bucket_policy(access, ask, true).boxed()),
    ),
    remove("/v1/buckets/{name}/policy", "Remove a bucket's policy", "bucket policy", |c, ask| {
        acted(c, ask, |access, ask| bucket_policy(access, ask, false).boxed())
    }),
    Route {
        method: Method::POST,
        path: "/v1/explain",
        // It changes nothing.
        right: Right::Read,
        about: "Say whether a key may do something, and which statement decides",
        command: "explain",
        query: &[],
        body: Some(SchemaGenerator::subschema_for::<ExplainRequest>),
        answer: ResponseKind::Json(SchemaGenerator::subschema_for::<Explanation>),
        handle: |c, ask| explain(c, ask).boxed(),
    },
    post(
        "/v1/provision",
        "Make and change all that is named; doing it again changes nothing",
        "provision",
        SchemaGenerator::subschema_for::<Provision>,
        SchemaGenerator::subschema_for::<ProvisionResult>,
        |c, ask| acted(c, ask, |access, ask| provision(access, ask).boxed()),
    ),
];

pub(super) fn wish<T: serde::de::DeserializeOwned>(ask: &RouteRequest) -> Result<T, AccessError> {
    ask.body().map_err(|problem| AccessError::File(ProvisionFileError::Body(problem)))
}

fn list<T: Serialize + 'static>(
    context: Arc<AdminContext>,
    show: fn(&Identities) -> Vec<T>,
) -> BoxFuture<'static, Response<HttpBody>> {
    async move { answer(context.access.identities().await.map(|now| json(StatusCode::OK, &show(&now)))) }.boxed()
}

type Decide = fn(&Identities, &RouteRequest) -> Result<Vec<IdentityChange>, AccessError>;

fn change(context: Arc<AdminContext>, ask: RouteRequest, decide: Decide) -> BoxFuture<'static, Response<HttpBody>> {
    acted(context, ask, move |access, ask| changed(access, ask, decide).boxed())
}

async fn changed(
    access: Access,
    ask: Arc<RouteRequest>,
    decide: impl Fn(&Identities, &RouteRequest) -> Result<Vec<IdentityChange>, AccessError> + Send + 'static,
) -> AccessResponse {
    access.change(|now| decide(now, &ask)).await?;
    Ok(json(StatusCode::OK, &serde_json::json!({})))
}

/// Does what is asked for.
pub(super) fn acted(
    context: Arc<AdminContext>,
    ask: RouteRequest,
    act: impl FnOnce(Access, Arc<RouteRequest>) -> BoxFuture<'static, AccessResponse> + Send + 'static,
) -> BoxFuture<'static, Response<HttpBody>> {
    async move { answer(act(context.access.clone(), Arc::new(ask)).await) }.boxed()
}

fn ok(body: &impl Serialize) -> AccessResponse {
    Ok(json(StatusCode::OK, body))
}

async fn create_key(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    ok(&access.create_key(&wish(&ask)?).await?)
}

async fn set_key(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    access.set_key(ask.parameter(0), &wish(&ask)?).await?;
    ok(&serde_json::json!({}))
}

async fn buckets(context: Arc<AdminContext>) -> Response<HttpBody> {
    let found = context.access.buckets().await;
    answer(found.map(|found| json(StatusCode::OK, &found.iter().map(view::bucket).collect::<Vec<_>>())))
}

async fn create_bucket(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    let wish: BucketSpec = wish(&ask)?;
    let name = ask.parameter(0);
    let owner = wish.owner.as_deref().or(access.root()).ok_or_else(|| ProvisionFileError::NoOwner(name.to_owned()))?;
    if wish.on.is_none() && wish.existing.is_some() {
        return Err(ProvisionFileError::Body("`existing` needs `on`".to_owned()).into());
    }
    access.make_bucket(name, owner, wish.on.as_deref(), wish.existing.as_deref()).await?;
    Ok(json(StatusCode::OK, &serde_json::json!({})))
}

async fn remove_bucket(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    access.delete_bucket(ask.parameter(0)).await?;
    Ok(json(StatusCode::OK, &serde_json::json!({})))
}

async fn release_bucket(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    access.release_bucket(ask.parameter(0)).await?;
    Ok(json(StatusCode::OK, &serde_json::json!({})))
}

async fn policy(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    let name = edit::policy_name(ask.parameter(0))?.to_owned();
    match access.identities().await?.policies.get(&name) {
        Some(text) => Ok(json(StatusCode::OK, &PolicyView { document: view::json(text), name })),
        None => Err(AccessError::NoSuch { kind: EntityKind::Policy, name }),
    }
}

async fn policy_of_bucket(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    let name = ask.parameter(0).to_owned();
    match access.bucket(&name).await?.document(Document::Policy) {
        Some(text) => Ok(json(StatusCode::OK, &PolicyView { document: view::json(text), name })),
        None => Err(AccessError::NoPolicy(name)),
    }
}

async fn bucket_policy(access: Access, ask: Arc<RouteRequest>, set: bool) -> AccessResponse {
    let policy = if set { Some(edit::document(&wish::<PolicySpec>(&ask)?.document)) } else { None };
    access.set_bucket_policy(ask.parameter(0), policy).await?;
    Ok(json(StatusCode::OK, &serde_json::json!({})))
}

async fn explain(context: Arc<AdminContext>, ask: RouteRequest) -> Response<HttpBody> {
    let asked = match wish::<ExplainRequest>(&ask) {
        Ok(asked) => asked,
        Err(problem) => return answer(Err(problem)),
    };
    answer(context.access.explain(&asked).await.map(|explained| json(StatusCode::OK, &explained)))
}

async fn provision(access: Access, ask: Arc<RouteRequest>) -> AccessResponse {
    let wish: Provision = wish(&ask)?;
    Ok(json(StatusCode::OK, &access.provision(&wish).await?))
}

pub(super) fn answer(outcome: AccessResponse) -> Response<HttpBody> {
    let problem = match outcome {
        Ok(response) => return response,
        Err(problem) => problem,
    };
    error(status(&problem), &problem.to_string())
}

fn status(problem: &AccessError) -> StatusCode {
    match problem {
        AccessError::NoSuch { .. }
        | AccessError::NoSuchBucket(_)
        | AccessError::NoSuchRemote(_)
        | AccessError::NoPolicy(_) => StatusCode::NOT_FOUND,
        AccessError::Exists { .. }
        | AccessError::Refused(_)
        | AccessError::Blocked(_)
        | AccessError::Sealed(_)
        | AccessError::OlderNode(_)
        | AccessError::NotElsewhere(_)
        | AccessError::Move(..)
        | AccessError::NoPlace(_)
        | AccessError::Remote { .. }
        | AccessError::Root(_) => StatusCode::CONFLICT,
        AccessError::Name(_)
        | AccessError::Key
        | AccessError::Time(_)
        | AccessError::Session
        | AccessError::Policy { .. }
        | AccessError::BucketName(_)
        | AccessError::Action { .. }
        | AccessError::File(_) => StatusCode::BAD_REQUEST,
        AccessError::Operation(OperationError::Refused(_) | OperationError::Write(_)) => StatusCode::CONFLICT,
        AccessError::Operation(_) | AccessError::Contention => StatusCode::SERVICE_UNAVAILABLE,
        AccessError::Partly { error, .. } => status(error),
    }
}
