//! Archives from some server.

use super::servers::{FakeRegistry, Reply};
use super::*;
use futures_util::StreamExt as _;

async fn content(fetched: crate::image::Fetched) -> std::io::Result<Vec<u8>> {
    let pieces: Vec<_> = fetched.collect().await;
    let pieces: std::io::Result<Vec<bytes::Bytes>> = pieces.into_iter().collect();
    Ok(pieces?.concat())
}

/// A hundred bytes, also behind a redirect; of `/cut` only a part.
async fn server() -> FakeRegistry {
    FakeRegistry::start(|host, asked| match asked.path.as_str() {
        "/root.tar" => Reply::ok(vec![7; 100]),
        "/cut" => Reply { cut: Some(50), ..Reply::ok(vec![7; 100]) },
        "/moved" => Reply::status(302).header("location", format!("http://{host}/root.tar")),
        _ => Reply::status(404),
    })
    .await
}

#[tokio::test]
async fn an_archive_comes_whole_or_with_an_error() {
    let (server, (_dir, store)) = (server().await, quick_store(StoreOptions::default()));
    for path in ["root.tar", "moved"] {
        let fetched = store.fetch(&format!("http://{}/{path}", server.host)).await.expect("it is there");
        assert_eq!(content(fetched).await.expect("comes"), [7; 100]);
    }
    let cut = store.fetch(&format!("http://{}/cut", server.host)).await.expect("it begins");
    assert!(content(cut).await.is_err());
}

#[tokio::test]
async fn what_is_not_there_or_no_web_address_says_so_without_the_password() {
    let (server, (_dir, store)) = (server().await, quick_store(StoreOptions::default()));
    let refused = async |address: String| store.fetch(&address).await.err().expect("refused").to_string();
    let missing = refused(format!("http://ann:s3cret@{}/none", server.host)).await;
    assert_eq!(missing, format!("cannot download http://{}/none: 404 Not Found", server.host));
    assert!(refused("file:///etc/passwd".to_owned()).await.contains("only http and https"));
}

#[tokio::test]
async fn what_is_too_large_or_too_slow_ends_with_that() {
    let (server, (_dir, store)) = (server().await, quick_store(StoreOptions::default()));
    let address = format!("http://{}/root.tar", server.host);
    for (bytes_max, time_max, why) in [(99, Duration::from_secs(60), "too large"), (100, Duration::ZERO, "timed out")] {
        let fetched = store.fetch_within(&address, bytes_max, time_max).await;
        let error = content(fetched.expect("it begins")).await.expect_err("it ends");
        assert!(error.to_string().contains(why), "{error}");
    }
}
