//! Forwards the requests with which users manage their own access keys to the IAM API, which decides and audits them as
//! it does for `aws iam`.

use holdfast_gateway::call::CallerIdentity;
use holdfast_gateway::http::FrontendBody;
use holdfast_gateway::iam::IamPermission;
use holdfast_gateway::query_api::QueryForm;
use holdfast_gateway_protocol::query::parameters;
use http::request::Parts;
use http::{HeaderMap, Request, Response, header};

use super::reply::ConsoleError;
use super::session::Session;
use super::{ConsoleCall, ConsoleInner, object};

const ACTIONS: [&str; 4] = ["ListAccessKeys", "CreateAccessKey", "UpdateAccessKey", "DeleteAccessKey"];
/// Without `UserName`, an action is about the caller's own keys.
const PARAMETERS: [&str; 4] = ["Action", "AccessKeyId", "Status", "Marker"];

impl ConsoleInner {
    pub(super) async fn iam(
        &self,
        call: &ConsoleCall<'_>,
        session: &Session,
    ) -> Result<Response<FrontendBody>, ConsoleError> {
        let mut parts = request(call.parts.uri.query().unwrap_or_default(), &call.parts.headers)?;
        parts.version = call.parts.version;
        self.signer.sign_for_iam(&mut parts, session.with()).await.map_err(|_| ConsoleError::busy())?;
        Ok(object::answer(call.way.s3(Request::from_parts(parts, None)).await))
    }

    /// The actions that the page offers. Resources, conditions and denials can still make the IAM API refuse them.
    pub(super) fn key_actions(&self, call: &ConsoleCall<'_>, session: &Session) -> Vec<&'static str> {
        if !matches!(session.who, CallerIdentity::User { .. }) {
            return Vec::new();
        }
        let context = self.rights.context(call.to_requester(&session.who));
        ACTIONS.into_iter().filter(|action| IamPermission::of(context, action).is_ok()).collect()
    }
}

/// The request as it goes to the IAM API, unsigned.
fn request(query: &str, asked: &HeaderMap) -> Result<Parts, ConsoleError> {
    let form = QueryForm::parse(query).map_err(|error| ConsoleError::bad(error.to_string()))?;
    let is_about_own_keys = form.value("Action").is_some_and(|action| ACTIONS.contains(&action))
        && form.0.keys().all(|name| PARAMETERS.contains(&name.as_str()));
    if !is_about_own_keys {
        return Err(ConsoleError::bad("the console forwards only the IAM actions for your own access keys"));
    }

    let query = parameters(form.0.iter().map(|(name, value)| (name.as_str(), value.as_str())));
    let (mut parts, ()) = Request::new(()).into_parts();
    parts.uri = format!("/?{query}").parse().map_err(|_| ConsoleError::bad("the request URI is too long"))?;
    parts.headers.insert(header::HOST, object::HOST);
    // Policies can have conditions on it.
    if let Some(agent) = asked.get(header::USER_AGENT) {
        parts.headers.insert(header::USER_AGENT, agent.clone());
    }
    Ok(parts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_actions_on_the_callers_own_keys_are_forwarded() {
        let parts = request("Action=DeleteAccessKey&AccessKeyId=a%26UserName%3Dbob", &HeaderMap::new()).unwrap();
        assert_eq!(parts.uri.to_string(), "/?AccessKeyId=a%26UserName%3Dbob&Action=DeleteAccessKey");

        for query in [
            "",
            "Action=AssumeRole",
            "Action=CreateUser",
            "Action=CreateAccessKey&UserName=bob",
            "Action=ListAccessKeys&Action=ListUsers",
        ] {
            assert!(request(query, &HeaderMap::new()).is_err(), "{query}");
        }
    }
}
