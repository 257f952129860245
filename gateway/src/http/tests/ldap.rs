//! `AssumeRoleWithLDAPIdentity`, as MinIO's clients send it.

use super::*;
use crate::ldap::tests::{PASSWORD, World};

const ACTION: &str = "Action=AssumeRoleWithLDAPIdentity&Version=2011-06-15&LDAPUsername=ann";

async fn start(world: &World) -> Harness {
    let (keyring, ldap) = (Some(world.keyring.clone()), Some(world.service.clone()));
    Harness::with(GatewayConfig { keyring, ldap, ..config(Limits::default()) }).await
}

fn form(harness: &Harness, fields: &str) -> Request {
    harness.request("POST", "/").header("content-type", "application/x-www-form-urlencoded").body(fields)
}

fn signed_in() -> String {
    format!("{ACTION}&LDAPPassword={}", PASSWORD.replace('&', "%26").replace(' ', "+"))
}

#[tokio::test]
async fn a_password_in_the_form_or_the_query_gives_a_session_of_the_user() {
    let world = World::new(&["ann"]);
    let harness = start(&world).await;
    let in_query = harness.request("POST", &format!("/?{}&DurationSeconds=604800", signed_in()));
    for (request, expiry) in
        [(form(&harness, &signed_in()), "2023-11-14T23:13:20Z"), (in_query, "2023-11-15T10:13:20Z")]
    {
        let response = harness.send(&request).await;
        assert!(response.text().contains("<AssumeRoleWithLDAPIdentityResult><Credentials>"), "{}", response.text());
        assert_eq!(response.element("Expiration").unwrap(), expiry);
        let token = response.element("SessionToken").unwrap();
        let mut identity = form(&harness, "Action=GetCallerIdentity").header("x-amz-security-token", &token);
        identity.access_key = response.element("AccessKeyId").unwrap();
        (identity.secret_key, identity.service) = (response.element("SecretAccessKey").unwrap(), "sts".to_owned());
        assert_eq!(harness.send(&identity.sign()).await.element("Arn").unwrap(), "arn:aws:iam::000000000000:user/ann");
    }
}

#[tokio::test]
async fn a_session_policy_limits_the_session() {
    let world = World::new(&["ann"]);
    let harness = start(&world).await;
    let policy = r#"{"Statement":{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}}"#;
    let response = harness.send(&form(&harness, &format!("{}&Policy={policy}", signed_in()))).await;
    let [access_key, token] = ["AccessKeyId", "SessionToken"].map(|name| response.element(name).unwrap());
    let who = world.keyring.identify(&access_key, Some(&token)).await.unwrap();
    assert_eq!((who.policies().0.len(), who.policies().1.len()), (1, 1));
}

#[tokio::test]
async fn an_invalid_request_is_refused_before_the_directory_is_asked() {
    let world = World::new(&["ann"]);
    let harness = start(&world).await;
    for (fields, code) in [
        (format!("{ACTION}&LDAPPassword="), "MissingParameter"),
        (format!("{}&DurationSeconds=899", signed_in()), "InvalidParameterValue"),
        (format!("{}&Policy=none", signed_in()), "MalformedPolicyDocument"),
        (format!("{}&RoleArn=arn:aws:iam:::role/a", signed_in()), "ValidationError"),
    ] {
        let response = harness.send(&form(&harness, &fields)).await;
        assert_eq!((response.status, response.code().as_str()), (400, code));
    }
    assert_eq!(world.last_audited(), "");
    let without = Harness::plain().await;
    assert!(without.send(&form(&without, &signed_in())).await.text().contains("LDAP is not configured"));
}
