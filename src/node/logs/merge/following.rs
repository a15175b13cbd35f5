//! Streams that have a past and then go on without end, in one order.
//!
//! First the past of all in the order of time; it is over when every source has said that its own is. Then what comes,
//! each item held back for a moment in case that an earlier one is on its way. A source that may be slow must say so in
//! an item of its own: while the past lasts, the others wait for it.

use futures_util::stream::{BoxStream, FuturesUnordered, unfold};
use futures_util::{FutureExt as _, StreamExt, future::BoxFuture};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Items held back at most: beyond that half of them go on early.
const HELD_MAX: usize = 1024;
/// The same limit in bytes, as one item may have 1 MB.
const HELD_BYTES_MAX: usize = 4 << 20;

/// What comes of a stream that is followed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Followed<T> {
    Item(T),
    /// What was there when it was asked has been given.
    Present,
}

impl<T> Followed<T> {
    pub fn map<U>(self, change: impl FnOnce(T) -> U) -> Followed<U> {
        match self {
            Self::Item(item) => Followed::Item(change(item)),
            Self::Present => Followed::Present,
        }
    }
}

/// A stream that is followed, or that ends.
pub type Source<T> = BoxStream<'static, Followed<T>>;

/// A source without its mark.
pub fn items<T: Send + 'static>(source: Source<T>) -> BoxStream<'static, T> {
    let item = |followed| match followed {
        Followed::Item(item) => Some(item),
        Followed::Present => None,
    };
    source.filter_map(move |followed| std::future::ready(item(followed))).boxed()
}

/// Follows `first`, and later also what comes of `more`, whose past counts as present. Items without a time are of now.
/// Items of one source stay in their order.
pub fn followed<T: Send + 'static>(
    first: Vec<Source<T>>,
    more: BoxStream<'static, Source<T>>,
    time: fn(&T) -> Option<i64>,
    hold_back: Duration,
) -> Source<T> {
    followed_sized(first, more, time, |_| 0, hold_back)
}

/// [`followed`] for items that own memory: `bytes` says how much.
pub fn followed_sized<T: Send + 'static>(
    first: Vec<Source<T>>,
    more: BoxStream<'static, Source<T>>,
    time: fn(&T) -> Option<i64>,
    bytes: fn(&T) -> usize,
    hold_back: Duration,
) -> Source<T> {
    let awaited = first.into_iter().enumerate().map(|(number, source)| next_of(Place { number, newest: 0 }, source));
    let following = Following {
        awaited: awaited.collect(),
        more: Some(more),
        time,
        bytes,
        hold_back,
        past: Some(Past { heads: BTreeMap::new(), over: Vec::new() }),
        held: VecDeque::new(),
        held_bytes: 0,
        ready: VecDeque::new(),
        count: 0,
    };
    unfold(following, Following::next).boxed()
}

/// A source by its number, and the time of its newest item.
#[derive(Clone, Copy)]
struct Place {
    number: usize,
    newest: i64,
}

type Next<T> = BoxFuture<'static, (Place, Option<Followed<T>>, Source<T>)>;

fn next_of<T: Send + 'static>(place: Place, mut source: Source<T>) -> Next<T> {
    async move {
        let item = source.next().await;
        (place, item, source)
    }
    .boxed()
}

struct Following<T> {
    awaited: FuturesUnordered<Next<T>>,
    more: Option<BoxStream<'static, Source<T>>>,
    time: fn(&T) -> Option<i64>,
    bytes: fn(&T) -> usize,
    hold_back: Duration,
    /// While it lasts.
    past: Option<Past<T>>,
    /// In the order they came.
    held: VecDeque<Held<T>>,
    held_bytes: usize,
    ready: VecDeque<Followed<T>>,
    /// Of items that were held.
    count: u64,
}

struct Past<T> {
    /// The next item of each source, by time and number.
    heads: BTreeMap<(i64, usize), (T, Source<T>)>,
    /// Sources that have given their past.
    over: Vec<(Place, Source<T>)>,
}

struct Held<T> {
    /// Time, and of equal ones what came first.
    key: (i64, u64),
    due: Instant,
    item: T,
}

impl<T: Send + 'static> Following<T> {
    async fn next(mut self) -> Option<(Followed<T>, Self)> {
        loop {
            if let Some(ready) = self.ready.pop_front() {
                return Some((ready, self));
            }
            match self.past.take() {
                Some(past) => self.past = self.of_the_past(past).await,
                None => {
                    if !self.of_now().await {
                        return None;
                    }
                }
            }
        }
    }

    /// The earliest item of the past; `None` when there is none any more.
    async fn of_the_past(&mut self, mut past: Past<T>) -> Option<Past<T>> {
        while let Some((place, item, source)) = self.awaited.next().await {
            match item {
                Some(Followed::Item(item)) => {
                    let time = (self.time)(&item).unwrap_or(i64::MAX);
                    past.heads.insert((time, place.number), (item, source));
                }
                Some(Followed::Present) => past.over.push((place, source)),
                None => {}
            }
        }
        if let Some(((_, number), (item, source))) = past.heads.pop_first() {
            self.ready.push_back(Followed::Item(item));
            self.awaited.push(next_of(Place { number, newest: 0 }, source));
            return Some(past);
        }
        self.ready.push_back(Followed::Present);
        self.awaited.extend(past.over.into_iter().map(|(place, source)| next_of(place, source)));
        None
    }

    /// Waits for the next thing to do; false when nothing can come any more.
    async fn of_now(&mut self) -> bool {
        if self.held.len() >= HELD_MAX || self.held_bytes >= HELD_BYTES_MAX {
            let mut keys: Vec<_> = self.held.iter().map(|held| held.key).collect();
            let (_, middle, _) = keys.select_nth_unstable(self.held.len() / 2);
            let middle = *middle;
            self.release(middle);
            return true;
        }
        let due = self.held.front().map(|held| held.due);
        let more_may_come = self.more.is_some();
        let more = &mut self.more;
        let more = async move {
            match more {
                Some(more) => more.next().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            // What has come is taken before anything is let go, so that it may still go first.
            biased;
            source = more, if more_may_come => match source {
                Some(source) => self.awaited.push(next_of(Place { number: 0, newest: 0 }, source)),
                None => self.more = None,
            },
            Some((place, item, source)) = self.awaited.next(), if !self.awaited.is_empty() => {
                self.arrived(place, item, source);
            }
            () = sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                let now = Instant::now();
                if let Some(last) = self.held.iter().take_while(|held| held.due <= now).map(|held| held.key).max() {
                    self.release(last);
                }
            }
            else => return false,
        }
        true
    }

    fn arrived(&mut self, place: Place, item: Option<Followed<T>>, source: Source<T>) {
        let Some(item) = item else { return };
        let mut place = place;
        if let Followed::Item(item) = item {
            if self.awaited.is_empty() && self.held.is_empty() {
                // Nobody else to wait for.
                self.ready.push_back(Followed::Item(item));
            } else {
                place.newest = (self.time)(&item).unwrap_or(place.newest).max(place.newest);
                self.count += 1;
                self.held_bytes += (self.bytes)(&item);
                self.held.push_back(Held {
                    key: (place.newest, self.count),
                    due: Instant::now() + self.hold_back,
                    item,
                });
            }
        }
        self.awaited.push(next_of(place, source));
    }

    /// Lets go of all up to a key.
    fn release(&mut self, last: (i64, u64)) {
        let (mut released, held): (Vec<_>, Vec<_>) = self.held.drain(..).partition(|held| held.key <= last);
        self.held = held.into();
        self.held_bytes -= released.iter().map(|held| (self.bytes)(&held.item)).sum::<usize>();
        released.sort_unstable_by_key(|held| held.key);
        self.ready.extend(released.into_iter().map(|held| Followed::Item(held.item)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::stream::{empty, iter, once, pending};
    use tokio::sync::mpsc;
    use tokio::time::{sleep, timeout};

    type Item = (i64, &'static str);
    const HOLD_BACK: Duration = Duration::from_millis(100);
    const WITHIN: Duration = Duration::from_secs(20);

    fn time(item: &Item) -> Option<i64> {
        Some(item.0)
    }

    fn past(items: &[Item]) -> Source<Item> {
        let items: Vec<_> = items.iter().copied().map(Followed::Item).collect();
        iter(items).chain(iter([Followed::Present])).boxed()
    }

    fn live(items: &[Item]) -> (mpsc::Sender<Item>, Source<Item>) {
        let (sender, receiver) = mpsc::channel(HELD_MAX);
        items.iter().for_each(|item| sender.try_send(*item).expect("room"));
        let next = |mut receiver: mpsc::Receiver<Item>| async move {
            let item = receiver.recv().await?;
            Some((Followed::Item(item), receiver))
        };
        (sender, unfold(receiver, next).boxed())
    }

    async fn names(merged: &mut Source<Item>, count: usize) -> Vec<&'static str> {
        let mut names = Vec::new();
        for _ in 0..count {
            match timeout(WITHIN, merged.next()).await.expect("it does not stop") {
                Some(Followed::Item((_, name))) => names.push(name),
                Some(Followed::Present) => names.push("present"),
                None => names.push("end"),
            }
        }
        names
    }

    #[tokio::test(start_paused = true)]
    async fn the_past_of_all_comes_first_however_long_one_takes_and_then_what_is_new() {
        let (_open, new) = live(&[(9, "new")]);
        let late = async {
            sleep(2 * HOLD_BACK).await;
            Followed::Item((2, "b2"))
        };
        let sources = vec![
            past(&[(1, "a1"), (5, "a5")]).chain(new).boxed(),
            once(late).chain(past(&[(4, "b4")])).chain(pending()).boxed(),
            past(&[]),
        ];
        let mut merged = followed(sources, empty().boxed(), time, HOLD_BACK);
        assert_eq!(names(&mut merged, 6).await, ["a1", "b2", "b4", "a5", "present", "new"]);
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_new_waits_a_moment_for_what_was_earlier() {
        let (_a, first) = live(&[(20, "a20"), (15, "a15: its clock was set back")]);
        let ((_b, second), (_c, third)) = (live(&[(10, "b10")]), live(&[(30, "c30")]));
        let sources = vec![past(&[]).chain(first).boxed(), past(&[]).chain(second).boxed()];
        let mut merged = followed(sources, iter([third]).chain(pending()).boxed(), time, HOLD_BACK);
        assert_eq!(names(&mut merged, 5).await, ["present", "b10", "a20", "a15: its clock was set back", "c30"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_is_not_held_without_end() {
        let flood = vec![(1, "flood"); HELD_MAX];
        let ((_a, first), (_b, second)) = (live(&flood), live(&[]));
        let sources = vec![past(&[]).chain(first).boxed(), past(&[]).chain(second).boxed()];
        let mut merged = followed(sources, empty().boxed(), time, 100 * WITHIN);
        assert_eq!(names(&mut merged, 2).await, ["present", "flood"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_few_large_items_are_a_flood() {
        let ((_a, first), (_b, second)) = (live(&[(1, "large"); 4]), live(&[]));
        let sources = vec![past(&[]).chain(first).boxed(), past(&[]).chain(second).boxed()];
        let mut merged = followed_sized(sources, empty().boxed(), time, |_| HELD_BYTES_MAX / 2, 100 * WITHIN);
        assert_eq!(names(&mut merged, 5).await, ["present", "large", "large", "large", "large"]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_end_comes_when_all_have_ended() {
        let sources = vec![past(&[(1, "a")]), iter([Followed::Item((2, "b: without a mark"))]).boxed()];
        let mut merged = followed(sources, empty().boxed(), time, HOLD_BACK);
        assert_eq!(names(&mut merged, 4).await, ["a", "b: without a mark", "present", "end"]);
    }
}
