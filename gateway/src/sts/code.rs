//! The authorization code flow (OpenID Connect Core 1.0, section 3.1) with PKCE (RFC 7636): redirects a browser to the
//! provider, and identifies the user from the returned code.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use holdfast_gateway_protocol::query::parameters;
use holdfast_gateway_protocol::secret::SigningSecret;
use holdfast_gateway_store::outbound::fetch::PostedForm;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::StsError;
use super::federated_user::FederatedUser;
use super::oidc::{OidcConfig, OidcNets, OidcProvider};

/// How long discovered endpoints are cached.
const CACHE_TTL: Duration = Duration::from_secs(600);
/// Requested besides `openid` unless scopes are configured, where the provider supports them.
const SCOPES: [&str; 3] = ["profile", "email", "groups"];

/// A client of an identity provider.
pub struct RelyingParty {
    provider: OidcProvider,
    secure: bool,
    client: String,
    secret: Option<SigningSecret>,
    scopes: Vec<String>,
    endpoints: Mutex<Option<(Instant, Arc<Endpoints>)>>,
}

#[derive(Deserialize)]
struct Endpoints {
    authorization_endpoint: String,
    token_endpoint: String,
    #[serde(default)]
    scopes_supported: Vec<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

/// The authorization endpoint and the parameters of the request.
#[derive(Debug, Serialize)]
pub struct Authorization {
    endpoint: String,
    client_id: String,
    scope: String,
}

/// The code that a browser returned with, and the random values that were generated before the redirect.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AuthorizationCode {
    code: String,
    verifier: String,
    nonce: String,
    redirect_uri: String,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
}

impl RelyingParty {
    /// Creates the client `client` of the provider in `config`. A public client has no secret. Without `scopes` the
    /// usual ones are requested.
    pub fn new(
        config: OidcConfig,
        nets: OidcNets,
        client: String,
        secret: Option<SigningSecret>,
        scopes: Vec<String>,
    ) -> Self {
        let secure = !config.issuer.starts_with("http://");
        let provider = OidcProvider::new(OidcConfig { audiences: vec![client.clone()], ..config }, nets);
        Self { provider, secure, client, secret, scopes, endpoints: Mutex::default() }
    }

    /// The provider's name in policies.
    pub fn provider(&self) -> &str {
        self.provider.name()
    }

    /// The endpoint to which a browser is redirected.
    pub async fn authorization(&self) -> Result<Authorization, StsError> {
        let endpoints = self.endpoints().await?;
        let known = SCOPES.into_iter().filter(|scope| endpoints.scopes_supported.iter().any(|known| known == scope));
        let configured = self.scopes.iter().map(String::as_str).filter(|scope| *scope != "openid");
        let wanted = known.filter(|_| self.scopes.is_empty()).chain(configured);
        let scope = ["openid"].into_iter().chain(wanted).collect::<Vec<_>>().join(" ");
        Ok(Authorization { endpoint: endpoints.authorization_endpoint.clone(), client_id: self.client.clone(), scope })
    }

    /// Exchanges a code for the user's identity. The provider accepts each code only once.
    pub async fn redeem(&self, code: &AuthorizationCode, now_ms: u64) -> Result<FederatedUser, StsError> {
        let endpoints = self.endpoints().await?;
        let answer = self.provider.ask(&endpoints.token_endpoint, Some(self.form(&endpoints, code))).await;
        let tokens: Tokens = serde_json::from_slice(&answer.map_err(StsError::IdpCommunication)?)
            .map_err(|_| StsError::IdpCommunication("the token response contains no ID token".to_owned()))?;
        let identity = self.provider.verify(&tokens.id_token, now_ms).await?;
        if identity.text("nonce") != Some(&code.nonce) || identity.text("azp").is_some_and(|azp| azp != self.client) {
            return Err(StsError::InvalidIdentityToken("the token was issued for a different sign-in".to_owned()));
        }
        Ok(FederatedUser::of_token(self.provider(), identity))
    }

    fn form(&self, endpoints: &Endpoints, code: &AuthorizationCode) -> PostedForm {
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code.code.as_str()),
            ("code_verifier", code.verifier.as_str()),
            ("redirect_uri", code.redirect_uri.as_str()),
        ];
        let methods = &endpoints.token_endpoint_auth_methods_supported;
        let basic = methods.is_empty() || methods.iter().any(|method| method == "client_secret_basic");
        let secret = self.secret.as_ref().map(SigningSecret::key);
        let authorization = match secret.as_ref().map(|secret| secret.expose()) {
            Some(secret) if basic => {
                // Both values are form-encoded first: RFC 6749, section 2.3.1.
                let pair = parameters([(self.client.as_str(), secret)]).replacen('=', ":", 1);
                Some(format!("Basic {}", STANDARD.encode(pair)))
            }
            secret => {
                fields.push(("client_id", &self.client));
                fields.extend(secret.map(|secret| ("client_secret", secret)));
                None
            }
        };
        PostedForm { body: parameters(fields), authorization }
    }

    async fn endpoints(&self) -> Result<Arc<Endpoints>, StsError> {
        let mut kept = self.endpoints.lock().await;
        if let Some((_, endpoints)) = kept.as_ref().filter(|(at, _)| at.elapsed() < CACHE_TTL) {
            return Ok(endpoints.clone());
        }
        let found: Endpoints = self.provider.discover().await.map_err(StsError::IdpCommunication)?;
        for url in [&found.authorization_endpoint, &found.token_endpoint] {
            let usable = url.starts_with("https://") || (!self.secure && url.starts_with("http://"));
            if !usable {
                return Err(StsError::IdpCommunication(format!("the endpoint {url} does not use HTTPS")));
            }
        }
        Ok(kept.insert((Instant::now(), Arc::new(found))).1.clone())
    }
}
