//! `Swarm.Schedule` of a job's specification, and `ScheduleStatus` of the job.

use super::word_of;
use crate::error::ApiError;
use crate::json::container::nanos;
use crate::json::fields::Fields;
use crate::json::object::Object;
use crate::json::time::rfc3339_ms;
use swarm_core::WallTime;
use swarm_core::model::{Overlap, Run, Schedule, Service, SkippedRun};
use swarm_core::schedule::next_run;

pub(super) fn read_schedule(mut object: Object) -> Result<Schedule, ApiError> {
    let schedule = Schedule {
        cron: object.string("Cron")?,
        timezone: object.string("Timezone")?,
        overlap: object.word("Overlap", &Overlap::NAMES)?,
        catch_up: object.duration("CatchUp")?,
        in_previews: object.bool("InPreviews")?,
    };
    object.finish()?;
    Ok(schedule)
}

pub fn write_schedule(schedule: &Schedule) -> Fields {
    Fields::new()
        .set("Cron", schedule.cron.as_str())
        .filled("Timezone", schedule.timezone.as_str())
        .set("Overlap", word_of(&Overlap::NAMES, &schedule.overlap))
        .opt("CatchUp", schedule.catch_up.map(nanos))
        .filled("InPreviews", schedule.in_previews)
}

pub fn write_schedule_status(service: &Service, now: WallTime) -> Fields {
    let runs = &service.runs;
    let skipped = |run: &SkippedRun| Fields::new().set("DueAt", rfc3339_ms(run.due)).set("Reason", run.reason.as_str());
    Fields::new()
        .opt("NextRun", next_run(service, now).map(rfc3339_ms))
        .set("Active", runs.active.iter().map(write_run).collect::<Vec<_>>())
        .set("Ended", runs.ended.iter().map(write_run).collect::<Vec<_>>())
        .set("Skipped", runs.skipped)
        .opt("LastSkipped", runs.last_skipped.as_ref().map(skipped))
}

fn write_run(run: &Run) -> Fields {
    Fields::new()
        .set("Iteration", run.iteration)
        .set("State", run.state.as_str())
        .opt("DueAt", run.due.map(rfc3339_ms))
        .set("StartedAt", rfc3339_ms(run.started))
        .opt("EndedAt", run.ended.map(rfc3339_ms))
        .filled("Error", run.error.as_str())
}
