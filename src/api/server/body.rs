//! Reads JSON request bodies within limits of size, time and memory.
//!
//! A parsed tree can be a hundred times the size of its text (`[{"a":0},...]`), so a limit on the text alone does not
//! bound memory. One pass over the text estimates the tree before anything is allocated for it.

use crate::server::error::ApiError;
use axum::body::{Body, HttpBody as _};
use axum::http::StatusCode;
use http_body_util::BodyExt as _;
use serde_json::Value;
use std::time::Duration;

/// Longest pause of a client in the middle of a JSON body.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// Larger bodies are parsed on a blocking thread, so that they do not delay other requests.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// Beside its strings, the tree may take the route's size limit or this, whichever is less, plus
/// [`TREE_BYTES_PER_BYTE`] per byte of the body, up to [`TREE_BYTES_MAX`]. A small service takes about 8 KiB.
const TREE_BYTES_BASE: usize = 32 << 20;
const TREE_BYTES_PER_BYTE: usize = 6;
const TREE_BYTES_MAX: usize = 128 << 20;

/// What `serde_json::Value` allocates: a B-tree leaf of 11 entries, a vector of 4 values, the smallest heap block, and
/// one more array item or object member in a container that is half full.
const OBJECT_BYTES: usize = 640;
const ARRAY_BYTES: usize = 144;
const STRING_BYTES: usize = 32;
const ITEM_BYTES: usize = 64;
const MEMBER_BYTES: usize = 128;
const MEMBERS_PER_LEAF: usize = 11;
/// serde_json rejects deeper nesting.
const DEPTH_MAX: usize = 128;

/// Reads and parses a body of at most `bytes_max` bytes. An empty body is null.
pub async fn json(body: Body, bytes_max: usize) -> Result<Value, ApiError> {
    let text = collect(body, bytes_max).await?;
    if text.len() <= INLINE_BYTES_MAX {
        return parse(&text, bytes_max);
    }
    let parsed = tokio::task::spawn_blocking(move || parse(&text, bytes_max)).await;
    parsed.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?
}

/// Reads a body of at most `bytes_max` bytes.
pub async fn collect(mut body: Body, bytes_max: usize) -> Result<Vec<u8>, ApiError> {
    let mut text = Vec::new();
    loop {
        // With a Content-Length the hint is exact, and the request is rejected before its body is read.
        if (text.len() as u64).saturating_add(body.size_hint().lower()) > bytes_max as u64 {
            let message = format!("request body is larger than {bytes_max} bytes");
            return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message));
        }
        match tokio::time::timeout(PAUSE_MAX, body.frame()).await {
            Ok(None) => return Ok(text),
            Ok(Some(Ok(frame))) => text.extend_from_slice(&frame.into_data().unwrap_or_default()),
            Ok(Some(Err(error))) => return Err(ApiError::bad(format!("cannot read the request body: {error}"))),
            Err(_) => {
                let message = format!("request body is incomplete after a pause of {} s", PAUSE_MAX.as_secs());
                return Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, message));
            }
        }
    }
}

fn parse(text: &[u8], bytes_max: usize) -> Result<Value, ApiError> {
    if text.iter().all(u8::is_ascii_whitespace) {
        return Ok(Value::Null);
    }
    let limit = (bytes_max.min(TREE_BYTES_BASE) + TREE_BYTES_PER_BYTE * text.len()).min(TREE_BYTES_MAX);
    if tree_exceeds(text, limit) {
        let message =
            format!("request body has too many JSON values: they would take more than {limit} bytes of memory");
        return Err(ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, message));
    }
    serde_json::from_slice(text).map_err(|error| ApiError::bad(format!("invalid JSON: {error}")))
}

/// Whether the tree of `text` would take more than `limit` bytes. Syntax errors are left to the parser.
fn tree_exceeds(text: &[u8], limit: usize) -> bool {
    // For each open container: the members of an object so far, or `None` for an array.
    let mut open: Vec<Option<usize>> = Vec::new();
    let (mut at, mut total) = (0, 0);
    while at < text.len() && total <= limit && open.len() <= DEPTH_MAX {
        match text[at] {
            b'"' => {
                total += STRING_BYTES;
                at += 1;
                while at < text.len() && text[at] != b'"' {
                    at += if text[at] == b'\\' { 2 } else { 1 };
                }
            }
            b'{' => {
                total += OBJECT_BYTES;
                open.push(Some(1));
            }
            b'[' => {
                total += ARRAY_BYTES;
                open.push(None);
            }
            b'}' | b']' => _ = open.pop(),
            b',' => match open.last_mut() {
                Some(Some(members)) => {
                    *members += 1;
                    // A leaf that overflows is split in two, under a new parent.
                    total += if *members == MEMBERS_PER_LEAF + 1 { 2 * OBJECT_BYTES } else { 0 };
                    total += if *members > MEMBERS_PER_LEAF { MEMBER_BYTES } else { 0 };
                }
                Some(None) | None => total += ITEM_BYTES,
            },
            _ => {}
        }
        at += 1;
    }
    total > limit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dense_json_of_any_shape_is_rejected_before_it_is_parsed() {
        for item in [r#"{"a":0}"#, "{}", "0", "[0]", r#""a""#, r#"{"\"":[[]]}"#] {
            let text = format!("[{}0]", format!("{item},").repeat((4 << 20) / item.len().max(3)));
            assert_eq!(
                parse(text.as_bytes(), usize::MAX).map(drop).unwrap_err().status,
                StatusCode::PAYLOAD_TOO_LARGE,
                "{item}"
            );
        }
    }

    #[test]
    fn brackets_inside_strings_cost_nothing() {
        let text = format!(r#"["\\","\"{}"]"#, "{[,".repeat(1000));
        assert!(!tree_exceeds(text.as_bytes(), 1000));
        assert!(parse(text.as_bytes(), text.len()).is_ok());
    }

    #[tokio::test]
    async fn a_body_without_a_length_is_cut_off_at_the_limit() {
        let endless = futures_util::stream::repeat_with(|| Ok::<_, std::io::Error>(vec![b' '; 100]));
        assert_eq!(json(Body::from_stream(endless), 1000).await.unwrap_err().status, StatusCode::PAYLOAD_TOO_LARGE);
        assert_eq!(json(Body::from(" ".repeat(1000)), 1000).await, Ok(Value::Null));
    }
}
