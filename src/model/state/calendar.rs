//! Due times of a cron expression in a time zone. The zone data is compiled in, so hosts need none.

use crate::WallTime;
use crate::model::Schedule;
use croner::Cron;
use croner::errors::CronError;
use croner::parser::{CronParser, FixedTimeRule, Year};
use jiff::tz::{TimeZone, TimeZoneDatabase};
use jiff::{Timestamp, ZonedDateTime};

/// Longest cron expression or zone name, in bytes.
const TEXT_BYTES_MAX: usize = 256;
const SYNTAX: &str = "use \"MINUTE HOUR DAY MONTH WEEKDAY\" as in \"30 3 * * 1-5\", optionally with seconds first, or \
                      @hourly, @daily, @weekly, @monthly or @yearly";

/// Why a schedule is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScheduleError {
    #[error("the cron expression and the time zone must each be at most {TEXT_BYTES_MAX} bytes")]
    TooLong,
    #[error("invalid cron expression {cron:?}: {reason}; {SYNTAX}")]
    Syntax { cron: String, reason: String },
    #[error("the cron expression {0:?} matches no date: check its day and month")]
    Never(String),
    #[error("unknown time zone {0:?}: use an IANA name such as Europe/Berlin, or UTC")]
    Zone(String),
}

/// A parsed [`Schedule`].
///
/// Across daylight saving, a time without `*` or a step runs once: at the end of a gap that contains it, and in the
/// first pass of a repeated hour. Other expressions follow the clock on the wall through both.
#[derive(Clone, Debug)]
pub struct Calendar {
    cron: Cron,
    zone: TimeZone,
}

impl Calendar {
    pub fn of(schedule: &Schedule) -> Result<Self, ScheduleError> {
        let Schedule { cron, timezone, .. } = schedule;
        if cron.len().max(timezone.len()) > TEXT_BYTES_MAX {
            return Err(ScheduleError::TooLong);
        }
        let syntax = |reason: &str| ScheduleError::Syntax { cron: cron.clone(), reason: reason.to_owned() };
        if !cron.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ') {
            return Err(syntax("only printable ASCII characters are allowed"));
        }
        let fields = cron.split_whitespace().count();
        match (cron.trim_start().starts_with('@'), fields) {
            (false, 5 | 6) | (true, 1) => {}
            (false, _) => return Err(syntax(&format!("expected 5 or 6 fields, found {fields}"))),
            (true, _) => return Err(syntax("a name takes no arguments")),
        }
        let parser = CronParser::builder().year(Year::Disallowed).sloppy_ranges(true);
        // As in Vixie cron, either of day and weekday is enough only if neither field starts with a star.
        let has_star = cron.split_whitespace().rev().step_by(2).take(2).any(|field| field.starts_with('*'));
        let parser = parser.dom_and_dow(has_star);
        let parsed = parser.fixed_time_rule(FixedTimeRule::NoWildcard).build().parse(cron);
        let cron = parsed.map_err(|error| match error {
            _ if fields == 1 => syntax("unsupported name"),
            CronError::IllegalCharacters(_) => syntax("a field has an unknown name or character"),
            CronError::ComponentError(reason) | CronError::InvalidPattern(reason) => {
                syntax(&reason.trim_end_matches('.').to_lowercase())
            }
            other => syntax(&other.to_string()),
        })?;
        let zone = match timezone.as_str() {
            "" => Some(TimeZone::UTC),
            name => TimeZoneDatabase::bundled().get(name).ok().filter(|zone| zone.iana_name().is_some()),
        };
        Ok(Self { cron, zone: zone.ok_or_else(|| ScheduleError::Zone(timezone.clone()))? })
    }

    /// As [`Self::of`], and rejects an expression that is never due. That can take a search through many years.
    pub fn check(schedule: &Schedule) -> Result<(), ScheduleError> {
        let first = Self::of(schedule)?.next(WallTime(0));
        first.map(drop).ok_or_else(|| ScheduleError::Never(schedule.cron.clone()))
    }

    /// The first due time after `time`.
    pub fn next(&self, time: WallTime) -> Option<WallTime> {
        self.cron.find_next_occurrence(&self.zoned(time)?, false).ok().map(|due| wall(&due))
    }

    /// The last due time up to and including `time`.
    pub fn latest(&self, time: WallTime) -> Option<WallTime> {
        self.cron.find_previous_occurrence(&self.zoned(time)?, true).ok().map(|due| wall(&due))
    }

    fn zoned(&self, time: WallTime) -> Option<ZonedDateTime> {
        Some(Timestamp::from_second(time.0.div_euclid(1000)).ok()?.to_zoned_datetime(self.zone.clone()))
    }
}

fn wall(time: &ZonedDateTime) -> WallTime {
    WallTime(time.timestamp().as_millisecond())
}
