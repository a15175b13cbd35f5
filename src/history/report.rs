//! Turns the hours of one stack into the columns of a report.

use crate::archive::Archive;
use crate::figures::{Events, Figures, Series, SlowRequests, Traffic, slowest};
use crate::hour::Hour;
use crate::{MINUTES_PER_HOUR, split_minute};
use api_types::report::{Mark, Report, RouteHistory, ServiceHistory, SlowPath, TrafficHistory, VolumeHistory};
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::panic::resume_unwind;
use std::thread::ScopedJoinHandle;

/// The steps that a report chooses from, in minutes.
const STEPS: [i64; 12] = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440];
/// The slowest paths of the whole period.
const PATHS_MAX: usize = 10;
const THREADS_MAX: usize = 4;

/// How long the steps of a report are. Either way, they are whole hours where the archive has no minutes.
#[derive(Clone, Copy, Debug)]
pub enum Resolution {
    /// The shortest step that needs at most this many.
    Points(i64),
    /// In minutes.
    Step(i64),
}

#[derive(Clone, Debug)]
pub struct Query {
    pub stack: String,
    /// Limits the routes and services to those of one service. It then has no volumes and no paths.
    pub service: Option<String>,
    /// It is widened to whole steps.
    pub minutes: Range<i64>,
    pub resolution: Resolution,
    /// What the store shows now, which the archive may not have yet.
    pub recent: Events,
}

/// The steps of a report. They begin at multiples of their length, so that a chart does not change shape as time passes.
#[derive(Clone, Copy)]
struct Grid {
    first_minute: i64,
    step: i64,
    count: u32,
}

impl Grid {
    fn new(minutes: &Range<i64>, step: i64) -> Self {
        let first_minute = minutes.start.div_euclid(step) * step;
        let count = (minutes.end - first_minute + step - 1) / step;
        Self { first_minute, step, count: count.try_into().unwrap_or(0) }
    }

    fn step_of(self, minute: i64) -> Option<u32> {
        u32::try_from((minute - self.first_minute).div_euclid(self.step)).ok().filter(|step| *step < self.count)
    }

    fn hours(self) -> Range<i64> {
        let end = self.first_minute + self.step * i64::from(self.count);
        split_minute(self.first_minute).0..split_minute(end + MINUTES_PER_HOUR - 1).0
    }

    fn column<T, V>(self, series: &Series<T>, value: impl Fn(u32, Option<&T>) -> V) -> Vec<V> {
        (0..self.count).map(|step| value(step, series.get(&step))).collect()
    }
}

/// The hours that have been read so far.
#[derive(Default)]
struct Sums {
    figures: Figures,
    events: Events,
    /// For each step, the minutes in which any node has reported.
    minutes: Series<u32>,
    damaged: Vec<(i64, io::Error)>,
}

impl Archive {
    pub fn report(&mut self, query: &Query) -> io::Result<Report> {
        let grid = self.grid(query);
        let hours = Vec::from_iter(grid.hours());
        let threads = std::thread::available_parallelism().map_or(1, usize::from).min(THREADS_MAX);
        let archive = &*self;
        // Decoding takes nearly all of the time, and each thread can do that for a period of its own.
        let parts = std::thread::scope(|scope| {
            let periods = hours.chunks(hours.len().div_ceil(threads).max(1));
            let readers = Vec::from_iter(periods.map(|period| scope.spawn(move || archive.sum(period, query, grid))));
            let join = |reader: ScopedJoinHandle<'_, _>| reader.join().unwrap_or_else(|panic| resume_unwind(panic));
            readers.into_iter().map(join).collect::<io::Result<Vec<Sums>>>()
        })?;
        let mut sums = parts.into_iter().reduce(Sums::then).unwrap_or_default();
        for (number, error) in std::mem::take(&mut sums.damaged) {
            self.discard(number, &error)?;
        }
        sums.events.add(query.recent.clone());
        if let Some(service) = &query.service {
            sums.keep_only(service);
        }
        Ok(sums.into_report(grid))
    }

    fn sum(&self, hours: &[i64], query: &Query, grid: Grid) -> io::Result<Sums> {
        let read = |file: &[u8]| {
            let hour = Hour::decode_only(file, |stack| stack == query.stack)?;
            let summary = hour.summary(&query.stack)?;
            let is_whole = grid.step % MINUTES_PER_HOUR == 0;
            let figures = if is_whole { summary.totals } else { hour.minutes(&query.stack)? };
            Ok::<_, io::Error>((figures, summary.events, hour.reported_minutes()))
        };
        let mut sums = Sums::default();
        for &number in hours {
            let Some(file) = self.stored(number)? else { continue };
            let (figures, events, reported) = match read(&file) {
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    sums.damaged.push((number, error));
                    continue;
                }
                result => result?,
            };
            let step_of = |minute: u32| grid.step_of(number * MINUTES_PER_HOUR + i64::from(minute));
            sums.figures.add_after(figures, step_of);
            sums.events.add(events);
            for step in (0..60).filter(|minute| reported & (1 << minute) != 0).filter_map(step_of) {
                *sums.minutes.entry(step).or_default() += 1;
            }
        }
        Ok(sums)
    }

    fn grid(&self, query: &Query) -> Grid {
        let step = match query.resolution {
            Resolution::Step(step) => step.max(1),
            Resolution::Points(points) => {
                let fits = |step: &i64| query.minutes.end - query.minutes.start <= step * points;
                STEPS.into_iter().find(fits).unwrap_or(STEPS[STEPS.len() - 1])
            }
        };
        let grid = Grid::new(&query.minutes, step);
        if self.has_coarse(grid.hours()) {
            let whole_hours = (step + MINUTES_PER_HOUR - 1) / MINUTES_PER_HOUR;
            return Grid::new(&query.minutes, whole_hours * MINUTES_PER_HOUR);
        }
        grid
    }
}

impl Sums {
    fn then(mut self, later: Self) -> Self {
        self.figures.add_after(later.figures, Some);
        self.events.add(later.events);
        later.minutes.into_iter().for_each(|(step, count)| *self.minutes.entry(step).or_default() += count);
        self.damaged.extend(later.damaged);
        self
    }

    fn keep_only(&mut self, service: &str) {
        self.figures.routes.retain(|key, _| key.service == service);
        self.figures.services.retain(|name, _| name == service);
        self.figures.volumes.clear();
        self.figures.paths.clear();
        self.events.restarts.retain(|(_, name, _)| name == service);
    }

    fn into_report(self, grid: Grid) -> Report {
        let Self { figures, events, minutes, .. } = self;
        let step_at = |time: i64| grid.step_of(time.div_euclid(60_000));

        let mut total = Series::<Traffic>::new();
        for (step, traffic) in figures.routes.values().flatten() {
            total.entry(*step).or_default().add(traffic);
        }
        let routes = figures.routes.into_iter().map(|(key, series)| RouteHistory {
            route: key.route,
            service: key.service,
            traffic: traffic_columns(grid, &series, &minutes),
        });

        let mut loads = figures.services;
        let mut restarts = BTreeMap::<String, Series<u32>>::new();
        for (time, service, _) in events.restarts {
            let Some(step) = step_at(time) else { continue };
            // A task that crashes at once is never sampled.
            loads.entry(service.clone()).or_default();
            *restarts.entry(service).or_default().entry(step).or_default() += 1;
        }
        let services = loads.into_iter().map(|(name, series)| ServiceHistory {
            cpu: grid.column(&series, |_, load| load.map(|it| (it.cpu / u64::from(it.minutes.max(1))) as f32 / 1e6)),
            memory: grid.column(&series, |_, load| load.map(|it| it.memory_kib.saturating_mul(1024))),
            restarts: grid.column(&restarts.remove(&name).unwrap_or_default(), |_, count| count.copied().unwrap_or(0)),
            name,
        });
        let volumes = figures.volumes.into_iter().map(|(name, series)| VolumeHistory {
            name,
            size: grid.column(&series, |_, kib| kib.map(|kib| kib.saturating_mul(1024))),
        });

        let mut paths = BTreeMap::<String, SlowRequests>::new();
        for (path, slow) in figures.paths.values().flatten() {
            paths.entry(path.clone()).or_default().add(*slow);
        }
        let marks = events.marks.into_iter().filter(|((time, ..), _)| step_at(*time).is_some());
        Report {
            step: grid.step * 60,
            time: (0..grid.count).map(|step| (grid.first_minute + i64::from(step) * grid.step) * 60).collect(),
            seconds: grid.column(&minutes, |_, count| count.map_or(0, |count| count * 60)),
            traffic: traffic_columns(grid, &total, &minutes),
            routes: routes.collect(),
            services: services.collect(),
            volumes: volumes.collect(),
            slowest_path: grid.column(&figures.paths, |_, paths| Some(slowest(paths?.clone(), 1).pop()?.0)),
            slowest_paths: slowest(paths, PATHS_MAX).into_iter().map(slow_path).collect(),
            marks: marks.map(|((time, kind, _), text)| Mark { time, kind, text }).collect(),
            warnings: Default::default(),
        }
    }
}

/// A step in which no node has reported has unknown counts, and not zeros.
fn traffic_columns(grid: Grid, series: &Series<Traffic>, minutes: &Series<u32>) -> TrafficHistory {
    let count = |of: fn(&Traffic) -> u64| {
        grid.column(series, |step, traffic| traffic.map(of).or(minutes.contains_key(&step).then_some(0)))
    };
    let seconds = |percent| grid.column(series, |_, traffic| Some(traffic?.percentile(percent)? as f32 / 1e6));
    TrafficHistory {
        requests: count(Traffic::requests),
        errors: count(|traffic| traffic.errors),
        median: seconds(50),
        p95: seconds(95),
    }
}

fn slow_path((path, slow): (String, SlowRequests)) -> SlowPath {
    SlowPath {
        path,
        requests: slow.count,
        mean: (slow.total_ms / slow.count.max(1)) as f32 / 1e3,
        longest: slow.longest_ms as f32 / 1e3,
    }
}
