use super::*;
use api_types::report::{MarkKind, Report};
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use std::collections::BTreeMap;
use std::ops::Range;
use tempfile::TempDir;

/// The first minute of an hour in 2027.
const START: i64 = 500_000 * 60;

fn open(limits: Limits) -> (TempDir, Archive) {
    let dir = TempDir::new().unwrap();
    let archive = Archive::open(dir.path(), limits).unwrap();
    (dir, archive)
}

/// Ten requests that take `millis`, one of which fails, a tenth of a core, 1 MiB of memory and a volume of `minute` KiB.
fn minute(node: u128, minute: i64, millis: u32) -> Contribution {
    let step = u32::from(split_minute(START + minute).1);
    let mut figures = Figures::default();
    let route = RouteKey { route: "shop.example".to_owned(), service: "web".to_owned() };
    figures.routes.insert(route, [(step, Traffic { errors: 1, latency: vec![(millis * 1000, 10)] })].into());
    figures.services.insert("web".to_owned(), [(step, Load { minutes: 1, cpu: 100_000, memory_kib: 1024 })].into());
    if node == 1 {
        figures.volumes.insert("data".to_owned(), [(step, minute as u64)].into());
    }
    if millis >= 100 {
        let slow = SlowRequests { count: 10, total_ms: u64::from(millis) * 10, longest_ms: millis.into() };
        figures.paths.insert(step, [("shop.example/tickets".to_owned(), slow)].into());
    }
    Contribution { node, minute: START + minute, stacks: [("shop".to_owned(), figures)].into() }
}

fn release(minute: i64, text: &str) -> BTreeMap<String, Events> {
    let marks = [(((START + minute) * 60_000, MarkKind::Release, "1".to_owned()), text.to_owned())].into();
    [("shop".to_owned(), Events { marks, ..Events::default() })].into()
}

fn report(archive: &mut Archive, minutes: Range<i64>, step: i64) -> Report {
    let minutes = START + minutes.start..START + minutes.end;
    let resolution = Resolution::Step(step);
    archive
        .report(&Query { stack: "shop".into(), service: None, minutes, resolution, recent: Events::default() })
        .unwrap()
}

fn requests(archive: &mut Archive, minutes: Range<i64>) -> u64 {
    report(archive, minutes, 1).traffic.requests.into_iter().flatten().sum()
}

fn copy(from: &mut Archive, to: &mut Archive) {
    for (number, extent) in from.extents() {
        if to.wants(number, extent) {
            to.merge(number, &from.file(number).unwrap().unwrap()).unwrap();
        }
    }
}

#[test]
fn ten_slow_minutes_and_a_release_show_with_their_counts_also_after_a_restart() {
    let (dir, mut archive) = open(Limits::default());
    let millis = |at| if (55..65).contains(&at) { 2000 } else { 4 };
    archive.add((50..70).flat_map(|at| [minute(1, at, millis(at)), minute(2, at, millis(at))]).collect()).unwrap();
    archive.add_events(release(57, "in progress")).unwrap();
    archive.add_events(release(57, "failed")).unwrap();

    let shown = report(&mut Archive::open(dir.path(), Limits::default()).unwrap(), 45..70, 5);
    assert_eq!(shown.traffic.requests, [None, Some(100), Some(100), Some(100), Some(100)]);
    assert_eq!(shown.traffic.errors, [None, Some(10), Some(10), Some(10), Some(10)]);
    assert_eq!(shown.traffic.p95, [None, Some(0.004), Some(2.0), Some(2.0), Some(0.004)]);
    assert_eq!(shown.seconds, [0, 300, 300, 300, 300]);
    assert_eq!((shown.services[0].cpu[1], shown.services[0].memory[1]), (Some(0.2), Some(2 << 20)));
    assert_eq!(shown.volumes[0].size[1], Some(54 << 10));
    assert_eq!(shown.slowest_path.iter().map(Option::is_some).collect::<Vec<_>>(), [false, false, true, true, false]);
    assert_eq!((shown.slowest_paths[0].requests, shown.slowest_paths[0].mean), (200, 2.0));
    assert_eq!(shown.marks.iter().map(|mark| mark.text.as_str()).collect::<Vec<_>>(), ["failed"]);
}

#[test]
fn copies_that_get_minutes_twice_late_and_from_each_other_count_each_once() {
    for seed in 0..20 {
        let mut rng = rand::rngs::StdRng::seed_from_u64(seed);
        let mut copies = [open(Limits::default()), open(Limits::default())];
        let mut all: Vec<Contribution> = (1..=3).flat_map(|node| (55..65).map(move |at| minute(node, at, 4))).collect();
        for round in 0..6 {
            all.shuffle(&mut rng);
            copies.shuffle(&mut rng);
            let [(_, one), (_, other)] = &mut copies;
            one.add(all[..rng.random_range(0..all.len())].to_vec()).unwrap();
            one.add_events(release(55 + round, "good")).unwrap();
            if rng.random() {
                copy(one, other);
            }
        }
        let [(_, one), (_, other)] = &mut copies;
        one.add(all).unwrap();
        for _ in 0..2 {
            copy(one, other);
            copy(other, one);
        }
        assert_eq!((requests(one, 0..120), requests(other, 0..120)), (300, 300), "seed {seed}");
        assert_eq!(report(other, 0..120, 60).marks.len(), 6, "seed {seed}");
        assert!(other.extents().into_iter().all(|(number, extent)| !one.wants(number, extent)), "seed {seed}");
    }
}

#[test]
fn older_hours_lose_their_minutes_and_keep_their_sums() {
    let (_dir, mut archive) = open(Limits { hours: 4, fine_hours: 2, ..Limits::default() });
    for hour in 0..6 {
        archive.add(vec![minute(1, hour * 60, 4), minute(1, hour * 60 + 1, 500)]).unwrap();
    }
    assert_eq!(report(&mut archive, 240..360, 1).step, 60);
    let shown = report(&mut archive, 0..360, 1);
    assert_eq!(shown.step, 3600);
    assert_eq!(shown.traffic.requests, [None, None, Some(20), Some(20), Some(20), Some(20)]);
    assert_eq!(
        (shown.traffic.median[2], shown.traffic.p95[2], shown.services[0].cpu[2]),
        (Some(0.004), Some(0.5), Some(0.1))
    );
    assert!(
        !archive.wants(START / 60, Extent { minutes: 60, ..Extent::default() }),
        "a dropped hour does not come back"
    );
}

#[test]
fn the_directory_stays_within_its_size() {
    let (dir, mut archive) = open(Limits { bytes: 3000, ..Limits::default() });
    for hour in 0..30 {
        archive.add((0..60).map(|at| minute(1, hour * 60 + at, 100 + at as u32)).collect()).unwrap();
        let files = std::fs::read_dir(dir.path()).unwrap();
        assert!(files.map(|file| file.unwrap().metadata().unwrap().len()).sum::<u64>() <= 3000);
    }
    assert_eq!(requests(&mut archive, 29 * 60..30 * 60), 600);
}

#[test]
fn a_clock_that_jumps_a_year_ahead_deletes_nothing() {
    let (_dir, mut archive) = open(Limits::default());
    archive.add(vec![minute(1, 0, 4), minute(1, 365 * 24 * 60, 4)]).unwrap();
    archive.add(vec![minute(1, 1, 4)]).unwrap();
    assert_eq!(report(&mut archive, 0..2, 1).traffic.requests, [Some(10), Some(10)]);
}

#[test]
fn a_damaged_hour_is_never_counted_or_copied_and_another_copy_replaces_it() {
    let (_dir, mut intact) = open(Limits::default());
    intact.add(vec![minute(1, 0, 4)]).unwrap();
    let file = intact.file(START / 60).unwrap().unwrap();
    let flipped = (0..file.len()).step_by(3).map(|at| [&file[..at], &[!file[at]], &file[at + 1..]].concat());
    for damaged in flipped.chain([file[..file.len() - 1].to_vec(), Vec::new()]) {
        let (dir, mut archive) = open(Limits::default());
        assert!(archive.merge(START / 60, &damaged).is_err());
        std::fs::write(dir.path().join((START / 60).to_string()), damaged).unwrap();
        let mut archive = Archive::open(dir.path(), Limits::default()).unwrap();
        assert_eq!(requests(&mut archive, 0..60), 0);
        copy(&mut intact, &mut archive);
        assert_eq!(requests(&mut archive, 0..60), 10);
    }
}

#[test]
fn only_the_slowest_paths_of_a_minute_are_kept() {
    let (_dir, mut archive) = open(Limits::default());
    let mut record = minute(1, 0, 4);
    let slow = |total_ms| (format!("/{total_ms}"), SlowRequests { count: 1, total_ms, longest_ms: total_ms });
    record.stacks.get_mut("shop").unwrap().paths.insert(0, (100..200).map(slow).collect());
    archive.add(vec![record]).unwrap();
    let paths: Vec<String> = report(&mut archive, 0..1, 1).slowest_paths.into_iter().map(|slow| slow.path).collect();
    assert_eq!(paths, ["/199", "/198", "/197", "/196", "/195"]);
}

#[test]
fn a_spool_writes_a_minute_once_and_serves_those_that_a_manager_lacks() {
    let dir = TempDir::new().unwrap();
    let mut spool = Spool::open(dir.path()).unwrap();
    let record =
        |at: i64, size| NodeMinute { minute: START + at, volumes: [("v".into(), size)].into(), ..Default::default() };
    for (at, size) in [(-SPOOL_MINUTES, 1), (0, 1), (0, 2), (1, 1), (2, 1)] {
        spool.write(&record(at, size)).unwrap();
    }
    let wanted = Wanted { minutes: 0..START + 3, known: [(START / 60, 0b10)].into() };
    assert_eq!(Spool::open(dir.path()).unwrap().read(&wanted).unwrap(), (vec![record(0, 1), record(2, 1)], false));
}

/// Later releases must open these files too.
#[test]
fn the_files_of_format_5_open() {
    let fixture = |name: &str| std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("format-5").join(name);
    let traffic = Traffic { errors: 1, latency: vec![(4000, 10)] };
    let slow = [("/a".to_owned(), SlowRequests { count: 1, total_ms: 200, longest_ms: 200 })].into();
    let service = swarm_model::ServiceId(7);
    let record = NodeMinute {
        minute: START,
        routes: vec![RouteMinute { service, route: "shop.example".to_owned(), traffic, slow }],
        services: [(service, Load { minutes: 1, cpu: 2, memory_kib: 3 })].into(),
        volumes: [("shop_data".to_owned(), 4)].into(),
    };
    let (_dir, mut expected) = open(Limits::default());
    let mut events = release(0, "good");
    events.get_mut("shop").unwrap().restarts.insert((START * 60_000, "web".to_owned(), 1));
    expected.add(vec![minute(1, 0, 200)]).unwrap();
    expected.add_events(events).unwrap();

    let (dir, mut archive) = open(Limits::default());
    archive.merge(START / 60, &std::fs::read(fixture("hour")).unwrap()).unwrap();
    assert_eq!(report(&mut archive, 0..2, 1), report(&mut expected, 0..2, 1));
    std::fs::copy(fixture("minute"), dir.path().join(START.to_string())).unwrap();
    let wanted = Wanted { minutes: START..START + 1, ..Wanted::default() };
    assert_eq!(Spool::open(dir.path()).unwrap().read(&wanted).unwrap().0, [record]);
}
