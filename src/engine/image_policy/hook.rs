//! The admission hook's HTTP client.

use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Client, StatusCode};
use swarm_core::image_policy::{HookRequest, HookResponse};
use swarm_core::model::AdmissionHook;

const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// Asks once, within the hook's timeout.
pub async fn ask_hook(hook: &AdmissionHook, request: &HookRequest) -> HookResponse {
    let reason = match tokio::time::timeout(hook.timeout, post(hook, request)).await {
        Ok(Ok(body)) => return HookResponse::parse(&body),
        Ok(Err(reason)) => reason,
        Err(_) => format!("it did not respond within {:?}", hook.timeout),
    };
    tracing::warn!(image = request.image, reason, "the admission hook failed");
    HookResponse::Failed { reason }
}

async fn post(hook: &AdmissionHook, request: &HookRequest) -> Result<Vec<u8>, String> {
    // Stack tokens see the reason, and they may not read the policy.
    let failed = |error: reqwest::Error| node::error::chain(&error.without_url());
    let tls = tokio::task::spawn_blocking(|| runtime::image::client_tls(None, None, false)).await;
    let tls = tls.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    // Neither a redirect nor a proxy gets the token.
    let client = Client::builder().tls_backend_preconfigured(tls).redirect(Policy::none()).no_proxy();
    let body = serde_json::to_vec(request).map_err(|error| error.to_string())?;
    let mut post = client.build().map_err(failed)?.post(&hook.url).header(CONTENT_TYPE, "application/json").body(body);
    if !hook.token.expose().is_empty() {
        post = post.bearer_auth(hook.token.expose());
    }
    let mut response = post.send().await.map_err(failed)?;
    if response.status() != StatusCode::OK {
        // The body of an error may repeat the request's headers.
        return Err(format!("it responded with HTTP {}", response.status()));
    }
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(failed)? {
        if body.len() + chunk.len() > RESPONSE_BYTES_MAX {
            return Err(format!("its response is larger than {RESPONSE_BYTES_MAX} bytes"));
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use swarm_core::Sensitive;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    /// Asks a server that sends `response` and then keeps the connection open.
    async fn ask(response: String, timeout: Duration) -> HookResponse {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/scan", listener.local_addr().unwrap());
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream.read_u8().await.unwrap();
            stream.write_all(response.as_bytes()).await.ok();
            std::future::pending::<()>().await;
        });
        let token = Sensitive::new("s3cret".to_owned());
        let hook = AdmissionHook { url, token, patterns: Vec::new(), timeout, fail_open: false };
        let response = ask_hook(&hook, &HookRequest::new("app:1", "sha256:0a", "web")).await;
        server.abort();
        response
    }

    #[tokio::test]
    async fn only_a_small_timely_200_with_a_decision_counts() {
        let http = |head: &str, body: &str| format!("HTTP/1.1 {head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let (yes, long) = (r#"{"Allowed": true}"#, Duration::from_secs(30));
        let allowed = HookResponse::Decided { allowed: true, message: String::new() };
        assert_eq!(ask(http("200 OK", yes), long).await, allowed);
        for (response, timeout, why) in [
            (http("500 Oops", "Bearer s3cret"), long, "it responded with HTTP 500 Internal Server Error"),
            (http("307 Moved\r\nLocation: /other", yes), long, "it responded with HTTP 307 Temporary Redirect"),
            (http("200 OK", &(" ".repeat(RESPONSE_BYTES_MAX) + yes)), long, "its response is larger than 65536 bytes"),
            (http("200 OK", yes).replace('}', ""), Duration::from_millis(200), "it did not respond within 200ms"),
        ] {
            assert_eq!(ask(response, timeout).await, HookResponse::Failed { reason: why.to_owned() });
        }
    }
}
