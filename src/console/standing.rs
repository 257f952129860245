//! The conditions under which a response that lasts may continue.

use std::sync::Arc;

use holdfast_gateway::auth::Requester;
use holdfast_gateway::call::ClientOrigin;
use holdfast_gateway::front::FrontendBody;
use holdfast_gateway::front::renewal::renewed;
use http::{HeaderMap, Response};

use super::session::Session;
use super::{ConsoleCall, ConsoleInner, rights};
use crate::admin::route::{Right, RouteRequest};

/// What a response needs besides a session that has not been revoked.
pub enum Needs {
    /// Nothing. A download may outlast its session's lifetime, and S3 authorizes each of its objects.
    Nothing,
    /// An unexpired session. S3 renews the authorization of its own streams.
    Session,
    /// An unexpired session, and the permission for a request to the admin API.
    Right(Right, RouteRequest),
}

struct StandingCheck {
    console: Arc<ConsoleInner>,
    session: Session,
    origin: ClientOrigin,
    headers: HeaderMap,
    needs: Needs,
}

impl StandingCheck {
    async fn passes(self: Arc<Self>) -> bool {
        let sessions = &self.console.sessions;
        let Some(who) = sessions.current_user(&self.session).await else { return false };
        let is_unexpired = sessions.now_ms() < self.session.until_ms;
        match &self.needs {
            Needs::Nothing => true,
            Needs::Session => is_unexpired,
            Needs::Right(right, request) => {
                let requester = Requester { who: &who, origin: self.origin, headers: &self.headers };
                is_unexpired && rights::admit(&self.console.rights, requester, *right, request).await.is_ok()
            }
        }
    }
}

impl ConsoleInner {
    /// Aborts a streamed response soon after its user loses what it `needs`.
    pub(super) fn while_allowed(
        self: &Arc<Self>,
        call: &ConsoleCall<'_>,
        session: &Session,
        needs: Needs,
        response: Response<FrontendBody>,
    ) -> Response<FrontendBody> {
        let (console, session, headers) = (self.clone(), session.clone(), call.parts.headers.clone());
        let check = Arc::new(StandingCheck { console, session, origin: call.origin, headers, needs });
        renewed(response, move || check.clone().passes())
    }
}
