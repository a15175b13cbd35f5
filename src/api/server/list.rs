//! Lists of many objects, written in pieces: the first is on its way while others are written, beside each other, and
//! no more of them are held than the client reads.

use crate::json::{Fields, Written as _};
use crate::server::compat::{self, Answer};
use crate::server::request::Outcome;
use crate::server::version::ApiVersion;
use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse as _;
use futures_util::{StreamExt as _, stream};
use std::sync::Arc;
use std::thread::available_parallelism;
use tokio::task::spawn_blocking;

/// Objects in a piece.
const PIECE: usize = 256;
/// What most need less than.
const OBJECT_BYTES: usize = 2048;
/// Pieces written beside each other; as many may wait for the client.
const AT_ONCE_MAX: usize = 8;

/// A part of a JSON list, after the bracket or comma that it begins with.
#[derive(Debug)]
pub struct Piece(Vec<u8>);

impl Piece {
    /// Adds the object that `write` makes, as `version` has it.
    pub fn push(&mut self, version: ApiVersion, kind: Answer, write: impl FnOnce(Fields) -> Fields) {
        if self.0.len() > 1 {
            self.0.push(b',');
        }
        let start = self.0.len();
        Fields::append(&mut self.0, write);
        if compat::may_change(version, kind, &self.0[start..])
            && let Ok(object) = serde_json::from_slice(&self.0[start..])
        {
            self.0.truncate(start);
            compat::write(version, kind, object).write(&mut self.0);
        }
    }
}

/// The list of all `objects`; `write` puts each that it is given into the piece.
pub fn answer<T, W>(objects: Vec<T>, write: W) -> Outcome
where
    T: Send + 'static,
    W: Fn(&[T], &mut Piece) + Send + Sync + 'static,
{
    let last = objects.len().saturating_sub(1) / PIECE;
    let text = move |at: usize, objects: &[T]| {
        let mut piece = Piece(Vec::with_capacity(OBJECT_BYTES * objects.len() + 2));
        piece.0.push(if at == 0 { b'[' } else { b',' });
        write(objects, &mut piece);
        if at == last {
            piece.0.push(b']');
        }
        piece.0
    };
    let body = match last {
        0 => Body::from(text(0, &objects)),
        _ => {
            let text = Arc::new(text);
            let written = pieces(objects).enumerate().map(move |(at, objects)| {
                let text = Arc::clone(&text);
                spawn_blocking(move || text(at, &objects))
            });
            let at_once = available_parallelism().map_or(1, |cores| cores.get().min(AT_ONCE_MAX));
            Body::from_stream(stream::iter(written).buffered(at_once))
        }
    };
    Ok((StatusCode::OK, [(CONTENT_TYPE, "application/json")], body).into_response())
}

fn pieces<T>(objects: Vec<T>) -> impl Iterator<Item = Vec<T>> {
    let mut objects = objects.into_iter();
    std::iter::from_fn(move || {
        let piece: Vec<T> = objects.by_ref().take(PIECE).collect();
        (!piece.is_empty()).then_some(piece)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt as _;

    #[test]
    fn only_the_object_with_a_newer_field_is_rewritten() {
        let (version, mut piece) = (ApiVersion { major: 1, minor: 40 }, Piece(vec![b'[']));
        piece.push(version, Answer::Task, |fields| fields.set("Name", "JobIteration"));
        piece.push(version, Answer::Task, |fields| fields.set("Name", "job").set("JobIteration", 1u64));
        piece.push(version, Answer::Task, |fields| fields.set("Name", "web"));
        assert_eq!(piece.0, br#"[{"Name":"JobIteration"},{"Name":"job"},{"Name":"web"}"#);
    }

    #[tokio::test]
    async fn a_list_of_any_length_has_each_object_once_and_in_order() {
        let version = ApiVersion::MAX;
        for length in [0, 1, 2, PIECE, PIECE + 1, 3 * PIECE, 10 * PIECE + 7] {
            let write = move |numbers: &[usize], piece: &mut Piece| {
                for number in numbers {
                    piece.push(version, Answer::Node, |fields| fields.set("N", *number));
                }
            };
            let answer = super::answer((0..length).collect(), write).unwrap();
            let text = answer.into_body().collect().await.unwrap().to_bytes();
            let numbers: Vec<serde_json::Value> = serde_json::from_slice(&text).unwrap();
            assert!(numbers.iter().map(|object| object["N"].as_u64()).eq((0..length as u64).map(Some)), "{length}");
        }
    }
}
