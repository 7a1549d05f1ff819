//! Clients that have not logged in.

use anyhow::Result;
use kagami_tests::process::resident_kib;
use kagami_tests::raw::{Answer, RawConnection, request};
use kagami_tests::secured::storm::storm;
use kagami_tests::secured::tls::{LIMIT, ask_versions, client, old_hello, visit};
use kagami_tests::secured::{Protocol, SecuredSpec};

use super::{await_log, start};

#[tokio::test]
async fn case_03_and_threat_huge_lengths_before_the_login_close_only_their_connection() -> Result<()> {
    let (_room, secured) = start(SecuredSpec::new(1, 1)).await?;
    let alice = client(&secured.settings(Protocol::Ssl, "alice")?)?;
    let mut other = visit(&alice, &secured.address(Protocol::Ssl, 1)).await?;
    let before_kib = resident_kib(secured.cluster.pid(1)?)?;
    let huge = [0xff, 0xff, 0xff, 0xff, 0x07];
    for (what, protocol, bytes) in [
        ("Metadata without TLS", Protocol::Ssl, request(3, 1, 1, false, &[0; 4])),
        ("TLS on the plain port", Protocol::Plaintext, old_hello()),
        ("frame", Protocol::SaslPlaintext, [0x7f; 16].to_vec()),
        ("array", Protocol::SaslPlaintext, request(3, 1, 1, false, &[0x7f; 4])),
        ("text", Protocol::SaslPlaintext, request(18, 3, 1, true, &huge)),
        ("tagged fields", Protocol::SaslPlaintext, request(18, 3, 1, false, &huge)),
    ] {
        for _ in 0..10 {
            let mut stranger = RawConnection::open(&secured.address(protocol, 1)).await?;
            stranger.send(&bytes).await;
            assert_eq!(stranger.answer(LIMIT).await?, Answer::Closed, "{what}");
        }
    }
    assert!(resident_kib(secured.cluster.pid(1)?)? < before_kib + (128 << 10));
    await_log(&secured, "does not speak TLS").await?;
    ask_versions(&mut other).await
}

#[tokio::test]
async fn case_60_all_clients_come_back_beside_silent_connections() -> Result<()> {
    let (_room, mut secured) = start(SecuredSpec::new(1, 1)).await?;
    storm(&mut secured, 100, 100).await.map(drop)
}
