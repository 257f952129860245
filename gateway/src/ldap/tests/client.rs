//! The network client against servers that misbehave. `tests/ldap` has those that do not.

use holdfast_wire::seam::{Net, TcpNet};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_util::task::AbortOnDropHandle;

use super::*;

fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    [&[tag, content.len() as u8][..], content].concat()
}

fn message(id: u8, tag: u8, content: &[u8]) -> Vec<u8> {
    element(0x30, &[element(2, &[id]), element(tag, content)].concat())
}

fn result(id: u8, tag: u8, code: u8) -> Vec<u8> {
    message(id, tag, &[0x0a, 1, code, 4, 0, 4, 0])
}

/// A server that answers each request of a connection with the next response, and then closes the connection.
async fn server(security: LdapSecurity, responses: Vec<Vec<u8>>) -> (LdapServer, AbortOnDropHandle<()>) {
    let listener = TcpNet.listen("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let task = tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            for response in &responses {
                assert!(stream.read(&mut [0; 1024]).await.unwrap() > 0);
                stream.write_all(response).await.unwrap();
            }
        }
    });
    (LdapServer { address, security }, AbortOnDropHandle::new(task))
}

async fn connect(servers: Vec<LdapServer>) -> Result<Box<dyn LdapConnection>, LdapError> {
    LdapClient::new(&LdapConfig { servers, ..config() }, Arc::new(TcpNet), None).connect().await
}

async fn search(response: &[Vec<u8>]) -> Result<SearchOutcome, LdapError> {
    let (server, _task) = server(LdapSecurity::Plain, vec![result(1, 0x61, 0), response.concat()]).await;
    let (base, scope, filter) = (dn(PEOPLE), SearchScope::Subtree, "(uid=a)".to_owned());
    connect(vec![server]).await?.search(Search { base, scope, filter, attributes: Vec::new(), limit: 2 }).await
}

#[tokio::test]
async fn only_a_search_that_ends_with_success_is_complete() {
    let entry = || message(2, 0x64, &[element(4, b"uid=a"), element(0x30, &[])].concat());
    let (reference, done) = (message(2, 0x73, &element(4, b"ldap://other")), |code| result(2, 0x65, code));
    assert!(matches!(search(&[entry(), reference, done(0)]).await, Ok(SearchOutcome::Complete(all)) if all.len() == 1));
    for truncated in [vec![entry(), done(4)], vec![done(3)], vec![done(11)], vec![entry(), entry(), entry(), done(0)]] {
        assert!(matches!(search(&truncated).await, Ok(SearchOutcome::Truncated(_))));
    }
    assert!(matches!(search(&[done(10)]).await, Err(LdapError::Refused { .. })), "a referral is not followed");
    for broken in [vec![entry()], vec![done(51)], vec![message(2, 0x64, &[]), done(0)], vec![message(2, 0x6f, &[])]] {
        assert!(matches!(search(&broken).await, Err(LdapError::Unavailable(_))));
    }
}

#[tokio::test]
async fn servers_are_tried_in_order_and_a_refused_starttls_is_no_reason_for_plain_text() {
    let (plain, _first) = server(LdapSecurity::StartTls, vec![result(1, 0x78, 2), result(1, 0x61, 0)]).await;
    let (rejecting, _second) = server(LdapSecurity::Plain, vec![result(1, 0x61, 49)]).await;
    let error = connect(vec![plain, rejecting]).await.err().unwrap().to_string();
    assert!(error.contains("refused StartTLS") && error.contains("rejected ldap-bind-dn"), "{error}");

    let (closing, _first) = server(LdapSecurity::Plain, Vec::new()).await;
    let (working, _second) = server(LdapSecurity::Plain, vec![result(1, 0x61, 0)]).await;
    assert!(connect(vec![closing, working]).await.is_ok());
}

async fn skip(time: Duration) {
    tokio::time::pause();
    tokio::time::advance(time).await;
    tokio::time::resume();
}

#[tokio::test]
async fn a_rejected_password_of_the_service_account_is_sent_again_only_after_a_growing_pause() {
    let (rejecting, _task) = server(LdapSecurity::Plain, vec![result(1, 0x61, 49)]).await;
    let client = LdapClient::new(&LdapConfig { servers: vec![rejecting], ..config() }, Arc::new(TcpNet), None);
    for (seconds, is_sent) in [(0, true), (0, false), (61, true), (61, false), (61, true)] {
        skip(Duration::from_secs(seconds)).await;
        let error = client.connect().await.err().unwrap().to_string();
        assert!(error.contains("rejected ldap-bind-dn") && error.contains("between attempts") != is_sent, "{error}");
    }
}

#[tokio::test]
async fn a_rotated_password_is_sent_without_a_pause_and_an_unreadable_file_changes_nothing() {
    let (rejecting, _task) = server(LdapSecurity::Plain, vec![result(1, 0x61, 49)]).await;
    let file: Arc<Mutex<Option<&'static str>>> = Arc::default();
    let shared = file.clone();
    let client = LdapClient::new(&LdapConfig { servers: vec![rejecting], ..config() }, Arc::new(TcpNet), None)
        .with_password_reader(Arc::new(move || shared.lock().map(SigningSecret::new)));

    for (content, is_sent) in [(Some("old"), true), (Some("old"), false), (Some("new"), true), (None, false)] {
        *file.lock() = content;
        let error = client.connect().await.err().unwrap().to_string();
        assert_eq!(!error.contains("between attempts"), is_sent, "{error}");
    }
}

#[tokio::test]
async fn a_server_that_binds_but_cannot_search_does_not_get_the_next_round() {
    let (busy, _first) = server(LdapSecurity::Plain, vec![result(1, 0x61, 0), result(2, 0x65, 51)]).await;
    let (working, _second) = server(LdapSecurity::Plain, vec![result(1, 0x61, 0), result(2, 0x65, 0)]).await;
    let client = LdapClient::new(&LdapConfig { servers: vec![busy, working], ..config() }, Arc::new(TcpNet), None);
    for works in [false, true] {
        let (base, scope, filter) = (dn(PEOPLE), SearchScope::Subtree, "(uid=a)".to_owned());
        let search = Search { base, scope, filter, attributes: Vec::new(), limit: 2 };
        assert_eq!(client.connect().await.unwrap().search(search).await.is_ok(), works);
        skip(config().sync_interval).await;
    }
}
